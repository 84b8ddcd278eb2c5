// A word count on a local Flink cluster with an exactly-once Kafka sink, for exactly_once.py. It runs until it is killed,
// and resumes from the latest checkpoint in the directory.
//
// Usage: FlinkJob BOOTSTRAP CHECKPOINT_DIRECTORY

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.api.java.tuple.Tuple2;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.connector.kafka.source.enumerator.initializer.OffsetsInitializer;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.kafka.clients.producer.ProducerRecord;

public final class FlinkJob {
    static final class Counts implements KafkaRecordSerializationSchema<Tuple2<String, Long>> {
        @Override
        public ProducerRecord<byte[], byte[]> serialize(Tuple2<String, Long> count, KafkaSinkContext context, Long timestamp) {
            return new ProducerRecord<>("counts", count.f0.getBytes(StandardCharsets.UTF_8), count.f1.toString().getBytes(StandardCharsets.UTF_8));
        }
    }

    /** A checkpoint is complete once JOB/chk-N/_metadata exists. Numbers continue after a restore. */
    static Optional<Path> latestCheckpoint(Path directory) throws IOException {
        try (var files = Files.walk(directory)) {
            return files.filter(file -> file.endsWith("_metadata")).map(Path::getParent)
                .max(Comparator.comparingLong(each -> Long.parseLong(each.getFileName().toString().substring("chk-".length()))));
        }
    }

    public static void main(String[] args) throws Exception {
        Path directory = Files.createDirectories(Path.of(args[1]));
        Map<String, String> config = new HashMap<>(Map.of(
            "execution.checkpointing.interval", "1 s",
            "execution.checkpointing.dir", directory.toUri().toString(),
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", "3"));
        latestCheckpoint(directory).ifPresent(path -> config.put("execution.state-recovery.path", path.toUri().toString()));

        KafkaSource<String> words = KafkaSource.<String>builder().setBootstrapServers(args[0]).setTopics("words").setGroupId("word-count")
            .setStartingOffsets(OffsetsInitializer.earliest()).setValueOnlyDeserializer(new SimpleStringSchema()).build();
        // Flink's default timeout of one hour exceeds transaction.max.timeout.ms, as it does on Kafka.
        KafkaSink<Tuple2<String, Long>> counts = KafkaSink.<Tuple2<String, Long>>builder().setBootstrapServers(args[0])
            .setRecordSerializer(new Counts()).setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE).setTransactionalIdPrefix("word-count")
            .setProperty("transaction.timeout.ms", "600000").build();

        var environment = StreamExecutionEnvironment.createLocalEnvironment(2, Configuration.fromMap(config));
        environment.fromSource(words, WatermarkStrategy.noWatermarks(), "words").uid("words")
            .map(word -> Tuple2.of(word, 1L)).returns(Types.TUPLE(Types.STRING, Types.LONG))
            .keyBy(count -> count.f0, Types.STRING).sum(1).uid("sum")
            .sinkTo(counts).uid("counts");
        environment.execute("word count");
    }
}
