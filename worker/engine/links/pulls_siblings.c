/* pulls_siblings: who the siblings are, and the way to those of their stages that have layers of ours. See pulls.h. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/links/pulls_internal.h"

enum { DIAL_SHIFT_MAX = 5, HOSTS_MAX = 100 /* that a link can admit */ };

static const uint64_t RETRY_US = 20000, RETRY_MAX_US = 500000, DIAL_US = 150000, DIAL_MAX_US = 600000;

void pulls_link_token(const uint8_t session[PULLS_TOKEN_BYTES], uint8_t out[LINK_TOKEN_BYTES])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    const struct bytes parts[] = {BYTES_LITERAL("shoal link token 1")};
    crypto_blake2b(hash, bytes_of(session, PULLS_TOKEN_BYTES), parts, COUNT_OF(parts));
    memcpy(out, hash, LINK_TOKEN_BYTES);
}

/* ── who they are ────────────────────────────────────────────────────────────────────────────────────────────── */

struct sibling *pulls_find_sibling(const struct pulls *pulls, const char *replica)
{
    LIST_FOR_EACH (node, &pulls->siblings) {
        struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        if (!sibling->gone && strcmp(sibling->is.replica, replica) == 0)
            return sibling;
    }
    return NULL;
}

static bool same_sibling(const struct pulls_sibling *a, const struct pulls_sibling *b)
{
    bool same = strcmp(a->replica, b->replica) == 0 && a->stages_count == b->stages_count && a->epoch == b->epoch &&
                memcmp(a->token, b->token, sizeof(a->token)) == 0;
    for (unsigned i = 0; same && i < a->stages_count; i++)
        same = strcmp(a->stages[i].host, b->stages[i].host) == 0 && a->stages[i].port == b->stages[i].port &&
               a->stages[i].incarnation == b->stages[i].incarnation;
    return same;
}

/* Of the layers that one of `stages` has those that we have, too. */
static struct group_slice common_layers(const struct pulls *pulls, unsigned stages, unsigned stage)
{
    const struct kvpool *pool = pulls->memory.pool;
    struct group_slice theirs = {0, SIZE_MAX};
    if (stages > 1)
        theirs =
            pulls->memory.desc != NULL ? weights_layers(pulls->memory.desc, stages, stage) : (struct group_slice){0};
    const size_t first = MAX_OF(theirs.first, pool->first_layer);
    const size_t end = MIN_OF(stages > 1 ? theirs.first + theirs.count : SIZE_MAX, pool->first_layer + pool->layers);
    return (struct group_slice){first, end > first ? end - first : 0};
}

/* It may have come before we were told of its new life; if that was the old one, we will hear of its loss. */
static struct link_peer *visitor_as(const struct pulls *pulls, uint32_t member)
{
    struct link_peer *visitor = NULL;
    LIST_FOR_EACH (node, &pulls->siblings) {
        const struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        for (unsigned i = 0; i < sibling->sources_count; i++)
            if (sibling->sources[i].member == member && sibling->sources[i].visitor != NULL)
                visitor = sibling->sources[i].visitor;
    }
    return visitor;
}

static void add_sibling(struct pulls *pulls, const struct pulls_sibling *is)
{
    struct sibling *sibling = mem_new(struct sibling);
    sibling->is = *is;
    sibling->seen = pull_link_unknown();
    sibling->seen.blocks_max = PULL_ROUND_BLOCKS;
    sibling->sources = mem_new_array(struct source, is->stages_count);
    for (unsigned i = 0; i < is->stages_count; i++) {
        const struct group_slice layers = common_layers(pulls, is->stages_count, i);
        const uint32_t member = pulls_member(is->replica, i);
        if (layers.count > 0)
            sibling->sources[sibling->sources_count++] = (struct source){.sibling = sibling,
                                                                         .is = is->stages[i],
                                                                         .stage = i,
                                                                         .layers = layers,
                                                                         .member = member,
                                                                         .visitor = visitor_as(pulls, member)};
    }
    list_push_back(&pulls->siblings, &sibling->node);
}

uint32_t pulls_member(const char *replica, unsigned stage)
{
    return (uint32_t)hash_xx64(replica, strlen(replica), stage);
}

/* Who can knock: siblings that have not dialled us yet, and those that we dial (either end may have to make the
 * connection for the data). So when all are there: nobody. */
static void admit_expected(struct pulls *pulls)
{
    const char *hosts[HOSTS_MAX];
    size_t count = 0;
    struct error error;
    if (!pulls->told)
        return;
    LIST_FOR_EACH (node, &pulls->siblings) {
        const struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        for (unsigned i = 0; i < sibling->sources_count && !sibling->gone; i++) {
            const struct source *source = &sibling->sources[i];
            size_t at = 0;
            while (at < count && strcmp(hosts[at], source->is.host) != 0)
                at++;
            if ((source->visitor == NULL || !source->joined) && at == count && count < HOSTS_MAX)
                hosts[count++] = source->is.host;
        }
    }
    if (link_admit(pulls->link, hosts, count, &error) != STATUS_OK)
        LOG_W("pulls", "not_admitted", "detail=%s", log_quoted(error.text));
}

/* Who left or came back as another is marked; what the link showed is kept for the new one. */
void pulls_take_siblings(struct pulls *pulls)
{
    if (pulls->fresh == NULL)
        return;
    LIST_FOR_EACH (node, &pulls->siblings) {
        struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        bool stays = false;
        for (size_t i = 0; i < pulls->fresh_count; i++)
            stays = stays || same_sibling(&pulls->fresh[i], &sibling->is);
        sibling->gone = sibling->gone || !stays;
    }
    for (size_t i = 0; i < pulls->fresh_count; i++) {
        if (pulls_find_sibling(pulls, pulls->fresh[i].replica) == NULL)
            add_sibling(pulls, &pulls->fresh[i]);
    }
    pulls->told = true;
    admit_expected(pulls);
    mem_free(pulls->fresh);
    pulls->fresh = NULL;
}

void pulls_set_siblings(struct pulls *pulls, const struct pulls_sibling *list, size_t count)
{
    count = MIN_OF(count, (size_t)PULLS_SIBLINGS_MAX);
    pthread_mutex_lock(&pulls->mutex);
    mem_free(pulls->fresh);
    pulls->fresh = mem_new_array(struct pulls_sibling, count);
    if (count > 0)
        memcpy(pulls->fresh, list, count * sizeof(*list));
    pulls->fresh_count = count;
    pulls_wake(pulls);
    pthread_mutex_unlock(&pulls->mutex);
}

bool pulls_knows(struct pulls *pulls, const char *replica, struct pull_link *link)
{
    pthread_mutex_lock(&pulls->mutex);
    const struct sibling *sibling = pulls_find_sibling(pulls, replica);
    if (sibling != NULL)
        *link = sibling->seen;
    pthread_mutex_unlock(&pulls->mutex);
    return sibling != NULL;
}

/* ── the way to them ─────────────────────────────────────────────────────────────────────────────────────────── */

/* Siblings are dialled before anybody needs them: the first pull should not wait for a greeting. One that has not heard
 * of us yet lets our packets fall (net/link/link_fence), and TCP would send the next only after a second: so first dials are
 * given up early, and tried again soon. */
static void tend_source(struct pulls *pulls, struct source *source, uint64_t now_us)
{
    struct error error;
    uint8_t token[LINK_TOKEN_BYTES];
    const struct sibling *sibling = source->sibling;
    if (sibling->gone || source->peer != NULL || now_us < source->retry_us)
        return;
    const unsigned shift = MIN_OF(source->failures, (unsigned)DIAL_SHIFT_MAX);
    source->dialled_us = now_us;
    source->retry_us = now_us + MIN_OF(RETRY_US << shift, RETRY_MAX_US);
    pulls_link_token(sibling->is.token, token);
    const struct link_host host = {
        .address = source->is.host, .port = source->is.port, .token = token, .epoch = sibling->is.epoch};
    if (link_visit(pulls->link, &host, now_us + MIN_OF(DIAL_US << shift, DIAL_MAX_US), &source->peer, &error) ==
        STATUS_OK) {
        link_peer_set_context(source->peer, source);
    } else {
        LOG_D("pulls", "sibling_unreachable", "replica=%s detail=%s", sibling->is.replica, log_quoted(error.text));
        source->peer = NULL;
        source->failures++;
    }
}

/* One that is gone closes its connections; true: they are closed, and nobody needs it any more. */
static bool let_go(struct sibling *sibling)
{
    bool closed = true;
    if (!sibling->gone || sibling->fetches > 0)
        return false;
    for (unsigned i = 0; i < sibling->sources_count; i++) {
        if (sibling->sources[i].peer != NULL)
            link_disconnect(sibling->sources[i].peer);
        closed = closed && sibling->sources[i].peer == NULL;
    }
    return closed;
}

static void free_sibling(struct sibling *sibling)
{
    list_remove(&sibling->node);
    mem_free(sibling->sources);
    mem_free(sibling);
}

void pulls_tend_siblings(struct pulls *pulls, uint64_t now_us)
{
    for (struct list *node = pulls->siblings.next, *next; node != &pulls->siblings; node = next) {
        struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        next = node->next;
        for (unsigned i = 0; i < sibling->sources_count; i++)
            tend_source(pulls, &sibling->sources[i], now_us);
        if (let_go(sibling)) {
            pthread_mutex_lock(&pulls->mutex);
            free_sibling(sibling);
            pthread_mutex_unlock(&pulls->mutex);
        }
    }
}

void pulls_forget_siblings(struct pulls *pulls)
{
    for (struct list *node; (node = list_first(&pulls->siblings)) != NULL;)
        free_sibling(LIST_ENTRY(node, struct sibling, node));
    mem_free(pulls->fresh);
}

/* ── the link's callbacks ────────────────────────────────────────────────────────────────────────────────────── */

/* Somebody has come, and so has heard of us: whoever let our packets fall may let them in now. */
static void dial_again(struct pulls *pulls)
{
    const uint64_t now_us = clock_mono_us();
    LIST_FOR_EACH (node, &pulls->siblings) {
        struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        for (unsigned i = 0; i < sibling->sources_count; i++) {
            struct source *source = &sibling->sources[i];
            source->failures = source->joined ? source->failures : 0;
            source->retry_us = MIN_OF(source->retry_us, now_us);
            if (source->peer != NULL && !link_peer_is_reached(source->peer) && now_us - source->dialled_us > RETRY_US)
                link_disconnect(source->peer);
        }
    }
}

/* `peer` has dialled us, or is lost. */
static void note_visitor(struct pulls *pulls, struct link_peer *peer, bool lost)
{
    LIST_FOR_EACH (node, &pulls->siblings) {
        struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        for (unsigned i = 0; i < sibling->sources_count; i++) {
            struct source *source = &sibling->sources[i];
            if (lost && source->visitor == peer)
                source->visitor = NULL;
            else if (!lost && !sibling->gone && source->member == link_peer_member(peer))
                source->visitor = peer;
        }
    }
    admit_expected(pulls);
}

/* Peers that dialled us are no sources: they only borrow. */
static void on_joined(void *context, struct link_peer *peer)
{
    struct source *source = link_peer_context(peer);
    if (source == NULL) {
        note_visitor(context, peer, false);
        lend_visited(context, peer);
        pulls_fabric_visited(context, peer, false);
        dial_again(context);
        return;
    }
    source->joined = true;
    source->failures = 0;
    admit_expected(context);
    fetch_joined(context, source);
}

static void on_message(void *context, struct link_peer *peer, const struct link_message *message)
{
    struct pulls *pulls = context;
    struct source *source = link_peer_context(peer);
    bool fine = true;
    switch (message->kind) {
    case PULL_ASK:
        fine = lend_asked(pulls, peer, message);
        break;
    case PULL_OFFER:
        fine = source != NULL && fetch_offered(pulls, source, message);
        break;
    case PULL_DONE:
        lend_done(pulls, peer, message);
        break;
    case PULL_CARD:
        fine = source != NULL;
        if (fine)
            pulls_fabric_told(pulls, source, message);
        break;
    default:
        fine = message->kind == LINK_BEAT;
    }
    if (!fine) {
        pulls->counters.refused++;
        GARBAGE_DROP(GARBAGE_MESSAGE, "pulls", "message_refused", "kind=%u bytes=%zu", message->kind,
                     message->data.length);
        link_disconnect(peer);
    }
}

static void on_lost(void *context, struct link_peer *peer, enum status status, const char *reason)
{
    struct pulls *pulls = context;
    struct source *source = link_peer_context(peer);
    lend_lost(pulls, peer);
    if (source == NULL) {
        note_visitor(pulls, peer, true);
        pulls_fabric_visited(pulls, peer, true);
        return;
    }
    if (!source->joined) { /* who waits for it waits on, for the next dial, as long as it has time */
        LOG_D("pulls", "sibling_not_joined", "replica=%s status=%s reason=%s", source->sibling->is.replica,
              status_name(status), log_quoted(reason));
        /* Only silence is worth trying again soon: who refuses goes on doing so. */
        const bool silent = status == STATUS_TIMEOUT || status == STATUS_CANCELLED;
        source->failures = silent ? source->failures + 1 : DIAL_SHIFT_MAX;
        source->retry_us = MAX_OF(source->retry_us, silent ? 0 : clock_mono_us() + RETRY_MAX_US);
        return;
    }
    LOG_I("pulls", "sibling_lost", "replica=%s status=%s reason=%s", source->sibling->is.replica, status_name(status),
          log_quoted(reason));
    source->joined = false;
    admit_expected(pulls);
    fetch_lost(pulls, source);
    pulls_fabric_lost(pulls, source);
}

static void on_closed(void *context, struct link_peer *peer)
{
    (void)context;
    struct source *source = link_peer_context(peer);
    if (source != NULL)
        source->peer = NULL;
}

struct link_calls pulls_link_calls(struct pulls *pulls)
{
    return (struct link_calls){
        .context = pulls, .joined = on_joined, .message = on_message, .lost = on_lost, .closed = on_closed};
}
