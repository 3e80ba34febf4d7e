/* bench_load PORT REQUEST CONNECTIONS SECONDS [RATE]: clients of router.py, on one thread.
 *
 * REQUEST is a file with a whole request of HTTP/1.1; each @@@@@@@@ in it becomes a number that no other request has. Without RATE every
 * connection asks again as soon as it is answered. With it, so many requests a second are due at random moments, and a latency
 * counts from that moment, also where no connection was free. Nothing begins after SECONDS. Prints one line of JSON: the answers
 * by status, the time until the last one, and percentiles of the latencies of those with 200 and of the others. */
#include <errno.h>
#include <math.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/rng.h"

enum { CONNECTIONS_MAX = 16384, ANSWERS_MAX = 1 << 22, READ_BYTES = 256 << 10, MARK_BYTES = 8, END_BYTES = 7 };

struct connection {
    int fd;
    uint64_t due_ns;
    unsigned status; /* 0: the head has yet to come */
    bool is_chunked;
    size_t left;         /* of a body with a length */
    char end[END_BYTES]; /* the last bytes of one without */
};

struct latencies {
    uint64_t *ns;
    size_t count;
};

static struct {
    struct buf request;
    struct connection *idle[CONNECTIONS_MAX]; /* a ring: each has its turn */
    size_t idle_first, idle_count;
    uint64_t asked;
    struct latencies served, refused;
    int poll;
} load;

static void rest(struct connection *connection)
{
    load.idle[(load.idle_first + load.idle_count++) % CONNECTIONS_MAX] = connection;
}

static void dial(struct connection *connection, uint16_t port)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    const int on = 1;
    connection->fd = socket(AF_INET, SOCK_STREAM, 0);
    CHECK(connection->fd >= 0 && connect(connection->fd, (const struct sockaddr *)&address, sizeof(address)) == 0);
    CHECK(setsockopt(connection->fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0);
    struct epoll_event wanted = {.events = EPOLLIN, .data.ptr = connection};
    CHECK(epoll_ctl(load.poll, EPOLL_CTL_ADD, connection->fd, &wanted) == 0);
    rest(connection);
}

static void ask(uint64_t due_ns, char *mark)
{
    struct connection *connection = load.idle[load.idle_first];
    load.idle_first = (load.idle_first + 1) % CONNECTIONS_MAX;
    load.idle_count--;
    *connection = (struct connection){.fd = connection->fd, .due_ns = due_ns};
    uint64_t number = due_ns + load.asked++;
    for (size_t i = 0; mark != NULL && i < MARK_BYTES; i++, number /= 10) {
        mark[i] = (char)('0' + number % 10);
    }
    CHECK(write(connection->fd, load.request.data, load.request.length) == (ssize_t)load.request.length);
}

/* Returns where the body begins. Every server here writes its head in one piece. */
static const char *read_head(struct connection *connection, char *text)
{
    char *end = strstr(text, "\r\n\r\n");
    CHECK(end != NULL);
    *end = 0;
    const char *length = strcasestr(text, "\ncontent-length:");
    connection->status = (unsigned)strtoul(text + strlen("HTTP/1.1 "), NULL, 10);
    connection->is_chunked = length == NULL;
    connection->left = length != NULL ? strtoul(length + strlen("\ncontent-length:"), NULL, 10) : 0;
    return end + 4;
}

/* True: the answer is over. */
static bool read_body(struct connection *connection, const char *body, size_t length)
{
    if (!connection->is_chunked) {
        connection->left -= length;
        return connection->left == 0;
    }
    const size_t fresh = MIN_OF(length, (size_t)END_BYTES);
    memmove(connection->end, connection->end + fresh, END_BYTES - fresh);
    memcpy(connection->end + END_BYTES - fresh, body + length - fresh, fresh);
    return memcmp(connection->end, "\r\n0\r\n\r\n", END_BYTES) == 0;
}

static void read_answer(struct connection *connection)
{
    static char text[READ_BYTES + 1];
    const ssize_t length = read(connection->fd, text, READ_BYTES);
    if (length <= 0) {
        (void)fprintf(stderr, "bench_load: a connection ended (%s); the last answer was:\n%.400s\n",
                      length < 0 ? strerror(errno) : "closed", text);
        exit(1);
    }
    text[length] = 0;
    const char *body = connection->status == 0 ? read_head(connection, text) : text;
    if (read_body(connection, body, (size_t)(text + length - body))) {
        struct latencies *those = connection->status == 200 ? &load.served : &load.refused;
        CHECK(those->count < ANSWERS_MAX);
        those->ns[those->count++] = clock_mono_ns() - connection->due_ns;
        rest(connection);
    }
}

static void read_until(uint64_t until_ns)
{
    struct epoll_event ready[256];
    const uint64_t now_ns = clock_mono_ns(), wait_ns = until_ns - MIN_OF(until_ns, now_ns);
    const struct timespec wait = {.tv_sec = (time_t)(wait_ns / 1000000000), .tv_nsec = (long)(wait_ns % 1000000000)};
    const int count = epoll_pwait2(load.poll, ready, COUNT_OF(ready), &wait, NULL);
    CHECK(count >= 0 || errno == EINTR);
    for (int i = 0; i < count; i++) {
        read_answer(ready[i].data.ptr);
    }
}

static void run(size_t connections, uint64_t end_ns, double rate)
{
    struct rng rng;
    char *mark = strstr((char *)load.request.data, "@@@@@@@@");
    rng_init(&rng, 1);
    for (uint64_t due_ns = clock_mono_ns(); due_ns < end_ns || load.idle_count < connections;) {
        while (due_ns < end_ns && load.idle_count > 0 && due_ns <= clock_mono_ns()) {
            due_ns = rate > 0 ? due_ns : clock_mono_ns();
            ask(due_ns, mark);
            due_ns += rate > 0 ? (uint64_t)(-1e9 * log(1 - rng_unit(&rng)) / rate) : 0;
        }
        if (load.idle_count < connections || due_ns < end_ns) {
            read_until(due_ns < end_ns && load.idle_count > 0 ? due_ns : clock_mono_ns() + 1000000000);
        }
        due_ns = rate > 0 ? due_ns : clock_mono_ns();
    }
}

static int by_value(const void *a, const void *b)
{
    const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

static void tell(const char *name, struct latencies *those)
{
    qsort(those->ns, those->count, sizeof(*those->ns), by_value);
    const size_t middle = those->count / 2, tail = those->count * 99 / 100;
    size_t soon = 0;
    while (soon < those->count && those->ns[soon] <= 10000000) {
        soon++;
    }
    printf("\"%s_in_10_ms\": %zu, ", name, soon);
    printf("\"%s\": %zu, \"%s_p50_us\": %.1f, \"%s_p99_us\": %.1f, ", name, those->count, name,
           (double)those->ns[middle] / 1e3, name, (double)those->ns[tail] / 1e3);
}

int main(int count, char **words)
{
    static struct connection all[CONNECTIONS_MAX];
    struct error error = {0};
    buf_init(&load.request, READ_BYTES);
    if (count < 5 || file_read(words[2], READ_BYTES - 1, &load.request, &error) != STATUS_OK) {
        (void)fprintf(stderr, "usage: bench_load PORT REQUEST CONNECTIONS SECONDS [RATE]\n%s\n", error.text);
        return 2;
    }
    const size_t connections = MIN_OF(strtoul(words[3], NULL, 10), (size_t)CONNECTIONS_MAX);
    load.served.ns = mem_new_array(uint64_t, ANSWERS_MAX);
    load.refused.ns = mem_new_array(uint64_t, ANSWERS_MAX);
    load.poll = epoll_create1(0);
    CHECK(load.poll >= 0 && prctl(PR_SET_TIMERSLACK, 1UL) == 0);
    for (size_t i = 0; i < connections; i++) {
        dial(&all[i], (uint16_t)strtoul(words[1], NULL, 10));
    }
    const uint64_t begin_ns = clock_mono_ns();
    run(connections, begin_ns + (uint64_t)(1e9 * strtod(words[4], NULL)), count > 5 ? strtod(words[5], NULL) : 0);
    const double seconds = (double)(clock_mono_ns() - begin_ns) / 1e9;
    printf("{");
    tell("served", &load.served);
    tell("refused", &load.refused);
    printf("\"seconds\": %.3f}\n", seconds);
    return 0;
}
