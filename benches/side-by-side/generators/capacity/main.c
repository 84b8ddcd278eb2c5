/* A Kafka client that takes almost no CPU time, so that the broker limits the rate. USAGE describes its commands.
 *
 * It connects only to loopback addresses, and any error during a run ends it. This file has the options and the result.
 */
#include "capacity.h"

#include <math.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

static const char USAGE[] =
        "usage: capacity produce|consume 127.0.0.1:PORT TOPIC [NAME=VALUE...]\n"
        "\n"
        "produce: idempotent producers with acks=all keep five requests in flight to each broker.\n"
        "  payload=FILE   each line is a record's value; required\n"
        "  producers=16\n"
        "  batches=1      in each request, for as many partitions\n"
        "  size=16384     the most bytes of a batch, which has at least one record\n"
        "  seconds=4      send nothing after this time,\n"
        "  bytes=inf      or after this many bytes of values\n"
        "  warm=0         bytes of values to send before the clock starts\n"
        "  pause=0        with 1, stop after that until SIGCONT, so that a profiler can be reset\n"
        "consume: each consumer reads all partitions from offset 0 to their end.\n"
        "  consumers=1\n"
        "  fetch=1048576  the most bytes of a partition in a response\n"
        "both:\n"
        "  pids=PID,...   the processes whose CPU time is broker_cpu_s\n"
        "\n"
        "The topic must exist. Prints one line of JSON, whose bytes are those of values for produce,\n"
        "and of whole batches for consume.\n";

constexpr int CLIENTS_MAX = 1000;
constexpr size_t BOOTSTRAP_BUFFER_BYTES = 4 << 20;
constexpr size_t PRODUCER_BUFFER_BYTES = 64 << 10;
/* Producers start this many requests apart, so that they do not write to the same partitions in step. */
constexpr int STAGGER = 7;

struct options options = {
        .pids = "", .producers = 16, .batches = 1, .size = 16384, .consumers = 1, .fetch = 1 << 20,
        .seconds = 4, .bytes = INFINITY,
};
struct totals totals;

void die(const char *format, ...) {
        va_list arguments;
        va_start(arguments);
        vfprintf(stderr, format, arguments);
        va_end(arguments);
        fputc('\n', stderr);
        exit(1);
}

void *zeroed(size_t count, size_t size) {
        void *memory = calloc(count, size);
        if (!memory)
                die("out of memory");
        return memory;
}

double seconds_of(clockid_t clock) {
        struct timespec time;
        if (clock_gettime(clock, &time))
                die("cannot read a clock: %m");
        return time.tv_sec + time.tv_nsec / 1e9;
}

static double broker_cpu(void) {
        double seconds = 0;
        for (const char *pid = options.pids; *pid;) {
                char *end;
                clockid_t clock;
                long id = strtol(pid, &end, 10);
                if (id <= 0 || clock_getcpuclockid(id, &clock))
                        die("pids=%s does not list running processes", options.pids);
                seconds += seconds_of(clock);
                pid = end + (*end == ',');
        }
        return seconds;
}

static double number(const char *name, const char *text, double min, double max) {
        char *end;
        double value = strtod(text, &end);
        if (end == text || *end || !(value >= min && value <= max))
                die("%s must be a number from %g to %g, not '%s'", name, min, max, text);
        return value;
}

static void set_option(char *value) {
        const char *name = strsep(&value, "=");
        if (!value)
                die("expected NAME=VALUE, not '%s'", name);
        else if (!strcmp(name, "payload"))
                options.payload = value;
        else if (!strcmp(name, "pids"))
                options.pids = value;
        else if (!strcmp(name, "producers"))
                options.producers = number(name, value, 1, CLIENTS_MAX);
        else if (!strcmp(name, "consumers"))
                options.consumers = number(name, value, 1, 16);
        else if (!strcmp(name, "batches"))
                options.batches = number(name, value, 1, BATCHES_MAX);
        else if (!strcmp(name, "size"))
                options.size = number(name, value, 1, 8 << 20);
        else if (!strcmp(name, "fetch"))
                options.fetch = number(name, value, 1, INT32_MAX);
        else if (!strcmp(name, "warm"))
                options.warm = number(name, value, 0, 1e12);
        else if (!strcmp(name, "pause"))
                options.pause = number(name, value, 0, 1);
        else if (!strcmp(name, "seconds"))
                options.seconds = number(name, value, 0.001, INFINITY);
        else if (!strcmp(name, "bytes"))
                options.bytes = number(name, value, 1, INFINITY);
        else
                die("unknown option '%s'; run it without arguments for a list", name);
}

/* The first address of a comma-separated list. */
static struct sockaddr_in bootstrap_address(char *list) {
        char *port = strsep(&list, ",");
        const char *host = strsep(&port, ":");
        return loopback_address(host, number("the port", port ? port : "", 1, UINT16_MAX));
}

/* Each client has a link to each broker. */
static struct link *open_clients(struct link *bootstrap, int clients, bool produces) {
        struct link *links = zeroed(clients * topic.broker_count, sizeof *links), *link = links;
        for (int client = 0; client < clients; client++) {
                int64_t producer_id = produces ? new_producer_id(bootstrap) : -1;
                for (int broker = 0; broker < topic.broker_count; broker++, link++) {
                        open_to_leader(link, broker, produces ? PRODUCER_BUFFER_BYTES : consumer_buffer_bytes);
                        link->producer_id = producer_id;
                        link->turn = client * STAGGER * options.batches;
                }
        }
        return links;
}

static void measure(struct link *links, int count, const struct role *role) {
        totals = (struct totals){};
        limit_production(options.seconds, options.bytes);
        double broker_before = broker_cpu(), client_before = seconds_of(CLOCK_PROCESS_CPUTIME_ID);
        double start = seconds_of(CLOCK_MONOTONIC);
        run(links, count, role);
        double seconds = seconds_of(CLOCK_MONOTONIC) - start;
        printf("{\"seconds\": %.6f, \"requests\": %ld, \"batches\": %ld, \"records\": %ld, \"bytes\": %ld, "
               "\"records_per_s\": %.0f, \"mb_per_s\": %.2f, \"client_cpu_s\": %.4f, \"broker_cpu_s\": %.4f}\n",
               seconds, totals.requests, totals.batches, totals.records, totals.bytes, totals.records / seconds,
               totals.bytes / seconds / 1e6, seconds_of(CLOCK_PROCESS_CPUTIME_ID) - client_before,
               broker_cpu() - broker_before);
}

int main(int argc, char **argv) {
        if (argc < 4 || (strcmp(argv[1], "produce") && strcmp(argv[1], "consume"))) {
                fputs(USAGE, stderr);
                return 2;
        }
        bool produces = !strcmp(argv[1], "produce");
        struct sockaddr_in address = bootstrap_address(argv[2]);
        options.topic = argv[3];
        for (int i = 4; i < argc; i++)
                set_option(argv[i]);
        if (produces && !options.payload)
                die("produce needs payload=FILE");
        if (produces)
                prepare_batches();

        struct link bootstrap;
        open_link(&bootstrap, address, BOOTSTRAP_BUFFER_BYTES);
        await_topic(&bootstrap);
        int clients = produces ? options.producers : options.consumers, count = clients * topic.broker_count;
        struct link *links = open_clients(&bootstrap, clients, produces);
        if (produces) {
                totals = (struct totals){};
                limit_production(INFINITY, options.warm);
                run(links, count, &producer);
        }
        if (options.pause)
                raise(SIGSTOP);
        measure(links, count, produces ? &producer : &consumer);
}
