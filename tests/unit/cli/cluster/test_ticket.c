/* Promises of join tokens as texts: they read back, also over several lines; one that was cut or changed anywhere is said to be. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/crypto.h"
#include "base/mem.h"
#include "cli/cluster/ticket.h"

static const uint8_t id[16] = {1, 2, 3}, secret[CURVE_KEY_BYTES] = {9, 8, 7};

static char *make(void)
{
    struct proto_view_coordinator coordinators[3] = {
        {.name = BYTES_LITERAL("c1"), .endpoint = BYTES_LITERAL("tcp://h1:7401"), .raft_id = 1},
        {.name = BYTES_LITERAL("c2"), .endpoint = BYTES_LITERAL("tcp://h2:7401"), .raft_id = 2},
        {.name = BYTES_LITERAL("c3"), .endpoint = BYTES_LITERAL("tcp://h3:7401"), .raft_id = 3}};
    const struct proto_ticket ticket = {.cluster_id = bytes_of(id, sizeof(id)),
                                        .secret = bytes_of(secret, sizeof(secret)),
                                        .role = PROTO_MEMBER_NODE,
                                        .name = BYTES_LITERAL("n7"),
                                        .coordinators = coordinators,
                                        .coordinators_count = 3};
    struct buf text;
    buf_init(&text, TICKET_TEXT_MAX);
    ticket_write(&ticket, &text);
    char *copy = mem_strdup(buf_text(&text));
    buf_free(&text);
    return copy;
}

static enum status read_back(const char *text, struct proto_ticket *out)
{
    static struct buf frame;
    static struct arena arena;
    struct error error = {0};
    buf_free(&frame);
    arena_free(&arena);
    buf_init(&frame, TICKET_TEXT_MAX);
    arena_init(&arena, 64 << 10);
    const enum status status = ticket_read(text, &frame, &arena, out, &error);
    assert_true(status == STATUS_OK || error.text[0] != '\0');
    if (out == NULL || status != STATUS_OK) {
        buf_free(&frame);
        arena_free(&arena);
    }
    return status;
}

static void test_it_reads_back(void **state)
{
    (void)state;
    struct proto_ticket ticket;
    char *text = make();
    char folded[TICKET_TEXT_MAX];
    assert_int_equal(strspn(text, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"), strlen(text));
    snprintf(folded, sizeof(folded), "  %.100s\r\n%s", text, text + 100);
    const char *const forms[] = {text, folded};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(read_back(forms[i], &ticket), STATUS_OK);
        assert_memory_equal(ticket.cluster_id.data, id, sizeof(id));
        assert_memory_equal(ticket.secret.data, secret, sizeof(secret));
        assert_int_equal(ticket.coordinators_count, 3);
        assert_true(bytes_equal(ticket.coordinators[2].endpoint, BYTES_LITERAL("tcp://h3:7401")));
    }
    mem_free(text);
}

static void test_a_part_of_it_is_refused(void **state)
{
    (void)state;
    struct proto_ticket ticket;
    char *text = make();
    const size_t length = strlen(text);
    for (size_t i = 0; i < length; i++) {
        const char kept = text[i];
        text[i] = '\0';
        assert_int_equal(read_back(text, &ticket), STATUS_INVALID);
        text[i] = kept == 'A' ? 'B' : 'A';
        if (i + 1 < length) { /* the last letter has bits that nothing needs */
            assert_int_not_equal(read_back(text, &ticket), STATUS_OK);
        }
        text[i] = kept;
    }
    assert_int_equal(read_back("sk-shoal-1234", &ticket), STATUS_INVALID);
    assert_int_equal(read_back("", &ticket), STATUS_INVALID);
    mem_free(text);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_it_reads_back),
        cmocka_unit_test(test_a_part_of_it_is_refused),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
