/* people: see oracles.h. Three people of an issuer like Entra use the real operations of `shoal api`, each in a process of its own
 * without HTTP. What they were told says what routers must answer. A change with an unknown outcome may still be applied at any
 * time, so from then on only the secrets that had ended are judged. */
#include <cjose/cjose.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/admin.h"
#include "base/check.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "tests/cluster/machine/wrap.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

/* The generator of P-256, whose private key is 1. */
#define PUBLIC_KEY                                                                                                     \
    "\"kty\":\"EC\",\"crv\":\"P-256\",\"x\":\"axfR8uEsQkf4vOblY6RA8ncDfYEt6zOg9KE5RdiYwpY\",\"y\":\"T-NC4v4af5uO5-"    \
    "tKfA-eFivOM1drMV7Oy7ZAaDe_UfU\""
#define PRIVATE_KEY "{" PUBLIC_KEY ",\"d\":\"AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAE\"}"

struct person {
    const char *name;
    const char *secret, *id; /* NULL: they have no key */
    bool is_blocked, has_left, is_unknown;
    bool is_returning; /* a restore has lifted their block, until a router brings it back */
};

static struct team {
    struct person people[3];
    bool lists_group, is_unknown;
    size_t ended_count;
} team = {.people = {{.name = "ada"}, {.name = "bob"}, {.name = "eve"}}}, backed_up;

static ARRAY(const char *) ended; /* secrets */
static uint64_t asked_us;         /* the last change */
static struct http_request request;
static struct admin_call call;

WRAP(enum status, admin_serve, const struct admin_options *options, const struct address *address,
     const struct service_origin *origin, struct error *error)
{
    (void)address, (void)origin, (void)error;
    struct admin *admin = mem_new(struct admin);
    admin->options = *options;
    admin_call_init(&call, admin);
    call.request = &request;
    CHECK(admin_begin(&call) && !admin_perform(&call));
    return STATUS_OK;
}

/* Each audience has its own sub. */
static const char *token_of(const char *name, const char *audience, const char *group)
{
    static uint64_t issued_s;
    char claims[512];
    const char *text;
    cjose_err why;
    (void)snprintf(claims, sizeof(claims),
                   "{\"iss\":\"https://"
                   "id.invalid\",\"aud\":\"%s\",\"sub\":\"%s-%s\",\"oid\":\"%s\",\"email\":\"%s@example.com\","
                   "\"groups\":[\"%s\"],\"iat\":%" PRIu64 ",\"exp\":4000000000}",
                   audience, audience, name, name, name, group, ++issued_s);
    cjose_header_t *header = cjose_header_new(&why);
    CHECK(cjose_header_set(header, "alg", "ES256", &why) && cjose_header_set(header, "kid", "one", &why));
    cjose_jws_t *signature = cjose_jws_sign(cjose_jwk_import(PRIVATE_KEY, strlen(PRIVATE_KEY), &why), header,
                                            (const uint8_t *)claims, strlen(claims), &why);
    CHECK(signature != NULL && cjose_jws_export(signature, &text, &why));
    return text;
}

/* Returns whether it was done. */
static bool ask(const char *token, const char *method, const char *path, const char *body, bool *is_unknown)
{
    request = (struct http_request){
        .method = bytes_of_text(method),
        .target = bytes_of_text(path),
        .headers = {{BYTES_LITERAL("authorization"), bytes_of_text(cluster_replace("Bearer $", "$", token))}},
        .headers_count = 1,
        .body = bytes_of_text(body)};
    CHECK(cluster_shoal("api --issuer company --client-id api --url https://keys.invalid --router-url "
                        "https://llm.invalid --admins ops")
              .status == 0);
    os_log("%s %s: %u %.300s", method, path, call.status, buf_text(&call.out));
    *is_unknown |= call.status >= 500;
    asked_us = os.now_us;
    return call.status < 300;
}

static void end_secret(struct person *person)
{
    if (person->secret != NULL) {
        ended.count = team.ended_count++;
        *ARRAY_PUSH(&ended) = person->secret;
    }
    person->secret = person->id = NULL;
}

static void get_key(struct person *person)
{
    struct json *key;
    const bool is_given =
        ask(token_of(person->name, "api", "staff"), "POST", "/v1/tenants/team/my-key", "", &person->is_unknown);
    PROMISE("people", person->is_unknown || team.is_unknown || is_given == (team.lists_group && !person->is_blocked),
            "%s asks for a key, and gets %u: %s", person->name, call.status, buf_text(&call.out));
    if (is_given) {
        CHECK(json_parse(buf_bytes(&call.out), &key, NULL) == STATUS_OK);
        end_secret(person);
        person->secret = json_text(json_get(key, "secret"));
        person->id = json_text(json_get(key, "id"));
        person->has_left = false;
    }
}

static void act(struct person *person, struct bytes verb)
{
    const char *admin = token_of("root", "api", "ops"),
               *block = cluster_replace("/v1/blocks/$@example.com", "$", person->name);
    bool *unknown = &person->is_unknown;
    *unknown |= person->is_returning && faults_restore_is_open();
    if (bytes_is(verb, "key")) {
        get_key(person);
    } else if (bytes_is(verb, "leave")) {
        person->has_left |= ask(token_of(person->name, "api", "other"), "POST", "/v1/me/renew", "", unknown);
    } else if (bytes_is(verb, "return")) {
        if (ask(token_of(person->name, "api", "staff"), "POST", "/v1/me/renew", "", unknown) && team.lists_group) {
            person->has_left = false;
        }
    } else if (bytes_is(verb, "block")) {
        if (ask(admin, "PUT", block, "", unknown)) {
            person->is_blocked = true;
            end_secret(person);
        }
    } else if (bytes_is(verb, "unblock")) {
        person->is_blocked &= !ask(admin, "DELETE", block, "", unknown);
    } else {
        PROMISE("script", bytes_is(verb, "revoke"), "people can't %s", (const char *)verb.data);
        if (person->id != NULL &&
            ask(admin, "DELETE", cluster_replace("/v1/tenants/team/keys/$", "$", person->id), "", unknown)) {
            end_secret(person);
        }
    }
}

void people_step(const char *verb, const char *word)
{
    if (strcmp(verb, "issuer") == 0) {
        cluster_write("issuer.yaml", "issuers: {company: {url: 'https://id.invalid', audience: shoal, groups: groups, "
                                     "subject: [oid, sub], keys: '{\"keys\":[{\"kid\":\"one\"," PUBLIC_KEY "}]}'}}");
        oracles_command("apply issuer.yaml");
        os_run(OS_SECOND); /* the leader commits the keys */
    } else if (strcmp(verb, "members") == 0) {
        const char *body = cluster_replace("{\"members\":[\"company/$\"]}", "$", word);
        if (ask(token_of("root", "api", "ops"), "PUT", "/v1/tenants/team", body, &team.is_unknown)) {
            team.lists_group = strcmp(word, "staff") == 0;
        }
    } else if (strcmp(verb, "check") == 0) {
        PROMISE("script", !team.is_unknown, "it is not known who is a member");
        people_check();
    } else {
        const int position = value_choice("ada|bob|eve", word);
        PROMISE("script", position >= 0, "there is no person '%s'", word);
        act(&team.people[MAX_OF(position, 0)], bytes_of_text(verb));
    }
}

static void expect(const char *whose, const char *what, const char *credential, unsigned status)
{
    const struct tenant *tenant = mem_dup(&(struct tenant){.name = "team", .key = credential}, sizeof(*tenant));
    for (size_t i = 0; i < CLUSTER_ROUTERS; i++) {
        const struct simulated_call *got = clients_call(tenant, CLUSTER_ROUTER(i)->host.name, "/v1/models", "", NULL);
        PROMISE("people", got->status == status, "%s's %s gets %u instead of %u: %s", whose, what, got->status, status,
                buf_text(&got->answer));
    }
}

void people_check(void)
{
    for (size_t i = 0; i < team.ended_count; i++) {
        expect("somebody", "ended secret", ended.items[i], 401);
    }
    for (const struct person *person = team.people; person < team.people + COUNT_OF(team.people); person++) {
        if (person->is_unknown || team.is_unknown) {
            continue;
        }
        if (person->is_blocked) {
            expect(person->name, "token", token_of(person->name, "shoal", "staff"), 403);
        }
        if (person->secret == NULL || faults.skewed_us != 0) { /* on another date, it may have expired */
            continue;
        }
        const bool belongs = team.lists_group && !person->has_left;
        expect(person->name, "key", person->secret, belongs ? 200 : 401);
        if (belongs) {
            expect(person->name, "token", token_of(person->name, "shoal", "staff"), 200);
        } else if (!person->has_left) {
            PROMISE("named", strstr(cluster_shoal("status --all").out, "suspended personal") != NULL,
                    "%s's key is suspended, and status does not say so", person->name);
        }
    }
}

void people_back_up(void)
{
    backed_up = team;
}

/* Ended secrets and blocks that a router knows of stay. Whatever else has changed since the backup may or may not. */
void people_restore(void)
{
    const struct team before = team;
    const bool is_known = faults_router_knows(asked_us);
    team = backed_up;
    team.ended_count = is_known ? before.ended_count : MIN_OF(before.ended_count, backed_up.ended_count);
    backed_up.ended_count = MIN_OF(team.ended_count, backed_up.ended_count);
    team.is_unknown |= before.is_unknown || before.lists_group != team.lists_group;
    for (size_t i = 0; i < COUNT_OF(team.people); i++) {
        const struct person *last = &before.people[i];
        struct person *person = &team.people[i];
        if (is_known && last->is_blocked && !last->is_unknown) {
            *person = (struct person){.name = last->name, .is_blocked = true, .is_returning = true};
        } else {
            person->is_unknown |= last->is_unknown || last->secret != person->secret ||
                                  last->is_blocked != person->is_blocked || last->has_left != person->has_left;
        }
    }
}
