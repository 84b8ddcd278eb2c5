/* Writes and reads the integers and strings of Kafka's protocol. An access beyond a buffer ends the program. */
#include "capacity.h"

#include <endian.h>
#include <string.h>

struct writer new_writer(size_t capacity) {
        uint8_t *start = zeroed(capacity, 1);
        return (struct writer){start, start, start + capacity};
}

void put_bytes(struct writer *out, const void *bytes, size_t size) {
        if (size > (size_t)(out->end - out->at))
                die("a request or a record is too large");
        out->at = mempcpy(out->at, bytes, size);
}

void put_int(struct writer *out, int size, int64_t value) {
        uint64_t big_endian = htobe64(value);
        put_bytes(out, (uint8_t *)&big_endian + sizeof big_endian - size, size);
}

void put_varint(struct writer *out, int64_t value) {
        uint64_t zigzag = (uint64_t)value << 1 ^ (uint64_t)(value >> 63);
        for (; zigzag > 0x7f; zigzag >>= 7)
                put_int(out, 1, (zigzag & 0x7f) | 0x80);
        put_int(out, 1, zigzag);
}

void put_string(struct writer *out, const char *text) {
        put_int(out, 2, strlen(text));
        put_bytes(out, text, strlen(text));
}

void patch_int32(uint8_t *at, int64_t value) {
        put_int(&(struct writer){at, at, at + 4}, 4, value);
}

struct reader take(struct reader *in, int64_t size) {
        if (size > in->end - in->at)
                die("a response ends early");
        const uint8_t *start = in->at;
        in->at += size > 0 ? size : 0;
        return (struct reader){start, in->at};
}

int64_t get_int(struct reader *in, int size) {
        uint64_t big_endian = 0;
        memcpy(&big_endian, take(in, size).at, size);
        return (int64_t)be64toh(big_endian) >> (64 - 8 * size);
}

struct reader get_string(struct reader *in) {
        return take(in, get_int(in, 2));
}
