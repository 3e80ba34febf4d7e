/* What a router remembers of tokens, and how much time it gives to new ones. */
#include "oidc/token.h"
#include "router/fleet/tokens.h"
#include "tests/unit/router/support.h"

static const char key_set[] =
    "{\"keys\":[{\"kid\":\"ec\",\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"mj1YvC7nmQLknmMjcowyyQ8WyQ4JJ5Ukef1Z0XZ"
    "79F8\",\"y\":\"gVGsuHcECoQYJFSCEoa-gOcJo1n8ulQ4kDjQC04sGAI\"}]}";
/* Of ada, in the group search, until second 2000. */
static const char good[] = "eyJhbGciOiAiRVMyNTYiLCAia2lkIjogImVjIn0.eyJpc3MiOiAiaHR0cHM6Ly9pZC5leGFtcGxlLmNvbSIsICJhdW"
                           "QiOiAic2hvYWwiLCAic3ViIjogImFkYSIsICJleHAiOiAyMDAwLCAiZ3JvdXBzIjogWyJzZWFyY2giXX0.UN-QA0Xa"
                           "YhGES5Y_maJrQofw-qBTBXB9vZPXFs1YNTx2bEOiaYpF66I81irygTonobwIxjmDtBBeu41M037J5w";

static struct view view;
static struct tokens *tokens;

static void offer(const char *audience, const char *group, const char *blocked)
{
    const struct bytes name = BYTES_LITERAL("search");
    uint8_t hash[CRYPTO_HASH_BYTES];
    char id[PEOPLE_KEY_ID_BYTES];
    struct buf keys, frame;
    struct json *set;
    struct error error;
    buf_init(&keys, TOKEN_KEYS_BYTES_MAX);
    buf_init(&frame, 1 << 16);
    assert_int_equal(json_parse(bytes_of_text(key_set), &set, &error), STATUS_OK);
    assert_int_equal(token_keys_select(set, &keys), 1);
    people_key_hash(PROTO_ORIGIN_MEMBERS, name, name, hash);
    struct proto_view_key key = {.hash = bytes_of(hash, sizeof(hash)),
                                 .id = people_key_id(PROTO_ORIGIN_MEMBERS, name, name, id),
                                 .tenant = name,
                                 .origin = PROTO_ORIGIN_MEMBERS};
    struct proto_view_tenant tenant = {
        .name = name, .secret = key.hash, .members = &(struct proto_name){bytes_of_text(group)}, .members_count = 1};
    struct proto_view_issuer issuer = {.name = BYTES_LITERAL("c"),
                                       .url = BYTES_LITERAL("https://id.example.com"),
                                       .audience = bytes_of_text(audience),
                                       .groups = BYTES_LITERAL("groups"),
                                       .keys = buf_bytes(&keys)};
    const struct proto_view next = {.incarnation = 1,
                                    .index = view.now.index + 1,
                                    .keys = &key,
                                    .keys_count = 1,
                                    .tenants = &tenant,
                                    .tenants_count = 1,
                                    .issuers = &issuer,
                                    .issuers_count = 1,
                                    .blocked = &(struct proto_blocked_person){.person = bytes_of_text(blocked)},
                                    .blocked_count = 1};
    assert_int_equal(proto_encode(&frame, PROTO_VIEW, &next, &error), STATUS_OK);
    assert_int_equal(view_offer(&view, buf_bytes(&frame), &error), STATUS_OK);
    json_free(set);
    buf_free(&keys);
    buf_free(&frame);
}

static unsigned status_of(const char *text, uint64_t now_us, uint64_t wall_s)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    struct openai_error error;
    const struct tokens_ask ask = {.text = bytes_of_text(text), .hash = hash, .now_us = now_us, .wall_s = wall_s};
    crypto_blake2b(hash, (struct bytes){0}, &ask.text, 1);
    return tokens_caller(tokens, &view, &ask, &(struct view_caller){0}, &error) ? 200 : error.http_status;
}

static void a_known_token_follows_the_clock_and_the_view(void **state)
{
    (void)state;
    static const struct {
        const char *audience, *group, *blocked;
        unsigned wall_s, status;
    } cases[] = {{"shoal", "c/search", "c/eve", 2001, 401},
                 {"other", "c/search", "c/eve", 1000, 401},
                 {"shoal", "d/search", "c/eve", 1000, 403},
                 {"shoal", "c/search", "c/ada", 1000, 403},
                 {"shoal", "c/search", "d/ada", 1000, 200}};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        offer("shoal", "c/search", "c/eve");
        assert_int_equal(status_of(good, 0, 1000), 200);
        offer(cases[i].audience, cases[i].group, cases[i].blocked);
        assert_int_equal(status_of(good, 0, cases[i].wall_s), cases[i].status);
    }
}

static void a_flood_gets_a_share_of_the_time_and_spares_known_tokens(void **state)
{
    (void)state;
    char forged[sizeof(good)];
    unsigned verified = 0;
    memcpy(forged, good, sizeof(good));
    memset(forged + sizeof(good) - 9, 'A', 8);
    offer("shoal", "c/search", "c/eve");
    for (uint64_t now_us = 0; now_us < 100000; now_us += 10) {
        assert_int_equal(status_of(good, now_us, 1000), 200);
        verified += status_of(forged, now_us, 1000) != 503;
    }
    assert_in_range(verified, 100, 400);
    assert_int_equal(status_of(forged, 200000, 1000), 401);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_known_token_follows_the_clock_and_the_view),
        cmocka_unit_test(a_flood_gets_a_share_of_the_time_and_spares_known_tokens),
    };
    assert_int_equal(crypto_init(), STATUS_OK);
    view_init(&view);
    tokens = tokens_open();
    const int failed = cmocka_run_group_tests(tests, NULL, NULL);
    tokens_close(tokens);
    view_free(&view);
    return failed;
}
