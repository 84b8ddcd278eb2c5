import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * Kafka's Java client with default settings. One JVM serves a whole run, so that it stays warm.
 *
 * <p>The argument is a file with one value per line. Each line of input is a command, and gets one line of JSON:
 *
 * <pre>
 * produce BROKERS TOPIC SECONDS   at full speed, without keys
 * keyed   BROKERS TOPIC SECONDS   at full speed, with keys, from eight producers
 * sweep   BROKERS TOPIC SECONDS   one batch to every partition, repeatedly
 * consume BROKERS TOPIC RECORDS   from the start
 * </pre>
 */
public class JavaLoad {
    private static final int KEYED_PRODUCERS = 8, KEYS = 100_000;
    private static List<byte[]> values;
    private long start, records, bytes;

    public static void main(String[] arguments) throws Exception {
        values = Files.readAllLines(Path.of(arguments[0])).stream().map(String::getBytes).toList();
        for (var input = new Scanner(System.in); input.hasNextLine(); ) {
            String[] words = input.nextLine().split(" ");
            Map<String, Object> config = Map.of("bootstrap.servers", words[1]);
            double amount = Double.parseDouble(words[3]);
            System.out.println(switch (words[0]) {
                case "produce" -> new JavaLoad().produce(config, words[2], amount, false);
                case "keyed" -> new JavaLoad().produceKeyed(config, words[2], amount);
                case "sweep" -> new JavaLoad().produce(config, words[2], amount, true);
                case "consume" -> new JavaLoad().consume(config, words[2], (long) amount);
                default -> throw new IllegalArgumentException("unknown command " + words[0]);
            });
        }
    }

    private String produce(Map<String, Object> config, String topic, double seconds, boolean sweeps) throws Exception {
        try (var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer())) {
            int partitions = producer.partitionsFor(topic).size();
            // Waits for the leaders of a new topic: once Kafka has refused a first batch and taken the second, the first never succeeds.
            for (int partition = 0; partition < (sweeps ? 1 : partitions); partition++) {
                producer.send(new ProducerRecord<>(topic, partition, null, values.get(0))).get();
            }
            for (start = System.nanoTime(); elapsed() < seconds; ) {
                for (int partition = 0; partition < partitions; partition++) {
                    byte[] value = values.get((int) (records++ % values.size()));
                    bytes += value.length;
                    producer.send(new ProducerRecord<>(topic, sweeps ? partition : null, null, value), JavaLoad::check);
                }
                if (sweeps) producer.flush();
            }
            producer.flush();
            return result();
        }
    }

    private String produceKeyed(Map<String, Object> config, String topic, double seconds) throws Exception {
        var producers = new ArrayList<KafkaProducer<byte[], byte[]>>();
        try {
            while (producers.size() < KEYED_PRODUCERS) {
                var producer = new KafkaProducer<>(config, new ByteArraySerializer(), new ByteArraySerializer());
                producers.add(producer);
                // As in `produce`, no second batch follows a first one that may be refused.
                for (var partition : producer.partitionsFor(topic)) {
                    producer.send(new ProducerRecord<>(topic, partition.partition(), null, values.get(0)), JavaLoad::check);
                }
                producer.flush();
            }
            for (start = System.nanoTime(); elapsed() < seconds; ) {
                for (var producer : producers) {
                    byte[] key = Long.toString(records % KEYS).getBytes(), value = values.get((int) (records++ % values.size()));
                    bytes += value.length;
                    producer.send(new ProducerRecord<>(topic, key, value), JavaLoad::check);
                }
            }
            producers.forEach(KafkaProducer::flush);
            return result();
        } finally {
            producers.forEach(KafkaProducer::close);
        }
    }

    private static void check(RecordMetadata written, Exception error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }

    private String consume(Map<String, Object> config, String topic, long count) {
        try (var consumer = new KafkaConsumer<>(config, new ByteArrayDeserializer(), new ByteArrayDeserializer())) {
            var partitions = consumer.partitionsFor(topic).stream().map(p -> new TopicPartition(topic, p.partition())).toList();
            consumer.assign(partitions);
            partitions.forEach(partition -> consumer.seek(partition, 0));
            for (start = System.nanoTime(); records < count; ) {
                for (var record : consumer.poll(Duration.ofSeconds(1))) {
                    records++;
                    bytes += record.value().length;
                }
            }
            return result();
        }
    }

    private double elapsed() {
        return (System.nanoTime() - start) / 1e9;
    }

    private String result() {
        double seconds = elapsed();
        return "{\"seconds\": %s, \"records\": %s, \"records_per_s\": %s, \"mb_per_s\": %s}"
                .formatted(seconds, records, records / seconds, bytes / seconds / 1e6);
    }
}
