/* operate/operator_state.c: the desired state, as operator.h offers it: whole, even where the leader sends the keys in
 * pages of their own (proto/key_pages.h). Each message has the full timeout. */
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/clock.h"
#include "operate/operator_ask.h"
#include "proto/key_pages.h"

/* A WANTED or FLEET, and the keys that it left out. */
struct gathering {
    struct arena *arena;
    struct proto_message *head;
    struct proto_view_key *keys;
    struct proto_kept_budget *budgets; /* of a FLEET and of the keys */
    size_t keys_count, budgets_count;
    uint64_t wanted_index; /* of the last page */
};

static enum status too_large(struct error *error)
{
    (void)error_set(error, STATUS_NO_MEMORY, "the cluster's keys and budgets don't fit into memory");
    return STATUS_NO_MEMORY;
}

/* A copy of the message that outlives the next question. */
static enum status keep(struct arena *arena, struct bytes frame, struct proto_message *out, struct error *error)
{
    const void *copy = arena_dup(arena, frame.data, frame.length);
    return copy != NULL ? proto_decode(bytes_of(copy, frame.length), arena, out, error) : too_large(error);
}

static int compare_hashes(const void *left, const void *right)
{
    return bytes_compare(((const struct proto_view_key *)left)->hash, ((const struct proto_view_key *)right)->hash);
}

/* Joins the pages, and sorts the keys by hash, as they are in a message without pages. */
static enum status join(struct gathering *gathering, const struct proto_keys *parts, size_t count, struct error *error)
{
    const bool is_fleet = gathering->head->opcode == PROTO_FLEET;
    const struct proto_fleet *fleet = &gathering->head->any.fleet;
    size_t keys = 0, budgets = is_fleet ? fleet->budgets_count : 0;
    for (size_t i = 0; i < count; i++) {
        keys += parts[i].keys_count;
        budgets += parts[i].budgets_count;
    }
    gathering->keys = arena_alloc_array(gathering->arena, keys, sizeof(*gathering->keys));
    gathering->budgets = arena_alloc_array(gathering->arena, budgets, sizeof(*gathering->budgets));
    if (gathering->keys == NULL || gathering->budgets == NULL) {
        return too_large(error);
    }
    for (const struct proto_keys *part = parts; part < parts + count; part++) {
        for (size_t i = 0; i < part->keys_count; i++) {
            gathering->keys[gathering->keys_count++] = part->keys[i];
        }
        for (size_t i = 0; i < part->budgets_count; i++) {
            gathering->budgets[gathering->budgets_count++] = part->budgets[i];
        }
    }
    for (size_t i = 0; is_fleet && i < fleet->budgets_count; i++) {
        gathering->budgets[gathering->budgets_count++] = fleet->budgets[i];
    }
    qsort(gathering->keys, gathering->keys_count, sizeof(*gathering->keys), compare_hashes);
    return STATUS_OK;
}

static enum status gather(struct operator_channel *channel, struct bytes head, uint64_t timeout_ms,
                          struct gathering *out, struct error *error)
{
    struct proto_keys parts[KEY_PAGES];
    struct proto_keys_ask question = {0};
    size_t count = 0;
    *out = (struct gathering){.arena = operator_renew_arena(channel)};
    out->head = arena_alloc(out->arena, sizeof(*out->head));
    enum status status = out->head != NULL ? keep(out->arena, head, out->head, error) : too_large(error);
    while (status == STATUS_OK && question.page < KEY_PAGES) {
        const struct proto_keys *answer;
        struct proto_message part;
        status = OPERATOR_ASK(channel, &question, timeout_ms, &answer, error);
        if (status != STATUS_OK || (status = keep(out->arena, operator_frame(channel), &part, error)) != STATUS_OK) {
            return status;
        }
        if (part.any.keys.page != question.page || part.any.keys.page_end <= question.page) {
            return error_set(error, STATUS_INVALID, "the leader sent other keys than those requested");
        }
        parts[count++] = part.any.keys;
        out->wanted_index = part.any.keys.wanted_index;
        question.page = part.any.keys.page_end;
    }
    return status == STATUS_OK ? join(out, parts, count, error) : status;
}

enum status operator_wanted(struct operator_channel *channel, enum operator_keys keys, uint64_t timeout_ms,
                            const struct proto_wanted **out, struct error *error)
{
    struct proto_wanted_ask question = {.takes_pages = true};
    const struct proto_wanted *answer;
    struct gathering gathering;
    enum status status = OPERATOR_ASK(channel, &question, timeout_ms, &answer, error);
    if (status != STATUS_OK) {
        return status;
    }
    if (!answer->has_pages || keys == OPERATOR_WITHOUT_KEYS) {
        *out = answer;
    } else if ((status = gather(channel, operator_frame(channel), timeout_ms, &gathering, error)) == STATUS_OK) {
        gathering.head->any.wanted.keys = gathering.keys;
        gathering.head->any.wanted.keys_count = gathering.keys_count;
        *out = &gathering.head->any.wanted;
    }
    return status;
}

/* Changes are computed from this, so it must be of one moment: it is read again if something changed in between. */
static enum status ask_fleet(struct operator_channel *channel, struct proto_fleet_ask question, uint64_t timeout_ms,
                             const struct proto_fleet **out, struct error *error)
{
    const uint64_t deadline_us = clock_mono_us() + timeout_ms * 1000;
    do {
        const struct proto_fleet *answer;
        struct gathering gathering;
        enum status status = OPERATOR_ASK(channel, &question, timeout_ms, &answer, error);
        if (status == STATUS_OK && !answer->has_pages) {
            struct arena *arena = operator_renew_arena(channel);
            struct proto_message *kept = arena_alloc(arena, sizeof(*kept));
            CHECK(kept != NULL);
            *out = &kept->any.fleet;
            return keep(arena, operator_frame(channel), kept, error);
        }
        if (status != STATUS_OK ||
            (status = gather(channel, operator_frame(channel), timeout_ms, &gathering, error)) != STATUS_OK) {
            return status;
        }
        struct proto_fleet *fleet = &gathering.head->any.fleet;
        if (gathering.wanted_index == fleet->wanted_index) {
            fleet->keys = gathering.keys;
            fleet->keys_count = gathering.keys_count;
            fleet->budgets = gathering.budgets;
            fleet->budgets_count = gathering.budgets_count;
            *out = fleet;
            return STATUS_OK;
        }
    } while (clock_mono_us() < deadline_us);
    return error_set(error, STATUS_BUSY,
                     "the desired state kept changing while its keys were read: try again, or raise --timeout");
}

enum status operator_fleet(struct operator_channel *channel, bool with_history, uint64_t timeout_ms,
                           const struct proto_fleet **out, struct error *error)
{
    return ask_fleet(channel, (struct proto_fleet_ask){.history = with_history, .takes_pages = true}, timeout_ms, out,
                     error);
}

enum status operator_people(struct operator_channel *channel, uint64_t timeout_ms, const struct proto_fleet **out,
                            struct error *error)
{
    return ask_fleet(channel, (struct proto_fleet_ask){.people = true, .takes_pages = true}, timeout_ms, out, error);
}

enum status operator_budgets(struct operator_channel *channel, const char *owner, uint64_t timeout_ms,
                             const struct proto_budgets **out, struct error *error)
{
    struct proto_budgets_ask question = {.owner = bytes_of_text(owner)};
    enum status status = OPERATOR_ASK(channel, &question, timeout_ms, out, error);
    if (status != STATUS_OK || (*out)->next.length == 0) {
        return status;
    }
    struct arena *arena = operator_renew_arena(channel);
    struct proto_message *page = arena_alloc(arena, sizeof(*page));
    ARRAY(struct proto_budget_report) all = {0}; /* bounded by the arena, which holds every page */
    status = page != NULL ? STATUS_OK : too_large(error);
    while (status == STATUS_OK && (status = keep(arena, operator_frame(channel), page, error)) == STATUS_OK) {
        struct proto_budgets *part = &page->any.budgets;
        for (size_t i = 0; i < part->budgets_count; i++) {
            *ARRAY_PUSH(&all) = part->budgets[i];
        }
        if (part->next.length == 0) {
            part->budgets = arena_dup(arena, all.items, all.count * sizeof(*all.items));
            part->budgets_count = all.count;
            *out = part;
            status = part->budgets != NULL ? STATUS_OK : too_large(error);
            break;
        }
        question.after = part->next;
        status = OPERATOR_ASK(channel, &question, timeout_ms, out, error);
    }
    ARRAY_FREE(&all);
    return status;
}

enum status operator_audit(struct operator_channel *channel, const struct proto_audit_ask *asked, uint64_t timeout_ms,
                           const struct proto_audit **out, struct error *error)
{
    return OPERATOR_ASK(channel, asked, timeout_ms, out, error);
}
