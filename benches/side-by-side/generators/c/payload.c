/* Record values for the load generators: incompressible bytes by default, or the lines of a file.
 *
 * All values are prepared before timing starts, so a record costs the client no more than librdkafka's copy.
 */
#include "load.h"

#include <errno.h>

#define POOL_BYTES (64L << 20) /* 64 times the largest batch */

const char *payload_file;
static struct value *lines;
static char *pool;
static size_t value_size;
static long value_count;

static int is_prime(long n) {
        for (long divisor = 2; divisor * divisor <= n; divisor++)
                if (n % divisor == 0)
                        return 0;
        return 1;
}

/* A partition receives every Nth value. With a prime number of values, it sees all of them before one repeats. */
static void generate(size_t size, long records) {
        value_size = size;
        value_count = size ? POOL_BYTES / size + 1 : 1;
        while (!is_prime(value_count))
                value_count++;
        if (records > 0 && records < value_count)
                value_count = records;
        size_t words = value_count * size / sizeof(uint64_t) + 1;
        uint64_t *random = malloc(words * sizeof *random), seed = shuffle((uint64_t)(now() * 1e6));
        if (!random)
                die("payload", strerror(errno));
        for (size_t i = 0; i < words; i++)
                random[i] = shuffle(seed + i);
        pool = (char *)random;
}

static void read_lines(const char *path) {
        FILE *file = fopen(path, "r");
        if (!file)
                die(path, strerror(errno));
        char *line = NULL;
        size_t line_capacity = 0;
        long capacity = 0;
        for (ssize_t length; (length = getline(&line, &line_capacity, file)) > 0;) {
                length -= line[length - 1] == '\n';
                if (!length)
                        continue;
                if (value_count == capacity) {
                        capacity = capacity ? 2 * capacity : 1024;
                        lines = realloc(lines, capacity * sizeof *lines);
                }
                char *copy = malloc(length);
                if (!lines || !copy)
                        die(path, strerror(errno));
                lines[value_count++] = (struct value){memcpy(copy, line, length), length};
        }
        if (!value_count)
                die(path, ferror(file) ? strerror(errno) : "the file has no records");
        free(line);
        fclose(file);
}

void payload_prepare(size_t size, long records) {
        if (payload_file)
                read_lines(payload_file);
        else
                generate(size, records);
}

struct value payload_value(long record) {
        long i = record % value_count;
        return lines ? lines[i] : (struct value){pool + i * value_size, value_size};
}
