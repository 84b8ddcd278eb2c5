// Logs in as the JSON on standard input says, produces a record, and prints what a group reads (../security/mechanisms.py).
import { readFileSync } from 'node:fs';
import kafkajs from 'kafkajs';

const { bootstrap, topic, mechanism, user, secret, ca, cert, key } = JSON.parse(readFileSync(0, 'utf8'));
const file = (path) => path && readFileSync(path);
const kafka = new kafkajs.Kafka({
  brokers: [bootstrap],
  logLevel: kafkajs.logLevel.NOTHING,
  connectionTimeout: 30000,
  ssl: ca && { ca: file(ca), cert: file(cert), key: file(key) },
  sasl: mechanism
    ? { mechanism: mechanism.toLowerCase(), username: user, password: secret, oauthBearerProvider: async () => ({ value: secret }) }
    : undefined,
});

const producer = kafka.producer();
await producer.connect();
await producer.send({ topic, messages: [{ value: 'hello' }] });
const consumer = kafka.consumer({ groupId: topic });
await consumer.connect();
await consumer.subscribe({ topic, fromBeginning: true });
await consumer.run({
  eachMessage: async ({ message }) => process.stdout.write(message.value, () => process.exit(0)),
});
