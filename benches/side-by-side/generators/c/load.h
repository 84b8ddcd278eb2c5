/* What the files of the load generator share; load.c says what it is. */
#define _GNU_SOURCE
#include <librdkafka/rdkafka.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>


double now(void); /* seconds since 1970 */
double cpu(void); /* seconds this program has used */
void die(const char *what, const char *why);
uint64_t shuffle(uint64_t x);
int ascending(const void *a, const void *b); /* doubles, for qsort */
void sleep_until(double when);
rd_kafka_conf_t *new_conf(void); /* with the client= options */
rd_kafka_t *assigned(const char *broker, const char *name, int partitions, const char *partition_bytes);

struct value {
        char *bytes;
        size_t size;
};

extern const char *payload_file; /* NULL: random bytes */
void payload_prepare(size_t size, long records);
struct value payload_value(long record);

int traffic_option(const char *option); /* whether it is one */
_Noreturn void traffic(const char *broker, const char *name, int partitions, double seconds, double byte_limit);
