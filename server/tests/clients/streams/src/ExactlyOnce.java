// A word count with exactly_once_v2, a repartition topic and a changelog, for exactly_once.py. It runs until it is killed.
//
// Usage: ExactlyOnce BOOTSTRAP STATE_DIRECTORY

import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;

public final class ExactlyOnce {
    public static void main(String[] args) {
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        config.put("application.id", "word-count");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("num.stream.threads", 2);
        config.put("commit.interval.ms", 300);
        // With slow syncs, a transaction can take longer than the default of 10 s.
        config.put("producer.transaction.timeout.ms", 30000);
        // Emit every count.
        config.put("statestore.cache.max.bytes", 0);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        config.put("consumer.session.timeout.ms", 6000);
        config.put("consumer.heartbeat.interval.ms", 500);

        StreamsBuilder builder = new StreamsBuilder();
        builder.<String, String>stream("words").groupBy((key, word) -> word).count()
            .toStream().mapValues(count -> count.toString()).to("counts");
        KafkaStreams streams = new KafkaStreams(builder.build(), config);
        // The death of a node must not cause an error that Streams cannot recover from.
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.start();
    }
}
