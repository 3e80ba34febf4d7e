/* coordinator/state/fsm_persons.c: people's records and their blocks. A block is one entry for the person, and one for each of their
 * other subjects and addresses, so that a router needs no records. See fsm_people.h. */
#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "coordinator/state/fsm_people.h"
#include "coordinator/state/fsm_view.h"
#include "proto/people.h"

enum { SUBJECTS_BYTES = 1537, OTHERS_BYTES = 1025, LIFE_HOURS = 24 * PEOPLE_RECORD_LIFE_DAYS };

struct fsm_person {
    char name[FSM_NAME_MAX + 1]; /* the person's hash */
    struct proto_person record;
    char texts[]; /* of the record */
};

struct fsm_blocked {
    char name[FSM_NAME_MAX + 1]; /* likewise */
    char person[PEOPLE_PERSON_BYTES], of[PEOPLE_PERSON_BYTES], label[65];
    uint64_t since_s;
};

#define HASHED(person)          hashed(person, (char[FSM_NAME_MAX + 1]){0})
#define JOINED(issuer, subject) people_join(issuer, subject, (char[PEOPLE_PERSON_BYTES]){0})

static const char *hashed(struct bytes person, char out[FSM_NAME_MAX + 1])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, (struct bytes){0}, &person, 1);
    crypto_hex(out, hash, sizeof(hash));
    return out;
}

/* ---- their keys -------------------------------------------------------------------------------------------------- */

/* `who` is a person, or an issuer for all of its people. */
static bool is_meant(struct bytes who, struct bytes person)
{
    return person.length > 0 && (bytes_equal(who, person) || bytes_equal(who, people_issuer_of(person)));
}

/* The hashes of the keys that they own or made, and NULL after the last; for the caller to free. People change rarely, so this
 * looks at every key. */
static const struct fsm_key **keys_of(const struct fsm *fsm, struct bytes who)
{
    ARRAY(const struct fsm_key *) found = {0};
    for (const struct fsm_key_page *page = fsm->keys.pages; page < fsm->keys.pages + KEY_PAGES; page++) {
        for (size_t i = 0; i < page->count; i++) {
            if (is_meant(who, page->keys[i]->person) || is_meant(who, page->keys[i]->maker)) {
                *ARRAY_PUSH(&found) = page->keys[i];
            }
        }
    }
    *ARRAY_PUSH(&found) = NULL;
    return found.items;
}

static bool is_own(const struct fsm_key *key, struct bytes tenant, struct bytes person)
{
    return key != NULL && !key->replaced && bytes_equal(key->person, person) && bytes_is(tenant, key->tenant);
}

const struct fsm_key *fsm_key_of_person(const struct fsm *fsm, struct bytes tenant, struct bytes person)
{
    char id[PEOPLE_KEY_ID_BYTES];
    (void)people_key_id(PROTO_ORIGIN_PERSON, tenant, person, id);
    const struct fsm_key *found = fsm_keys_newest(&fsm->keys, id);
    if (is_own(found, tenant, person)) {
        return found;
    }
    if (fsm_table_find(&fsm->people, HASHED(person)) == NULL) {
        return NULL;
    }
    const struct fsm_key **keys = keys_of(fsm, person), **key = keys; /* its id may come from an earlier name */
    while (*key != NULL && !is_own(*key, tenant, person)) {
        key++;
    }
    found = *key;
    mem_free((void *)keys);
    return found;
}

void fsm_persons_end_keys(struct fsm *fsm, struct bytes who)
{
    const struct fsm_key **keys = keys_of(fsm, who);
    for (const struct fsm_key **key = keys; *key != NULL; key++) {
        if ((*key)->origin == PROTO_ORIGIN_PERSON) {
            fsm_key_end(fsm, *key);
        }
    }
    mem_free((void *)keys);
}

#define RENAMED(name, who, to) renamed(name, who, to, (char[PEOPLE_PERSON_BYTES]){0})
static struct bytes renamed(struct bytes name, struct bytes who, struct bytes to, char out[PEOPLE_PERSON_BYTES])
{
    if (!is_meant(who, name)) {
        return name;
    }
    return bytes_equal(who, name) ? to : people_join(to, people_subject_of(name), out);
}

/* A person has one key in a tenant, so a second one is removed. */
static void move_keys(struct fsm *fsm, struct bytes who, struct bytes to)
{
    const struct fsm_key **keys = keys_of(fsm, who);
    for (const struct fsm_key **key = keys; *key != NULL; key++) {
        struct fsm_key moved = **key;
        moved.person = RENAMED(moved.person, who, to);
        moved.maker = RENAMED(moved.maker, who, to);
        moved.group = RENAMED(moved.group, who, to);
        moved.group.length = moved.group.length <= FSM_NAME_MAX ? moved.group.length : 0; /* no tenant can list it */
        const struct fsm_key *own = fsm_key_of_person(fsm, bytes_of_text(moved.tenant), moved.person);
        if (own != NULL && strcmp(own->id, moved.id) != 0) {
            fsm_key_forget(fsm, *key);
        } else {
            (void)fsm_keys_put(&fsm->keys, &moved, fsm->index);
        }
    }
    mem_free((void *)keys);
}

/* ---- records ----------------------------------------------------------------------------------------------------- */

static struct proto_person *record_of(const struct fsm *fsm, struct bytes person)
{
    struct fsm_person *known = fsm_table_find(&fsm->people, HASHED(person));
    return known != NULL ? &known->record : NULL;
}

/* Its texts may be those of the record that it replaces. */
static bool put_record(struct fsm *fsm, struct proto_person record, struct fsm_outcome *outcome)
{
    struct bytes *const texts[] = {&record.person, &record.label, &record.subjects, &record.names, &record.claims};
    size_t size = sizeof(struct fsm_person);
    if (fsm->people.count >= CAPACITY_PEOPLE && record_of(fsm, record.person) == NULL) {
        fsm_refuse(outcome, STATUS_LIMIT, "a cluster can have at most %d people", CAPACITY_PEOPLE);
        return false;
    }
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        size += texts[i]->length + 1;
    }
    struct fsm_person *item = mem_alloc(size);
    char *at = item->texts;
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        *texts[i] = bytes_of_text(bytes_to_text(at, texts[i]->length + 1, *texts[i]));
        at += texts[i]->length + 1;
    }
    item->record = record;
    fsm_table_remove(&fsm->people, hashed(record.person, item->name));
    fsm_table_link(&fsm->people, item);
    return true;
}

bool fsm_person_seen(struct fsm *fsm, struct bytes person, struct bytes label, struct fsm_outcome *outcome)
{
    struct proto_person *known = record_of(fsm, person);
    if (known != NULL) {
        known->hour = fsm->hour;
        return true;
    }
    return fsm->level < PEOPLE_RECORDS_LEVEL ||
           put_record(fsm, (struct proto_person){.person = person, .label = label, .hour = fsm->hour}, outcome);
}

static void adopt_owners(struct fsm *fsm)
{
    for (const struct fsm_key_page *page = fsm->keys.pages; page < fsm->keys.pages + KEY_PAGES; page++) {
        for (size_t i = 0; i < page->count; i++) {
            const struct fsm_key *key = page->keys[i];
            if (key->person.length > 0 && record_of(fsm, key->person) == NULL) {
                (void)fsm_person_seen(fsm, key->person, bytes_of_text(key->label), &(struct fsm_outcome){0});
            }
        }
    }
}

/* Whether they still have a key that has not expired, or one that they made. Otherwise what is left of their keys is removed. */
static bool keeps_keys(struct fsm *fsm, struct bytes person)
{
    const struct fsm_key **keys = keys_of(fsm, person);
    bool keeps = false;
    for (const struct fsm_key **key = keys; *key != NULL; key++) {
        const bool has_expired = (*key)->has_fixed_expiry && (*key)->expires_s / 3600 < fsm->hour;
        keeps |= (*key)->state != PROTO_KEY_ENDED && !has_expired;
    }
    for (const struct fsm_key **key = keys; !keeps && *key != NULL; key++) {
        fsm_key_forget(fsm, *key);
    }
    mem_free((void *)keys);
    return keeps;
}

void fsm_persons_tidy(struct fsm *fsm)
{
    enum { LOOKS_MAX = 64 }; /* an hour, since each is at every key */
    for (size_t i = fsm->people.count, looks = 0; looks < LOOKS_MAX && i-- > 0;) {
        struct fsm_person *item = FSM_AT(fsm->people, fsm_person, i);
        struct proto_person *record = &item->record;
        if (record->hour == 0 || record->hour > fsm->hour) { /* the log had no hour yet, or it was set back */
            record->hour = fsm->hour;
        }
        if (fsm->hour - record->hour <= LIFE_HOURS || fsm_is_blocked(fsm, record->person)) {
            continue;
        }
        looks++;
        if (keeps_keys(fsm, record->person)) {
            record->hour = fsm->hour;
        } else {
            fsm_table_remove(&fsm->people, item->name);
            fsm_touch(fsm);
        }
    }
}

/* ---- blocks ------------------------------------------------------------------------------------------------------ */

bool fsm_is_blocked(const struct fsm *fsm, struct bytes person)
{
    return fsm_table_find(&fsm->blocked, HASHED(person)) != NULL;
}

static struct fsm_blocked *put_blocked(struct fsm *fsm, const struct proto_blocked_person *from,
                                       struct fsm_outcome *outcome)
{
    struct fsm_blocked *blocked =
        fsm_put(&fsm->blocked, HASHED(from->person), sizeof(*blocked), CAPACITY_BLOCKED, outcome);
    if (blocked != NULL) {
        FSM_SET(blocked->person, from->person);
        FSM_SET(blocked->of, from->of);
        FSM_SET(blocked->label, from->label);
        blocked->since_s = from->since_s;
    }
    return blocked;
}

/* Up to format level 5, a block has the label of its person's last key. */
static struct bytes label_of(const struct fsm *fsm, struct bytes person)
{
    const struct proto_person *record = record_of(fsm, person);
    struct bytes label = record != NULL ? record->label : (struct bytes){0};
    for (size_t i = 0; record == NULL && i < fsm->tenants.count; i++) {
        char id[PEOPLE_KEY_ID_BYTES];
        const struct fsm_key *key;
        (void)people_key_id(PROTO_ORIGIN_PERSON, FSM_AT(fsm->tenants, fsm_tenant, i)->spec->name, person, id);
        for (size_t j = 0; (key = fsm_keys_of_id(&fsm->keys, id, j)) != NULL; j++) {
            label = bytes_of_text(key->label);
        }
    }
    return label;
}

/* A block that `name` had of its own becomes part of the person's, so that both are lifted together. */
static void block_name(struct fsm *fsm, struct bytes name, struct bytes person, uint64_t wall_s,
                       struct fsm_outcome *outcome)
{
    struct fsm_blocked *blocked = fsm_table_find(&fsm->blocked, HASHED(name));
    if (blocked == NULL) {
        fsm_deny(fsm, denials_mark_person(name));
        blocked = put_blocked(
            fsm, &(struct proto_blocked_person){.person = name, .label = label_of(fsm, name), .since_s = wall_s},
            outcome);
    }
    if (blocked == NULL) {
        return;
    }
    if (record_of(fsm, name) != NULL) {
        FSM_SET(blocked->label, label_of(fsm, name));
    }
    FSM_SET(blocked->of, bytes_equal(name, person) ? (struct bytes){0} : person);
    for (size_t i = 0; name.length > 0 && i < fsm->blocked.count; i++) {
        struct fsm_blocked *other = FSM_AT(fsm->blocked, fsm_blocked, i);
        if (bytes_is(name, other->of)) {
            FSM_SET(other->of, person);
        }
    }
    if (people_issuer_of(name).length > 0) {
        fsm_persons_end_keys(fsm, name);
    }
    fsm_touch(fsm);
}

/* The claim that names this person's kind; empty: their issuer does not say. */
static struct bytes naming_claim(const struct fsm *fsm, struct bytes person)
{
    char name[FSM_NAME_MAX + 1];
    const struct fsm_issuer *issuer =
        fsm_table_find(&fsm->issuers, bytes_to_text(name, sizeof(name), people_issuer_of(person)));
    return issuer != NULL && issuer->spec->subject_count > 0 ? issuer->spec->subject[0].name : (struct bytes){0};
}

static void add_lines(char *lines, size_t size, struct bytes more)
{
    while (more.length > 0) {
        people_add_line(lines, size, people_take_line(&more));
    }
}

/* All of their names, or none. */
static void block(struct fsm *fsm, struct bytes person, struct bytes others, uint64_t wall_s,
                  struct fsm_outcome *outcome)
{
    char all[SUBJECTS_BYTES + OTHERS_BYTES] = "";
    const struct proto_person *record = record_of(fsm, person);
    const struct bytes issuer = people_issuer_of(person);
    size_t count = !fsm_is_blocked(fsm, person);
    add_lines(all, sizeof(all), others);
    if (record != NULL && !bytes_is(naming_claim(fsm, person), "sub")) {
        add_lines(all, sizeof(all), record->subjects);
    }
    for (struct bytes rest = bytes_of_text(all); rest.length > 0;) {
        count += !fsm_is_blocked(fsm, JOINED(issuer, people_take_line(&rest)));
    }
    if (all[0] != '\0' && fsm->blocked.count + count > CAPACITY_BLOCKED) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room to block all subjects of this person: lift old blocks");
        return;
    }
    block_name(fsm, person, person, wall_s, outcome);
    for (struct bytes rest = bytes_of_text(all); rest.length > 0;) {
        block_name(fsm, JOINED(issuer, people_take_line(&rest)), person, wall_s, outcome);
    }
}

void fsm_apply_person_block(struct fsm *fsm, const struct proto_cmd_person_block *command,
                            const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    if (!command->lifts) {
        if (fsm->level >= PEOPLE_RECORDS_LEVEL || !fsm_is_blocked(fsm, command->person)) {
            block(fsm, command->person, command->others, entry->wall_s, outcome);
        }
        return;
    }
    for (size_t i = fsm->blocked.count; i-- > 0;) {
        const struct fsm_blocked *blocked = FSM_AT(fsm->blocked, fsm_blocked, i);
        if (bytes_is(command->person, blocked->person) ||
            (blocked->of[0] != '\0' && bytes_is(command->person, blocked->of))) {
            fsm_table_remove(&fsm->blocked, blocked->name);
            fsm_touch(fsm);
        }
    }
}

/* A block of an earlier format level knows one subject, and the label of its person's last key. If that is an address which nobody
 * else has, it finds the tokens that have another subject. */
static void block_addresses(struct fsm *fsm)
{
    char folded[PEOPLE_PERSON_BYTES];
    struct map taken;
    struct arena arena;
    map_init(&taken, SIZE_MAX);
    arena_init(&arena, PROTO_STATE_BYTES_MAX);
    for (size_t i = 0; i < fsm->people.count; i++) {
        CHECK(map_put(&taken, people_fold(FSM_AT(fsm->people, fsm_person, i)->record.label, folded), fsm) == STATUS_OK);
    }
    const struct proto_blocked_person *blocks = fsm_blocks_told(fsm, &arena);
    for (size_t i = 0, count = fsm->blocked.count; i < count; i++) {
        const struct bytes person = blocks[i].person, address = people_fold(blocks[i].label, folded),
                           name = JOINED(people_issuer_of(person), address);
        const bool is_taken = map_get(&taken, address) != NULL || record_of(fsm, name) != NULL;
        if (bytes_contains(address, "@") && !is_taken && !fsm_is_blocked(fsm, name)) {
            (void)put_blocked(
                fsm, &(struct proto_blocked_person){.person = name, .since_s = blocks[i].since_s, .of = person},
                &(struct fsm_outcome){0});
        }
    }
    arena_free(&arena);
    map_free(&taken);
}

void fsm_persons_adopt(struct fsm *fsm)
{
    adopt_owners(fsm);
    block_addresses(fsm);
}

/* Only Entra's oid is asked for: Okta's uid is the sub of a sign-in, which every block has.
 * A block without a label names a subject that no sign-in has shown, and so is taken to be the right one. */
size_t fsm_partial_blocks(const struct fsm *fsm, struct proto_partial_block out[FSM_PEOPLE_FAULTS_MAX])
{
    struct map widened; /* the people of whom a second subject is blocked */
    size_t count = 0;
    map_init(&widened, SIZE_MAX);
    for (size_t i = 0; i < fsm->blocked.count; i++) {
        struct fsm_blocked *blocked = FSM_AT(fsm->blocked, fsm_blocked, i);
        if (blocked->of[0] != '\0' && strchr(blocked->person, '@') == NULL) {
            CHECK(map_put(&widened, bytes_of_text(blocked->of), blocked) == STATUS_OK);
        }
    }
    for (size_t i = 0; i < fsm->blocked.count && count < FSM_PEOPLE_FAULTS_MAX; i++) {
        const struct fsm_blocked *blocked = FSM_AT(fsm->blocked, fsm_blocked, i);
        const struct bytes person = bytes_of_text(blocked->person);
        if (blocked->of[0] != '\0' || blocked->label[0] == '\0' || map_get(&widened, person) != NULL) {
            continue;
        }
        const struct proto_person *record = record_of(fsm, person);
        if (bytes_is(naming_claim(fsm, person), "oid") &&
            (record == NULL || !people_have_line(record->claims, BYTES_LITERAL("oid")))) {
            out[count++] = (struct proto_partial_block){person, bytes_of_text(blocked->label)};
        }
    }
    map_free(&widened);
    return count;
}

/* ---- other names ------------------------------------------------------------------------------------------------- */

void fsm_apply_person_put(struct fsm *fsm, const struct proto_cmd_person_put *command, const struct fsm_entry *entry,
                          struct fsm_outcome *outcome)
{
    char subjects[SUBJECTS_BYTES] = "";
    struct proto_person record = command->person;
    const struct proto_person *known = record_of(fsm, record.person);
    const struct bytes issuer = people_issuer_of(record.person), former = command->former;
    if (issuer.length == 0 || (former.length > 0 && !bytes_equal(issuer, people_issuer_of(former))) ||
        bytes_equal(former, record.person)) {
        fsm_refuse(outcome, STATUS_INVALID, "a person is ISSUER/SUBJECT, and was another subject of that issuer");
        return;
    }
    add_lines(subjects, sizeof(subjects), record.subjects);
    if (known != NULL && bytes_equal(known->claims, record.claims)) {
        add_lines(subjects, sizeof(subjects), known->subjects);
    }
    record.subjects = bytes_of_text(subjects);
    record.hour = fsm->hour;
    if (!put_record(fsm, record, outcome)) {
        return;
    }
    if (former.length > 0) {
        move_keys(fsm, former, record.person);
        fsm_table_remove(&fsm->people, HASHED(former));
    }
    bool is_blocked = fsm_is_blocked(fsm, record.person);
    for (struct bytes rest = record.subjects; rest.length > 0;) {
        is_blocked |= fsm_is_blocked(fsm, JOINED(issuer, people_take_line(&rest)));
    }
    if (is_blocked && naming_claim(fsm, record.person).length > 0) { /* guessed subjects wait for an operator */
        fsm_persons_end_keys(fsm, record.person);
        block(fsm, record.person, (struct bytes){0}, entry->wall_s, outcome);
    }
    fsm_touch(fsm);
}

static struct proto_blocked_person block_told(const struct fsm_blocked *from)
{
    return (struct proto_blocked_person){bytes_of_text(from->person), bytes_of_text(from->label), from->since_s,
                                         bytes_of_text(from->of)};
}

void fsm_persons_rename(struct fsm *fsm, struct bytes issuer, struct bytes new_name)
{
    struct fsm_table people = fsm->people, blocked = fsm->blocked;
    if (bytes_equal(issuer, new_name)) {
        return;
    }
    move_keys(fsm, issuer, new_name);
    fsm->people = fsm->blocked = (struct fsm_table){0};
    for (size_t i = 0; i < people.count; i++) {
        struct proto_person record = FSM_AT(people, fsm_person, i)->record;
        record.person = RENAMED(record.person, issuer, new_name);
        (void)put_record(fsm, record, &(struct fsm_outcome){0});
    }
    for (size_t i = 0; i < blocked.count; i++) {
        struct proto_blocked_person one = block_told(FSM_AT(blocked, fsm_blocked, i));
        one.person = RENAMED(one.person, issuer, new_name);
        one.of = RENAMED(one.of, issuer, new_name);
        (void)put_blocked(fsm, &one, &(struct fsm_outcome){0});
    }
    fsm_table_free(&people);
    fsm_table_free(&blocked);
}

/* ---- the tables -------------------------------------------------------------------------------------------------- */

struct proto_person *fsm_persons_told(const struct fsm *fsm, struct arena *arena)
{
    struct proto_person *list = fsm_view_room(arena, fsm->people.count, sizeof(*list));
    for (size_t i = 0; i < fsm->people.count; i++) {
        list[i] = FSM_AT(fsm->people, fsm_person, i)->record;
    }
    return list;
}

struct proto_blocked_person *fsm_blocks_told(const struct fsm *fsm, struct arena *arena)
{
    struct proto_blocked_person *list = fsm_view_room(arena, fsm->blocked.count, sizeof(*list));
    for (size_t i = 0; i < fsm->blocked.count; i++) {
        list[i] = block_told(FSM_AT(fsm->blocked, fsm_blocked, i));
    }
    return list;
}

void fsm_persons_take(struct fsm *fsm, const struct proto_snapshot_part *part, struct fsm_outcome *outcome)
{
    for (size_t i = 0; i < part->people_count; i++) {
        (void)put_record(fsm, part->people[i], outcome);
    }
    for (size_t i = 0; i < part->blocked_count; i++) {
        (void)put_blocked(fsm, &part->blocked[i], outcome);
    }
}

void fsm_persons_free(struct fsm *fsm)
{
    fsm_table_free(&fsm->people);
    fsm_table_free(&fsm->blocked);
}
