/* `load traffic`: producers and consumers of all partitions, each a librdkafka client of its own.
 *
 *   producers=N   default 1. With 0, the consumers replay the topic from its start; otherwise they read the tail
 *   consumers=N   default 0
 *   rate=N        records per second of all producers together; default 0, full speed
 *   batch=BYTES   batch.size; 1 sends each record in a batch of its own
 *   linger=MS     default 5
 *   defaults=1    librdkafka's own settings and partitioner, instead of idempotence and a partition for each run of records
 *   keys=N        with defaults=1, records have one of N keys
 *   size=BYTES    of a random value, without payload=FILE
 *   pids=A,B,...  report the CPU time that these processes use while the clock runs
 *
 * Clients connect before the clock starts. It stops when every record is acknowledged and every consumer has read it.
 * At a fixed rate, latencies count from the time at which a record was due. End-to-end latency needs a single producer,
 * because it derives that time from the offset and leaves the value unchanged.
 */
#include "load.h"

#include <malloc.h>
#include <pthread.h>
#include <stdatomic.h>
#include <time.h>
#include <unistd.h>

#define TIMEOUT_MS 60000
#define TICK_S 0.0005 /* records are due at multiples of this, which bounds the sender's wake-ups */
#define RUN 64        /* most records per call */

static long producers = 1, consumers, rate, batch = 1000000, linger = 5, size = 1024, defaults, keys;
static const char *pids = "";

struct client {
        rd_kafka_t *rk;
        rd_kafka_topic_t *topic;
        rd_kafka_queue_t *queue;
        pthread_t thread;
        atomic_long records, bytes; /* consumed */
} __attribute__((aligned(64)));

static int partitions;
static int64_t *first_offsets;
static _Atomic double start;
static long sent, sent_bytes, primed_bytes, scheduled;
static double *acknowledged_after, *consumed_after; /* by record number, at a fixed rate */

int traffic_option(const char *option) {
        if (!strncmp(option, "pids=", 5)) {
                pids = option + 5;
                return 1;
        }
        return sscanf(option, "producers=%ld", &producers) > 0 || sscanf(option, "consumers=%ld", &consumers) > 0 ||
               sscanf(option, "rate=%ld", &rate) > 0 || sscanf(option, "batch=%ld", &batch) > 0 ||
               sscanf(option, "linger=%ld", &linger) > 0 || sscanf(option, "size=%ld", &size) > 0 ||
               sscanf(option, "defaults=%ld", &defaults) > 0 || sscanf(option, "keys=%ld", &keys) > 0;
}

static double broker_cpu(void) {
        double seconds = 0;
        for (char *rest = (char *)pids; *rest; rest += *rest == ',') {
                clockid_t clock;
                struct timespec t;
                long pid = strtol(rest, &rest, 10);
                if (pid <= 0 || clock_getcpuclockid(pid, &clock) || clock_gettime(clock, &t))
                        die(pids, "no such process");
                seconds += t.tv_sec + t.tv_nsec / 1e9;
        }
        return seconds;
}

static double due(long record) {
        return start + (long)((record + 0.5) / rate / TICK_S) * TICK_S;
}

static void set(rd_kafka_conf_t *conf, const char *name, long number) {
        char value[32], error[512];
        snprintf(value, sizeof value, "%ld", number);
        if (rd_kafka_conf_set(conf, name, value, error, sizeof error) != RD_KAFKA_CONF_OK)
                die(name, error);
}

static void open_client(struct client *c, rd_kafka_type_t type, rd_kafka_conf_t *conf, const char *broker, const char *name) {
        char error[512];
        const struct rd_kafka_metadata *metadata;
        rd_kafka_conf_set(conf, "bootstrap.servers", broker, NULL, 0);
        set(conf, "log_level", 3);
        if (!(c->rk = rd_kafka_new(type, conf, error, sizeof error)))
                die("client", error);
        c->topic = rd_kafka_topic_new(c->rk, name, NULL);
        if (rd_kafka_metadata(c->rk, 0, c->topic, &metadata, TIMEOUT_MS))
                die(name, "no metadata");
        rd_kafka_metadata_destroy(metadata);
}

static void spawn(struct client *c, void *(*run)(void *)) {
        if (pthread_create(&c->thread, NULL, run, c))
                die("client", "cannot start a thread");
}

static void on_delivery(rd_kafka_t *rk, const rd_kafka_message_t *m, void *opaque) {
        (void)rk, (void)opaque;
        if (m->err)
                die("produce", rd_kafka_err2str(m->err));
        double *latency = m->_private;
        if (latency)
                *latency = now() - due(latency - acknowledged_after);
}

static void *poll_deliveries(void *client) {
        for (;;)
                rd_kafka_poll(((struct client *)client)->rk, TIMEOUT_MS);
        return NULL;
}

static long batch_records(void) {
        return 1 + batch / (payload_value(0).size + 1);
}

static void open_producer(struct client *c, const char *broker, const char *name) {
        rd_kafka_conf_t *conf = new_conf();
        set(conf, "enable.idempotence", !defaults);
        set(conf, "linger.ms", linger);
        set(conf, batch == 1 ? "batch.num.messages" : "batch.size", batch);
        /* At full speed: enough to keep every batch full, and little enough to drain quickly. */
        long queued = 500 + (100 + 2 * partitions) * batch_records();
        if (!defaults)
                set(conf, "queue.buffering.max.messages", rate || queued > 200000 ? 200000 : queued);
        set(conf, "delivery.report.only.error", !rate);
        rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
        open_client(c, RD_KAFKA_PRODUCER, conf, broker, name);
        spawn(c, poll_deliveries);
}

/* Queues the next `count` values without copying them. */
static void send_run(struct client *c, int partition, int count, double *latency) {
        rd_kafka_message_t run[RUN];
        char names[RUN][24];
        for (int i = 0; i < count; i++) {
                struct value value = payload_value(sent++);
                run[i] = (rd_kafka_message_t){.payload = value.bytes, .len = value.size, ._private = latency};
                if (keys) {
                        run[i].key = names[i];
                        run[i].key_len = snprintf(names[i], sizeof names[i], "%ld", sent % keys);
                }
                sent_bytes += value.size;
        }
        for (int at = 0; (at += rd_kafka_produce_batch(c->topic, partition, 0, run + at, count - at)) < count; usleep(2000))
                if (run[at].err != RD_KAFKA_RESP_ERR__QUEUE_FULL)
                        die("produce", rd_kafka_err2str(run[at].err));
}

static void flush_all(struct client *writers) {
        double deadline = now() + TIMEOUT_MS / 1e3;
        for (long p = 0; p < producers; p++)
                for (; rd_kafka_outq_len(writers[p].rk); usleep(1000))
                        if (now() > deadline)
                                die("produce", "timed out waiting for acknowledgements");
}

static void send_all(struct client *writers, double seconds, double byte_limit) {
        int run = rate ? 1 : batch_records() < RUN ? batch_records() : RUN;
        for (long i = 0; rate ? i < scheduled : now() < start + seconds; i++) {
                if (byte_limit && sent_bytes >= byte_limit)
                        break;
                if (rate && (!i || due(i) > due(i - 1)))
                        sleep_until(due(i));
                long p = i % producers; /* each producer cycles through all partitions, from a different first one */
                int partition = (i / producers + p * partitions / producers) % partitions;
                send_run(&writers[p], defaults ? RD_KAFKA_PARTITION_UA : partition, run, rate ? &acknowledged_after[i] : NULL);
        }
        flush_all(writers);
}

static void on_record(rd_kafka_message_t *m, void *client) {
        struct client *c = client;
        if (m->err)
                die("consume", rd_kafka_message_errstr(m));
        if (consumed_after) {
                long record = (m->offset - first_offsets[m->partition]) * partitions + m->partition;
                if (record >= 0 && record < scheduled)
                        consumed_after[record] = now() - due(record);
        }
        atomic_store_explicit(&c->bytes, c->bytes + m->len, memory_order_relaxed);
        atomic_store_explicit(&c->records, c->records + 1, memory_order_release);
}

static void *poll_records(void *client) {
        for (;;)
                rd_kafka_consume_callback_queue(((struct client *)client)->queue, 1000, on_record, client);
        return NULL;
}

static void open_consumer(struct client *c, const char *broker, const char *name) {
        rd_kafka_conf_t *conf = new_conf();
        /* The largest values allowed: librdkafka stops fetching for up to a second when its queue reaches either. */
        set(conf, "queued.min.messages", 10000000);
        set(conf, "queued.max.messages.kbytes", 2097151);
        set(conf, "enable.auto.offset.store", 0);
        if (!producers) /* a fetch for finished partitions must not hold up the others */
                set(conf, "fetch.wait.max.ms", 10);
        open_client(c, RD_KAFKA_CONSUMER, conf, broker, name);
        c->queue = rd_kafka_queue_new(c->rk);
        spawn(c, poll_records);
}

/* Sets where consumers start, connects to every leader, and returns the number of records in the topic. */
static long find_offsets(struct client *c, const char *name) {
        long records = 0;
        rd_kafka_topic_partition_list_t *ends = rd_kafka_topic_partition_list_new(partitions);
        for (int p = 0; p < partitions; p++)
                rd_kafka_topic_partition_list_add(ends, name, p)->offset = RD_KAFKA_OFFSET_END;
        if (rd_kafka_offsets_for_times(c->rk, ends, TIMEOUT_MS))
                die(name, "cannot list offsets");
        for (rd_kafka_topic_partition_t *end = ends->elems; end < ends->elems + partitions; end++) {
                if (end->err)
                        die(name, rd_kafka_err2str(end->err));
                first_offsets[end->partition] = producers ? end->offset : 0;
                records += end->offset;
        }
        rd_kafka_topic_partition_list_destroy(ends);
        return records;
}

static void start_consumers(struct client *readers, int rewind) {
        for (struct client *c = readers; c < readers + consumers; c++)
                for (int p = 0; p < partitions; p++)
                        if (rd_kafka_consume_start_queue(c->topic, p, first_offsets[p] - rewind, c->queue))
                                die("consume", rd_kafka_err2str(rd_kafka_last_error()));
}

static void await_consumers(struct client *readers, long records) {
        double deadline = now() + TIMEOUT_MS / 1e3;
        for (struct client *c = readers; c < readers + consumers; c++)
                for (; c->records < records; usleep(2000))
                        if (now() > deadline)
                                die("consume", "timed out waiting for records");
}

/* Uncounted records, after which every producer has its ID and connections, and every partition has been written to. */
static void prime(struct client *writers) {
        long each = producers > partitions ? 1 : partitions;
        for (long i = 0; i < producers * each; i++)
                send_run(&writers[i / each], i % partitions, 1, NULL);
        flush_all(writers);
        primed_bytes = sent_bytes;
        sent = sent_bytes = 0;
}

static void print_percentiles(const char *prefix, double *latencies) {
        if (!latencies || !sent)
                return;
        qsort(latencies, sent, sizeof *latencies, ascending);
        printf(", \"%sp50_ms\": %.3f, \"%sp99_ms\": %.3f", prefix, latencies[sent / 2] * 1e3, prefix,
               latencies[sent * 99 / 100] * 1e3);
}

_Noreturn void traffic(const char *broker, const char *name, int partition_count, double seconds, double byte_limit) {
        partitions = partition_count;
        if (partitions < 1 || producers < 0 || consumers < 0 || rate < 0 || (producers ? seconds <= 0 : !consumers))
                die("traffic", "expected partitions, and either seconds=S or producers=0 consumers=N");
        /* Otherwise page faults on request and response buffers take much of the client's time. */
        mallopt(M_MMAP_THRESHOLD, 32 << 20);
        mallopt(M_TRIM_THRESHOLD, 1 << 30);
        mallopt(M_TOP_PAD, 64 << 20);
        struct client writers[producers + consumers], *readers = writers + producers;
        memset(writers, 0, sizeof writers);
        first_offsets = calloc(partitions, sizeof *first_offsets);
        scheduled = rate * seconds;
        acknowledged_after = rate ? calloc(scheduled, sizeof(double)) : NULL;
        consumed_after = rate && !defaults && producers == 1 && consumers == 1 ? calloc(scheduled, sizeof(double)) : NULL;
        if (producers)
                payload_prepare(size, 0);
        for (long p = 0; p < producers; p++)
                open_producer(&writers[p], broker, name);
        prime(writers);
        long stored = 0;
        for (long c = 0; c < consumers; c++) {
                open_consumer(&readers[c], broker, name);
                stored = find_offsets(&readers[c], name);
        }
        if (producers) { /* reading each partition's last record shows that a consumer is at the tail */
                start_consumers(readers, 1);
                await_consumers(readers, partitions);
        }

        double client_before = cpu(), broker_before = broker_cpu();
        start = now();
        if (producers)
                send_all(writers, seconds, byte_limit);
        else
                start_consumers(readers, 0);
        await_consumers(readers, producers ? partitions + sent : stored);
        double took = now() - start, broker_s = broker_cpu() - broker_before, client_s = cpu() - client_before;

        long records = producers ? sent : stored * consumers, bytes = producers ? sent_bytes : readers->bytes * consumers;
        printf("{\"seconds\": %.3f, \"records\": %ld, \"bytes\": %ld, \"records_per_s\": %.0f, \"mb_per_s\": %.2f, "
               "\"client_cpu_s\": %.3f, \"broker_cpu_s\": %.4f, \"primed_bytes\": %ld",
               took, records, bytes, records / took, bytes / took / 1e6, client_s, broker_s, primed_bytes);
        print_percentiles("", acknowledged_after);
        print_percentiles("end_to_end_", consumed_after);
        printf("}\n");
        fflush(stdout);
        _exit(0); /* the polling threads still use this frame */
}
