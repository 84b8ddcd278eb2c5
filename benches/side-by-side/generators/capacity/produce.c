/* Idempotent producers that send prebuilt records with acks=all.
 *
 * Only a batch's header is written during a run. Its records are neither copied nor read: CRC-32C is linear, so the
 * checksum of the header is combined with one of the records that was computed in advance.
 */
#include "capacity.h"

#include <nmmintrin.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

constexpr int HEADER_BYTES = 61;
constexpr int RECORD_OVERHEAD_MAX = 16;
constexpr int RECORD_BYTES_MAX = 1 << 20;
constexpr int POOL_MAX = 1 << 17; /* batches; the rest of a longer payload is unused */
constexpr uint32_t CRC_POLYNOMIAL = 0x82f6'3b78; /* reflected: the highest bit is x^0 */
constexpr uint32_t CRC_ONE = 1u << 31;

struct batch {
        uint8_t *records;
        int size, count, value_bytes;
        uint32_t crc;   /* of the records, from a state of 0 */
        uint32_t shift; /* x^(8 * size), which advances a state over as many zero bytes */
};

static struct batch pool[POOL_MAX];
static int pool_count;
static double deadline, bytes_max;

static uint32_t crc_update(uint32_t state, const uint8_t *bytes, size_t size) {
        for (uint64_t word; size >= sizeof word; bytes += sizeof word, size -= sizeof word) {
                memcpy(&word, bytes, sizeof word);
                state = _mm_crc32_u64(state, word);
        }
        while (size--)
                state = _mm_crc32_u8(state, *bytes++);
        return state;
}

/* The product of two polynomials, modulo that of the CRC. */
static uint32_t crc_multiply(uint32_t a, uint32_t b) {
        uint32_t product = 0;
        for (; a; a <<= 1) {
                product ^= b & -(a >> 31);
                b = b >> 1 ^ (CRC_POLYNOMIAL & -(b & 1));
        }
        return product;
}

static uint32_t crc_shift(size_t size) {
        uint32_t shift = CRC_ONE;
        for (uint32_t power = CRC_ONE >> 8; size; size >>= 1, power = crc_multiply(power, power))
                if (size & 1)
                        shift = crc_multiply(shift, power);
        return shift;
}

static void put_record(struct writer *out, int offset_delta, const char *value, size_t size) {
        uint8_t bytes[RECORD_OVERHEAD_MAX];
        struct writer head = {bytes, bytes, bytes + sizeof bytes};
        put_int(&head, 1, 0); /* attributes */
        put_varint(&head, 0); /* timestamp delta */
        put_varint(&head, offset_delta);
        put_varint(&head, -1); /* no key */
        put_varint(&head, size);
        put_varint(out, head.at - bytes + size + 1);
        put_bytes(out, bytes, head.at - bytes);
        put_bytes(out, value, size);
        put_varint(out, 0); /* no headers */
}

/* Moves the records into the pool's next batch. */
static void seal(struct writer *records) {
        struct batch *batch = &pool[pool_count++];
        batch->size = records->at - records->start;
        batch->records = memcpy(zeroed(batch->size, 1), records->start, batch->size);
        batch->crc = crc_update(0, batch->records, batch->size);
        batch->shift = crc_shift(batch->size);
        records->at = records->start;
}

void prepare_batches(void) {
        FILE *file = fopen(options.payload, "r");
        if (!file)
                die("cannot open %s: %m", options.payload);
        struct writer records = new_writer(options.size + RECORD_BYTES_MAX);
        char *line = nullptr;
        size_t capacity = 0;
        for (ssize_t size; (size = getline(&line, &capacity, file)) > 0;) {
                size -= line[size - 1] == '\n';
                if (!size)
                        continue;
                long filled = records.at - records.start;
                if (filled && HEADER_BYTES + filled + RECORD_OVERHEAD_MAX + size > options.size)
                        seal(&records);
                if (pool_count == POOL_MAX)
                        break;
                put_record(&records, pool[pool_count].count++, line, size);
                pool[pool_count].value_bytes += size;
        }
        if (!pool_count)
                die("%s has too few lines to fill a batch of %ld bytes", options.payload, options.size);
        free(line);
        free(records.start);
        fclose(file);
}

static void put_batch(struct link *link, int partition, const struct batch *batch, int64_t now_ms) {
        struct writer *out = &link->out;
        put_int(out, 4, partition);
        put_int(out, 4, HEADER_BYTES + batch->size);
        put_int(out, 8, 0);                               /* base offset */
        put_int(out, 4, HEADER_BYTES - 12 + batch->size); /* the bytes that follow */
        put_int(out, 4, -1);                              /* leader epoch */
        put_int(out, 1, 2);                               /* magic */
        put_int(out, 4, 0);                               /* CRC, set below */
        uint8_t *covered = out->at;
        put_int(out, 2, 0);                /* attributes */
        put_int(out, 4, batch->count - 1); /* last offset delta */
        put_int(out, 8, now_ms);           /* first timestamp */
        put_int(out, 8, now_ms);           /* greatest timestamp */
        put_int(out, 8, link->producer_id);
        put_int(out, 2, 0); /* producer epoch */
        put_int(out, 4, link->positions[partition] & INT32_MAX);
        put_int(out, 4, batch->count);
        uint32_t header_crc = crc_update(~0u, covered, out->at - covered);
        patch_int32(covered - 4, ~(crc_multiply(header_crc, batch->shift) ^ batch->crc));
        attach(link, batch->records, batch->size);

        link->positions[partition] += batch->count;
        totals.batches++;
        totals.records += batch->count;
        totals.bytes += batch->value_bytes;
}

static void send_produce(struct link *link) {
        static long next_batch;
        int count = options.batches < link->partition_count ? options.batches : link->partition_count;
        int64_t now_ms = seconds_of(CLOCK_REALTIME) * 1e3;
        struct writer *out = begin_request(link, PRODUCE, 7);
        put_int(out, 2, -1); /* no transactional id */
        put_int(out, 2, -1); /* acks=all */
        put_int(out, 4, TIMEOUT_MS);
        put_int(out, 4, 1);
        put_string(out, options.topic);
        put_int(out, 4, count);
        while (count--) {
                int partition = link->partitions[link->turn++ % link->partition_count];
                put_batch(link, partition, &pool[next_batch++ % pool_count], now_ms);
        }
        end_request(link);
}

static void receive_produce(struct link *, struct reader in) {
        for (int left = get_topic(&in); left; left--) {
                int partition = get_partition(&in), error = get_int(&in, 2);
                if (error)
                        die("cannot produce to partition %d: error code %d", partition, error);
                take(&in, 3 * 8); /* base offset, append time, log start offset */
        }
}

void limit_production(double seconds, double bytes) {
        deadline = seconds_of(CLOCK_MONOTONIC) + seconds;
        bytes_max = bytes;
}

static bool can_produce(const struct link *link) {
        return link->partition_count && link->in_flight < IN_FLIGHT_MAX && totals.bytes < bytes_max &&
               seconds_of(CLOCK_MONOTONIC) < deadline;
}

const struct role producer = {can_produce, send_produce, receive_produce};
