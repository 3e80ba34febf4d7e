/* Promises about a view that comes back after a restore: a key that it lacks is revoked only if the view descends from the backup,
 * or has a denial for it; and a second try finds nothing left. */
#include "coordinator/take_back.h"
#include "tests/unit/coordinator/commands.h"

static const uint8_t secret[32] = "the tenant's", other_secret[32] = "another cluster's", hash[32] = "a key's hash";

struct commands {
    struct buf frames[4];
    size_t count;
};

static void collect(void *context, enum proto_opcode opcode, const void *command)
{
    struct commands *commands = context;
    assert_true(commands->count < 4);
    buf_init(&commands->frames[commands->count], 1 << 16);
    assert_int_equal(proto_encode(&commands->frames[commands->count++], opcode, command, NULL), STATUS_OK);
}

static void fill(struct fsm *fsm)
{
    const struct proto_cmd_tenant_put tenant = {
        .tenant = {.name = BYTES_LITERAL("shop"), .secret = bytes_of(secret, sizeof(secret))}};
    const struct proto_cmd_key_put key = {.key = {.hash = bytes_of(hash, sizeof(hash)), .tenant = tenant.tenant.name}};
    const struct proto_cmd_issuer_put issuer = {.issuer = {.name = BYTES_LITERAL("company"),
                                                           .url = BYTES_LITERAL("https://id.example.com"),
                                                           .audience = BYTES_LITERAL("shoal")}};
    start(fsm);
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    assert_int_equal(apply(fsm, PROTO_CMD_KEY_PUT, &key), STATUS_OK);
    assert_int_equal(apply(fsm, PROTO_CMD_ISSUER_PUT, &issuer), STATUS_OK);
    fsm->incarnation = 5;
}

static size_t take(const struct fsm *backup, struct fsm *fsm, const struct proto_view_back *back)
{
    struct commands commands = {0};
    take_back(
        &(struct take_back){.backup = backup, .fsm = fsm, .back = back, .propose = collect, .context = &commands});
    for (size_t i = 0; i < commands.count; i++) {
        assert_int_equal(apply_frame(fsm, buf_bytes(&commands.frames[i])), STATUS_OK);
        buf_free(&commands.frames[i]);
    }
    return commands.count;
}

static void test_absence_counts_only_in_a_view_that_descends_from_the_backup(void **state)
{
    (void)state;
    static const struct {
        const uint8_t *secret;
        uint64_t incarnation, index;
        bool has_denial;
        size_t keys, issuers;
    } cases[] = {
        {secret, 5, 100, false, 0, 0},       /* the usual one */
        {secret, 5, 1, false, 1, 1},         /* older than the backup */
        {other_secret, 5, 100, false, 1, 1}, /* of the empty cluster that the new machines ran first */
        {secret, 4, 100, false, 1, 1},       /* it has missed an earlier restore */
        {secret, 6, 100, false, 1, 1},       /* of a restore from another backup */
        {secret, 6, 100, true, 0, 1},
    };
    static struct fsm backup, fsm;
    static struct denials denials;
    denials_add(&denials, denials_mark_key(bytes_of(hash, sizeof(hash))), 50);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct proto_view_tenant tenant = {.name = BYTES_LITERAL("shop"), .secret = bytes_of(cases[i].secret, 32)};
        const struct proto_view_back back = {.incarnation = cases[i].incarnation,
                                             .index = cases[i].index,
                                             .parts = 1,
                                             .tenants = &tenant,
                                             .tenants_count = 1,
                                             .denials = cases[i].has_denial ? denials_list(&denials)
                                                                            : (struct proto_denial_list){0}};
        fill(&backup);
        fill(&fsm);
        (void)take(&backup, &fsm, &back);
        assert_int_equal(fsm.keys.count, cases[i].keys);
        assert_int_equal(fsm.issuers.count, cases[i].issuers);
        assert_int_equal(take(&backup, &fsm, &back), 0);
        fsm_free(&backup);
        fsm_free(&fsm);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_absence_counts_only_in_a_view_that_descends_from_the_backup),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
