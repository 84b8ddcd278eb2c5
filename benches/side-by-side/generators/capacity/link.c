/* Connections to brokers on loopback, and the one thread that serves them all.
 *
 * A link queues new requests only after it has sent all earlier ones, so `out` and `pieces` never wrap.
 */
#include "capacity.h"

#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

constexpr size_t OUT_BYTES = 1 << 20; /* holds a fetch from 30,000 partitions */

struct sockaddr_in loopback_address(const char *host, long port) {
        struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
        bool is_ip = inet_pton(AF_INET, host, &address.sin_addr) == 1;
        if (!is_ip || ntohl(address.sin_addr.s_addr) >> 24 != IN_LOOPBACKNET || port < 1 || port > UINT16_MAX)
                die("%s:%ld is not a loopback address such as 127.0.0.1:PORT", host, port);
        return address;
}

void open_link(struct link *link, struct sockaddr_in address, size_t in_capacity) {
        *link = (struct link){.socket = socket(AF_INET, SOCK_STREAM, 0), .out = new_writer(OUT_BYTES)};
        if (link->socket < 0 || connect(link->socket, (struct sockaddr *)&address, sizeof address))
                die("cannot connect to port %d: %m", ntohs(address.sin_port));
        setsockopt(link->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
        link->queued = link->out.start;
        link->in_capacity = in_capacity;
        link->in = zeroed(in_capacity, 1);
        explicit_bzero(link->in, in_capacity); /* takes the page faults before the clock starts */
}

void close_link(struct link *link) {
        close(link->socket);
        free(link->out.start);
        free(link->in);
        free(link->partitions);
        free(link->positions);
}

struct writer *begin_request(struct link *link, enum api api, int version) {
        struct writer *out = &link->out;
        link->request = out->at;
        link->attached = 0;
        put_int(out, 4, 0); /* the length, which end_request sets */
        put_int(out, 2, api);
        put_int(out, 2, version);
        put_int(out, 4, 0); /* correlation id: responses arrive in order */
        put_string(out, "capacity");
        return out;
}

static void queue_written(struct link *link) {
        if (link->out.at > link->queued)
                link->pieces[link->piece_count++] = (struct iovec){link->queued, link->out.at - link->queued};
        link->queued = link->out.at;
}

void attach(struct link *link, void *bytes, size_t size) {
        queue_written(link);
        link->pieces[link->piece_count++] = (struct iovec){bytes, size};
        link->attached += size;
}

void end_request(struct link *link) {
        patch_int32(link->request, link->out.at - link->request - 4 + link->attached);
        queue_written(link);
        link->in_flight++;
        totals.requests++;
}

/* Sends as much as the socket takes without blocking. */
static void flush(struct link *link) {
        if (!link->piece_count)
                return;
        struct iovec *piece = link->pieces + link->pieces_sent, *end = link->pieces + link->piece_count;
        struct msghdr message = {.msg_iov = piece, .msg_iovlen = end - piece};
        ssize_t sent = sendmsg(link->socket, &message, MSG_DONTWAIT | MSG_NOSIGNAL);
        if (sent < 0 && errno == EAGAIN)
                return;
        if (sent < 0)
                die("cannot send: %m");
        for (; piece < end && (size_t)sent >= piece->iov_len; piece++)
                sent -= piece->iov_len;
        if (piece < end) {
                *piece = (struct iovec){(uint8_t *)piece->iov_base + sent, piece->iov_len - sent};
                link->pieces_sent = piece - link->pieces;
        } else {
                link->pieces_sent = link->piece_count = 0;
                link->queued = link->out.at = link->out.start;
        }
}

static void fill(struct link *link) {
        if (link->in_start) {
                link->in_end -= link->in_start;
                memmove(link->in, link->in + link->in_start, link->in_end);
                link->in_start = 0;
        }
        if (link->in_end == link->in_capacity)
                die("a response is larger than %zu bytes", link->in_capacity);
        ssize_t received = recv(link->socket, link->in + link->in_end, link->in_capacity - link->in_end, 0);
        if (received <= 0)
                die("cannot receive: %s", received ? strerror(errno) : "the broker closed the connection");
        link->in_end += received;
}

/* Whether a whole response has arrived. It is returned without its header. */
static bool next_response(struct link *link, struct reader *response) {
        struct reader in = {link->in + link->in_start, link->in + link->in_end};
        if (in.end - in.at < 4)
                return false;
        int64_t size = get_int(&in, 4);
        if (size > in.end - in.at)
                return false;
        *response = take(&in, size);
        take(response, 4); /* correlation id */
        link->in_start = in.at - link->in;
        link->in_flight--;
        return true;
}

static struct pollfd interest(const struct link *link, bool has_more) {
        return (struct pollfd){.fd = link->socket, .events = POLLIN | (link->piece_count || has_more ? POLLOUT : 0)};
}

static void await(struct pollfd *sockets, int count) {
        int ready = poll(sockets, count, TIMEOUT_MS);
        if (ready <= 0)
                die("no response: %s", ready ? strerror(errno) : "timed out");
}

struct reader call(struct link *link) {
        end_request(link);
        struct reader response;
        while (!next_response(link, &response)) {
                flush(link);
                struct pollfd socket = interest(link, false);
                await(&socket, 1);
                if (socket.revents & ~POLLOUT)
                        fill(link);
        }
        return response;
}

static void send_more(struct link *link, const struct role *role) {
        if (!link->piece_count)
                while (role->can_send(link))
                        role->send(link);
        flush(link);
}

void run(struct link *links, int count, const struct role *role) {
        struct pollfd sockets[count];
        while (true) {
                bool is_busy = false;
                for (int i = 0; i < count; i++) {
                        send_more(&links[i], role);
                        bool has_more = role->can_send(&links[i]);
                        sockets[i] = interest(&links[i], has_more);
                        is_busy |= has_more || links[i].in_flight;
                }
                if (!is_busy)
                        return;
                await(sockets, count);
                for (int i = 0; i < count; i++) {
                        if (sockets[i].revents & ~POLLOUT)
                                fill(&links[i]);
                        for (struct reader response; next_response(&links[i], &response);)
                                role->receive(&links[i], response);
                }
        }
}
