// Confluent's JavaScript serializers as a service: one JSON request per line of stdin, one response per line of stdout.
// Bytes are in hex, and Protobuf messages in their JSON mapping. Each request uses a new client with empty caches.

import { createRequire } from "node:module";
import { createInterface } from "node:readline";

// The serializers are CommonJS, and must share their copy of the Protobuf library with this script.
const require = createRequire(import.meta.url);
const confluent = require("@confluentinc/schemaregistry");
const { createFileRegistry, createMutableRegistry, fromBinary, fromJson, toJson } = require("@bufbuild/protobuf");
const { FileDescriptorSetSchema } = require("@bufbuild/protobuf/wkt");

const SERDES = {
  avro: [confluent.AvroSerializer, confluent.AvroDeserializer],
  json: [confluent.JsonSerializer, confluent.JsonDeserializer],
  protobuf: [confluent.ProtobufSerializer, confluent.ProtobufDeserializer],
};

const bytes = (hex) => Buffer.from(hex, "hex");
const connect = (url) => new confluent.SchemaRegistryClient({ baseURLs: [url] });

const operations = {
  async register({ url, subject, schema }) {
    return await connect(url).register(subject, schema);
  },

  async serialize({ url, format, topic, value, message, descriptors, config, inHeader }) {
    const settings = format === "json" ? { ...config, validate: true } : { ...config };
    if (inHeader) settings.schemaIdSerializer = confluent.HeaderSchemaIdSerializer;
    if (format === "protobuf") {
      const files = createFileRegistry(fromBinary(FileDescriptorSetSchema, bytes(descriptors)));
      settings.registry = createMutableRegistry(files);
      value = fromJson(files.getMessage(message), value);
    }
    const headers = {};
    const serializer = new SERDES[format][0](connect(url), confluent.SerdeType.VALUE, settings);
    const serialized = await serializer.serialize(topic, value, headers);
    return {
      value: serialized.toString("hex"),
      headers: Object.entries(headers).map(([name, header]) => [name, header.toString("hex")]),
    };
  },

  async deserialize({ url, format, topic, value, headers }) {
    const deserializer = new SERDES[format][1](connect(url), confluent.SerdeType.VALUE, {});
    const decodedHeaders = Object.fromEntries(headers.map(([name, hex]) => [name, bytes(hex)]));
    const read = await deserializer.deserialize(topic, bytes(value), decodedHeaders);
    if (format !== "protobuf") return read;
    // The message type comes from the registry's descriptor, not from a local one.
    return toJson(deserializer.fileRegistry.getMessage(read.$typeName), read, { useProtoFieldName: true });
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const request = JSON.parse(line);
  try {
    console.log(JSON.stringify({ result: await operations[request.operation](request) }));
  } catch (error) {
    console.log(JSON.stringify({ error: String(error.stack ?? error) }));
  }
}
