// One instance of an exactly-once word count in a streams group, for streams_groups/.
//
// Usage: Instance BOOTSTRAP STATE_DIRECTORY PORT [CONFIG=VALUE...]. Commands, one per line: start, close, add-thread, owner WORD.
// Prints `status STATE THREADS ACTIVE_TASKS STANDBY_TASKS` whenever that changes.

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.ThreadMetadata;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Repartitioned;

public final class Instance {
    private static volatile KafkaStreams streams;

    public static void main(String[] args) throws IOException {
        Thread reporter = new Thread(Instance::report);
        reporter.setDaemon(true);
        reporter.start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "start" -> start(args);
                case "close" -> streams.close();
                case "add-thread" -> streams.addStreamThread();
                case "owner" -> System.out.println("owner "
                    + streams.queryMetadataForKey("counts", words[1], Serdes.String().serializer()).activeHost().port());
                default -> throw new IllegalArgumentException(line);
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static void start(String[] args) {
        Properties config = new Properties();
        config.put("bootstrap.servers", args[0]);
        config.put("state.dir", args[1]);
        // Only a name: nothing listens there.
        config.put("application.server", "127.0.0.1:" + args[2]);
        config.put("application.id", "count");
        config.put("group.protocol", "streams");
        config.put("processing.guarantee", "exactly_once_v2");
        config.put("commit.interval.ms", 300);
        // Emit every count.
        config.put("statestore.cache.max.bytes", 0);
        config.put("default.key.serde", Serdes.StringSerde.class);
        config.put("default.value.serde", Serdes.StringSerde.class);
        for (int at = 3; at < args.length; at++) {
            config.put(args[at].split("=")[0], args[at].split("=")[1]);
        }
        StreamsBuilder builder = new StreamsBuilder();
        // The fixed partition count lets the source topic grow.
        builder.<String, String>stream("words").selectKey((key, word) -> word)
            .repartition(Repartitioned.<String, String>as("words").withNumberOfPartitions(3))
            .groupByKey().count(Materialized.as("counts")).toStream().mapValues(count -> count.toString()).to("counts");
        streams = new KafkaStreams(builder.build(), config);
        streams.setUncaughtExceptionHandler(error -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
            return null;
        });
        streams.start();
    }

    private static void report() {
        for (String reported = ""; ; LockSupport.parkNanos(10_000_000)) {
            if (streams == null) {
                continue;
            }
            int threads = 0;
            int active = 0;
            int standby = 0;
            for (ThreadMetadata thread : streams.metadataForLocalThreads()) {
                threads++;
                active += thread.activeTasks().size();
                standby += thread.standbyTasks().size();
            }
            String status = "status " + streams.state() + " " + threads + " " + active + " " + standby;
            if (!status.equals(reported)) {
                System.out.println(status);
                reported = status;
            }
        }
    }
}
