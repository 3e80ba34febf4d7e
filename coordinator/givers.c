/* givers: see givers.h. */
#include "coordinator/givers.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/state/fsm_table.h"

enum {
    LIST_ID_BYTES = GIVERS_ID_BYTES,
    PLACES = 2,           /* of a seeder without takers */
    CONNECT_US = 5000000, /* at most, until its heartbeats count a taker that was sent there */
    SILENT_US = 2000000,
    OFFER_US = 4000000, /* an operator's machine says it every second */
    TAKEN_US = 3000000  /* whoever takes asks more often than that */
};

struct partial {
    uint8_t files[LIST_ID_BYTES];
    uint64_t verified;
};

struct giver {
    char name[FSM_NAME_MAX + 1];
    char link[129];
    uint8_t token[16];
    uint64_t places, heard_us, expects_until_us;
    struct partial *partial;
    size_t partial_count;
    uint8_t *lists; /* of models, as in its inventory, and of adapters */
    size_t lists_bytes;
};

struct fetcher {
    char name[FSM_NAME_MAX + 1]; /* the list's id */
    char node[FSM_NAME_MAX + 1];
    uint64_t heard_us;
};

void givers_free(struct givers *givers)
{
    for (size_t i = 0; i < givers->nodes.count; i++) {
        mem_free(FSM_AT(givers->nodes, giver, i)->lists);
        mem_free(FSM_AT(givers->nodes, giver, i)->partial);
    }
    fsm_table_free(&givers->nodes);
    fsm_table_free(&givers->fetchers);
}

void givers_forget(struct givers *givers, const char *node)
{
    struct giver *giver = fsm_table_unlink(&givers->nodes, node);
    if (giver != NULL) {
        mem_free(giver->lists);
        mem_free(giver->partial);
        mem_free(giver);
    }
}

void givers_heard(struct givers *givers, const struct proto_heartbeat *heartbeat, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    const struct proto_giver_report *report = &heartbeat->giver;
    const struct bytes lists = heartbeat->inventory.models;
    fsm_text_set(name, sizeof(name), heartbeat->node);
    struct giver *giver = fsm_table_put(&givers->nodes, name, sizeof(*giver));
    if (report->link.length == 0 || report->token.length != sizeof(giver->token)) {
        givers_forget(givers, name);
        return;
    }
    FSM_SET(giver->link, report->link);
    memcpy(giver->token, report->token.data, sizeof(giver->token));
    giver->places = report->places;
    giver->expects_until_us = report->places < PLACES ? 0 : giver->expects_until_us;
    giver->heard_us = now_us;
    mem_free(giver->partial);
    giver->partial_count = report->partial_count;
    giver->partial = report->partial_count > 0 ? mem_new_array(struct partial, report->partial_count) : NULL;
    for (size_t i = 0; i < report->partial_count && report->partial[i].files.length == LIST_ID_BYTES; i++) {
        memcpy(giver->partial[i].files, report->partial[i].files.data, LIST_ID_BYTES);
        giver->partial[i].verified = report->partial[i].verified;
    }
    giver->lists_bytes = lists.length + heartbeat->adapters.length;
    mem_free(giver->lists);
    giver->lists = mem_alloc(giver->lists_bytes);
    if (lists.length > 0) {
        memcpy(giver->lists, lists.data, lists.length);
    }
    if (heartbeat->adapters.length > 0) {
        memcpy(giver->lists + lists.length, heartbeat->adapters.data, heartbeat->adapters.length);
    }
}

static bool has_list(const struct giver *giver, struct bytes id)
{
    size_t at = 0;
    while (at + LIST_ID_BYTES <= giver->lists_bytes && memcmp(giver->lists + at, id.data, LIST_ID_BYTES) != 0) {
        at += LIST_ID_BYTES;
    }
    return at + LIST_ID_BYTES <= giver->lists_bytes;
}

static bool is_avoided(const struct proto_giver_ask *ask, const char *name)
{
    size_t i = 0;
    while (i < ask->avoids_count && !bytes_equal(ask->avoids[i].name, bytes_of_text(name))) {
        i++;
    }
    return i < ask->avoids_count;
}

static bool is_live(const struct giver *giver, struct bytes files, uint64_t now_us)
{
    return now_us - MIN_OF(giver->heard_us, now_us) < SILENT_US && has_list(giver, files);
}

/* NULL: it is not fetching them. */
static const struct partial *partial_of(const struct giver *giver, struct bytes files, uint64_t now_us)
{
    for (size_t i = 0; now_us < giver->heard_us + SILENT_US && i < giver->partial_count; i++) {
        if (bytes_equal(files, bytes_of(giver->partial[i].files, LIST_ID_BYTES))) {
            return &giver->partial[i];
        }
    }
    return NULL;
}

static bool can_give(const struct giver *giver, const struct proto_giver_ask *ask, uint64_t now_us)
{
    const struct partial *partial = ask->needs_files > 0 ? partial_of(giver, ask->files, now_us) : NULL;
    return partial != NULL ? partial->verified >= ask->needs_files : is_live(giver, ask->files, now_us);
}

static bool wants_chain(const struct givers *givers, const struct proto_giver_ask *ask, uint64_t now_us)
{
    uint64_t fetching = 0;
    for (size_t i = 0; ask->shards > 0 && i < givers->nodes.count; i++) {
        fetching += partial_of(FSM_AT(givers->nodes, giver, i), ask->files, now_us) != NULL;
    }
    return ask->shards > 0 && fetching <= ask->shards;
}

uint64_t givers_count(const struct givers *givers, struct bytes files, uint64_t now_us)
{
    uint64_t count = 0;
    for (size_t i = 0; files.length == LIST_ID_BYTES && i < givers->nodes.count; i++) {
        count += is_live(FSM_AT(givers->nodes, giver, i), files, now_us);
    }
    return count;
}

/* ---- operators' machines ----------------------------------------------------------------------------------------- */

static struct givers_offer *find_offer(struct givers *givers, struct bytes files, uint64_t now_us)
{
    for (size_t i = 0; files.length == LIST_ID_BYTES && i < givers->offers_count; i++) {
        struct givers_offer *offer = &givers->offers[i];
        if (now_us - MIN_OF(offer->heard_us, now_us) < OFFER_US &&
            memcmp(offer->files, files.data, LIST_ID_BYTES) == 0) {
            return offer;
        }
    }
    return NULL;
}

void givers_offered(struct givers *givers, const char *operator_name, uint64_t channel, struct bytes files,
                    uint64_t now_us)
{
    size_t at = 0, oldest = 0;
    if (files.length != LIST_ID_BYTES) {
        return;
    }
    while (at < givers->offers_count && (givers->offers[at].channel != channel ||
                                         memcmp(givers->offers[at].files, files.data, LIST_ID_BYTES) != 0)) {
        oldest = givers->offers[at].heard_us < givers->offers[oldest].heard_us ? at : oldest;
        at++;
    }
    if (at == givers->offers_count) {
        at = at < GIVERS_OFFERS_MAX ? givers->offers_count++ : oldest;
        givers->offers[at] = (struct givers_offer){.channel = channel};
        memcpy(givers->offers[at].files, files.data, LIST_ID_BYTES);
        (void)snprintf(givers->offers[at].who, sizeof(givers->offers[at].who), "operator/%.55s", operator_name);
    }
    givers->offers[at].heard_us = now_us;
}

bool givers_pass_on(struct givers *givers, struct bytes files, uint64_t now_us, uint64_t *channel)
{
    struct givers_offer *offer = find_offer(givers, files, now_us);
    if (offer != NULL) {
        offer->taken_us = now_us;
        *channel = offer->channel;
    }
    return offer != NULL;
}

/* One taker at a time has them soonest; the others then take them from it. */
static void answer_offer(struct givers *givers, const struct proto_giver_ask *ask, uint64_t now_us,
                         struct proto_giver *answer)
{
    struct givers_offer *offer = find_offer(givers, ask->files, now_us);
    if (offer == NULL || is_avoided(ask, offer->who)) {
        return;
    }
    answer->nodes++;
    if (answer->link.length == 0 && (offer->taken_us == 0 || now_us - MIN_OF(offer->taken_us, now_us) >= TAKEN_US)) {
        offer->taken_us = now_us;
        answer->node = bytes_of_text(offer->who);
        answer->passed_on = true;
    }
}

/* ---- the source -------------------------------------------------------------------------------------------------- */

/* A turn outlasts its download by a moment, in which the node's heartbeat announces the files. */
static void end_turns(struct givers *givers, uint64_t now_us)
{
    for (size_t i = givers->fetchers.count; i-- > 0;) {
        const struct fetcher *fetcher = FSM_AT(givers->fetchers, fetcher, i);
        if (now_us - MIN_OF(fetcher->heard_us, now_us) >= TAKEN_US) {
            fsm_table_remove(&givers->fetchers, fetcher->name);
        }
    }
}

/* A node that can't get the files from a seeder does not wait for another, or a firewall would make all fetch in turn. A
 * router needs little, and waits only after the source has refused it. */
static void answer_turn(struct givers *givers, const char *asker, const struct proto_giver_ask *ask, uint64_t now_us,
                        struct proto_giver *answer)
{
    char id[2 * LIST_ID_BYTES + 1];
    crypto_hex(id, ask->files.data, MIN_OF(ask->files.length, (size_t)LIST_ID_BYTES));
    end_turns(givers, now_us);
    struct fetcher *fetcher = fsm_table_find(&givers->fetchers, id);
    if (asker != NULL && (ask->keeps_turn || (fetcher == NULL && ask->has_source && ask->takes_turns))) {
        fetcher = fsm_table_put(&givers->fetchers, id, sizeof(*fetcher));
        FSM_SET(fetcher->node, bytes_of_text(asker));
        fetcher->heard_us = now_us;
        answer->has_turn = true;
    } else if (fetcher != NULL && ask->avoids_count == 0 && ask->has_source == (asker != NULL)) {
        answer->node = bytes_of_text(fetcher->node);
        answer->waits = true;
    }
}

/* ---- the answer -------------------------------------------------------------------------------------------------- */

struct proto_giver givers_answer(struct givers *givers, const char *asker, const struct proto_giver_ask *ask,
                                 uint64_t now_us)
{
    struct proto_giver answer = {.files = ask->files};
    struct giver *found = NULL, *busy = NULL;
    const bool is_chain = wants_chain(givers, ask, now_us);
    const size_t count = givers->nodes.count, begin = givers->turn % MAX_OF(count, (size_t)1);
    for (size_t i = 0; !ask->keeps_turn && ask->files.length == LIST_ID_BYTES && i < count; i++) {
        const size_t at = begin + i - (begin + i >= count ? count : 0);
        struct giver *giver = FSM_AT(givers->nodes, giver, at);
        if (!can_give(giver, ask, now_us) || (asker != NULL && strcmp(giver->name, asker) == 0) ||
            is_avoided(ask, giver->name)) {
            continue;
        }
        answer.nodes++;
        busy = giver;
        const bool is_free =
            is_chain ? giver->places >= PLACES && now_us >= giver->expects_until_us : giver->places > 0;
        if (is_free && (found == NULL || giver->places > found->places)) {
            found = giver;
            givers->turn = at + 1;
        }
    }
    found = found == NULL && asker == NULL ? busy : found; /* a router needs no slot */
    if (found != NULL) {
        found->places -= found->places > 0;
        found->expects_until_us = is_chain ? now_us + CONNECT_US : found->expects_until_us;
        answer.is_partial = partial_of(found, ask->files, now_us) != NULL;
        answer.node = bytes_of_text(found->name);
        answer.link = bytes_of_text(found->link);
        answer.token = bytes_of(found->token, sizeof(found->token));
        answer.handshakes = true;
    }
    if (!ask->has_source && !ask->keeps_turn && !(is_chain && answer.nodes > 0)) { /* a chain soon has a free end */
        answer_offer(givers, ask, now_us, &answer);
    }
    if (answer.nodes == 0) {
        answer_turn(givers, asker, ask, now_us, &answer);
    }
    return answer;
}
