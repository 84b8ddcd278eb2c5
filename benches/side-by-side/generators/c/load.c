/* The load generator of the side-by-side benchmark: one C program on librdkafka, the same for every broker.
 *
 *   load create  BROKERS TOPIC PARTITIONS [REPLICAS]         and waits for the leaders
 *   load leader  BROKERS TOPIC                               of partition 0
 *   load delete  BROKER TOPIC
 *   load produce BROKER TOPIC PARTITIONS SIZE COUNT BATCH     as fast as it goes, batches of up to BATCH bytes
 *   load latency BROKER TOPIC PARTITIONS SIZE COUNT RATE      RATE records a second, linger 0
 *   load consume BROKER TOPIC PARTITIONS COUNT                from the beginning
 *   load traffic BROKERS TOPIC PARTITIONS                     several producers and consumers; takes payload=, seconds=,
 *                                                             bytes=, client= and the options in traffic.c
 *
 * Options follow the arguments:
 *
 *   payload=FILE       produce, latency, traffic: each line of FILE is a record value, in a cycle, and SIZE is ignored.
 *                      The default is SIZE incompressible bytes (payload.c)
 *   seconds=S          produce: finish after about S seconds, or after COUNT records if that is sooner
 *   bytes=N            produce: send no further record after N bytes of values
 *   idempotent=0       disable idempotence, which allows several requests in flight per partition
 *   config=NAME=VALUE  create: set a topic config
 *   client=NAME=VALUE  set a librdkafka property, such as security.protocol
 *   step=N             create: add N partitions at a time
 *
 * Each command prints one line of JSON. Producers use acks=all and send record i to partition i % PARTITIONS.
 * Latencies count from the moment a record was due, not from when the client got round to sending it.
 */
#include "load.h"

#include <pthread.h>
#include <stdatomic.h>
#include <sys/resource.h>
#include <time.h>
#include <unistd.h>

static const char *idempotent = "true";
static double time_limit, byte_limit; /* of produce; 0: none */
static char *configs[16];
static int config_count;
static char *properties[8];
static int property_count;
static int step; /* 0: topics are made with all their partitions at once */
static double *latencies; /* not NULL while latency is what is measured */
static long delivered, failed;
static double delivered_bytes;
static long warm; /* records of the first second of a latency load */
static double last_ack, longest_gap; /* seconds; counted after the first second of a latency load */

double now(void) {
        struct timespec t;
        clock_gettime(CLOCK_REALTIME, &t);
        return t.tv_sec + t.tv_nsec / 1e9;
}

double cpu(void) {
        struct rusage u;
        getrusage(RUSAGE_SELF, &u);
        return u.ru_utime.tv_sec + u.ru_stime.tv_sec + (u.ru_utime.tv_usec + u.ru_stime.tv_usec) / 1e6;
}

void die(const char *what, const char *why) {
        fprintf(stderr, "%s: %s\n", what, why);
        exit(1);
}

/* A configuration with the client= options. */
rd_kafka_conf_t *new_conf(void) {
        char error[512], name[128];
        rd_kafka_conf_t *conf = rd_kafka_conf_new();
        for (int i = 0; i < property_count; i++) {
                const char *value = strchr(properties[i], '=');
                if (!value)
                        die(properties[i], "expected client=NAME=VALUE");
                snprintf(name, sizeof name, "%.*s", (int)(value - properties[i]), properties[i]);
                if (rd_kafka_conf_set(conf, name, value + 1, error, sizeof error) != RD_KAFKA_CONF_OK)
                        die(name, error);
        }
        return conf;
}

static rd_kafka_t *client(rd_kafka_type_t type, const char *broker, const char **settings) {
        char error[512];
        rd_kafka_conf_t *conf = new_conf();
        rd_kafka_conf_set(conf, "bootstrap.servers", broker, NULL, 0);
        for (; *settings; settings += 2)
                if (rd_kafka_conf_set(conf, settings[0], settings[1], error, sizeof error) != RD_KAFKA_CONF_OK)
                        die(settings[0], error);
        rd_kafka_t *rk = rd_kafka_new(type, conf, error, sizeof error);
        if (!rk)
                die("client", error);
        return rk;
}

static void on_delivery(rd_kafka_t *rk, const rd_kafka_message_t *m, void *opaque) {
        (void)rk, (void)opaque;
        if (m->err) {
                if (!failed++)
                        fprintf(stderr, "delivery: %s\n", rd_kafka_err2str(m->err));
                return;
        }
        if (latencies) {
                double at = now();
                latencies[delivered] = at - ((double *)m->_private)[0];
                if (last_ack && at - last_ack > longest_gap)
                        longest_gap = at - last_ack;
                if (last_ack || delivered >= warm)
                        last_ack = at;
        }
        delivered++;
        delivered_bytes += m->len;
}

static rd_kafka_t *producer(const char *broker, const char *linger, const char *batch) {
        char error[512];
        rd_kafka_conf_t *conf = new_conf();
        const char *settings[] = {"bootstrap.servers", broker, "acks", "all", "enable.idempotence", idempotent, "linger.ms",
                                  linger, "batch.size", batch, "compression.type", "none",
                                  "queue.buffering.max.messages", "1000000", "queue.buffering.max.kbytes", "262144",
                                  "message.timeout.ms", "300000", NULL};
        for (const char **s = settings; *s; s += 2)
                if (rd_kafka_conf_set(conf, s[0], s[1], error, sizeof error) != RD_KAFKA_CONF_OK)
                        die(s[0], error);
        rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
        rd_kafka_t *rk = rd_kafka_new(RD_KAFKA_PRODUCER, conf, error, sizeof error);
        if (!rk)
                die("producer", error);
        return rk;
}

uint64_t shuffle(uint64_t x) { /* splitmix64's */
        x += 0x9e3779b97f4a7c15;
        x = (x ^ (x >> 30)) * 0xbf58476d1ce4e5b9;
        x = (x ^ (x >> 27)) * 0x94d049bb133111eb;
        return x ^ (x >> 31);
}

/* Returns the size of the record's value. */
static size_t send_one(rd_kafka_t *rk, rd_kafka_topic_t *topic, int partitions, long i, void *due) {
        struct value value = payload_value(i);
        while (rd_kafka_produce(topic, (int)(i % partitions), RD_KAFKA_MSG_F_COPY, value.bytes, value.size,
                                NULL, 0, due) == -1) {
                if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
                        die("produce", rd_kafka_err2str(rd_kafka_last_error()));
                if (latencies) /* a second thread in on_delivery would lose counts */
                        sleep_until(now() + 0.001);
                else
                        rd_kafka_poll(rk, 10);
        }
        if (!latencies) /* else a thread of its own does it */
                rd_kafka_poll(rk, 0);
        return value.size;
}

/* Sends record `i` uncounted, so that the connection and the producer id exist beforehand. */
static void prime(rd_kafka_t *rk, rd_kafka_topic_t *topic, int partitions, long i) {
        send_one(rk, topic, partitions, i, NULL);
        rd_kafka_flush(rk, 300000);
        delivered = delivered_bytes = 0;
}

int ascending(const void *a, const void *b) {
        double x = *(double *)a, y = *(double *)b;
        return (x > y) - (x < y);
}

static void print_rate(double start, double cpu_start, long count, double bytes) {
        double seconds = now() - start;
        printf("{\"seconds\": %.3f, \"records\": %ld, \"records_per_s\": %.0f, \"mb_per_s\": %.2f, \"client_cpu_s\": %.3f}\n",
               seconds, count, count / seconds, bytes / seconds / 1e6, cpu() - cpu_start);
}

#define CLOCK_INTERVAL 64 /* records between checks of the time limit */
#define ASSUMED_RATE 8e6  /* bytes per second that any broker is expected to reach */

/* Whether a timed run should send more. Queued records must still be acknowledged in time: a slow broker would need a
 * minute to drain a full queue. In the first half of the run, this waits for the backlog to shrink instead of ending it. */
static int has_time_left(rd_kafka_t *rk, double start, double sent_bytes) {
        for (;;) {
                double elapsed = now() - start, backlog = sent_bytes - delivered_bytes;
                double rate = delivered_bytes > ASSUMED_RATE * elapsed ? delivered_bytes / elapsed : ASSUMED_RATE;
                if (backlog < rate * (time_limit - elapsed))
                        return 1;
                if (elapsed > time_limit / 2)
                        return 0;
                rd_kafka_poll(rk, 10);
        }
}

static int produce(const char *broker, const char *name, int partitions, size_t size, long count, const char *batch) {
        rd_kafka_t *rk = producer(broker, "5", batch);
        rd_kafka_topic_t *topic = rd_kafka_topic_new(rk, name, NULL);
        const struct rd_kafka_metadata *m;
        rd_kafka_metadata(rk, 0, topic, &m, 60000); /* connected and informed before the clock starts */
        payload_prepare(size, count);
        if (time_limit)
                prime(rk, topic, partitions, count - 1);
        double start = now(), cpu_start = cpu(), sent_bytes = 0;
        long sent = 0;
        while (sent < count && !failed && (!byte_limit || sent_bytes < byte_limit)) {
                sent_bytes += send_one(rk, topic, partitions, sent++, NULL);
                if (time_limit && sent % CLOCK_INTERVAL == 0 && !has_time_left(rk, start, sent_bytes))
                        break;
        }
        rd_kafka_flush(rk, 300000);
        print_rate(start, cpu_start, delivered, delivered_bytes);
        return failed || delivered != sent;
}

static atomic_int sending = 1;

/* Takes acknowledgements as they come; a client that spins would take a core from the broker. */
static void *take_acknowledgements(void *rk) {
        while (sending)
                rd_kafka_poll(rk, 100);
        return NULL;
}

void sleep_until(double when) {
        struct timespec t = {(time_t)when, (long)((when - (time_t)when) * 1e9)};
        while (clock_nanosleep(CLOCK_REALTIME, TIMER_ABSTIME, &t, NULL))
                ;
}

static int latency(const char *broker, const char *name, int partitions, size_t size, long count, double rate) {
        rd_kafka_t *rk = producer(broker, "0", "1000000");
        rd_kafka_topic_t *topic = rd_kafka_topic_new(rk, name, NULL);
        warm = (long)rate;
        long total = warm + count;
        payload_prepare(size, total);
        prime(rk, topic, partitions, total - 1); /* the backlog from connecting could outlast the warm-up */
        double *due = malloc(sizeof(double) * total);
        latencies = malloc(sizeof(double) * total);
        pthread_t taker;
        pthread_create(&taker, NULL, take_acknowledgements, rk);
        double start = now();
        for (long i = 0; i < total; i++) {
                due[i] = start + i / rate;
                sleep_until(due[i]);
                send_one(rk, topic, partitions, i, &due[i]);
        }
        sending = 0;
        pthread_join(taker, NULL);
        rd_kafka_flush(rk, 300000);
        double seconds = now() - start;
        long measured = delivered - warm; /* the first second warms up */
        qsort(latencies + warm, measured, sizeof(double), ascending);
#define AT(q) (latencies[warm + (long)(measured * (q))] * 1e3)
        printf("{\"seconds\": %.3f, \"records_per_s\": %.0f, \"p50_ms\": %.3f, \"p99_ms\": %.3f, \"p999_ms\": %.3f, "
               "\"longest_gap_ms\": %.1f}\n",
               seconds, delivered / seconds, AT(0.5), AT(0.99), AT(0.999), longest_gap * 1e3);
        return failed || delivered != total;
}

rd_kafka_t *assigned(const char *broker, const char *name, int partitions, const char *partition_bytes) {
        const char *settings[] = {"group.id", "none", "enable.auto.commit", "false", "fetch.message.max.bytes",
                                  partition_bytes, "queued.max.messages.kbytes", "262144", "log_level", "0",
                                  /* librdkafka pauses for up to a second when its queue reaches this length. */
                                  "queued.min.messages", "10000000", NULL};
        rd_kafka_t *rk = client(RD_KAFKA_CONSUMER, broker, settings);
        rd_kafka_poll_set_consumer(rk);
        rd_kafka_topic_partition_list_t *list = rd_kafka_topic_partition_list_new(partitions);
        for (int p = 0; p < partitions; p++)
                rd_kafka_topic_partition_list_add(list, name, p)->offset = 0;
        rd_kafka_assign(rk, list);
        return rk;
}

static int consume(const char *broker, const char *name, int partitions, long count) {
        rd_kafka_t *rk = assigned(broker, name, partitions, "1048576");
        rd_kafka_queue_t *queue = rd_kafka_queue_get_consumer(rk);
        rd_kafka_message_t *batch[10000];
        double start = now(), cpu_start = cpu(), bytes = 0;
        long got = 0;
        while (got < count && now() - start < 300) {
                size_t left = count - got; /* it waits until it has as many as it is asked for */
                ssize_t n = rd_kafka_consume_batch_queue(queue, 1000, batch, left < 10000 ? left : 10000);
                for (ssize_t i = 0; i < n; i++) {
                        if (!batch[i]->err) {
                                got++;
                                bytes += batch[i]->len;
                        }
                        rd_kafka_message_destroy(batch[i]);
                }
        }
        print_rate(start, cpu_start, got, bytes);
        return got < count;
}

static int leaders(rd_kafka_t *rk, rd_kafka_topic_t *topic, int timeout_ms) {
        const struct rd_kafka_metadata *m;
        int with = 0;
        if (rd_kafka_metadata(rk, 0, topic, &m, timeout_ms))
                return 0;
        for (int p = 0; m->topic_cnt == 1 && p < m->topics[0].partition_cnt; p++)
                with += m->topics[0].partitions[p].leader >= 0 && !m->topics[0].partitions[p].err;
        rd_kafka_metadata_destroy(m);
        return with;
}

/* What came of the one topic that a request named; ends the program if it is not what was asked for. */
static void done(rd_kafka_queue_t *queue, const char *name) {
        rd_kafka_event_t *event = rd_kafka_queue_poll(queue, 130000);
        if (!event || rd_kafka_event_error(event))
                die("admin", event ? rd_kafka_event_error_string(event) : "timed out");
        const rd_kafka_topic_result_t **results;
        size_t n;
        switch (rd_kafka_event_type(event)) {
        case RD_KAFKA_EVENT_CREATETOPICS_RESULT:
                results = rd_kafka_CreateTopics_result_topics(rd_kafka_event_CreateTopics_result(event), &n);
                break;
        case RD_KAFKA_EVENT_CREATEPARTITIONS_RESULT:
                results = rd_kafka_CreatePartitions_result_topics(rd_kafka_event_CreatePartitions_result(event), &n);
                break;
        default:
                results = rd_kafka_DeleteTopics_result_topics(rd_kafka_event_DeleteTopics_result(event), &n);
        }
        if (n != 1 || rd_kafka_topic_result_error(results[0]))
                die(name, rd_kafka_err2str(rd_kafka_topic_result_error(results[0])));
        rd_kafka_event_destroy(event);
}

static void create(rd_kafka_t *rk, rd_kafka_AdminOptions_t *options, rd_kafka_queue_t *queue, const char *name,
                   int partitions, int replicas) {
        char error[512];
        int made = step && step < partitions ? step : partitions;
        rd_kafka_NewTopic_t *topic = rd_kafka_NewTopic_new(name, made, replicas, error, sizeof error);
        for (int i = 0; i < config_count; i++) {
                char *value = strchr(configs[i], '=');
                if (!value)
                        die(configs[i], "expected NAME=VALUE");
                *value = 0;
                rd_kafka_NewTopic_set_config(topic, configs[i], value + 1);
        }
        rd_kafka_CreateTopics(rk, &topic, 1, options, queue);
        done(queue, name);
        rd_kafka_topic_t *it = rd_kafka_topic_new(rk, name, NULL);
        for (;;) {
                while (leaders(rk, it, 10000) < made)
                        usleep(10000 + 50 * made); /* large metadata responses would slow the elections down */
                if (made == partitions)
                        return;
                made = made + step < partitions ? made + step : partitions;
                rd_kafka_NewPartitions_t *more = rd_kafka_NewPartitions_new(name, made, error, sizeof error);
                rd_kafka_CreatePartitions(rk, &more, 1, options, queue);
                done(queue, name);
                rd_kafka_NewPartitions_destroy(more);
        }
}

static int admin(const char *broker, const char *name, int partitions, int replicas) {
        const char *settings[] = {"log_level", "4", NULL}; /* not that a topic grew */
        rd_kafka_t *rk = client(RD_KAFKA_PRODUCER, broker, settings);
        rd_kafka_queue_t *queue = rd_kafka_queue_new(rk);
        rd_kafka_AdminOptions_t *options = rd_kafka_AdminOptions_new(rk, RD_KAFKA_ADMIN_OP_ANY);
        rd_kafka_AdminOptions_set_request_timeout(options, 120000, NULL, 0);
        rd_kafka_AdminOptions_set_operation_timeout(options, 110000, NULL, 0);
        if (partitions) {
                create(rk, options, queue, name, partitions, replicas);
        } else {
                rd_kafka_DeleteTopic_t *topic = rd_kafka_DeleteTopic_new(name);
                rd_kafka_DeleteTopics(rk, &topic, 1, options, queue);
                done(queue, name);
        }
        printf("{}\n");
        return 0;
}

static int leader(const char *broker, const char *name) {
        const char *settings[] = {NULL};
        const struct rd_kafka_metadata *m;
        rd_kafka_t *rk = client(RD_KAFKA_PRODUCER, broker, settings);
        if (rd_kafka_metadata(rk, 0, rd_kafka_topic_new(rk, name, NULL), &m, 10000) || m->topics[0].partition_cnt < 1)
                die(name, "no metadata");
        printf("{\"leader\": %d}\n", (int)m->topics[0].partitions[0].leader);
        return 0;
}

int main(int argc, char **argv) {
        for (; argc > 1; argc--) {
                char *last = argv[argc - 1];
                if (!strncmp(last, "step=", 5))
                        step = atoi(last + 5);
                else if (!strncmp(last, "payload=", 8))
                        payload_file = last + 8;
                else if (!strncmp(last, "seconds=", 8))
                        time_limit = atof(last + 8);
                else if (!strncmp(last, "bytes=", 6))
                        byte_limit = atof(last + 6);
                else if (!strncmp(last, "idempotent=", 11))
                        idempotent = last + 11;
                else if (!strncmp(last, "config=", 7) && config_count < 16)
                        configs[config_count++] = last + 7;
                else if (!strncmp(last, "client=", 7) && property_count < 8)
                        properties[property_count++] = last + 7;
                else if (!traffic_option(last))
                        break;
        }
        const char *verb = argc > 3 ? argv[1] : "";
        int code = 2;
        setvbuf(stdout, NULL, _IOLBF, 0);
        if (!strcmp(verb, "create") && (argc == 5 || argc == 6))
                code = admin(argv[2], argv[3], atoi(argv[4]), argc == 6 ? atoi(argv[5]) : 1);
        else if (argc == 2 && !strcmp(argv[1], "version"))
                code = puts(rd_kafka_version_str()) < 0;
        else if (!strcmp(verb, "delete") && argc == 4)
                code = admin(argv[2], argv[3], 0, 0);
        else if (!strcmp(verb, "leader") && argc == 4)
                code = leader(argv[2], argv[3]);
        else if (!strcmp(verb, "produce") && argc == 8)
                code = produce(argv[2], argv[3], atoi(argv[4]), atol(argv[5]), atol(argv[6]), argv[7]);
        else if (!strcmp(verb, "latency") && argc == 8)
                code = latency(argv[2], argv[3], atoi(argv[4]), atol(argv[5]), atol(argv[6]), atof(argv[7]));
        else if (!strcmp(verb, "consume") && argc == 6)
                code = consume(argv[2], argv[3], atoi(argv[4]), atol(argv[5]));
        else if (!strcmp(verb, "traffic") && argc == 5)
                traffic(argv[2], argv[3], atoi(argv[4]), time_limit, byte_limit);
        else
                fprintf(stderr, "usage: see the comment at the top of load.c\n");
        fflush(stdout);
        _exit(code); /* tearing the client down is not measured */
}
