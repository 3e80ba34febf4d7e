/* operate/person_find.c: see person_find.h. */
#include "operate/person_find.h"

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"

struct person_row *person_rows(const struct proto_fleet *fleet, size_t *count)
{
    struct person_row *rows =
        mem_new_array(struct person_row, fleet->keys_count + fleet->blocked_count + fleet->people_count + 1);
    struct map listed;
    *count = 0;
    map_init(&listed, SIZE_MAX);
    for (size_t i = 0; i < fleet->keys_count; i++) {
        const struct proto_view_key *key = &fleet->keys[i];
        if (key->person.length > 0 && !key->replaced) {
            rows[(*count)++] = (struct person_row){key->person, key->label, key, false};
            CHECK(map_put(&listed, key->person, rows) == STATUS_OK);
        }
    }
    for (size_t i = 0; i < fleet->blocked_count; i++) {
        if (fleet->blocked[i].of.length == 0) {
            rows[(*count)++] = (struct person_row){fleet->blocked[i].person, fleet->blocked[i].label, NULL, true};
        }
        CHECK(map_put(&listed, fleet->blocked[i].person, rows) == STATUS_OK);
    }
    for (size_t i = 0; i < fleet->people_count; i++) {
        if (map_get(&listed, fleet->people[i].person) == NULL) {
            rows[(*count)++] = (struct person_row){fleet->people[i].person, fleet->people[i].label, NULL, false};
        }
    }
    map_free(&listed);
    return rows;
}

void person_row_write(const struct person_row *row, struct json_writer *json)
{
    const struct proto_view_key *key = row->key != NULL ? row->key : &(struct proto_view_key){0};
    json_begin_object(json, NULL);
    json_add_optional(json, "name", row->label);
    json_add_bytes(json, "person", row->person);
    json_add_optional(json, "tenant", key->tenant);
    json_add_optional(json, "key", key->id);
    json_add_time(json, "expires", key->expires_s);
    json_add_bool(json, "blocked", row->is_blocked);
    json_add_bool(json, "suspended", key->state == PROTO_KEY_SUSPENDED);
    json_end(json);
}

const struct proto_person *person_record(const struct proto_fleet *fleet, struct bytes person)
{
    for (size_t i = 0; i < fleet->people_count; i++) {
        if (bytes_equal(fleet->people[i].person, person)) {
            return &fleet->people[i];
        }
    }
    return NULL;
}

bool person_knows_secret(struct bytes person, const struct proto_view_key *key)
{
    return bytes_equal(key->maker, person) && key->claims.length == 0;
}

static const struct proto_view_issuer *issuer_of(const struct proto_fleet *fleet, struct bytes person)
{
    for (size_t i = 0; i < fleet->issuers_count; i++) {
        if (bytes_equal(fleet->issuers[i].name, people_issuer_of(person))) {
            return &fleet->issuers[i];
        }
    }
    return NULL;
}

/* How well somebody fits. A block without a label is the weakest, since it may be an address that was taken for a subject. */
enum fit { FITS_NOT, BY_BARE_BLOCK, BY_NAME, BY_SUBJECT };

struct search {
    struct bytes issuer; /* empty: any */
    struct bytes subject, name;
    enum fit fit;
    struct bytes person;
    bool is_ambiguous;
};

static enum fit fit_of(const struct search *search, const struct proto_person *one)
{
    char folded[PEOPLE_PERSON_BYTES];
    if (one->person.length == 0 ||
        (search->issuer.length > 0 && !bytes_equal(search->issuer, people_issuer_of(one->person)))) {
        return FITS_NOT;
    }
    if (bytes_equal(search->subject, people_subject_of(one->person)) || bytes_equal(search->subject, one->person)) {
        return BY_SUBJECT;
    }
    if (people_have_line(one->subjects, search->subject)) {
        return BY_NAME;
    }
    const bool has_name =
        people_have_line(one->names, search->name) || bytes_equal(people_fold(one->label, folded), search->name);
    return search->name.length > 0 && has_name ? BY_NAME : FITS_NOT;
}

static void offer(struct search *search, struct bytes person, enum fit fit)
{
    if (fit > search->fit) {
        search->fit = fit;
        search->person = person;
        search->is_ambiguous = false;
    } else if (fit != FITS_NOT && fit == search->fit) {
        search->is_ambiguous |= !bytes_equal(person, search->person);
    }
}

static void search_all(const struct proto_fleet *fleet, bool lifts, struct search *search)
{
    for (size_t i = 0; i < fleet->blocked_count; i++) {
        const struct proto_blocked_person *one = &fleet->blocked[i];
        const enum fit fit = fit_of(search, &(struct proto_person){.person = one->person, .label = one->label});
        const bool is_bare = fit != FITS_NOT && one->label.length == 0 && bytes_contains(one->person, "@") && !lifts;
        offer(search, one->of.length > 0 ? one->of : one->person, is_bare ? BY_BARE_BLOCK : fit);
    }
    if (lifts && search->fit != FITS_NOT) {
        return;
    }
    for (size_t i = 0; i < fleet->people_count; i++) {
        offer(search, fleet->people[i].person, fit_of(search, &fleet->people[i]));
    }
    for (size_t i = 0; i < fleet->keys_count; i++) {
        const struct proto_view_key *key = &fleet->keys[i];
        offer(search, key->person, fit_of(search, &(struct proto_person){.person = key->person, .label = key->label}));
    }
}

static bool shares_subject(const struct proto_fleet *fleet, const struct proto_person *record)
{
    for (struct bytes rest = record->subjects; rest.length > 0;) {
        const struct search search = {.issuer = people_issuer_of(record->person), .subject = people_take_line(&rest)};
        for (size_t i = 0; i < fleet->people_count; i++) {
            if (&fleet->people[i] != record && fit_of(&search, &fleet->people[i]) != FITS_NOT) {
                return true;
            }
        }
    }
    return false;
}

static enum status check_reach(const struct proto_fleet *fleet, struct person_block *block, bool has_also,
                               struct error *error)
{
    const struct proto_view_issuer *issuer = issuer_of(fleet, block->command.person);
    const struct proto_person *record = person_record(fleet, block->command.person);
    if (issuer != NULL && issuer->subject_count > 0) {
        const struct bytes claim = issuer->subject[0].name;
        if (record == NULL || has_also || bytes_is(claim, "sub") || people_have_line(record->claims, claim)) {
            return STATUS_OK;
        }
        return error_set(error, STATUS_INVALID,
                         "no sign-in has shown this person's %.*s yet, so a block would miss their tokens: look it up "
                         "at the provider, and pass it with --also (over HTTP, ?also=)",
                         (int)claim.length, (const char *)claim.data);
    }
    if (record != NULL && shares_subject(fleet, record)) {
        return error_set(error, STATUS_INVALID,
                         "another person has the same oid or uid, so it is not known whom a block must reach: give the "
                         "issuer its `subject`, such as [oid, sub] or [sub]");
    }
    if ((record == NULL || record->claims.length == 0) && !has_also) {
        block->warning = "only one subject of this person is known; with Entra, block their oid as well";
    }
    return STATUS_OK;
}

enum status person_find(const struct proto_fleet *fleet, const struct person_query *query, struct person_block *out,
                        struct error *error)
{
    char folded[PEOPLE_PERSON_BYTES];
    const struct bytes given = bytes_of_text(query->name);
    const struct proto_view_issuer *issuer = issuer_of(fleet, given);
    const bool is_address = bytes_contains(given, "@");
    struct search search = {.subject = given};
    *out = (struct person_block){.command.lifts = query->lifts};
    if (issuer != NULL) {
        search = (struct search){.issuer = issuer->name, .subject = people_subject_of(given)};
    }
    if (issuer == NULL || is_address) {
        search.name = people_fold(search.subject, folded);
    }
    search_all(fleet, query->lifts, &search);
    if (search.is_ambiguous) {
        return error_set(error, STATUS_INVALID,
                         "several people have that name: pass ISSUER/SUBJECT from `shoal person ls`");
    }
    if (search.fit != FITS_NOT) {
        (void)bytes_to_text(out->person, sizeof(out->person), search.person);
    } else if (issuer != NULL || (query->issuer != NULL && !is_address)) {
        (void)people_join(issuer != NULL ? issuer->name : bytes_of_text(query->issuer), search.subject, out->person);
        out->warning =
            "this person had neither a key nor a block; check that their tokens have this subject or address";
    } else {
        const struct bytes likely = fleet->issuers_count == 1 ? fleet->issuers[0].name : BYTES_LITERAL("ISSUER");
        (void)people_join(likely, is_address ? given : BYTES_LITERAL("ADDRESS"), folded);
        return error_set(
            error, STATUS_NOT_FOUND,
            "`shoal person ls` has nobody of that name; for somebody who only uses tokens, pass %s or ISSUER/SUBJECT",
            folded);
    }
    out->command.person = bytes_of_text(out->person);
    if (query->lifts) {
        return STATUS_OK;
    }
    if (is_address) {
        people_add_line(out->others, sizeof(out->others), search.name);
    }
    if (query->also != NULL) {
        people_add_line(out->others, sizeof(out->others), bytes_of_text(query->also));
    }
    out->command.others = bytes_of_text(out->others);
    return search.fit > BY_BARE_BLOCK ? check_reach(fleet, out, query->also != NULL && query->also[0] != '\0', error)
                                      : STATUS_OK;
}
