/* What the files of the capacity client share; main.c says what it is. */
#pragma once
#define _GNU_SOURCE
#include <netinet/in.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/uio.h>

constexpr int TIMEOUT_MS = 120'000;
constexpr int IN_FLIGHT_MAX = 5; /* a broker remembers five batches of a producer */
constexpr int BATCHES_MAX = 100; /* in a request, so that the pieces of five requests stay below IOV_MAX */

/* main.c */

struct options {
        const char *topic, *payload, *pids;
        long producers, batches, size, consumers, fetch, warm, pause;
        double seconds, bytes;
};

struct totals {
        long requests, batches, records, bytes;
};

extern struct options options;
extern struct totals totals;

[[noreturn, gnu::format(printf, 1, 2)]] void die(const char *format, ...);
void *zeroed(size_t count, size_t size);
double seconds_of(clockid_t clock);

/* wire.c: Kafka's encoding, without the flexible versions */

enum api { PRODUCE = 0, FETCH = 1, LIST_OFFSETS = 2, METADATA = 3, INIT_PRODUCER_ID = 22 };

struct writer {
        uint8_t *start, *at, *end;
};

struct reader {
        const uint8_t *at, *end;
};

struct writer new_writer(size_t capacity);
void put_bytes(struct writer *, const void *bytes, size_t size);
void put_int(struct writer *, int size, int64_t value);
void put_varint(struct writer *, int64_t value);
void put_string(struct writer *, const char *text);
void patch_int32(uint8_t *at, int64_t value);
struct reader take(struct reader *, int64_t size); /* a negative size is Kafka's null, and takes nothing */
int64_t get_int(struct reader *, int size);
struct reader get_string(struct reader *);

/* link.c: one client's connection to one broker */

struct link {
        int socket, in_flight;
        struct writer out;      /* all bytes of the queued requests, except their records */
        uint8_t *request;       /* the length field of the request that is being written */
        uint8_t *queued;        /* how much of `out` is in `pieces` */
        size_t attached;        /* the bytes of that request outside `out` */
        struct iovec pieces[IN_FLIGHT_MAX * (2 * BATCHES_MAX + 1)];
        int pieces_sent, piece_count;
        uint8_t *in;
        size_t in_start, in_end, in_capacity;

        int *partitions, partition_count; /* those that the broker leads; a consumer removes finished ones */
        long turn;                        /* rotates through them */
        int64_t producer_id;
        int64_t *positions; /* by partition: the next sequence number, or the next offset */
};

/* What a link does during a run. */
struct role {
        bool (*can_send)(const struct link *);
        void (*send)(struct link *);
        void (*receive)(struct link *, struct reader response);
};

struct sockaddr_in loopback_address(const char *host, long port);
void open_link(struct link *, struct sockaddr_in address, size_t in_capacity);
void close_link(struct link *);
struct writer *begin_request(struct link *, enum api, int version);
void attach(struct link *, void *bytes, size_t size); /* sent without a copy */
void end_request(struct link *);
struct reader call(struct link *); /* ends the request and waits; the response is valid until the next */
void run(struct link *links, int count, const struct role *); /* until no link has anything to send or await */

/* cluster.c */

struct topic {
        int broker_count, partition_count;
        struct sockaddr_in *brokers;
        int *leaders; /* by partition: an index into `brokers` */
        int64_t *end_offsets;
};

extern struct topic topic;

void await_topic(struct link *bootstrap);
int64_t new_producer_id(struct link *bootstrap);
void open_to_leader(struct link *, int broker, size_t in_capacity);
int get_topic(struct reader *); /* passes over the only topic's name, and returns its number of partitions */
int get_partition(struct reader *);

/* produce.c and consume.c */

extern const struct role producer, consumer;
extern const size_t consumer_buffer_bytes;

void prepare_batches(void);
void limit_production(double seconds, double bytes);
