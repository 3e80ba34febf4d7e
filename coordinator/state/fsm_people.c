/* coordinator/state/fsm_people.c: see fsm_people.h. */
#include "coordinator/state/fsm_people.h"

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_view.h"
#include "proto/levels.h"
#include "proto/people.h"
#include "proto/settings.h"

enum { ENDED_KEYS_MAX = 4096, ENDED_HOURS = 24, PERSON_BUDGETS = 4 };

struct fsm_ended_key {
    char name[FSM_NAME_MAX + 1]; /* its id */
    char label[65];
    uint64_t hour;
};

#define NAME(text) bytes_to_text((char[FSM_NAME_MAX + 1]){0}, FSM_NAME_MAX + 1, text)

/* ---- personal keys ----------------------------------------------------------------------------------------------- */

/* Why that person can't have a key in the tenant; NULL: they can. */
static const char *why_not(const struct fsm *fsm, struct bytes tenant_name, struct bytes person, struct bytes group)
{
    const struct fsm_tenant *tenant = fsm_tenant(fsm, NAME(tenant_name));
    const struct bytes issuer = people_issuer_of(person);
    if (fsm_is_blocked(fsm, person)) {
        return "this person is blocked";
    }
    if (fsm_table_find(&fsm->issuers, NAME(issuer)) == NULL || !bytes_equal(issuer, people_issuer_of(group))) {
        return "no such issuer";
    }
    return tenant != NULL && people_have_group(tenant->spec, group) ? NULL : "the tenant does not list that group";
}

/* No fleet file has these keys, so their secrets need not be remembered. */
void fsm_key_end(struct fsm *fsm, const struct fsm_key *key)
{
    fsm_apply_key_remove(fsm, &(struct proto_cmd_key_remove){.hash = bytes_of(key->hash, sizeof(key->hash))},
                         &(struct fsm_entry){0}, &(struct fsm_outcome){0});
}

/* Whether a key's bound follows a change of `each_person`. One that differed from it is an exception, and stays. */
static bool follows(const struct fsm *fsm, uint64_t own, uint64_t before, uint64_t after)
{
    return before != after && (own == before || fsm->level < PEOPLE_RECORDS_LEVEL);
}

/* Gives the key what differs between two states of its tenant's `each_person`. */
static void bound_key(struct fsm *fsm, struct fsm_owner owner, const struct proto_view_tenant *before,
                      const struct proto_view_tenant *after, struct fsm_outcome *outcome)
{
    const struct bytes name = bytes_of_text(owner.text);
    const struct {
        uint64_t kind, before, after;
    } budgets[PERSON_BUDGETS] = {{PROTO_BUDGET_DAY, before->person_day, after->person_day},
                                 {PROTO_BUDGET_MONTH, before->person_month, after->person_month},
                                 {PROTO_BUDGET_DAY_TOKENS, before->person_day_tokens, after->person_day_tokens},
                                 {PROTO_BUDGET_MONTH_TOKENS, before->person_month_tokens, after->person_month_tokens}};
    for (size_t i = 0; i < PERSON_BUDGETS; i++) {
        const struct fsm_budget *own = fsm_budget(fsm, name, (enum purse_kind)budgets[i].kind);
        const struct proto_cmd_budget_put put = {.owner = name, .kind = budgets[i].kind, .limit = budgets[i].after - 1};
        const struct proto_cmd_budget_remove remove = {.owner = name, .kind = budgets[i].kind};
        if (!follows(fsm, own != NULL ? own->limit + 1 : 0, budgets[i].before, budgets[i].after)) {
            continue;
        }
        if (budgets[i].after != 0) {
            fsm_apply_budget_put(fsm, &put, outcome);
        } else {
            fsm_apply_budget_remove(fsm, &remove, &(struct fsm_outcome){0});
        }
    }
    const uint64_t limits[LIMIT_KINDS][2] = {[LIMIT_REQUESTS] = {before->person_requests, after->person_requests},
                                             [LIMIT_TOKENS] = {before->person_tokens, after->person_tokens},
                                             [LIMIT_STREAMS] = {before->person_streams, after->person_streams}};
    struct proto_cmd_limit_put put = {.owner = name,
                                      .requests = after->person_requests,
                                      .tokens = after->person_tokens,
                                      .streams = after->person_streams};
    for (enum limit_kind kind = 0; kind < LIMIT_KINDS; kind++) {
        put.kinds |= (uint64_t)follows(fsm, fsm_limit(fsm, name, kind), limits[kind][0], limits[kind][1]) << kind;
    }
    fsm_apply_limit_put(fsm, &put, outcome);
}

static void put_key(struct fsm *fsm, const struct fsm_key *key)
{
    const uint64_t mark = denials_mark_key(bytes_of(key->hash, sizeof(key->hash)));
    const bool is_suspended = key->state == PROTO_KEY_SUSPENDED;
    if (!fsm_keys_put(&fsm->keys, key, fsm->index)) {
        return;
    }
    fsm_touch(fsm);
    if (is_suspended) {
        fsm_deny(fsm, mark);
    }
}

/* Restores the invariant in one tenant. With `before`, its people get the new `each_person`. */
static void follow_tenant(struct fsm *fsm, const struct proto_view_tenant *tenant,
                          const struct proto_view_tenant *before, struct fsm_outcome *outcome)
{
    size_t count, staying = 0;
    const struct fsm_key **keys = fsm_keys_of_tenant(&fsm->keys, tenant->name, &count);
    struct fsm_owner *owners = mem_new_array(struct fsm_owner, count + 1); /* a change moves all hashes of a key */
    for (size_t i = 0; i < count; i++) {
        struct fsm_key key = *keys[i];
        if (key.origin < PROTO_ORIGIN_PERSON) {
            continue;
        }
        const bool is_personal = key.origin == PROTO_ORIGIN_PERSON;
        const bool belongs = is_personal ? why_not(fsm, tenant->name, key.person, key.group) == NULL
                                         : tenant->members_count + tenant->leads_count > 0;
        if (!belongs && fsm->level < PEOPLE_RECORDS_LEVEL) {
            fsm_key_end(fsm, keys[i]);
            continue;
        }
        if (is_personal && key.state != PROTO_KEY_ENDED) {
            key.state = belongs ? PROTO_KEY_ACTIVE : PROTO_KEY_SUSPENDED;
            put_key(fsm, &key);
        }
        if (is_personal && before != NULL) {
            owners[staying++] = fsm_owner_of_key(key.id);
        }
    }
    for (size_t i = 0; i < staying; i++) {
        bound_key(fsm, owners[i], before, tenant, outcome);
    }
    mem_free(owners);
    mem_free((void *)keys);
}

static bool budgets_fit(const struct fsm *fsm, size_t keys, struct fsm_outcome *outcome)
{
    if (fsm->budgets.count + keys * PERSON_BUDGETS > CAPACITY_BUDGETS) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for each person's budgets: remove unused ones");
    }
    return outcome->status == STATUS_OK;
}

void fsm_apply_tenant_people(struct fsm *fsm, const struct proto_cmd_tenant_people *command,
                             const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    const struct proto_view_tenant *from = &command->tenant;
    struct fsm_tenant *tenant = fsm_table_find(&fsm->tenants, NAME(from->name));
    if (tenant == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such tenant");
        return;
    }
    if (people_equal(tenant->spec, from) ||
        !budgets_fit(fsm, people_have_bounds(from) ? fsm_keys_count_of_tenant(&fsm->keys, from->name) : 0, outcome)) {
        return;
    }
    struct proto_view_tenant *before = tenant->spec, after = *before;
    people_copy(&after, from);
    tenant->spec = settings_clone_tenant(&after);
    follow_tenant(fsm, tenant->spec, before, outcome);
    mem_free(before);
    fsm_touch(fsm);
    people_key_hash(PROTO_ORIGIN_MEMBERS, from->name, from->name, hash);
    const struct proto_cmd_key_put shared = {.key = {.hash = bytes_of(hash, sizeof(hash)),
                                                     .tenant = from->name,
                                                     .label = BYTES_LITERAL("members"),
                                                     .origin = PROTO_ORIGIN_MEMBERS},
                                             .is_new = true};
    if (from->members_count + from->leads_count > 0 && !people_have_bounds(from)) {
        fsm_key_store(fsm, &shared, entry, &(struct fsm_outcome){0}); /* unless it exists, or was revoked */
    }
}

static void renew(struct fsm *fsm, const char *id, const struct proto_view_key *from)
{
    struct fsm_key key = *fsm_keys_newest(&fsm->keys, id);
    FSM_SET(key.label, from->label);
    key.group = from->group;
    key.state = PROTO_KEY_ACTIVE;
    key.expires_s = key.has_fixed_expiry ? key.expires_s : from->expires_s;
    put_key(fsm, &key);
}

/* No tenant lists the empty group, so only a later sign-in brings the key back. */
static void leave(struct fsm *fsm, const char *id, uint64_t issued_s)
{
    const struct fsm_key *hash;
    for (size_t i = 0; (hash = fsm_keys_of_id(&fsm->keys, id, i)) != NULL; i++) {
        struct fsm_key key = *hash;
        key.group = (struct bytes){0};
        key.state = key.state == PROTO_KEY_ENDED ? PROTO_KEY_ENDED : PROTO_KEY_SUSPENDED;
        key.left_s = MAX_OF(key.left_s, issued_s);
        put_key(fsm, &key);
    }
}

void fsm_apply_person_key(struct fsm *fsm, const struct proto_cmd_person_key *command, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
    char id[PEOPLE_KEY_ID_BYTES];
    const struct proto_view_key *from = &command->key;
    const struct proto_cmd_key_put put = {
        .key = {.hash = from->hash,
                .id = people_key_id(PROTO_ORIGIN_PERSON, from->tenant, from->person, id),
                .tenant = from->tenant,
                .label = from->label,
                .expires_s = entry->wall_s + PEOPLE_KEY_LIFE_S,
                .origin = PROTO_ORIGIN_PERSON,
                .person = from->person,
                .group = from->group},
        .is_new = true};
    const struct fsm_key *known = fsm_key_of_person(fsm, from->tenant, from->person);
    const char *fault = why_not(fsm, from->tenant, from->person, from->group);
    const uint64_t wanted_index = fsm->wanted_index; /* a sign-in must not outdate an operator's plan */
    if (known != NULL) {
        memcpy(id, known->id, sizeof(id));
    }
    if (known != NULL && command->issued_s != 0 && from->group.length == 0) {
        leave(fsm, id, command->issued_s);
    } else if (fault != NULL) {
        fsm_refuse(outcome, STATUS_DENIED, "%s", fault);
    } else if (known != NULL && command->issued_s != 0 && command->issued_s <= known->left_s) {
        fsm_refuse(outcome, STATUS_DENIED, "a later sign-in showed that you have left this tenant: sign in again");
    } else if (known != NULL && known->state == PROTO_KEY_ENDED && from->hash.length == 0) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the key has ended");
    } else if (known != NULL) {
        if (from->hash.length > 0) {
            fsm_apply_key_rotate(fsm, &(struct proto_cmd_key_rotate){.id = put.key.id, .hash = from->hash},
                                 &(struct fsm_entry){.wall_s = entry->wall_s}, outcome);
        }
        if (outcome->status == STATUS_OK) {
            renew(fsm, id, &put.key);
            (void)fsm_person_seen(fsm, from->person, from->label, outcome);
        }
    } else if (budgets_fit(fsm, 1, outcome) && fsm_person_seen(fsm, from->person, from->label, outcome)) {
        fsm_key_store(fsm, &put, entry, outcome);
        if (outcome->status == STATUS_OK) {
            bound_key(fsm, fsm_owner_of_key(id), &(struct proto_view_tenant){0},
                      fsm_tenant(fsm, NAME(from->tenant))->spec, outcome);
        }
    }
    fsm->wanted_index = wanted_index;
}

/* A key without a group is that of somebody who has left, which is nobody's mistake. */
size_t fsm_suspensions(const struct fsm *fsm, struct proto_suspension out[FSM_PEOPLE_FAULTS_MAX])
{
    size_t count = 0;
    for (size_t page = 0; fsm->people.count > 0 && page < KEY_PAGES; page++) {
        for (size_t i = 0; i < fsm->keys.pages[page].count; i++) {
            const struct fsm_key *key = fsm->keys.pages[page].keys[i];
            if (key->state != PROTO_KEY_SUSPENDED || key->group.length == 0 || key->replaced) {
                continue;
            }
            size_t at = 0;
            while (at < count && !bytes_is(out[at].tenant, key->tenant)) {
                at++;
            }
            if (at < count) {
                out[at].keys++;
            } else if (count < FSM_PEOPLE_FAULTS_MAX) {
                out[count++] = (struct proto_suspension){bytes_of_text(key->tenant), key->group, 1};
            }
        }
    }
    return count;
}

/* ---- issuers ----------------------------------------------------------------------------------------------------- */

static void put_issuer(struct fsm_table *table, const struct proto_view_issuer *from, struct fsm_outcome *outcome)
{
    struct fsm_issuer *issuer = fsm_put(table, NAME(from->name), sizeof(*issuer), CAPACITY_ISSUERS, outcome);
    if (issuer != NULL) {
        struct proto_view_issuer *before = issuer->spec;
        issuer->spec = settings_clone_issuer(from);
        mem_free(before);
    }
}

static void remove_issuer(struct fsm_table *table, const struct fsm_issuer *issuer)
{
    mem_free(issuer->spec);
    fsm_table_remove(table, issuer->name);
}

static bool share_url(const struct proto_view_issuer *a, const struct proto_view_issuer *b)
{
    bool shares = people_issuer_has_url(a, b->url);
    for (size_t i = 0; i < b->other_urls_count; i++) {
        shares |= people_issuer_has_url(a, b->other_urls[i].name);
    }
    return shares;
}

static void follow_tenants(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->tenants.count; i++) {
        follow_tenant(fsm, FSM_AT(fsm->tenants, fsm_tenant, i)->spec, NULL, &(struct fsm_outcome){0});
    }
}

/* The keys of an issuer that is forgotten end, or another provider of that name would get them. */
static void forget_former(struct fsm *fsm, const struct fsm_issuer *former)
{
    fsm_persons_end_keys(fsm, former->spec->name);
    remove_issuer(&fsm->former_issuers, former);
}

static void keep_former(struct fsm *fsm, const struct proto_view_issuer *issuer, struct fsm_outcome *outcome)
{
    if (fsm->former_issuers.count == CAPACITY_ISSUERS) {
        forget_former(fsm, FSM_AT(fsm->former_issuers, fsm_issuer, 0));
    }
    put_issuer(&fsm->former_issuers, &(struct proto_view_issuer){.name = issuer->name, .url = issuer->url}, outcome);
}

void fsm_issuers_settle(struct fsm *fsm)
{
    for (size_t i = fsm->former_issuers.count; i-- > 0;) {
        const struct fsm_issuer *former = FSM_AT(fsm->former_issuers, fsm_issuer, i), *heir = NULL;
        for (size_t j = 0; j < fsm->issuers.count; j++) {
            const struct fsm_issuer *issuer = FSM_AT(fsm->issuers, fsm_issuer, j);
            heir = share_url(issuer->spec, former->spec) ? issuer : heir;
        }
        if (heir != NULL) {
            fsm_persons_rename(fsm, former->spec->name, heir->spec->name);
            remove_issuer(&fsm->former_issuers, former);
            follow_tenants(fsm);
        } else if (fsm_table_find(&fsm->issuers, former->name) != NULL) {
            forget_former(fsm, former);
        }
    }
}

void fsm_apply_issuer_put(struct fsm *fsm, const struct proto_cmd_issuer_put *command, struct fsm_outcome *outcome)
{
    struct proto_view_issuer after = command->issuer;
    const char *name = NAME(after.name), *fault = people_issuer_fault(&after);
    const struct fsm_issuer *known = fsm_table_find(&fsm->issuers, name);
    for (size_t i = 0; i < fsm->issuers.count; i++) { /* a person would have two names, and a block only one */
        const struct fsm_issuer *other = FSM_AT(fsm->issuers, fsm_issuer, i);
        fault = other != known && share_url(other->spec, &after) ? "has the url of another issuer" : fault;
    }
    if (known != NULL && after.url.length == 0) {
        if (fsm->level >= PEOPLE_RECORDS_LEVEL) {
            keep_former(fsm, known->spec, outcome);
        }
        remove_issuer(&fsm->issuers, known);
        follow_tenants(fsm);
    } else if (fault != NULL) {
        fsm_refuse(outcome, STATUS_INVALID, "issuer %s %s", name, fault);
    } else {
        after.keys = known != NULL && bytes_equal(known->spec->url, after.url) ? known->spec->keys : (struct bytes){0};
        put_issuer(&fsm->issuers, &after, outcome);
    }
    if (outcome->status == STATUS_OK) {
        fsm_touch(fsm);
    }
}

void fsm_apply_issuer_keys(struct fsm *fsm, const struct proto_cmd_issuer_keys *command, struct fsm_outcome *outcome)
{
    const struct proto_view_issuer *from = &command->issuer;
    const struct fsm_issuer *known = fsm_table_find(&fsm->issuers, NAME(from->name));
    if (known == NULL || !bytes_equal(known->spec->url, from->url) || !bytes_equal(known->spec->ca, from->ca) ||
        !bytes_equal(known->spec->given_keys, from->given_keys)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the issuer has changed");
        return;
    }
    struct proto_view_issuer after = *known->spec;
    after.keys = from->keys;
    put_issuer(&fsm->issuers, &after, outcome);
    fsm_touch(fsm);
}

/* ---- labels ------------------------------------------------------------------------------------------------------ */

static void put_ended(struct fsm *fsm, const char *id, struct bytes label, uint64_t hour)
{
    struct fsm_ended_key *ended =
        fsm_put(&fsm->ended_keys, id, sizeof(*ended), ENDED_KEYS_MAX, &(struct fsm_outcome){0});
    if (ended != NULL) {
        FSM_SET(ended->label, label);
        ended->hour = hour;
    }
}

void fsm_label_keep(struct fsm *fsm, const struct fsm_key *key)
{
    if (fsm->level >= PROTO_FIELD_LEVEL(snapshot_part, ended_keys) && key->label[0] != '\0' && !key->replaced) {
        put_ended(fsm, key->id, bytes_of_text(key->label), fsm->hour);
    }
}

const char *fsm_label_of(const struct fsm *fsm, const char *id)
{
    const struct fsm_key *key = fsm_keys_newest(&fsm->keys, id);
    if (key != NULL) {
        return key->label;
    }
    const struct fsm_ended_key *ended = fsm_table_find(&fsm->ended_keys, id);
    return ended != NULL ? ended->label : NULL;
}

void fsm_labels_tidy(struct fsm *fsm)
{
    for (size_t i = fsm->ended_keys.count; i-- > 0;) {
        const struct fsm_ended_key *ended = FSM_AT(fsm->ended_keys, fsm_ended_key, i);
        if (fsm->hour - ended->hour > ENDED_HOURS) { /* also after the hour was set back */
            fsm_table_remove(&fsm->ended_keys, ended->name);
        }
    }
}

/* ---- the tables -------------------------------------------------------------------------------------------------- */

void fsm_people_free(struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->issuers.count; i++) {
        mem_free(FSM_AT(fsm->issuers, fsm_issuer, i)->spec);
    }
    for (size_t i = 0; i < fsm->former_issuers.count; i++) {
        mem_free(FSM_AT(fsm->former_issuers, fsm_issuer, i)->spec);
    }
    fsm_table_free(&fsm->issuers);
    fsm_table_free(&fsm->former_issuers);
    fsm_table_free(&fsm->ended_keys);
}

void fsm_people_copy(struct fsm *copy, const struct fsm *fsm)
{
    copy->issuers = copy->former_issuers = copy->ended_keys = (struct fsm_table){0};
    for (size_t i = 0; i < fsm->former_issuers.count; i++) {
        put_issuer(&copy->former_issuers, FSM_AT(fsm->former_issuers, fsm_issuer, i)->spec, &(struct fsm_outcome){0});
    }
    for (size_t i = 0; i < fsm->issuers.count; i++) {
        put_issuer(&copy->issuers, FSM_AT(fsm->issuers, fsm_issuer, i)->spec, &(struct fsm_outcome){0});
    }
    for (size_t i = 0; i < fsm->ended_keys.count; i++) {
        const struct fsm_ended_key *ended = FSM_AT(fsm->ended_keys, fsm_ended_key, i);
        put_ended(copy, ended->name, bytes_of_text(ended->label), ended->hour);
    }
}

void fsm_people_tell(const struct fsm *fsm, struct arena *arena, struct proto_view *view)
{
    view->issuers = fsm_view_room(arena, fsm->issuers.count, sizeof(*view->issuers));
    for (size_t i = 0; i < fsm->issuers.count; i++) {
        view->issuers[view->issuers_count++] = *FSM_AT(fsm->issuers, fsm_issuer, i)->spec;
    }
    view->blocked = fsm_blocks_told(fsm, arena);
    view->blocked_count = fsm->blocked.count;
}

void fsm_people_save(const struct fsm *fsm, const struct proto_view *view, struct arena *arena,
                     struct proto_snapshot_part *all)
{
    all->issuers = view->issuers;
    all->issuers_count = view->issuers_count;
    all->blocked = view->blocked;
    all->blocked_count = view->blocked_count;
    all->people = fsm_persons_told(fsm, arena);
    all->people_count = fsm->people.count;
    all->former_issuers = fsm_view_room(arena, fsm->former_issuers.count, sizeof(*all->former_issuers));
    for (size_t i = 0; i < fsm->former_issuers.count; i++) {
        all->former_issuers[all->former_issuers_count++] = *FSM_AT(fsm->former_issuers, fsm_issuer, i)->spec;
    }
    all->ended_keys = fsm_view_room(arena, fsm->ended_keys.count, sizeof(*all->ended_keys));
    for (size_t i = 0; i < fsm->ended_keys.count; i++) {
        const struct fsm_ended_key *from = FSM_AT(fsm->ended_keys, fsm_ended_key, i);
        all->ended_keys[all->ended_keys_count++] =
            (struct proto_ended_key){bytes_of_text(from->name), bytes_of_text(from->label), from->hour};
    }
}

bool fsm_people_take(struct fsm *fsm, const struct proto_snapshot_part *part)
{
    struct fsm_outcome outcome = {0};
    for (size_t i = 0; i < part->issuers_count; i++) {
        put_issuer(&fsm->issuers, &part->issuers[i], &outcome);
    }
    for (size_t i = 0; i < part->former_issuers_count; i++) {
        put_issuer(&fsm->former_issuers, &part->former_issuers[i], &outcome);
    }
    fsm_persons_take(fsm, part, &outcome);
    for (size_t i = 0; i < part->ended_keys_count; i++) {
        put_ended(fsm, NAME(part->ended_keys[i].id), part->ended_keys[i].label, part->ended_keys[i].hour);
    }
    return outcome.status == STATUS_OK;
}
