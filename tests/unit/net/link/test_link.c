/* net/link between links of one process, on loopback: messages arrive whole, every operation ends by its
 * deadline, a silent or lost peer is named, and whatever a stranger or a lying member sends is refused and counted. */
#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

#include "base/crypto.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "base/rng.h"
#include "net/tls/tls.h"
#include "tests/unit/net/link_end.h"

static void count_done(void *context, enum status status)
{
    assert_int_equal(status, STATUS_OK);
    ++*(unsigned *)context;
}

static void take_status(void *context, enum status status)
{
    *(int *)context = (int)status;
}

static void test_messages_of_every_size_arrive_whole_and_in_order(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    open_pair(&a, &b);
    static const size_t sizes[] = {0, 1, 79, 80, 4096, 8192, 65536, 240000, 262144, 1000003, 4 << 20};
    uint8_t *data = random_bytes(4 << 20, 1);
    unsigned done = 0;
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        const struct link_send send = {.kind = KIND,
                                       .tag = 100 + i,
                                       .at = i * i,
                                       .data = bytes_of(data, sizes[i]),
                                       .copy = i % 2 == 1,
                                       .done = count_done,
                                       .context = &done};
        assert_int_equal(link_send(a.peer, &send), STATUS_OK);
        UNTIL(&a, &b, b.messages == i + 1 && done == i + 1);
        assert_int_equal(b.tag, 100 + i);
        assert_int_equal(b.at, i * i);
        assert_int_equal(b.length, sizes[i]);
        assert_memory_equal(b.data, data, sizes[i]);
    }
    for (unsigned i = 0; i < 300; i++) { /* many under way, of mixed sizes, both ways */
        struct link_send send = {.kind = KIND,
                                 .tag = i,
                                 .data = bytes_of(data, i * 977 % 70000),
                                 .copy = true,
                                 .done = count_done,
                                 .context = &done};
        assert_int_equal(link_send(a.peer, &send), STATUS_OK);
        assert_int_equal(link_send(b.peer, &send), STATUS_OK);
    }
    UNTIL(&a, &b, b.messages == COUNT_OF(sizes) + 300 && a.messages == 300 && done == COUNT_OF(sizes) + 600);
    assert_int_equal(a.tags_sum, 300 * 299 / 2);
    struct link_counters counters;
    link_counters(b.link, &counters);
    for (int i = 0; i < LINK_REFUSED_COUNT; i++)
        assert_int_equal(counters.refused[i], 0);
    mem_free(data);
    close_end(&a);
    close_end(&b);
}

static void test_too_many_sends_are_back_pressure(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    open_pair(&a, &b);
    static const uint8_t data[60000];
    const struct link_send send = {
        .kind = KIND, .data = bytes_of(data, sizeof(data)), .copy = true, .deadline_us = clock_mono_us() + DEADLINE_US};
    enum status status = STATUS_OK;
    unsigned sent = 0;
    for (; status == STATUS_OK && sent < 3 * LINK_SENDS_MAX; sent += status == STATUS_OK)
        status = link_send(a.peer, &send);
    assert_int_equal(status, STATUS_FULL);
    UNTIL(&a, &b, b.messages == sent);
    assert_int_equal(a.lost + b.lost, 0);
    close_end(&a);
    close_end(&b);
}

static void test_a_silent_peer_is_lost_and_named(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    struct link_config of_a = config_of(&a, 0), of_b = config_of(&b, 1);
    of_a.beat_us = of_b.beat_us = 100000;
    of_a.silence_us = of_b.silence_us = 2000000; /* a busy machine may stop us for a while */
    open_end(&a, &of_a);
    open_end(&b, &of_b);
    (void)dial(&a, &b);
    UNTIL(&a, &b, a.joined == 1 && b.joined == 1);
    link_beat_tag(b.link, 4711);
    UNTIL(&a, &b, a.beats >= 4 && b.beats >= 4 && a.tag == 4711);
    const uint64_t heard_us = link_peer_heard_us(a.peer);
    UNTIL(&a, (struct end *)NULL, a.lost == 1 && a.closed == 1); /* b stands still */
    assert_int_equal(a.why, STATUS_TIMEOUT);
    assert_memory_equal(a.reason, "silent for ", 11);
    assert_true(clock_mono_us() - heard_us >= 2000000);
    close_end(&a);
    close_end(&b);
}

static void test_links_that_rest_beat_seldom_until_one_wakes(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    struct link_config of_a = config_of(&a, 0), of_b = config_of(&b, 1);
    of_a.beat_us = of_b.beat_us = 100000;
    of_a.silence_us = of_b.silence_us = 600000;
    open_end(&a, &of_a);
    open_end(&b, &of_b);
    (void)dial(&a, &b);
    link_rest(a.link, true);
    UNTIL(&a, &b, b.beats >= 3); /* b does not rest, like a peer of 0.2.0 */
    link_rest(b.link, true);
    UNTIL(&a, &b, a.peer->rests && b.peer->rests);
    const uint64_t beats = a.beats + b.beats, since_us = clock_mono_us();
    UNTIL(&a, &b, clock_mono_us() - since_us > 800000);
    assert_true(a.beats + b.beats <= beats + 2 && a.lost + b.lost == 0);
    link_rest(a.link, false);
    const unsigned had = a.beats;
    UNTIL(&a, &b, a.beats >= had + 3); /* b answers in kind, though it rests */
    UNTIL(&a, (struct end *)NULL, a.lost == 1 && a.closed == 1);
    assert_true(clock_mono_us() - since_us < 10000000);
    close_end(&a);
    close_end(&b);
}

/* As on a machine whose host was busy: both go on as if nothing was. */
static void test_a_pause_of_ones_own_is_nobodys_silence(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    struct link_config of_a = config_of(&a, 0), of_b = config_of(&b, 1);
    of_a.beat_us = of_b.beat_us = 50000;
    of_a.silence_us = of_b.silence_us = 300000;
    open_end(&a, &of_a);
    open_end(&b, &of_b);
    (void)dial(&a, &b);
    UNTIL(&a, &b, a.beats >= 2 && b.beats >= 2);
    (void)link_progress(a.link);
    for (const uint64_t since_us = clock_mono_us(); clock_mono_us() - since_us < 500000;) {
    }
    (void)link_progress(a.link);
    assert_int_equal(a.lost, 0);
    const unsigned had = a.beats;
    UNTIL(&a, &b, a.beats >= had + 3);
    assert_int_equal(a.lost + b.lost, 0);
    close_end(&a);
    close_end(&b);
}

static void test_nobody_there_and_nobody_answering(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    struct link_config of_a = config_of(&a, 0);
    of_a.silence_us = 300000;
    open_end(&a, &of_a);
    struct link_peer *peer;
    struct error error = {0};
    assert_int_equal(link_connect(a.link, "127.0.0.1", 1, 0, &peer, &error), STATUS_OK); /* nobody listens there */
    UNTIL(&a, (struct end *)NULL, a.closed == 1);
    assert_int_equal(a.joined, 0);
    struct link_config of_b = config_of(&b, 1);
    open_end(&b, &of_b);
    const uint64_t begin_us = clock_mono_us();
    (void)dial(&a, &b); /* who never progresses */
    UNTIL(&a, (struct end *)NULL, a.closed == 2);
    assert_int_equal(a.why, STATUS_TIMEOUT);
    assert_true(clock_mono_us() - begin_us >= 300000);
    assert_int_equal(link_connect(a.link, "example.org", 1, 0, &peer, &error), STATUS_INVALID);
    close_end(&a);
    close_end(&b);
}

static uint64_t refused(const struct end *end, enum link_refusal refusal)
{
    struct link_counters counters;
    link_counters(end->link, &counters);
    return counters.refused[refusal];
}

static void test_strangers_are_refused_and_counted(void **state)
{
    (void)state;
    struct end a = {0}, b = {0};
    struct link_config of_b = config_of(&b, 1);
    const uint64_t before = garbage_total(GARBAGE_CONNECTION);
    open_end(&b, &of_b);
    for (int i = 0; i < 2; i++) {
        struct link_config of_a = config_of(&a, 0);
        if (i == 0)
            of_a.token[15] ^= 1;
        else
            of_a.epoch--;
        open_end(&a, &of_a);
        (void)dial(&a, &b);
        UNTIL(&a, &b, a.lost == 1 && a.closed == 1);
        assert_int_equal(refused(&b, i == 0 ? LINK_REFUSED_TOKEN : LINK_REFUSED_EPOCH), 1);
        assert_int_equal(a.joined + b.joined, 0);
        close_end(&a);
    }
    UNTIL(&b, (struct end *)NULL, list_empty(&b.link->peers));
    assert_int_equal(garbage_total(GARBAGE_CONNECTION), before + 2);
    close_end(&b);
}

/* A member's valid header, changed by `change`, with some payload. */
struct lie {
    enum link_refusal refusal;
    void (*change)(struct link_header *header);
    size_t flip; /* a byte of the header that is flipped; 0: none */
};

static void lie_kind(struct link_header *header)
{
    header->kind = 20;
}
static void lie_token(struct link_header *header)
{
    header->token[3] = 1;
}
static void lie_epoch(struct link_header *header)
{
    header->epoch++;
}
static void lie_member(struct link_header *header)
{
    header->member = 9;
}
static void lie_incarnation(struct link_header *header)
{
    header->incarnation++;
}
static void lie_replay(struct link_header *header)
{
    header->sequence = 1;
}
static void lie_zero_sequence(struct link_header *header)
{
    header->sequence = 0;
}
static void lie_length(struct link_header *header)
{
    header->length = UINT32_MAX;
}
static void lie_crc(struct link_header *header)
{
    header->crc ^= 1;
}
static void lie_hello(struct link_header *header)
{
    header->kind = LINK_HELLO;
}
static void lie_data(struct link_header *header)
{
    header->kind = LINK_DATA; /* nobody asked */
    header->tag = 1;
}
static void lie_short_get(struct link_header *header)
{
    header->kind = LINK_GET;
}
static void lie_nothing(struct link_header *header)
{
    (void)header;
}

/* Below net/link's own interface, but encrypted as a member's bytes are. */
static void send_raw(struct end *end, const void *data, size_t length)
{
    struct buf sealed;
    buf_init(&sealed, tls_sealed_max(length));
    assert_int_equal(tls_seal(end->peer->tls, bytes_of(data, length), &sealed), STATUS_OK);
    assert_int_equal(send(end->peer->fd, sealed.data, sealed.length, MSG_NOSIGNAL), sealed.length);
    buf_free(&sealed);
}

static void tell_lie(struct end *end, const struct lie *lie)
{
    struct link_header header = {
        .kind = KIND, .token = {1, 2, 3}, .epoch = 7, .incarnation = 70, .sequence = 2, .member = 0, .crc = 0};
    uint8_t bytes[LINK_HEADER_BYTES];
    lie->change(&header);
    link_header_write(bytes, &header);
    if (lie->flip > 0)
        bytes[lie->flip - 1] ^= 0x40;
    send_raw(end, bytes, sizeof(bytes));
}

static void test_members_that_lie_are_refused_and_counted(void **state)
{
    (void)state;
    static const struct lie lies[] = {
        {LINK_REFUSED_MAGIC, lie_nothing, 1},
        {LINK_REFUSED_VERSION, lie_nothing, 5},
        {LINK_REFUSED_DAMAGED, lie_nothing, 50},
        {LINK_REFUSED_DAMAGED, lie_crc, 0},
        {LINK_REFUSED_KIND, lie_kind, 0},
        {LINK_REFUSED_TOKEN, lie_token, 0},
        {LINK_REFUSED_EPOCH, lie_epoch, 0},
        {LINK_REFUSED_MEMBER, lie_member, 0},
        {LINK_REFUSED_MEMBER, lie_incarnation, 0},
        {LINK_REFUSED_REPLAY, lie_replay, 0},
        {LINK_REFUSED_REPLAY, lie_zero_sequence, 0},
        {LINK_REFUSED_LENGTH, lie_length, 0},
        {LINK_REFUSED_STATE, lie_hello, 0},
        {LINK_REFUSED_STATE, lie_data, 0},
        {LINK_REFUSED_LENGTH, lie_short_get, 0},
    };
    for (size_t i = 0; i < COUNT_OF(lies); i++) {
        struct end a = {0}, b = {0};
        const uint64_t before = garbage_total(GARBAGE_FRAME);
        open_pair(&a, &b);
        tell_lie(&a, &lies[i]);
        UNTIL(&a, &b, b.closed == 1 && a.closed == 1);
        assert_int_equal(garbage_total(GARBAGE_FRAME), before + 1);
        if (refused(&b, lies[i].refusal) != 1)
            fail_msg("lie %zu is not counted as %s", i, link_refusal_name(lies[i].refusal));
        assert_int_equal(b.why, STATUS_DENIED);
        assert_int_equal(b.messages, 0);
        close_end(&a);
        close_end(&b);
    }
}

/* Ranges that no member asks for: one byte behind, an overflow, a huge count, another's key. */
static void test_gets_outside_what_is_shared_are_refused(void **state)
{
    (void)state;
    static const struct {
        uint64_t offset;
        uint32_t length;
    } ranges[] = {{1000, 1}, {999, 2}, {UINT64_MAX, 1}, {UINT64_MAX - 5, 10}, {0, UINT32_MAX}, {0, 0}, {1001, 0}};
    for (size_t i = 0; i < COUNT_OF(ranges); i++) {
        struct end a = {0}, b = {0};
        open_pair(&a, &b);
        uint8_t memory[1000] = {0};
        uint64_t key;
        assert_int_equal(link_share(b.peer, bytes_of(memory, sizeof(memory)), &key), STATUS_OK);
        uint8_t question[LINK_GET_BYTES] = {1};
        store_u64le(question + 16, key);
        store_u64le(question + 24, ranges[i].offset);
        store_u32le(question + 32, ranges[i].length);
        const struct link_out_spec spec = {
            .kind = LINK_GET, .data = bytes_of(question, sizeof(question)), .copy = true};
        assert_int_equal(link_out_send(a.peer, &spec), STATUS_OK);
        UNTIL(&a, &b, b.closed == 1);
        assert_int_equal(refused(&b, LINK_REFUSED_RANGE), 1);
        close_end(&a);
        close_end(&b);
    }
    struct end a = {0}, b = {0}, c = {0};
    open_pair(&a, &b);
    struct link_peer *of_a = b.peer;
    struct link_config of_c = config_of(&c, 2);
    open_end(&c, &of_c);
    (void)dial(&c, &b);
    UNTIL(&c, &b, c.joined == 1 && b.joined == 2);
    uint8_t memory[1000] = {0}, to[10];
    uint64_t key;
    assert_int_equal(link_share(of_a, bytes_of(memory, sizeof(memory)), &key), STATUS_OK);
    int status = -1;
    assert_int_equal(link_get(c.peer, key, 0, to, 10, 0, take_status, &status, NULL), STATUS_OK);
    UNTIL(&c, &b, status != -1);
    assert_int_equal(status, STATUS_NOT_FOUND); /* what was shared with another does not exist */
    close_end(&a);
    close_end(&b);
    close_end(&c);
}

/* Random headers, mutated valid ones. */
static void test_random_messages_are_refused(void **state)
{
    (void)state;
    struct rng rng;
    rng_init(&rng, 5);
    for (int round = 0; round < 60; round++) {
        struct end a = {0}, b = {0};
        open_pair(&a, &b);
        uint8_t bytes[LINK_HEADER_BYTES + 300];
        for (size_t i = 0; i < sizeof(bytes); i++)
            bytes[i] = (uint8_t)rng_u64(&rng);
        if (round % 2 == 0) {
            struct link_header valid = {
                .kind = KIND, .token = {1, 2, 3}, .epoch = 7, .incarnation = 70, .sequence = 2, .length = 300};
            link_header_write(bytes, &valid); /* its payload's checksum is wrong */
            if (round % 4 == 0)
                bytes[rng_below(&rng, LINK_HEADER_BYTES)] ^= (uint8_t)(1 + rng_below(&rng, 255));
        }
        send_raw(&a, bytes, sizeof(bytes));
        UNTIL(&a, &b, b.closed == 1 && a.closed == 1);
        assert_int_equal(b.messages, 0);
        assert_int_equal(b.why, STATUS_DENIED);
        close_end(&a);
        close_end(&b);
    }
}

/* Noise; in every other round it begins with a member's first bytes. */
static void throw_bytes(const char *from, uint16_t port, struct rng *rng, bool with_magic)
{
    struct sockaddr_in source = {.sin_family = AF_INET};
    assert_int_equal(inet_pton(AF_INET, from, &source.sin_addr), 1);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&source, sizeof(source)), 0);
    const struct timeval patience = {.tv_usec = 20000}; /* its packets are dropped: it would try for minutes */
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience)), 0);
    if (connect(fd, (struct sockaddr *)&address, sizeof(address)) == 0) {
        uint8_t junk[2000];
        for (size_t i = 0; i < sizeof(junk); i++)
            junk[i] = (uint8_t)rng_u64(rng);
        if (with_magic) {
            store_u32le(junk, LINK_MAGIC);
            store_u16le(junk + 4, LINK_VERSION);
        }
        assert_true(send(fd, junk, 1 + (size_t)rng_below(rng, sizeof(junk)), MSG_NOSIGNAL) >= 0);
    }
    close(fd);
}

/* Noise comes from an admitted address and from another: members come and go as if nothing were there. */
static void test_noise_at_the_port_disturbs_nobody(void **state)
{
    (void)state;
    static const char *const admit[] = {"10.1.2.3", "127.0.0.1"};
    struct end a = {0}, b = {0}, c = {0};
    struct rng rng;
    rng_init(&rng, 6);
    struct link_config of_a = config_of(&a, 0), of_b = config_of(&b, 1), of_c = config_of(&c, 2);
    of_a.admit = of_b.admit = of_c.admit = admit;
    of_a.admit_count = of_b.admit_count = of_c.admit_count = COUNT_OF(admit);
    open_end(&a, &of_a);
    open_end(&b, &of_b);
    (void)dial(&a, &b);
    UNTIL(&a, &b, a.joined == 1 && b.joined == 1);
    for (unsigned round = 0; round < 60; round++) {
        throw_bytes(round / 2 % 2 == 0 ? "127.0.0.9" : "127.0.0.1", link_port(b.link), &rng, round % 2 == 0);
        const struct link_send send = {.kind = KIND, .tag = round, .copy = true};
        assert_int_equal(link_send(a.peer, &send), STATUS_OK);
        UNTIL(&a, &b, b.messages == round + 1);
    }
    open_end(&c, &of_c);
    (void)dial(&c, &b);
    UNTIL(&c, &b, c.joined == 1 && b.joined == 2);
    assert_int_equal(a.lost + b.lost, 0);
    close_end(&a);
    close_end(&b);
    close_end(&c);
}

/* Without a descriptor for it, a connection waits in the kernel, and the link goes on sleeping between its turns. */
static void test_a_link_without_descriptors_takes_them_later(void **state)
{
    (void)state;
    struct end a = {0}, b = {0}, c = {0};
    struct link_config of_c = config_of(&c, 2);
    struct rlimit limit;
    open_pair(&a, &b);
    open_end(&c, &of_c);
    (void)dial(&c, &b);
    const int next = dup(STDIN_FILENO); /* the lowest that is free */
    assert_true(next >= 0 && close(next) == 0);
    assert_int_equal(getrlimit(RLIMIT_NOFILE, &limit), 0);
    const struct rlimit none = {(rlim_t)next, limit.rlim_max};
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    UNTIL(&b, &c, b.link->deaf);
    const struct link_send send = {.kind = KIND, .tag = 1, .copy = true};
    assert_int_equal(link_send(a.peer, &send), STATUS_OK);
    UNTIL(&a, &b, b.messages == 1); /* nobody else minds */
    assert_int_equal(b.joined, 1);
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &limit), 0);
    UNTIL(&b, &c, b.joined == 2 && c.joined == 1);
    close_end(&a);
    close_end(&b);
    close_end(&c);
}

static void test_a_link_keeps_to_its_interfaces(void **state)
{
    (void)state;
    struct end a = {0};
    struct error error = {0};
    struct link_config config = config_of(&a, 0);
    config.devices = "eth7,lo";
    open_end(&a, &config);
    close_end(&a);
    config.devices = "eth7,lo0";
    assert_int_equal(link_open(&config, &a.link, &error), STATUS_INVALID);
    assert_non_null(strstr(error.text, "127.0.0.1 is an address of lo"));
}

int main(void)
{
    if (crypto_init() != STATUS_OK)
        return 1;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_messages_of_every_size_arrive_whole_and_in_order),
        cmocka_unit_test(test_too_many_sends_are_back_pressure),
        cmocka_unit_test(test_a_silent_peer_is_lost_and_named),
        cmocka_unit_test(test_links_that_rest_beat_seldom_until_one_wakes),
        cmocka_unit_test(test_a_pause_of_ones_own_is_nobodys_silence),
        cmocka_unit_test(test_nobody_there_and_nobody_answering),
        cmocka_unit_test(test_strangers_are_refused_and_counted),
        cmocka_unit_test(test_members_that_lie_are_refused_and_counted),
        cmocka_unit_test(test_gets_outside_what_is_shared_are_refused),
        cmocka_unit_test(test_random_messages_are_refused),
        cmocka_unit_test(test_noise_at_the_port_disturbs_nobody),
        cmocka_unit_test(test_a_link_without_descriptors_takes_them_later),
        cmocka_unit_test(test_a_link_keeps_to_its_interfaces),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
