// A Connect converter for Avro values in the schema registry's wire format. Like Confluent's, it decodes a GenericRecord
// and converts that with AvroData. Readers and schemas are cached by schema id.

import io.apicurio.registry.utils.converter.avro.AvroData;
import java.io.IOException;
import java.net.URI;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import org.apache.avro.generic.GenericDatumReader;
import org.apache.avro.io.BinaryDecoder;
import org.apache.avro.io.DecoderFactory;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.connect.data.Schema;
import org.apache.kafka.connect.data.SchemaAndValue;
import org.apache.kafka.connect.errors.DataException;
import org.apache.kafka.connect.storage.Converter;

public final class AvroValues implements Converter {
    private static final int PREFIX_BYTES = 5;

    private final AvroData avro = new AvroData(1000);
    private final Map<Integer, GenericDatumReader<Object>> readers = new HashMap<>();
    private BinaryDecoder decoder;
    private String registry;

    @Override
    public void configure(Map<String, ?> settings, boolean isKey) {
        registry = (String) settings.get("registry");
    }

    @Override
    public ConfigDef config() {
        return new ConfigDef().define("registry", ConfigDef.Type.STRING, ConfigDef.Importance.HIGH, "The registry's URL.");
    }

    @Override
    public byte[] fromConnectData(String topic, Schema schema, Object value) {
        throw new UnsupportedOperationException("only for sinks");
    }

    @Override
    public SchemaAndValue toConnectData(String topic, byte[] value) {
        var reader = readers.computeIfAbsent(ByteBuffer.wrap(value).getInt(1), this::fetch);
        decoder = DecoderFactory.get().binaryDecoder(value, PREFIX_BYTES, value.length - PREFIX_BYTES, decoder);
        try {
            return avro.toConnectData(reader.getSchema(), reader.read(null, decoder));
        } catch (IOException error) {
            throw new DataException(error);
        }
    }

    private GenericDatumReader<Object> fetch(int id) {
        try (var text = URI.create(registry + "/schemas/ids/" + id + "/schema").toURL().openStream()) {
            return new GenericDatumReader<>(new org.apache.avro.Schema.Parser().parse(text));
        } catch (IOException error) {
            throw new DataException(error);
        }
    }
}
