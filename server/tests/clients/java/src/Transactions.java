// Transactions with the Java client (KIP-890): commit, abort, fencing, timeouts, offsets and administration.

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.ListOffsetsOptions;
import org.apache.kafka.clients.admin.ListTransactionsOptions;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.TransactionDescription;
import org.apache.kafka.clients.admin.TransactionState;
import org.apache.kafka.clients.consumer.CommitFailedException;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.IsolationLevel;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.errors.InvalidProducerEpochException;
import org.apache.kafka.common.errors.InvalidTxnStateException;
import org.apache.kafka.common.errors.ProducerFencedException;
import org.apache.kafka.common.errors.TimeoutException;
import org.apache.kafka.common.errors.TransactionalIdNotFoundException;

final class Transactions extends Checks {
    static void tests() {
        test("transaction-commit-and-abort", Transactions::commitAndAbort);
        test("transaction-fencing", Transactions::fencing);
        test("transaction-timeout", Transactions::timeout);
        test("transaction-timeout-above-the-maximum", Transactions::timeoutAboveMaximum);
        test("transaction-offsets-classic-group", () -> offsets("classic"));
        test("transaction-offsets-consumer-group", () -> offsets("consumer"));
        test("transaction-administration", Transactions::administration);
    }

    /** Its transactional id is the name of the topic. */
    static KafkaProducer<byte[], byte[]> producer(String topic, int timeoutMs) {
        var producer = Suite.producer("transactional.id", topic, "transaction.timeout.ms", timeoutMs, "linger.ms", 0);
        producer.initTransactions();
        return producer;
    }

    static void begin(KafkaProducer<byte[], byte[]> producer, String topic, String value) throws Exception {
        producer.beginTransaction();
        producer.send(new ProducerRecord<>(topic, 0, null, Suite.bytes(value))).get();
    }

    /** The values up to and including "last". */
    static List<String> read(String topic, String isolation) throws Exception {
        List<String> values = new ArrayList<>();
        try (var consumer = Suite.consumer("isolation.level", isolation)) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            await("the last record", () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(each -> values.add(new String(each.value())));
                return values.contains("last");
            });
        }
        return values;
    }

    static long stableOffset(String topic) throws Exception {
        var partition = new TopicPartition(topic, 0);
        return Suite.admin.listOffsets(Map.of(partition, OffsetSpec.latest()), new ListOffsetsOptions(IsolationLevel.READ_COMMITTED))
            .partitionResult(partition).get().offset();
    }

    static TransactionDescription describe(String id) throws Exception {
        return Suite.admin.describeTransactions(List.of(id)).description(id).get();
    }

    /** The action throws one of these, possibly as a cause. */
    static void refused(String what, Body action, Class<?>... wanted) throws Exception {
        try {
            action.run();
        } catch (KafkaException | ExecutionException error) {
            for (Throwable cause = error; cause != null; cause = cause.getCause()) {
                if (List.of(wanted).contains(cause.getClass())) {
                    return;
                }
            }
            throw error;
        }
        throw new AssertionError(what + " was not refused");
    }

    static void commitAndAbort() throws Exception {
        String topic = Suite.newTopic("txn", 1);
        try (var producer = producer(topic, 60000)) {
            begin(producer, topic, "first");
            equal(stableOffset(topic), 0L, "the last stable offset during a transaction");
            producer.commitTransaction();
            begin(producer, topic, "aborted");
            producer.abortTransaction();
            begin(producer, topic, "last");
            producer.commitTransaction();
        }
        equal(read(topic, "read_committed"), List.of("first", "last"), "committed");
        equal(read(topic, "read_uncommitted"), List.of("first", "aborted", "last"), "uncommitted");
        equal(stableOffset(topic), 6L, "the last stable offset after three records and three markers");
    }

    static void fencing() throws Exception {
        String topic = Suite.newTopic("fencing", 1);
        try (var zombie = producer(topic, 60000)) {
            begin(zombie, topic, "zombie");
            try (var successor = producer(topic, 60000)) {
                begin(successor, topic, "last");
                refused("a record of the old epoch", () -> zombie.send(new ProducerRecord<>(topic, 0, null, Suite.bytes("late"))).get(),
                    InvalidProducerEpochException.class, ProducerFencedException.class);
                successor.commitTransaction();
            }
        }
        equal(read(topic, "read_committed"), List.of("last"), "committed");
    }

    static void timeout() throws Exception {
        String topic = Suite.newTopic("timeout", 1);
        try (var slow = producer(topic, 10000); var plain = Suite.producer()) {
            begin(slow, topic, "too slow");
            plain.send(new ProducerRecord<>(topic, 0, null, Suite.bytes("last"))).get();
            equal(read(topic, "read_committed"), List.of("last"), "committed");
            await("the abort is complete", () -> describe(topic).state() == TransactionState.COMPLETE_ABORT);
            refused("a commit after the timeout", slow::commitTransaction,
                ProducerFencedException.class, InvalidTxnStateException.class);
        }
    }

    static void timeoutAboveMaximum() {
        try (var producer = Suite.producer("transactional.id", Suite.topicName("long"), "transaction.timeout.ms", 900001)) {
            producer.initTransactions();
            throw new AssertionError("the timeout was accepted");
        } catch (KafkaException error) {
            equal(error.getMessage().contains("transaction.max.timeout.ms"), true, error.getMessage());
        }
    }

    static void offsets(String protocol) throws Exception {
        String topic = Suite.newTopic("txn-offsets", 1);
        var partition = new TopicPartition(topic, 0);
        try (var member = Suite.consumer("group.id", topic, "group.protocol", protocol); var producer = producer(topic, 60000)) {
            member.subscribe(List.of(topic));
            Groups.poll(List.of(member), "an assignment", read -> !member.assignment().isEmpty());
            // Completes the consumer's own OffsetFetch, whose result committed() would otherwise reuse.
            equal(member.position(partition), 0L, "the position");
            var membership = member.groupMetadata();
            for (long offset : new long[] {5, 9}) {
                producer.beginTransaction();
                producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(offset)), membership);
                refused("a fetch of a pending offset", () -> member.committed(Set.of(partition), Duration.ofMillis(500)), TimeoutException.class);
                if (offset == 5) {
                    producer.commitTransaction();
                } else {
                    producer.abortTransaction();
                }
                equal(member.committed(Set.of(partition)).get(partition).offset(), 5L, "the offset after sending " + offset);
            }
            member.close();
            producer.beginTransaction();
            refused("an offset of a member that has left",
                () -> producer.sendOffsetsToTransaction(Map.of(partition, new OffsetAndMetadata(11)), membership), CommitFailedException.class);
            producer.abortTransaction();
        }
    }

    static void administration() throws Exception {
        String topic = Suite.newTopic("txn-admin", 1);
        var partition = new TopicPartition(topic, 0);
        Suite.fails(TransactionalIdNotFoundException.class, "an unknown id", () -> describe(topic));
        try (var producer = producer(topic, 60000)) {
            begin(producer, topic, "open");
            TransactionDescription open = describe(topic);
            equal(List.of(open.state(), open.topicPartitions(), open.transactionTimeoutMs()),
                List.of(TransactionState.ONGOING, Set.of(partition), 60000L), "the description");
            var listed = Suite.admin.listTransactions(new ListTransactionsOptions().filterProducerIds(List.of(open.producerId()))).all().get();
            equal(listed.stream().map(each -> each.transactionalId()).toList(), List.of(topic), "the listing");
            var writer = Suite.admin.describeProducers(List.of(partition)).partitionResult(partition).get().activeProducers().get(0);
            equal(List.of(writer.producerId(), writer.currentTransactionStartOffset().getAsLong()), List.of(open.producerId(), 0L), "the producer");
            Suite.admin.fenceProducers(List.of(topic)).all().get();
            refused("a commit after fenceProducers", producer::commitTransaction, ProducerFencedException.class);
        }
        await("the transaction is aborted", () -> stableOffset(topic) == 2);
    }
}
