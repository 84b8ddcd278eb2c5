// The Java client of the bank workload. bank/client.py describes the commands.
//
// Usage: Teller BOOTSTRAP GROUP

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.Future;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

public final class Teller {
    static final TopicPartition TRANSFERS = new TopicPartition("transfers", 0);

    record Slot(KafkaProducer<String, String> producer, List<Future<RecordMetadata>> sent) {}

    final Map<String, Object> common;
    final KafkaConsumer<String, String> consumer;
    final Map<String, Slot> slots = new HashMap<>();

    Teller(String bootstrap, String group) {
        common = Map.of("bootstrap.servers", bootstrap, "request.timeout.ms", 4000, "reconnect.backoff.max.ms", 200,
            "retry.backoff.ms", 20, "retry.backoff.max.ms", 200, "socket.connection.setup.timeout.ms", 2000);
        Map<String, Object> config = new HashMap<>(common);
        config.putAll(Map.of("group.id", group, "enable.auto.commit", false, "isolation.level", "read_committed",
            "auto.offset.reset", "none", "fetch.max.wait.ms", 100, "default.api.timeout.ms", 15000, "max.poll.records", 5000));
        consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
    }

    public static void main(String[] args) throws Exception {
        Teller teller = new Teller(args[0], args[1]);
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line = in.readLine(); line != null; line = in.readLine()) {
            try {
                List<String> words = List.of(line.split(" "));
                System.out.println("ok " + String.join(" ", teller.run(words.get(0), words.subList(1, words.size()))));
            } catch (Exception error) {
                System.out.println(("error " + error + (error.getCause() == null ? "" : ": " + error.getCause())).replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    List<String> run(String command, List<String> words) throws Exception {
        List<String> reply = new ArrayList<>();
        switch (command) {
            case "init" -> init(words.get(0), words.get(1), words.get(2));
            case "assign" -> assign(words);
            case "committed" -> {
                OffsetAndMetadata found = consumer.committed(Set.of(TRANSFERS)).get(TRANSFERS);
                reply.add(String.valueOf(found == null ? 0 : found.offset()));
            }
            case "poll" -> consumer.poll(Duration.ofMillis(5)).forEach(each -> reply.add(
                each.topic() + ":" + each.partition() + ":" + each.offset() + ":" + each.key() + ":" + each.value().split("/", 2)[0]));
            default -> transact(command, slots.get(words.get(0)), words.subList(1, words.size()), reply);
        }
        return reply;
    }

    void init(String slot, String id, String timeoutMs) {
        Slot old = slots.remove(slot);
        if (old != null) {
            old.producer.close(Duration.ZERO);
        }
        Map<String, Object> config = new HashMap<>(common);
        config.putAll(Map.of("transactional.id", id, "transaction.timeout.ms", timeoutMs, "max.block.ms", 15000,
            "delivery.timeout.ms", 15000, "linger.ms", 0));
        slots.put(slot, new Slot(new KafkaProducer<>(config, new StringSerializer(), new StringSerializer()), new ArrayList<>()));
        slots.get(slot).producer.initTransactions();
    }

    void assign(List<String> words) {
        Map<TopicPartition, Long> positions = new HashMap<>();
        for (String word : words) {
            String[] parts = word.split(":");
            positions.put(new TopicPartition(parts[0], Integer.parseInt(parts[1])), Long.parseLong(parts[2]));
        }
        consumer.assign(positions.keySet());
        positions.forEach(consumer::seek);
    }

    void transact(String command, Slot slot, List<String> words, List<String> reply) throws Exception {
        switch (command) {
            case "begin" -> {
                slot.sent.clear();
                slot.producer.beginTransaction();
            }
            case "send" -> {
                for (String word : words) {
                    String[] parts = word.split(":");
                    slot.sent.add(slot.producer.send(new ProducerRecord<>(parts[0], Integer.valueOf(parts[1]), parts[2], parts[3])));
                }
            }
            case "flush" -> {
                for (Future<RecordMetadata> each : slot.sent) {
                    reply.add(String.valueOf(each.get().offset()));
                }
                slot.sent.clear();
            }
            case "offset" -> slot.producer.sendOffsetsToTransaction(
                Map.of(TRANSFERS, new OffsetAndMetadata(Long.parseLong(words.get(0)))), consumer.groupMetadata());
            case "commit" -> slot.producer.commitTransaction();
            case "abort" -> slot.producer.abortTransaction();
            default -> throw new IllegalArgumentException("unknown command " + command);
        }
    }
}
