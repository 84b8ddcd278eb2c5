// Spring for Apache Kafka, without Spring Boot: one application with the listeners that its reference begins with.
//
// Usage: Spring BOOTSTRAP [PATTERN]. One line per test; exits non-zero when one failed.

import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.kafka.annotation.BackOff;
import org.springframework.kafka.annotation.DltHandler;
import org.springframework.kafka.annotation.EnableKafka;
import org.springframework.kafka.annotation.EnableKafkaRetryTopic;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;
import org.springframework.kafka.config.ConcurrentKafkaListenerContainerFactory;
import org.springframework.kafka.config.KafkaListenerEndpointRegistry;
import org.springframework.kafka.config.TopicBuilder;
import org.springframework.kafka.core.ConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaConsumerFactory;
import org.springframework.kafka.core.DefaultKafkaProducerFactory;
import org.springframework.kafka.core.KafkaAdmin;
import org.springframework.kafka.core.KafkaTemplate;
import org.springframework.kafka.core.ProducerFactory;
import org.springframework.kafka.listener.ContainerProperties;
import org.springframework.kafka.listener.ContainerProperties.AckMode;
import org.springframework.kafka.listener.KafkaMessageListenerContainer;
import org.springframework.kafka.requestreply.ReplyingKafkaTemplate;
import org.springframework.kafka.support.Acknowledgment;
import org.springframework.kafka.support.KafkaHeaders;
import org.springframework.messaging.handler.annotation.Header;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.scheduling.TaskScheduler;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

public final class Spring extends Checks {
    static final int COUNT = 500;
    static final String RUN = "spring-" + Long.toHexString(System.nanoTime());
    static final Queue<String> ONE_BY_ONE = new ConcurrentLinkedQueue<>();
    static final Queue<String> IN_BATCHES = new ConcurrentLinkedQueue<>();
    static final Queue<String> TRIED = new ConcurrentLinkedQueue<>();
    static final Queue<String> GIVEN_UP = new ConcurrentLinkedQueue<>();
    static String bootstrap;

    @Configuration
    @EnableKafka
    @EnableKafkaRetryTopic
    public static class Application {
        @Bean KafkaAdmin admin() {
            KafkaAdmin admin = new KafkaAdmin(Map.of("bootstrap.servers", bootstrap));
            admin.setFatalIfBrokerNotAvailable(true);
            return admin;
        }

        @Bean KafkaAdmin.NewTopics topics() {
            return new KafkaAdmin.NewTopics(TopicBuilder.name(RUN + "-lines").partitions(6).build(), TopicBuilder.name(RUN + "-asked").build(),
                TopicBuilder.name(RUN + "-answers").build(), TopicBuilder.name(RUN + "-table").compact().build());
        }

        @Bean ProducerFactory<String, String> producers() {
            return new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer());
        }

        @Bean ConsumerFactory<String, String> consumers() {
            return new DefaultKafkaConsumerFactory<>(Map.of("bootstrap.servers", bootstrap, "auto.offset.reset", "earliest"),
                new StringDeserializer(), new StringDeserializer());
        }

        @Bean KafkaTemplate<String, String> defaultRetryTopicKafkaTemplate(ProducerFactory<String, String> producers) {
            return new KafkaTemplate<>(producers);
        }

        @Bean ConcurrentKafkaListenerContainerFactory<String, String> kafkaListenerContainerFactory(ConsumerFactory<String, String> consumers,
                ProducerFactory<String, String> producers) {
            var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
            factory.setConsumerFactory(consumers);
            factory.setReplyTemplate(new KafkaTemplate<>(producers));
            factory.getContainerProperties().setAckMode(AckMode.RECORD);
            return factory;
        }

        @Bean ConcurrentKafkaListenerContainerFactory<String, String> batches(ConsumerFactory<String, String> consumers) {
            var factory = new ConcurrentKafkaListenerContainerFactory<String, String>();
            factory.setConsumerFactory(consumers);
            factory.setBatchListener(true);
            factory.getContainerProperties().setAckMode(AckMode.MANUAL_IMMEDIATE);
            return factory;
        }

        @Bean ReplyingKafkaTemplate<String, String, String> client(ProducerFactory<String, String> producers, ConsumerFactory<String, String> consumers) {
            var answers = new ContainerProperties(RUN + "-answers");
            answers.setGroupId(RUN + "-client");
            return new ReplyingKafkaTemplate<>(producers, new KafkaMessageListenerContainer<>(consumers, answers));
        }

        @Bean TaskScheduler scheduler() {
            return new ThreadPoolTaskScheduler();
        }

        @KafkaListener(id = "${run}-one-by-one", topics = "${run}-lines", concurrency = "3")
        void line(String line) {
            ONE_BY_ONE.add(line);
        }

        @KafkaListener(id = "${run}-in-batches", topics = "${run}-lines", containerFactory = "batches")
        void lines(List<String> lines, Acknowledgment taken) {
            IN_BATCHES.addAll(lines);
            taken.acknowledge();
        }

        @KafkaListener(id = "${run}-server", topics = "${run}-asked")
        @SendTo
        String answer(String question) {
            return question.toUpperCase();
        }

        @RetryableTopic(attempts = "3", backOff = @BackOff(delay = 100, multiplier = 2))
        @KafkaListener(id = "${run}-orders", topics = "${run}-orders")
        void order(String order, @Header(KafkaHeaders.RECEIVED_TOPIC) String topic) {
            TRIED.add(order + " in " + topic.substring(RUN.length() + 1));
            if (order.equals("bad")) {
                throw new IllegalArgumentException(order);
            }
        }

        @DltHandler
        void giveUp(String order) {
            GIVEN_UP.add(order);
        }
    }

    public static void main(String[] args) {
        bootstrap = args[0];
        pattern = args.length > 1 ? args[1] : "";
        System.setProperty("run", RUN);
        try (var application = new AnnotationConfigApplicationContext(Application.class)) {
            KafkaTemplate<String, String> template = application.getBean("defaultRetryTopicKafkaTemplate", KafkaTemplate.class);
            test("topics-of-the-application", () -> topics(application.getBean(KafkaAdmin.class)));
            test("listeners-of-records-and-of-batches", () -> listeners(template, application.getBean(KafkaListenerEndpointRegistry.class)));
            test("retry-topics-and-a-dead-letter", () -> retries(template));
            test("question-and-answer", () -> questions(application.getBean(ReplyingKafkaTemplate.class)));
            test("template-commits-and-rolls-back", () -> transactions(application.getBean(KafkaAdmin.class)));
        }
        System.exit(failed == 0 ? 0 : 1);
    }

    static void topics(KafkaAdmin admin) throws Exception {
        equal(partitions(admin, RUN + "-lines"), 6, "partitions");
        admin.createOrModifyTopics(TopicBuilder.name(RUN + "-table").partitions(2).compact().build());
        await("a topic has grown", () -> partitions(admin, RUN + "-table") == 2);
    }

    static int partitions(KafkaAdmin admin, String topic) {
        return admin.describeTopics(topic).get(topic).partitions().size();
    }

    static List<String> send(KafkaTemplate<String, String> template, int from) {
        List<String> lines = IntStream.range(from, from + COUNT).mapToObj(i -> "line " + i).toList();
        lines.forEach(line -> template.send(RUN + "-lines", line, line));
        template.flush();
        return lines;
    }

    static List<String> sorted(Collection<String> lines) {
        return lines.stream().sorted().toList();
    }

    static void listeners(KafkaTemplate<String, String> template, KafkaListenerEndpointRegistry registry) throws Exception {
        List<String> sent = new ArrayList<>(send(template, 0));
        await("every record comes", () -> ONE_BY_ONE.size() >= COUNT && IN_BATCHES.size() >= COUNT);
        var container = registry.getListenerContainer(RUN + "-one-by-one");
        container.stop();
        sent.addAll(send(template, COUNT));
        container.start();
        await("it goes on after a stop", () -> ONE_BY_ONE.size() >= 2 * COUNT && IN_BATCHES.size() >= 2 * COUNT);
        equal(sorted(ONE_BY_ONE), sorted(sent), "one by one");
        equal(sorted(IN_BATCHES), sorted(sent), "in batches");
    }

    static void retries(KafkaTemplate<String, String> template) throws Exception {
        template.send(RUN + "-orders", "good").get();
        template.send(RUN + "-orders", "bad").get();
        await("it is given up", () -> !GIVEN_UP.isEmpty());
        equal(List.copyOf(GIVEN_UP), List.of("bad"), "given up");
        equal(List.copyOf(TRIED), List.of("good in orders", "bad in orders", "bad in orders-retry-100", "bad in orders-retry-200"), "tried");
    }

    static void transactions(KafkaAdmin admin) throws Exception {
        String topic = RUN + "-transactions";
        admin.createOrModifyTopics(TopicBuilder.name(topic).partitions(1).build());
        var producers = new DefaultKafkaProducerFactory<>(Map.of("bootstrap.servers", bootstrap), new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix(topic);
        var template = new KafkaTemplate<>(producers);
        try {
            template.executeInTransaction(operations -> {
                operations.send(topic, "rolled back").join();
                throw new ArithmeticException();
            });
        } catch (ArithmeticException expected) {
            template.executeInTransaction(operations -> operations.send(topic, "committed"));
        }
        var consumers = new DefaultKafkaConsumerFactory<>(Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed",
            "auto.offset.reset", "earliest"), new StringDeserializer(), new StringDeserializer());
        List<String> values = new ArrayList<>();
        try (var consumer = consumers.createConsumer()) {
            consumer.assign(List.of(new TopicPartition(topic, 0)));
            await("a committed record", () -> {
                consumer.poll(Duration.ofMillis(100)).forEach(each -> values.add(each.value()));
                return !values.isEmpty();
            });
        }
        equal(values, List.of("committed"), "visible records");
        producers.destroy();
    }

    static void questions(ReplyingKafkaTemplate<String, String, String> client) throws Exception {
        equal(client.waitForAssignment(Duration.ofSeconds(60)), true, "the answers' partition");
        var answer = client.sendAndReceive(new ProducerRecord<>(RUN + "-asked", "what"), Duration.ofSeconds(60)).get(60, TimeUnit.SECONDS);
        equal(answer.value(), "WHAT", "the answer");
    }
}
