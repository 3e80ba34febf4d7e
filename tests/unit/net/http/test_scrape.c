/* Promises of net/http/scrape, against plain sockets: the two pages and nothing else, and scrapers that stall, or come in
 * crowds, cost the loop nothing. */
#include <arpa/inet.h>
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/mem.h"
#include "net/http/scrape.h"
#include "tests/unit/net/wait.h"

enum { ANSWER_MAX = 8 << 20, LONG_PAGE = 4 << 20 };

struct lab {
    struct loop loop;
    struct scrape *scrape;
    size_t page_bytes;
    int printed;
};

static void print(void *context, struct buf *out)
{
    struct lab *lab = context;
    lab->printed++;
    buf_append_text(out, "shoal_up 1\n");
    while (out->length < lab->page_bytes && !out->overflow) {
        buf_append_text(out, "# and so on, and so on, and so on, and so on, and so on\n");
    }
}

static struct lab *lab_new(void)
{
    struct lab *lab = mem_new(struct lab);
    struct error error;
    assert_int_equal(loop_init(&lab->loop, &error), STATUS_OK);
    const struct scrape_config config = {.address = "127.0.0.1:0", .context = lab, .print = print};
    lab->scrape = scrape_open(&lab->loop, &config);
    assert_non_null(lab->scrape);
    return lab;
}

static void lab_free(struct lab *lab)
{
    scrape_close(lab->scrape);
    loop_close(&lab->loop);
    mem_free(lab);
}

static int dial(const struct lab *lab, const char *request)
{
    const struct sockaddr_in address = {
        .sin_family = AF_INET, .sin_port = htons(scrape_port(lab->scrape)), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_true(fd >= 0);
    assert_int_equal(connect(fd, (const struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(send(fd, request, strlen(request), MSG_NOSIGNAL), (ssize_t)strlen(request));
    return fd;
}

/* Takes what is there. True: that was all, and the server has closed. */
static bool hear(int fd, struct buf *answer)
{
    char piece[65536];
    ssize_t length = recv(fd, piece, sizeof(piece), MSG_DONTWAIT);
    if (length > 0) {
        buf_append(answer, piece, (size_t)length);
    }
    return length == 0;
}

static void ask(struct lab *lab, const char *request, const char *begin, const char *end)
{
    struct buf answer;
    buf_init(&answer, ANSWER_MAX);
    const int fd = dial(lab, request);
    WAIT_UNTIL(&lab->loop, hear(fd, &answer));
    const char *text = buf_text(&answer);
    if (strncmp(text, begin, strlen(begin)) != 0 || answer.length < strlen(end) ||
        strcmp(text + answer.length - strlen(end), end) != 0) {
        fail_msg("%s got %s", request, text);
    }
    close(fd);
    buf_free(&answer);
}

static void two_pages_and_nothing_else(void **state)
{
    (void)state;
    struct lab *lab = lab_new();
    ask(lab, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Type: text/plain; version=0.0.4\r\nContent-Length: 11\r\n", "\r\n\r\nshoal_up 1\n");
    ask(lab, "GET /metrics?x=y HTTP/1.0\r\n\r\n", "HTTP/1.1 200 ", "shoal_up 1\n");
    ask(lab, "GET /health HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 200 ", "{\"status\":\"ok\"}");
    ask(lab, "HEAD /metrics HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 200 ", "\r\n\r\n");
    assert_int_equal(lab->printed, 3);
    ask(lab, "GET / HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 404 ", "\n");
    ask(lab, "DELETE /metrics HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 405 ", "\n");
    ask(lab, "POST /metrics HTTP/1.1\r\nHost: x\r\nContent-Length: 9999\r\n\r\nabc", "HTTP/1.1 413 ", "\n");
    ask(lab, "what?\r\n\r\n", "HTTP/1.1 400 ", "\n");
    assert_int_equal(lab->printed, 3);
    lab_free(lab);
}

static void a_page_is_as_long_as_it_is(void **state)
{
    (void)state;
    struct lab *lab = lab_new();
    lab->page_bytes = LONG_PAGE;
    ask(lab, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 200 ", "and so on\n");
    lab->page_bytes = SCRAPE_PAGE_BYTES_MAX + 1;
    ask(lab, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 500 ", "\n");
    lab_free(lab);
}

/* One that says nothing and one that doesn't read leave places for others; a crowd is turned away, and lets go. */
static void who_stalls_holds_nobody(void **state)
{
    (void)state;
    struct lab *lab = lab_new();
    int fds[SCRAPE_CONNS_MAX];
    lab->page_bytes = LONG_PAGE;
    const int deaf = dial(lab, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n");
    WAIT_UNTIL(&lab->loop, lab->printed == 1);
    lab->page_bytes = 0;
    fds[0] = dial(lab, "GET /met");
    ask(lab, "GET /metrics HTTP/1.1\r\nHost: x\r\n\r\n", "HTTP/1.1 200 ", "shoal_up 1\n");
    for (size_t i = 1; i < SCRAPE_CONNS_MAX; i++) {
        fds[i] = dial(lab, "GET /met");
    }
    const int late = dial(lab, "GET /met");
    char byte;
    WAIT_UNTIL(&lab->loop, recv(late, &byte, 1, MSG_DONTWAIT) >= 0 || errno == ECONNRESET);
    close(late);
    for (size_t i = 0; i < SCRAPE_CONNS_MAX; i++) {
        close(fds[i]);
    }
    close(deaf);
    lab_free(lab);
}

/* The program goes on without it. */
static void an_address_is_free_or_none(void **state)
{
    (void)state;
    struct lab *lab = lab_new();
    char taken[32];
    (void)snprintf(taken, sizeof(taken), "127.0.0.1:%u", (unsigned)scrape_port(lab->scrape));
    const struct scrape_config config = {.address = taken, .context = lab, .print = print}, none = {0};
    assert_null(scrape_open(&lab->loop, &config));
    assert_null(scrape_open(&lab->loop, &none));
    scrape_close(NULL);
    lab_free(lab);
}

static void an_address_is_checked(void **state)
{
    (void)state;
    struct error error;
    assert_int_equal(scrape_check("127.0.0.1:7500", &error), STATUS_OK);
    assert_int_equal(scrape_check("7500", &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "--metrics"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_pages_and_nothing_else), cmocka_unit_test(a_page_is_as_long_as_it_is),
        cmocka_unit_test(who_stalls_holds_nobody),    cmocka_unit_test(an_address_is_free_or_none),
        cmocka_unit_test(an_address_is_checked),
    };
    return cmocka_run_group_tests_name("net.scrape", tests, NULL, NULL);
}
