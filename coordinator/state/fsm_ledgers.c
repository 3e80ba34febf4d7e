/* coordinator/state/fsm_ledgers.c: the usage journals (ledgers) that the log knows, and how they leave it.
 *
 * Each node name has a journal, and each boot of a router. One is finished when its member has gone or has newer ones.
 *
 *   in use ──▶ finished ──holds nothing──▶ folded ──the table is crowded──▶ forgotten
 *
 * Folding adds what its leases have spent to one lease per window, of a journal that stands for all finished ones. It also closes
 * the journal, so a router that does come back with it starts new leases instead of reporting the old ones again. The record stays
 * as long as there is room, since it keeps batches from counting twice. Those of departed nodes go first: an agent never resends
 * what was acknowledged. A journal that holds part of a budget, or is awaited after a restore, stays until it is released. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/state/fsm_rules.h"

enum {
    LEDGER_BYTES = sizeof(((struct fsm_ledger *)0)->id),
    LEDGER_IDLE_H = 31 * 24, /* a journal that is silent this long has no batch left to send */
    IN_USE_MAX = 4,          /* reloads alternate between two files, and a file's leases may have an id of their own */
    FOLD_AFTER_H = 2,
    RECENT_H = 24,
    CROWDED_PERCENT = 75, /* below FSM_FILL_WARNS_PERCENT */
    TIDY_PERCENT = 50,
    PURSES_CROWDED_PERCENT = 25 /* standing shares end at 50 */
};

#define SUMS_ID     BYTES_LITERAL("finished ledgers")
#define SUMS_ROUTER BYTES_LITERAL("(finished)")

size_t fsm_ledgers_max(const struct fsm *fsm)
{
    return (size_t)FSM_LEDGERS_MAX >> fsm->scale_down;
}

struct fsm_ledger *fsm_ledger_find(const struct fsm *fsm, struct bytes id)
{
    char name[2 * LEDGER_BYTES + 1];
    if (id.length != LEDGER_BYTES) {
        return NULL;
    }
    crypto_hex(name, id.data, id.length);
    return fsm_table_find(&fsm->ledgers, name);
}

const struct fsm_ledger *fsm_ledger(const struct fsm *fsm, struct bytes ledger)
{
    return fsm_ledger_find(fsm, ledger);
}

uint64_t fsm_usage_number(const struct fsm *fsm, struct bytes ledger)
{
    const struct fsm_ledger *known = fsm_ledger(fsm, ledger);
    return known != NULL ? known->number : 0;
}

/* Up to format level 4: drops the journal that has been silent longest, if it has no lease and is too old to resend a batch. */
static void forget_idle_ledger(struct fsm *fsm)
{
    const struct fsm_ledger *idlest = NULL;
    for (size_t i = 0; i < fsm->ledgers.count; i++) {
        const struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        if (ledger->purses == 0 && !ledger->awaited && (idlest == NULL || ledger->hour < idlest->hour)) {
            idlest = ledger;
        }
    }
    if (idlest != NULL && fsm->hour - idlest->hour >= LEDGER_IDLE_H) {
        fsm_table_remove(&fsm->ledgers, idlest->name);
    }
}

struct fsm_ledger *fsm_ledger_put(struct fsm *fsm, struct bytes id, struct bytes router, struct fsm_outcome *outcome)
{
    char name[2 * LEDGER_BYTES + 1];
    CHECK(id.length == LEDGER_BYTES);
    crypto_hex(name, id.data, id.length);
    if (fsm->level < FSM_TIDY_LEVEL && fsm->ledgers.count >= fsm_ledgers_max(fsm) &&
        fsm_table_find(&fsm->ledgers, name) == NULL) {
        forget_idle_ledger(fsm);
    }
    struct fsm_ledger *ledger = fsm_put(&fsm->ledgers, name, sizeof(*ledger), fsm_ledgers_max(fsm), outcome);
    if (ledger != NULL) {
        memcpy(ledger->id, id.data, sizeof(ledger->id));
        FSM_SET(ledger->router, router);
        ledger->hour = fsm->hour;
        ledger->index = fsm->level >= FSM_TIDY_LEVEL ? fsm->index : 0;
    }
    return ledger;
}

/* ---- finished journals ------------------------------------------------------------------------------------------- */

struct candidate {
    struct fsm_ledger *ledger;
    bool is_of_node;
    size_t newer; /* journals of its member; SIZE_MAX: the member has gone */
};

static struct bytes id_of(const struct fsm_ledger *ledger)
{
    return bytes_of(ledger->id, LEDGER_BYTES);
}

/* An agent derives the id from its node's name. */
static bool is_of_node(const struct fsm_ledger *ledger)
{
    const struct bytes parts[] = {BYTES_LITERAL("hours of node "), bytes_of_text(ledger->router)};
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, (struct bytes){0}, parts, COUNT_OF(parts));
    return memcmp(hash, ledger->id, LEDGER_BYTES) == 0;
}

/* Nodes' journals, then routers', each from the longest silence on. */
static int by_worth(const void *left, const void *right)
{
    const struct candidate *a = left;
    const struct candidate *b = right;
    if (a->is_of_node != b->is_of_node) {
        return a->is_of_node ? -1 : 1;
    }
    if (a->ledger->index != b->ledger->index) {
        return a->ledger->index < b->ledger->index ? -1 : 1;
    }
    if (a->ledger->hour != b->ledger->hour) {
        return a->ledger->hour < b->ledger->hour ? -1 : 1;
    }
    return strcmp(a->ledger->name, b->ledger->name);
}

/* All journals that could leave, sorted by_worth, for the caller to free. */
static struct candidate *list_candidates(const struct fsm *fsm, size_t *count)
{
    struct candidate *list = mem_new_array(struct candidate, fsm->ledgers.count + 1);
    size_t *seen = mem_new_array(size_t, fsm->members.count + 1);
    *count = 0;
    for (size_t i = 0; i < fsm->ledgers.count; i++) {
        struct fsm_ledger *ledger = FSM_AT(fsm->ledgers, fsm_ledger, i);
        const bool matters = ledger->purses > 0 || fsm_ledgers_are_crowded(fsm);
        if (matters && !ledger->awaited && !bytes_equal(id_of(ledger), SUMS_ID)) {
            list[(*count)++] = (struct candidate){.ledger = ledger, .is_of_node = is_of_node(ledger)};
        }
    }
    qsort(list, *count, sizeof(*list), by_worth);
    for (size_t i = *count; i-- > 0;) {
        char member[FSM_NAME_MAX + 1];
        (void)snprintf(member, sizeof(member), "%s/%s", list[i].is_of_node ? "node" : "router", list[i].ledger->router);
        const bool is_member = fsm_table_find(&fsm->members, member) != NULL;
        list[i].newer = is_member ? seen[fsm_table_bound(&fsm->members, member)]++ : SIZE_MAX;
    }
    mem_free(seen);
    return list;
}

bool fsm_ledgers_are_crowded(const struct fsm *fsm)
{
    return fsm->ledgers.count * 100 >= fsm_ledgers_max(fsm) * CROWDED_PERCENT;
}

/* Forgetting never brings the table below this size. */
bool fsm_ledgers_are_complete(const struct fsm *fsm)
{
    return fsm->ledgers.count < fsm_ledgers_max(fsm) * TIDY_PERCENT / 100;
}

/* Folding too early costs only a new id, so it need not wait when room is short. */
static bool is_due_for_folding(const struct fsm *fsm, const struct candidate *one)
{
    if (fsm->purses_count * 100 >= fsm_purses_max(fsm) * PURSES_CROWDED_PERCENT) {
        return one->newer > 0;
    }
    return one->newer >= IN_USE_MAX && (fsm_ledgers_are_crowded(fsm) || one->ledger->hour + FOLD_AFTER_H <= fsm->hour);
}

static void remove_holders(const struct fsm *fsm, struct map *ledgers)
{
    for (size_t i = 0; ledgers->count > 0 && i < fsm->windows.count; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        for (const struct fsm_purse *one = window->purses; one < window->purses + window->purses_count; one++) {
            if (one->purse.ceiling > one->purse.spent) {
                (void)map_remove(ledgers, bytes_of(one->ledger, LEDGER_BYTES));
            }
        }
    }
}

/* It may be one more than the table's maximum, since it is needed to make room. */
struct fsm_ledger *fsm_ledger_of_sums(struct fsm *fsm)
{
    char name[2 * LEDGER_BYTES + 1];
    crypto_hex(name, SUMS_ID.data, LEDGER_BYTES);
    struct fsm_ledger *sums = fsm_table_put(&fsm->ledgers, name, sizeof(*sums));
    memcpy(sums->id, SUMS_ID.data, LEDGER_BYTES);
    FSM_SET(sums->router, SUMS_ROUTER);
    sums->closed = true;
    return sums;
}

static void fold(struct fsm *fsm, const struct candidate *list, size_t count)
{
    struct map due;
    map_init(&due, SIZE_MAX);
    for (const struct candidate *one = list; one < list + count; one++) {
        if (one->ledger->purses > 0 && is_due_for_folding(fsm, one)) {
            CHECK(map_put(&due, id_of(one->ledger), one->ledger) == STATUS_OK);
        }
    }
    remove_holders(fsm, &due);
    if (due.count > 0) {
        fsm_purses_fold(fsm, &due, fsm_ledger_of_sums(fsm));
    }
    map_free(&due);
}

/* A member that has just expired may join again with its journal, so that goes only if it must. */
static void forget(struct fsm *fsm, const struct candidate *list, size_t count)
{
    const size_t enough = fsm_ledgers_max(fsm) * TIDY_PERCENT / 100;
    for (const struct candidate *one = list; one < list + count; one++) {
        const bool is_recent = one->ledger->hour + RECENT_H > fsm->hour;
        const bool is_in_the_way = is_recent ? fsm_ledgers_are_crowded(fsm) : fsm->ledgers.count > enough;
        if (is_in_the_way && one->newer >= IN_USE_MAX && one->ledger->purses == 0) {
            fsm_table_remove(&fsm->ledgers, one->ledger->name);
        }
    }
}

void fsm_ledgers_tidy(struct fsm *fsm)
{
    if (fsm->level < FSM_TIDY_LEVEL) {
        return;
    }
    const bool is_crowded = fsm_ledgers_are_crowded(fsm);
    size_t count;
    struct candidate *list = list_candidates(fsm, &count);
    fold(fsm, list, count);
    if (is_crowded) {
        forget(fsm, list, count);
    }
    mem_free(list);
}
