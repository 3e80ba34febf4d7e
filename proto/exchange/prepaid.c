/* prepaid: see prepaid.h. */
#include "proto/exchange/prepaid.h"

#include "base/check.h"
#include "base/mem.h"

enum { SWEEP_S = 60, AHEAD_S_MAX = 25 * 3600 /* no pin is that long: the sender's clock is wrong */ };

struct entry {
    struct list node;
    struct proto_prepaid paid;
    uint64_t change;
};

static void open_table(struct prepaid *prepaid)
{
    if (prepaid->message == NULL) {
        map_init(&prepaid->by_prefix, PREPAID_PREFIXES_MAX);
        list_init(&prepaid->entries);
        prepaid->message = mem_new_array(struct proto_prepaid, PREPAID_CHANGES_MAX);
    }
}

static void expire(struct prepaid *prepaid, uint64_t wall_s)
{
    LIST_FOR_EACH (node, &prepaid->entries) {
        struct entry *entry = LIST_ENTRY(node, struct entry, node);
        if (entry->paid.until_s <= wall_s) {
            list_remove(node);
            mem_free(map_remove_u64(&prepaid->by_prefix, entry->paid.prefix));
        }
    }
}

void prepaid_free(struct prepaid *prepaid)
{
    if (prepaid->message != NULL) {
        expire(prepaid, UINT64_MAX);
        map_free(&prepaid->by_prefix);
        mem_free(prepaid->message);
    }
    *prepaid = (struct prepaid){0};
}

uint64_t prepaid_until_s(const struct prepaid *prepaid, uint64_t prefix)
{
    const struct entry *entry = map_get_u64(&prepaid->by_prefix, prefix);
    return entry != NULL ? entry->paid.until_s : 0;
}

static void raise_deadline(struct prepaid *prepaid, struct proto_prepaid paid)
{
    struct entry *entry = map_get_u64(&prepaid->by_prefix, paid.prefix);
    if (entry == NULL && prepaid->by_prefix.count < PREPAID_PREFIXES_MAX) {
        entry = mem_new(struct entry);
        list_init(&entry->node);
        CHECK(map_put_u64(&prepaid->by_prefix, paid.prefix, entry) == STATUS_OK);
    }
    if (entry != NULL && paid.until_s > entry->paid.until_s) {
        entry->paid = paid;
        entry->change = ++prepaid->changes;
        list_remove(&entry->node);
        list_push_back(&prepaid->entries, &entry->node);
    }
}

void prepaid_merge(struct prepaid *prepaid, const struct proto_prepaid *paid, size_t count, uint64_t wall_s)
{
    open_table(prepaid);
    if (wall_s / SWEEP_S != prepaid->sweep_s / SWEEP_S) {
        prepaid->sweep_s = wall_s;
        expire(prepaid, wall_s);
    }
    for (size_t i = 0; i < count; i++) {
        if (paid[i].until_s > wall_s && paid[i].until_s - wall_s <= AHEAD_S_MAX) {
            raise_deadline(prepaid, paid[i]);
        }
    }
}

size_t prepaid_list(struct prepaid *prepaid, uint64_t *last)
{
    size_t count = 0;
    open_table(prepaid);
    struct list *node = &prepaid->entries;
    while (node->prev != &prepaid->entries && LIST_ENTRY(node->prev, struct entry, node)->change > *last) {
        node = node->prev;
    }
    for (; node != &prepaid->entries && count < PREPAID_CHANGES_MAX; node = node->next) {
        const struct entry *entry = LIST_ENTRY(node, struct entry, node);
        prepaid->message[count++] = entry->paid;
        *last = entry->change;
    }
    return count;
}

struct proto_pins_answer prepaid_answer(struct prepaid *prepaid, const struct proto_pins_ask *ask, uint64_t wall_s,
                                        uint64_t now_us)
{
    prepaid->epoch = prepaid->epoch != 0 ? prepaid->epoch : now_us + 1;
    struct proto_pins_answer answer = {.incarnation = ask->incarnation, .epoch = prepaid->epoch};
    if (ask->epoch == prepaid->epoch && wall_s != 0) { /* a new leader learns the time a moment later */
        answer.received = ask->sent;
        answer.sent = ask->received;
    }
    prepaid_merge(prepaid, ask->paid, ask->paid_count, wall_s);
    answer.paid_count = prepaid_list(prepaid, &answer.sent);
    answer.paid = prepaid->message;
    return answer;
}
