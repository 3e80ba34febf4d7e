/* router_copies: see router_copies.h. */
#include "router/streams/router_copies.h"

#include <string.h>

#include "base/check.h"

enum {
    AGAIN_US = 100000,  /* the copying of what was asked for takes no longer, as a rule */
    STUCK_US = 600000,  /* nothing more came: nobody copies there, or the next block takes long */
    BORDER_US = 600000, /* all but a block is there: how long the end of a block is waited for */
    REST_TOKENS = 4,
    LEAVE_US = 3000000, /* and a stream that outruns its copy must leave all the same */
    BLOCKS_MAX = 4096,
    WARM_US = 10000000 /* for so long after its hello a new engine is asked to copy what is hot */
};

/* ---- blocks that go ahead */

void copies_count_coming(struct router *router)
{
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        LIST_ENTRY(node, struct replica, node)->coming = 0;
    }
    LIST_FOR_EACH (node, &router->streams) {
        const struct stream *stream = LIST_ENTRY(node, struct stream, node);
        struct replica *to = fleet_of_link(&router->fleet, stream->copies.ahead.link);
        if (to != NULL) {
            to->coming++;
        }
    }
}

/* Where the stream will go on; NULL: nowhere yet. */
static struct replica *destination(struct router *router, struct stream *stream)
{
    struct replica *to = fleet_of_link(&router->fleet, stream->copies.ahead.link);
    if (to != NULL && replica_open(to) && replica_is_within(to, stream_within(stream))) {
        return to;
    }
    struct fleet_need need = stream_need(stream);
    struct fleet_choice choice;
    need.roles = 1U << PROTO_ROLE_BOTH | 1U << PROTO_ROLE_DECODE;
    to = fleet_pick(&router->fleet, &need, &choice);
    stream->copies.ahead = (struct stream_ahead){.link = to != NULL ? to->link : 0};
    if (to != NULL) {
        to->coming++;
    }
    return to;
}

static void ask_to_copy(struct router *router, const struct residency *residency, const struct replica *to,
                        const struct replica *holder, const uint8_t (*hashes)[PREFIX_HASH_BYTES], size_t count)
{
    const struct proto_kv_fetch message = {
        .epoch = to->epoch, .holder = bytes_of_text(holder->name), .hashes = bytes_of(hashes, count * sizeof(*hashes))};
    CHECK(replica_is_within(holder, residency->within));
    replica_send(to, residency, PROTO_KV_FETCH, &message, router->actions);
}

/* What is behind the last copied block is computed anew, and of all who leave at the same time in one step: so a stream
 * leaves when a block has just been filled, if that comes soon. */
static bool may_leave(const struct router *router, struct stream *stream, size_t there, size_t here)
{
    struct stream_ahead *ahead = &stream->copies.ahead;
    const size_t rest = stream->ids.count - 1 - here * PREFIX_BLOCK_TOKENS;
    if (ahead->ready_us == 0 && here + 1 >= there) {
        ahead->ready_us = router->now_us;
    }
    return there == 0 || rest <= REST_TOKENS ||
           (ahead->ready_us != 0 && router->now_us - ahead->ready_us >= BORDER_US) ||
           router->now_us - ahead->grown_us >= STUCK_US || router->now_us - ahead->since_us >= LEAVE_US;
}

bool copies_ahead(struct router *router, struct stream *stream)
{
    const struct replica *from = stream->replica, *to = destination(router, stream);
    struct stream_ahead *ahead = &stream->copies.ahead;
    const size_t count = MIN_OF((stream->ids.count - 1) / PREFIX_BLOCK_TOKENS, (size_t)BLOCKS_MAX);
    if (to == NULL || count == 0 || from->cache_generation != to->cache_generation ||
        memcmp(from->cache_salt, to->cache_salt, sizeof(to->cache_salt)) != 0) {
        return true;
    }
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] =
        route_chain_of(&stream->chain, stream->ids.data, count, stream->request->keys.blocks, to->cache_salt);
    size_t there = 0, here = 0;
    for (; there < count && route_prefix_holds(&from->held, hashes[there]); there++) {
        here += here == there && route_prefix_holds(&to->held, hashes[there]);
    }
    if (ahead->since_us == 0) {
        ahead->since_us = ahead->grown_us = router->now_us;
    }
    if (here > ahead->blocks) {
        ahead->blocks = here;
        ahead->grown_us = router->now_us;
    }
    if (here < there && (there > ahead->asked || router->now_us - ahead->asked_us >= AGAIN_US)) {
        ask_to_copy(router, &stream->request->residency, to, from, hashes, there);
        ahead->asked = there;
        ahead->asked_us = router->now_us;
    }
    return may_leave(router, stream, there, here);
}

void copies_follow(struct router *router, struct replica *replica)
{
    LIST_FOR_EACH (node, &replica->streams) {
        struct stream *stream = LIST_ENTRY(node, struct stream, on_replica);
        if (stream->copies.prefills && !stream_is_over(stream)) {
            (void)copies_ahead(router, stream);
        }
    }
}

/* ---- what is hot */

void copies_remember(struct router *router, struct stream *stream)
{
    const size_t count = MIN_OF((size_t)stream->prompt_tokens / PREFIX_BLOCK_TOKENS, (size_t)HOT_BLOCKS_MAX);
    const uint8_t(*hashes)[PREFIX_HASH_BYTES] = route_chain_of(
        &stream->chain, stream->ids.data, count, stream->request->keys.blocks, stream->replica->cache_salt);
    hot_see(&router->hot, &stream->request->residency, hashes, count);
}

void copies_follow_view(struct router *router)
{
    for (size_t i = 0; i < HOT_CHAINS; i++) {
        view_confine(&router->view, &router->hot.chains[i].residency);
    }
}

static size_t held(const struct replica *replica, const struct hot_chain *chain)
{
    return route_prefix_leading(&replica->held, chain->hashes, chain->shared);
}

/* Who has the most of it, and more than `to`; NULL: nobody. */
static const struct replica *holder_of(const struct router *router, const struct hot_chain *chain,
                                       const struct replica *to, size_t *blocks)
{
    const struct replica *best = NULL;
    *blocks = held(to, chain);
    FLEET_FOR_EACH (replica, &router->fleet, to->model) {
        if (*blocks == chain->shared) {
            break;
        }
        const bool may_lend = replica->state == REPLICA_SERVING && replica->cache_generation == to->cache_generation &&
                              replica_use(replica) != SICKNESS_USE_NEVER;
        const size_t there = may_lend ? held(replica, chain) : 0;
        if (there > *blocks && replica_is_within(replica, chain->residency.within) &&
            memcmp(replica->cache_salt, to->cache_salt, sizeof(to->cache_salt)) == 0) {
            *blocks = there;
            best = replica;
        }
    }
    return best;
}

/* The most used first, until they would take half of its pool. */
static void warm(struct router *router, struct replica *to)
{
    size_t sum = 0;
    for (size_t i = 0; i < HOT_CHAINS; i++) {
        const struct hot_chain *chain = &router->hot.chains[i];
        if (!replica_is_within(to, chain->residency.within)) {
            continue;
        }
        size_t blocks;
        const struct replica *holder = holder_of(router, chain, to, &blocks);
        sum += blocks;
        if (sum > to->blocks_total / 2) {
            return;
        }
        if (holder != NULL) {
            ask_to_copy(router, &chain->residency, to, holder, chain->hashes, blocks);
        }
    }
}

void copies_warm(struct router *router)
{
    LIST_FOR_EACH (node, &router->fleet.replicas) {
        struct replica *replica = LIST_ENTRY(node, struct replica, node);
        if (replica->new_us != 0 && router->now_us - replica->new_us < WARM_US && replica_open(replica) &&
            replica->held.fresh && router->now_us - replica->warm_us >= AGAIN_US) {
            replica->warm_us = router->now_us;
            warm(router, replica);
        }
    }
}
