import java.io.*;
import java.net.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.serialization.*;

/** Share consumers that workers.py controls, one per connection. That file describes the commands. */
public class Worker {
    KafkaShareConsumer<String, String> consumer;
    KafkaProducer<String, String> producer;
    final List<ConsumerRecord<String, String>> held = new ArrayList<>();

    void open(String bootstrap, String group, String topic, String mode, String limit) {
        var config = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "group.id", group, "share.acknowledgement.mode", mode));
        if (!limit.equals("0")) config.putAll(Map.of("max.poll.records", limit, "share.acquire.mode", "record_limit"));
        consumer = new KafkaShareConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
    }

    String poll() {
        held.clear();
        consumer.poll(Duration.ofMillis(200)).forEach(held::add);
        return String.join(" ", held.stream().map(r -> r.offset() + ":" + r.deliveryCount().orElseThrow() + ":" + r.value()).toList());
    }

    String acknowledge(List<String> types) {
        for (int i = 0; i < types.size(); i++) consumer.acknowledge(held.get(i), AcknowledgeType.valueOf(types.get(i).toUpperCase(Locale.ROOT)));
        var results = consumer.commitSync();
        if (results.isEmpty()) return "-1";
        for (var refusal : results.values()) if (refusal.isPresent()) return "" + Errors.forException(refusal.get()).code();
        // The client returns renewed records from a later poll.
        if (types.contains("renew")) do poll(); while (held.isEmpty());
        return "0";
    }

    String run(String[] words) throws Exception {
        switch (words[0]) {
            case "open" -> open(words[1], words[2], words[3], words[4], words[5]);
            case "poll" -> { return poll(); }
            case "acknowledge" -> { return acknowledge(List.of(words).subList(1, words.length)); }
            case "producer" -> producer = new KafkaProducer<>(Map.of("bootstrap.servers", words[1]), new StringSerializer(), new StringSerializer());
            case "produce" -> producer.send(new ProducerRecord<>(words[1], words[2])).get();
            case "close" -> (consumer == null ? producer : consumer).close();
            default -> throw new IllegalArgumentException("unknown command " + words[0]);
        }
        return "";
    }

    void serve(Socket socket) {
        try (socket; var lines = new BufferedReader(new InputStreamReader(socket.getInputStream()))) {
            var out = new PrintWriter(socket.getOutputStream(), true);
            for (String line; (line = lines.readLine()) != null; ) {
                try {
                    out.println("ok " + run(line.split(" ")));
                } catch (Exception error) {
                    out.println("error " + error.toString().replace('\n', ' '));
                }
            }
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    public static void main(String[] arguments) throws IOException {
        try (var listener = new ServerSocket(0, 200, InetAddress.getByName("127.0.0.1"))) {
            System.out.println(listener.getLocalPort());
            while (true) {
                var socket = listener.accept();
                new Thread(() -> new Worker().serve(socket)).start();
            }
        }
    }
}
