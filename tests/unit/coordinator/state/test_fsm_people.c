/* Personal keys and blocks, also after a snapshot; and what a router that doesn't know `tenants` is told. */
#include "proto/people.h"
#include "tests/unit/coordinator/commands.h"

static void raise_level(struct fsm *fsm, unsigned level)
{
    assert_int_equal(apply(fsm, PROTO_CMD_LEVEL, &(struct proto_cmd_level){.level = level}), STATUS_OK);
}

static void start_with_people(struct fsm *fsm, unsigned level)
{
    static const uint8_t secret[32] = {1};
    const struct proto_view_tenant tenant = {.name = BYTES_LITERAL("search"),
                                             .members = &(struct proto_name){BYTES_LITERAL("c/search")},
                                             .members_count = 1,
                                             .person_month = 51};
    const struct proto_cmd_tenant_put put = {
        .tenant = {.name = tenant.name, .secret = bytes_of(secret, sizeof(secret))}};
    const struct proto_cmd_issuer_put issuer = {{.name = BYTES_LITERAL("c"),
                                                 .url = BYTES_LITERAL("https://id.example.com"),
                                                 .audience = BYTES_LITERAL("shoal")}};
    fsm_init(fsm);
    raise_level(fsm, level);
    assert_int_equal(apply(fsm, PROTO_CMD_ISSUER_PUT, &issuer), STATUS_OK);
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PUT, &put), STATUS_OK);
    assert_int_equal(apply(fsm, PROTO_CMD_TENANT_PEOPLE, &(struct proto_cmd_tenant_people){tenant}), STATUS_OK);
}

static enum status get_named_key(struct fsm *fsm, const char *person, const char *label, const char *group)
{
    const uint8_t hash[32] = {(uint8_t)fsm->index};
    const struct proto_cmd_person_key command = {.key = {.hash = bytes_of(hash, sizeof(hash)),
                                                         .tenant = BYTES_LITERAL("search"),
                                                         .label = bytes_of_text(label),
                                                         .person = bytes_of_text(person),
                                                         .group = bytes_of_text(group)}};
    return apply(fsm, PROTO_CMD_PERSON_KEY, &command);
}

static enum status get_key(struct fsm *fsm, const char *person, const char *group)
{
    return get_named_key(fsm, person, person, group);
}

static void restart(struct fsm *fsm)
{
    struct buf snapshot;
    struct error error;
    uint8_t before[32], after[32];
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, &error), STATUS_OK);
    fsm_hash(fsm, before);
    fsm_free(fsm);
    fsm_init(fsm);
    assert_int_equal(fsm_restore(fsm, buf_bytes(&snapshot), &error), STATUS_OK);
    buf_free(&snapshot);
    fsm_hash(fsm, after);
    assert_memory_equal(before, after, sizeof(before));
}

static void blocks_and_owners_outlast_a_snapshot(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_people(&fsm, 5);
    assert_int_equal(get_key(&fsm, "c/ada", "c/search"), STATUS_OK);
    assert_int_equal(get_key(&fsm, "c/bob", "c/search"), STATUS_OK);
    assert_int_equal(get_key(&fsm, "c/eve", "c/other"), STATUS_DENIED);
    assert_int_equal(get_key(&fsm, "d/eve", "c/search"), STATUS_DENIED);
    assert_int_equal(
        apply(&fsm, PROTO_CMD_PERSON_BLOCK, &(struct proto_cmd_person_block){.person = BYTES_LITERAL("c/ada")}),
        STATUS_OK);
    restart(&fsm);

    assert_int_equal(get_key(&fsm, "c/ada", "c/search"), STATUS_DENIED);
    assert_int_equal(fsm_keys_count_of_tenant(&fsm.keys, BYTES_LITERAL("search")), 1);
    assert_true(bytes_is(key_at(&fsm, 0)->person, "c/bob"));
    assert_int_equal(get_key(&fsm, "c/bob", "c/search"), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_ISSUER_PUT, &(struct proto_cmd_issuer_put){{.name = BYTES_LITERAL("c")}}),
                     STATUS_OK);
    assert_int_equal(fsm_keys_count_of_tenant(&fsm.keys, BYTES_LITERAL("search")), 0);
    fsm_free(&fsm);
}

static const struct fsm_key *key_of(const struct fsm *fsm, const char *person)
{
    return fsm_key_of_person(fsm, BYTES_LITERAL("search"), bytes_of_text(person));
}

static void put_issuer(struct fsm *fsm, const char *name, const char *url)
{
    const struct proto_cmd_issuer_put put = {{.name = bytes_of_text(name),
                                              .url = bytes_of_text(url),
                                              .audience = BYTES_LITERAL("shoal"),
                                              .subject = &(struct proto_name){BYTES_LITERAL("oid")},
                                              .subject_count = 1}};
    assert_int_equal(apply(fsm, PROTO_CMD_ISSUER_PUT, &put), STATUS_OK);
    restart(fsm);
}

static void the_people_of_level_5_follow_their_subjects_and_their_issuer(void **state)
{
    (void)state;
    struct fsm fsm;
    const struct proto_cmd_person_put ada = {.person = {.person = BYTES_LITERAL("c/1"),
                                                        .subjects = BYTES_LITERAL("ada")},
                                             .former = BYTES_LITERAL("c/ada")},
                                      bob = {
                                          .person = {.person = BYTES_LITERAL("c/2"), .subjects = BYTES_LITERAL("bob")}};
    start_with_people(&fsm, 5);
    assert_int_equal(get_key(&fsm, "c/ada", "c/search"), STATUS_OK);
    assert_int_equal(
        apply(&fsm, PROTO_CMD_PERSON_BLOCK, &(struct proto_cmd_person_block){.person = BYTES_LITERAL("c/bob")}),
        STATUS_OK);
    const struct fsm_key first = *key_of(&fsm, "c/ada");
    raise_level(&fsm, PROTO_LEVEL);
    assert_int_equal(fsm.people.count, 1);
    put_issuer(&fsm, "c", "https://id.example.com");
    assert_int_equal(apply(&fsm, PROTO_CMD_PERSON_PUT, &ada), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_PERSON_PUT, &bob), STATUS_OK);
    put_issuer(&fsm, "c", "");
    put_issuer(&fsm, "d", "https://id.example.com");
    assert_int_equal(key_of(&fsm, "d/1")->state, PROTO_KEY_SUSPENDED);
    put_issuer(&fsm, "d", "");
    put_issuer(&fsm, "c", "https://id.example.com");
    assert_int_equal(key_of(&fsm, "c/1")->state, PROTO_KEY_ACTIVE);
    assert_int_equal(get_key(&fsm, "c/1", "c/search"), STATUS_OK);
    assert_string_equal(key_of(&fsm, "c/1")->id, first.id);
    assert_int_equal(get_key(&fsm, "c/2", "c/search"), STATUS_DENIED);
    put_issuer(&fsm, "c", "");
    put_issuer(&fsm, "c", "https://other.example.com");
    assert_int_equal(key_of(&fsm, "c/1")->state, PROTO_KEY_ENDED);
    fsm_free(&fsm);
}

static void block(struct fsm *fsm, const char *person, const char *also, bool lifts)
{
    const struct proto_cmd_person_block command = {
        .person = bytes_of_text(person), .others = bytes_of_text(also), .lifts = lifts};
    assert_int_equal(apply(fsm, PROTO_CMD_PERSON_BLOCK, &command), STATUS_OK);
}

static void a_block_of_level_5_gains_its_address_and_asks_for_its_oid(void **state)
{
    (void)state;
    struct fsm fsm;
    struct proto_partial_block partial[FSM_PEOPLE_FAULTS_MAX];
    start_with_people(&fsm, 5);
    assert_int_equal(get_named_key(&fsm, "c/ada", "Ada@example.com", "c/search"), STATUS_OK);
    assert_int_equal(get_named_key(&fsm, "c/bob", "bob@example.com", "c/search"), STATUS_OK);
    assert_int_equal(get_named_key(&fsm, "c/eve", "bob@example.com", "c/search"), STATUS_OK);
    block(&fsm, "c/ada", "", false);
    block(&fsm, "c/eve", "", false);
    raise_level(&fsm, PROTO_LEVEL);
    assert_int_equal(fsm.blocked.count, 3); /* bob's address is not blocked */
    assert_int_equal(get_key(&fsm, "c/ada@example.com", "c/search"), STATUS_DENIED);
    assert_int_equal(fsm_partial_blocks(&fsm, partial), 0);
    put_issuer(&fsm, "c", "https://id.example.com");
    assert_int_equal(fsm_partial_blocks(&fsm, partial), 2);
    block(&fsm, "c/ada", "1", false);
    assert_int_equal(fsm_partial_blocks(&fsm, partial), 1);
    assert_true(bytes_is(partial[0].person, "c/eve"));
    block(&fsm, "c/ada", "", true);
    assert_int_equal(fsm.blocked.count, 1);
    fsm_free(&fsm);
}

static void time_removes_a_record_without_a_key_or_a_block(void **state)
{
    (void)state;
    static const char *const people[] = {"c/gone", "c/here", "c/blocked"};
    struct fsm fsm;
    struct proto_cmd_hour hour = {.hour = 500000};
    start_with_people(&fsm, PROTO_LEVEL);
    assert_int_equal(apply(&fsm, PROTO_CMD_HOUR, &hour), STATUS_OK);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(get_key(&fsm, people[i], "c/search"), STATUS_OK);
    }
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_REMOVE,
                           &(struct proto_cmd_key_remove){.hash = bytes_of(key_of(&fsm, people[0])->hash, 32)}),
                     STATUS_OK);
    assert_int_equal(
        apply(&fsm, PROTO_CMD_PERSON_BLOCK, &(struct proto_cmd_person_block){.person = bytes_of_text(people[2])}),
        STATUS_OK);
    hour.hour += UINT64_C(24) * PEOPLE_RECORD_LIFE_DAYS;
    for (size_t left = 3; left >= 2; left--, hour.hour++) {
        assert_int_equal(apply(&fsm, PROTO_CMD_HOUR, &hour), STATUS_OK);
        restart(&fsm);
        assert_true(fsm.people.count == left && fsm.keys.count == left && fsm.budgets.count == left);
    }
    assert_null(key_of(&fsm, people[0]));
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(blocks_and_owners_outlast_a_snapshot),
        cmocka_unit_test(the_people_of_level_5_follow_their_subjects_and_their_issuer),
        cmocka_unit_test(a_block_of_level_5_gains_its_address_and_asks_for_its_oid),
        cmocka_unit_test(time_removes_a_record_without_a_key_or_a_block),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
