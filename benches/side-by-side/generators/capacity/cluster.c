/* What precedes a run: finds the topic's leaders and end offsets, and gets producer ids.
 *
 * Only these requests are retried, because a new topic or broker takes a moment to be ready.
 */
#include "capacity.h"

#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

constexpr int ATTEMPTS = 300;
constexpr int BACKOFF_US = 100'000;
constexpr int BROKERS_MAX = 16;
constexpr int PARTITIONS_MAX = 30'000;
constexpr int LEADER_NOT_AVAILABLE = 5;

static struct sockaddr_in brokers[BROKERS_MAX];
static int leaders[PARTITIONS_MAX];
static int64_t end_offsets[PARTITIONS_MAX];
struct topic topic = {.brokers = brokers, .leaders = leaders, .end_offsets = end_offsets};

static int get_count(struct reader *in, int max, const char *what) {
        int count = get_int(in, 4);
        if (count < 0 || count > max)
                die("a response has %d %s; the limit is %d", count, what, max);
        return count;
}

int get_topic(struct reader *in) {
        get_count(in, 1, "topics");
        get_string(in);
        return get_count(in, topic.partition_count, "partitions");
}

int get_partition(struct reader *in) {
        int partition = get_int(in, 4);
        if (partition < 0 || partition >= topic.partition_count)
                die("a response names the unknown partition %d", partition);
        return partition;
}

static void get_brokers(struct reader *in, int ids[static BROKERS_MAX]) {
        topic.broker_count = get_count(in, BROKERS_MAX, "brokers");
        for (int broker = 0; broker < topic.broker_count; broker++) {
                ids[broker] = get_int(in, 4);
                struct reader name = get_string(in);
                char host[256];
                snprintf(host, sizeof host, "%.*s", (int)(name.end - name.at), name.at);
                brokers[broker] = loopback_address(host, get_int(in, 4));
                get_string(in); /* rack */
        }
}

/* Returns an error code, or 0. */
static int find_leaders(struct link *bootstrap) {
        struct writer *out = begin_request(bootstrap, METADATA, 4);
        put_int(out, 4, 1);
        put_string(out, options.topic);
        put_int(out, 1, false); /* do not create it */

        struct reader in = call(bootstrap);
        int ids[BROKERS_MAX];
        take(&in, 4); /* throttle time */
        get_brokers(&in, ids);
        get_string(&in);  /* cluster id */
        take(&in, 4 + 4); /* controller, number of topics */
        int error = get_int(&in, 2);
        get_string(&in); /* name */
        take(&in, 1);    /* is internal */
        topic.partition_count = get_count(&in, PARTITIONS_MAX, "partitions");
        for (int i = 0; i < topic.partition_count && !error; i++) {
                error = get_int(&in, 2);
                int partition = get_partition(&in), id = get_int(&in, 4), broker = 0;
                take(&in, 4 * get_int(&in, 4)); /* replicas */
                take(&in, 4 * get_int(&in, 4)); /* in-sync replicas */
                while (broker < topic.broker_count && ids[broker] != id)
                        broker++;
                if (broker == topic.broker_count)
                        return LEADER_NOT_AVAILABLE;
                leaders[partition] = broker;
        }
        return error;
}

void open_to_leader(struct link *link, int broker, size_t in_capacity) {
        open_link(link, brokers[broker], in_capacity);
        link->partitions = zeroed(topic.partition_count, sizeof *link->partitions);
        link->positions = zeroed(topic.partition_count, sizeof *link->positions);
        for (int partition = 0; partition < topic.partition_count; partition++)
                if (leaders[partition] == broker)
                        link->partitions[link->partition_count++] = partition;
}

/* Returns an error code, or 0. Success also shows that the broker knows what it leads. */
static int find_end_offsets(struct link *link) {
        struct writer *out = begin_request(link, LIST_OFFSETS, 1);
        put_int(out, 4, -1); /* not a replica */
        put_int(out, 4, 1);
        put_string(out, options.topic);
        put_int(out, 4, link->partition_count);
        for (int i = 0; i < link->partition_count; i++) {
                put_int(out, 4, link->partitions[i]);
                put_int(out, 8, -1); /* latest */
        }
        struct reader in = call(link);
        int error = 0;
        for (int left = get_topic(&in); left && !error; left--) {
                int partition = get_partition(&in);
                error = get_int(&in, 2);
                take(&in, 8); /* timestamp */
                end_offsets[partition] = get_int(&in, 8);
        }
        return error;
}

static void back_off(int attempt, const char *what, int error) {
        if (attempt == ATTEMPTS)
                die("%s: error code %d", what, error);
        usleep(BACKOFF_US);
}

void await_topic(struct link *bootstrap) {
        for (int attempt = 1;; attempt++) {
                int error = find_leaders(bootstrap);
                for (int broker = 0; broker < topic.broker_count && !error; broker++) {
                        struct link link;
                        open_to_leader(&link, broker, bootstrap->in_capacity);
                        error = link.partition_count ? find_end_offsets(&link) : 0;
                        close_link(&link);
                }
                if (!error)
                        return;
                back_off(attempt, "the topic does not exist or has no leaders", error);
        }
}

int64_t new_producer_id(struct link *bootstrap) {
        for (int attempt = 1;; attempt++) {
                struct writer *out = begin_request(bootstrap, INIT_PRODUCER_ID, 1);
                put_int(out, 2, -1); /* no transactional id */
                put_int(out, 4, TIMEOUT_MS);
                struct reader in = call(bootstrap);
                take(&in, 4); /* throttle time */
                int error = get_int(&in, 2);
                if (!error)
                        return get_int(&in, 8);
                back_off(attempt, "cannot get a producer id", error);
        }
}
