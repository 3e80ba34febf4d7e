/* router/fleet/tokens.c: see tokens.h. */
#include "router/fleet/tokens.h"

#include "base/array.h"
#include "base/check.h"
#include "base/hash.h"
#include "base/list.h"
#include "base/mem.h"
#include "oidc/token.h"
#include "proto/capacity.h"

/* Estimates of the work, of which the loop does one part in SHARE, and BURST_US at once. */
enum { SIGNATURE_US = 150, BYTES_PER_US = 32, SHARE = 5, BURST_US = 30000, LACK_US = 1000000 };
enum { PLACE_BYTES = 65 + PEOPLE_PERSON_BYTES };

struct seen {
    struct list node; /* the least recently used first */
    uint8_t hash[CRYPTO_HASH_BYTES];
    size_t bytes, issuer;
    struct token token;
    uint64_t generation;              /* in which it was found to be */
    const struct proto_view_key *key; /* this key, */
    bool names_tenant;                /* for a request that named its tenant, or none */
};

struct job {
    const struct proto_view_key *key;
    struct json *claims;
};

struct tokens {
    struct map by_hash;
    struct list seen;
    size_t bytes;
    uint64_t busy_until_us, lacks_until_us;
    uint64_t issuers_mark;
    struct token_keys *keys[CAPACITY_ISSUERS];
    /* Of one view, made when its first token comes. */
    uint64_t incarnation, index, generation;
    struct map blocked, by_person; /* people's keys */
    ARRAY(struct job) jobs;
};

struct tokens *tokens_open(void)
{
    struct tokens *tokens = mem_new(struct tokens);
    map_init(&tokens->by_hash, SIZE_MAX);
    list_init(&tokens->seen);
    return tokens;
}

static void forget_oldest(struct tokens *tokens)
{
    struct seen *seen = LIST_ENTRY(tokens->seen.next, struct seen, node);
    list_remove(&seen->node);
    tokens->bytes -= seen->bytes;
    token_free(&seen->token);
    mem_free(map_remove(&tokens->by_hash, bytes_of(seen->hash, sizeof(seen->hash))));
}

static void take_issuers(struct tokens *tokens, const struct proto_view_issuer *issuers, size_t count)
{
    while (tokens->by_hash.count > 0) {
        forget_oldest(tokens);
    }
    for (size_t i = 0; i < CAPACITY_ISSUERS; i++) {
        token_keys_free(tokens->keys[i]);
        tokens->keys[i] = i < count ? token_keys_new(issuers[i].keys) : NULL;
    }
}

static void clear_index(struct tokens *tokens)
{
    for (size_t i = 0; i < tokens->jobs.count; i++) {
        json_free(tokens->jobs.items[i].claims);
    }
    ARRAY_FREE(&tokens->jobs);
    map_free(&tokens->blocked);
    map_free(&tokens->by_person);
}

void tokens_close(struct tokens *tokens)
{
    take_issuers(tokens, NULL, 0);
    clear_index(tokens);
    map_free(&tokens->by_hash);
    mem_free(tokens);
}

static uint64_t mark_names(const struct proto_name *names, size_t count, uint64_t mark)
{
    for (size_t i = 0; i < count; i++) {
        mark = hash_xx64(names[i].name.data, names[i].name.length, mark);
    }
    return hash_xx64(&count, sizeof(count), mark);
}

/* Without a person, of the tenant's key `members`. */
static struct bytes place_of(struct bytes tenant, struct bytes person, char out[PLACE_BYTES])
{
    const size_t at = strlen(bytes_to_text(out, PLACE_BYTES - PEOPLE_PERSON_BYTES, tenant)) + 1;
    return bytes_of(out, at + strlen(bytes_to_text(out + at, PEOPLE_PERSON_BYTES, person)));
}

static void follow_view(struct tokens *tokens, const struct view *view)
{
    const struct proto_view *now = &view->now;
    uint64_t mark = 0;
    for (size_t i = 0; i < now->issuers_count; i++) {
        const struct proto_view_issuer *issuer = &now->issuers[i];
        const struct bytes parts[] = {issuer->name, issuer->url, issuer->audience, issuer->keys};
        for (size_t j = 0; j < COUNT_OF(parts); j++) {
            mark = hash_xx64(parts[j].data, parts[j].length, mark);
        }
        mark = mark_names(issuer->subject, issuer->subject_count, mark ^ issuer->audience_claim);
        mark = mark_names(issuer->other_urls, issuer->other_urls_count, mark);
        mark = mark_names(issuer->other_audiences, issuer->other_audiences_count, mark);
    }
    if (mark != tokens->issuers_mark) {
        take_issuers(tokens, now->issuers, now->issuers_count);
    }
    tokens->issuers_mark = mark;
    tokens->incarnation = now->incarnation;
    tokens->index = now->index;
    tokens->generation++;
    clear_index(tokens);
    map_init(&tokens->blocked, SIZE_MAX);
    map_init(&tokens->by_person, SIZE_MAX);
    for (size_t i = 0; i < now->blocked_count; i++) {
        CHECK(map_put(&tokens->blocked, now->blocked[i].person, tokens) == STATUS_OK);
    }
    for (size_t array = 0, count; array <= KEY_PAGES; array++) {
        for (const struct proto_view_key *key = view_keys(view, array, &count); count > 0; count--, key++) {
            struct json *claims;
            if (key->replaced || key->hash.length != CRYPTO_HASH_BYTES) {
                continue;
            }
            if (key->origin >= PROTO_ORIGIN_PERSON) {
                char place[PLACE_BYTES];
                CHECK(map_put(&tokens->by_person, place_of(key->tenant, key->person, place), (void *)key) == STATUS_OK);
            } else if (key->claims.length > 0 && json_parse(key->claims, &claims, &(struct error){0}) == STATUS_OK) {
                *ARRAY_PUSH(&tokens->jobs) = (struct job){key, claims};
            }
        }
    }
}

/* ---- verifying --------------------------------------------------------------------------------------------------- */

static bool refuse(const char *fault, struct openai_error *error)
{
    return openai_fail(error, 401, "invalid_token", NULL, "The token %s.", fault);
}

static bool spend(struct tokens *tokens, uint64_t now_us, size_t work_us, struct openai_error *error)
{
    if (tokens->busy_until_us > now_us + (uint64_t)BURST_US * SHARE) {
        return openai_unavailable(error, 1, "The router has too many new tokens to verify. Try again.");
    }
    tokens->busy_until_us = MAX_OF(tokens->busy_until_us, now_us) + work_us * SHARE;
    return true;
}

static bool verify(struct tokens *tokens, const struct proto_view *view, const struct tokens_ask *ask,
                   struct seen *seen, struct openai_error *error)
{
    if (!token_read(ask->text, &seen->token)) {
        return refuse("is not a signed JWT of at most 16 KiB", error);
    }
    while (seen->issuer < view->issuers_count && !token_is_from(&seen->token, &view->issuers[seen->issuer])) {
        seen->issuer++;
    }
    if (seen->issuer == view->issuers_count) {
        return refuse("is from an unknown issuer (iss)", error);
    }
    const struct proto_view_issuer *issuer = &view->issuers[seen->issuer];
    if (issuer->keys.length == 0) {
        return openai_unavailable(error, 2, "The cluster has no signing keys of this issuer yet: see `shoal status`.");
    }
    const char *fault = token_verify(&seen->token, ask->text, issuer, token_audience(&seen->token, issuer),
                                     tokens->keys[seen->issuer], ask->wall_s);
    if (fault == NULL || fault == token_bad_signature) {
        tokens->busy_until_us += (uint64_t)SIGNATURE_US * SHARE;
    } else if (fault == token_unknown_key) {
        tokens->lacks_until_us = ask->now_us + LACK_US;
    }
    return fault == NULL || refuse(fault, error);
}

static struct seen *find_verified(struct tokens *tokens, const struct proto_view *view, const struct tokens_ask *ask,
                                  struct openai_error *error)
{
    const struct bytes hash = bytes_of(ask->hash, CRYPTO_HASH_BYTES);
    struct seen *seen = map_get(&tokens->by_hash, hash);
    if (seen != NULL) {
        list_remove(&seen->node);
        list_push_back(&tokens->seen, &seen->node);
        return seen;
    }
    struct seen fresh = {.bytes = ask->text.length};
    if (!spend(tokens, ask->now_us, 1 + fresh.bytes / BYTES_PER_US, error) ||
        !verify(tokens, view, ask, &fresh, error)) {
        token_free(&fresh.token);
        return NULL;
    }
    while (tokens->by_hash.count >= TOKENS_MAX || tokens->bytes + fresh.bytes > TOKENS_BYTES_MAX) {
        forget_oldest(tokens);
    }
    seen = mem_new(struct seen);
    *seen = fresh;
    memcpy(seen->hash, hash.data, hash.length);
    tokens->bytes += seen->bytes;
    list_push_back(&tokens->seen, &seen->node);
    CHECK(map_put(&tokens->by_hash, hash, seen) == STATUS_OK);
    return seen;
}

/* ---- whose it is ------------------------------------------------------------------------------------------------- */

static bool has_exceptions(const struct proto_view *view, const struct proto_view_key *key)
{
    const struct bytes owner = people_join(BYTES_LITERAL("key"), key->id, (char[PEOPLE_PERSON_BYTES]){0});
    for (size_t i = 0; i < view->allowances_count; i++) {
        if (bytes_equal(view->allowances[i].owner, owner)) {
            return true;
        }
    }
    const uint64_t bounds = key->budgets | key->limit_requests | key->limit_tokens | key->limit_streams;
    return bounds != 0 || key->models_count > 0 || key->has_fixed_expiry || key->tier == PROTO_TIER_FLEX;
}

/* NULL: they must get a key first, since the shared one would lift their bounds. */
static const struct proto_view_key *key_of_member(const struct tokens *tokens, const struct proto_view *view,
                                                  const struct proto_view_tenant *tenant, struct bytes person)
{
    char place[PLACE_BYTES];
    const struct proto_view_key *key = map_get(&tokens->by_person, place_of(tenant->name, person, place));
    if (key != NULL && key->state != PROTO_KEY_ENDED) {
        return key;
    }
    if (people_have_bounds(tenant) || (key != NULL && has_exceptions(view, key))) {
        return NULL;
    }
    return map_get(&tokens->by_person, place_of(tenant->name, BYTES_LITERAL(""), place));
}

static bool has_block(const void *blocks, struct bytes person)
{
    return map_get(blocks, person) != NULL;
}

static bool has_denial(const void *denials, struct bytes person)
{
    return denials_have(denials, denials_mark_person(person));
}

static bool refuse_blocked(struct openai_error *error)
{
    return openai_fail(error, 403, "person_blocked", NULL, "An operator has blocked this account.");
}

static bool find_key(const struct tokens *tokens, const struct proto_view *view, struct bytes named, struct seen *seen,
                     struct openai_error *error)
{
    const struct proto_view_issuer *issuer = &view->issuers[seen->issuer];
    const struct bytes person = bytes_of_text(seen->token.person);
    size_t jobs = 0, found = 0;
    if (token_is_blocked(&seen->token, issuer, has_block, &tokens->blocked)) {
        return refuse_blocked(error);
    }
    for (size_t i = 0; i < tokens->jobs.count; i++) {
        const struct job *job = &tokens->jobs.items[i];
        const bool matches = bytes_equal(job->key->issuer, issuer->name) && token_has_claims(&seen->token, job->claims);
        jobs += matches; /* also another tenant's, or naming a tenant would lift the job's limits */
        if (matches && (named.length == 0 || bytes_equal(named, job->key->tenant))) {
            seen->key = job->key;
            found++;
        }
    }
    for (size_t i = 0; jobs == 0 && i < view->tenants_count; i++) {
        const struct proto_view_tenant *tenant = &view->tenants[i];
        if ((named.length == 0 || bytes_equal(named, tenant->name)) &&
            token_group_in(&seen->token, issuer, tenant).length > 0) {
            seen->key = key_of_member(tokens, view, tenant, person);
            found++;
        }
    }
    if (found == 0) {
        const char *fault = token_groups_fault(&seen->token, issuer);
        return openai_fail(error, 403, "no_tenant", NULL,
                           "The token is valid, but matches no key's claims%s, and %s%s.",
                           named.length > 0 ? " in that tenant" : "",
                           fault != NULL ? fault : "none of its groups is a member. It has: ",
                           fault != NULL ? "" : token_name_groups(&seen->token, issuer, (char[TOKEN_GROUPS_BYTES]){0}));
    }
    if (found > 1) {
        return openai_fail(error, 403, "ambiguous_token", NULL,
                           "The token fits several tenants or keys. Name the tenant in the header x-shoal-tenant; "
                           "within it, only one key's claims may match.");
    }
    const struct bytes where =
        issuer->sign_in.length > 0 ? issuer->sign_in : BYTES_LITERAL("this cluster's `shoal api`");
    return seen->key != NULL ||
           openai_fail(error, 403, "sign_in_required", NULL, "You need a personal key first: sign in at %.*s",
                       (int)where.length, (const char *)where.data);
}

bool tokens_caller(struct tokens *tokens, const struct view *view, const struct tokens_ask *ask,
                   struct view_caller *caller, struct openai_error *error)
{
    if (tokens->incarnation != view->now.incarnation || tokens->index != view->now.index) {
        follow_view(tokens, view);
    }
    struct seen *seen = find_verified(tokens, &view->now, ask, error);
    if (seen == NULL) {
        return false;
    }
    const char *fault = token_time_fault(&seen->token, ask->wall_s);
    if (fault != NULL) {
        return refuse(fault, error);
    }
    const struct proto_denial_list denials = view_denials(view);
    if (denials.entries.length > 0 &&
        token_is_blocked(&seen->token, &view->now.issuers[seen->issuer], has_denial, &denials)) {
        return refuse_blocked(error);
    }
    const bool names_tenant = ask->tenant.length > 0;
    if (seen->generation != tokens->generation ||
        (names_tenant ? !bytes_equal(ask->tenant, seen->key->tenant) : seen->names_tenant)) {
        const bool was_refused = seen->generation == UINT64_MAX; /* so it may come again and again */
        seen->generation = UINT64_MAX;
        if ((was_refused && !spend(tokens, ask->now_us, (view->now.tenants_count + tokens->jobs.count) / 4, error)) ||
            !find_key(tokens, &view->now, ask->tenant, seen, error)) {
            return false;
        }
        seen->generation = tokens->generation;
        seen->names_tenant = names_tenant;
    }
    if (!view_caller_by_hash(view, seen->key->hash.data, ask->wall_s, caller)) {
        return refuse(seen->key->state == PROTO_KEY_SUSPENDED ? "stands for a suspended key: sign in again"
                                                              : "stands for a key that has expired",
                      error);
    }
    if (seen->key->origin == PROTO_ORIGIN_MEMBERS) {
        caller->person = seen->token.name;
        caller->subject = seen->token.person;
    }
    return true;
}

bool tokens_lack_key(const struct tokens *tokens, uint64_t now_us)
{
    return now_us < tokens->lacks_until_us;
}
