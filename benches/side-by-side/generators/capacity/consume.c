/* Consumers that read every partition from offset 0 to its end. They read only the batches' headers, and check that
 * the offsets are consecutive.
 */
#include "capacity.h"

#include <inttypes.h>

constexpr int FETCH_BYTES_MAX = 50 << 20; /* the default of Java and librdkafka */
constexpr int WAIT_MS = 500;
/* A full response omits the last partitions, so each fetch starts this much further, at a prime distance. */
constexpr int ROTATION = 37;

const size_t consumer_buffer_bytes = 64 << 20;

static void send_fetch(struct link *link) {
        struct writer *out = begin_request(link, FETCH, 10);
        put_int(out, 4, -1); /* not a replica */
        put_int(out, 4, WAIT_MS);
        put_int(out, 4, 1); /* minimum bytes */
        put_int(out, 4, FETCH_BYTES_MAX);
        put_int(out, 1, 0);  /* read uncommitted */
        put_int(out, 4, 0);  /* no session id */
        put_int(out, 4, -1); /* no session epoch */
        put_int(out, 4, 1);
        put_string(out, options.topic);
        put_int(out, 4, link->partition_count);
        link->turn += ROTATION;
        for (int i = 0; i < link->partition_count; i++) {
                int partition = link->partitions[(link->turn + i) % link->partition_count];
                put_int(out, 4, partition);
                put_int(out, 4, -1); /* leader epoch */
                put_int(out, 8, link->positions[partition]);
                put_int(out, 8, -1); /* log start offset */
                put_int(out, 4, options.fetch);
        }
        put_int(out, 4, 0); /* no forgotten topics */
        end_request(link);
}

/* Kafka can cut the last batch short. */
static void count_batches(struct reader batches, int partition, int64_t *position) {
        while (batches.end - batches.at >= 8 + 4) {
                int64_t base_offset = get_int(&batches, 8), size = get_int(&batches, 4);
                if (size > batches.end - batches.at)
                        return;
                if (base_offset != *position)
                        die("partition %d has offset %" PRId64 " instead of %" PRId64, partition, base_offset, *position);
                struct reader batch = take(&batches, size);
                take(&batch, 45); /* the header up to the number of records */
                int count = get_int(&batch, 4);
                *position += count;
                totals.batches++;
                totals.records += count;
                totals.bytes += 8 + 4 + size;
        }
}

static void remove_finished(struct link *link) {
        int kept = 0;
        for (int i = 0; i < link->partition_count; i++) {
                int partition = link->partitions[i];
                if (link->positions[partition] < topic.end_offsets[partition])
                        link->partitions[kept++] = partition;
        }
        link->partition_count = kept;
}

static void receive_fetch(struct link *link, struct reader in) {
        take(&in, 4); /* throttle time */
        int error = get_int(&in, 2);
        if (error)
                die("cannot fetch: error code %d", error);
        take(&in, 4); /* session id */
        for (int left = get_topic(&in); left; left--) {
                int partition = get_partition(&in);
                if ((error = get_int(&in, 2)))
                        die("cannot fetch from partition %d: error code %d", partition, error);
                take(&in, 3 * 8);                /* high watermark, last stable offset, log start offset */
                take(&in, 16 * get_int(&in, 4)); /* aborted transactions */
                count_batches(take(&in, get_int(&in, 4)), partition, &link->positions[partition]);
        }
        remove_finished(link);
}

static bool can_fetch(const struct link *link) {
        return link->partition_count && !link->in_flight;
}

const struct role consumer = {can_fetch, send_fetch, receive_fetch};
