/* proxy_ranks: see proxy_ranks.h. */
#include "worker/proxy/proxy_ranks.h"

#include "base/hash.h"

enum { HOME_SURPLUS = 2 };

/* A rank's price for a stream, in tokens of prompts that it has to compute first. */
enum {
    PRICE_OF_TOKEN = 2,    /* that the stream would compute: it also takes memory, and delays later prompts */
    PRICE_OF_STREAM = 256, /* that runs there */
    PRICE_OF_NO_SLOT = 1 << 22,
    HELD_TOKENS_FOR_ONE = 16,  /* of those streams */
    RECENT_TOKENS_FOR_ONE = 16 /* so that a popular prefix does not fill one cache and leave the others empty */
};

struct burden {
    uint32_t streams;
    uint64_t held_tokens, open_tokens;
};

static void weigh(const struct proxy *proxy, const struct entry *except, struct burden burdens[SERVER_RANKS_MAX])
{
    LIST_FOR_EACH (node, &proxy->sent) {
        const struct entry *entry = entry_of(node);
        if (entry != except && entry->stream.data_rank != PROXY_ANY_RANK) {
            struct burden *burden = &burdens[entry->stream.data_rank];
            burden->streams++;
            burden->held_tokens += entry->stream.request.stream.ids_count;
            burden->open_tokens += entry->intake.state == INTAKE_PROMPT ? entry->intake.tokens : 0;
        }
    }
}

int proxy_ranks_home(const struct proxy *proxy, const struct entry *entry)
{
    const struct batch_request *known = &entry->stream.request.stream;
    const size_t bytes = MIN_OF(known->prompt_tokens, (uint32_t)PROXY_HOME_TOKENS) * sizeof(*known->ids);
    return (int)(hash_xx64(known->ids, bytes, load_u64le(known->cache_key)) % MAX_OF(proxy->ranks_count, 1U));
}

/* Unless that has clearly more streams than the idlest rank. */
static int choose_home(const struct proxy *proxy, int home, const struct burden *burdens)
{
    int best = home;
    for (int rank = 0; rank < (int)proxy->ranks_count; rank++) {
        const uint32_t there = burdens[rank].streams;
        if (there < burdens[best].streams && burdens[home].streams >= there + there / 4 + HOME_SURPLUS) {
            best = rank;
        }
    }
    return best;
}

static int choose_cheapest(struct proxy *proxy, struct entry *entry, const struct burden *burdens, uint32_t slots)
{
    const struct batch_request *known = &entry->stream.request.stream;
    uint32_t cached[SERVER_RANKS_MAX] = {0};
    double least = (double)INFINITY;
    int best = 0;
    mirror_cached_by_rank(proxy->mirror, known->cache_key, known->ids, known->ids_count, cached);
    for (int rank = 0; rank < (int)proxy->ranks_count; rank++) {
        const struct burden *burden = &burdens[rank];
        const uint32_t tokens = known->ids_count - cached[rank];
        const bool lacks_slot = slots > 0 && burden->streams * proxy->ranks_count >= slots;
        const double price = (double)burden->open_tokens + PRICE_OF_TOKEN * tokens + PRICE_OF_STREAM * burden->streams +
                             PRICE_OF_NO_SLOT * lacks_slot + (double)burden->held_tokens / HELD_TOKENS_FOR_ONE +
                             proxy->ranks[rank].recent_tokens / RECENT_TOKENS_FOR_ONE;
        if (price < least) {
            least = price;
            best = rank;
        }
    }
    intake_find(&entry->intake, known->ids_count, cached[best]);
    for (uint32_t rank = 0; rank < proxy->ranks_count; rank++) {
        proxy->ranks[rank].recent_tokens *= exp(-(double)entry->intake.tokens / (double)proxy->info.pool_tokens);
    }
    proxy->ranks[best].recent_tokens += entry->intake.tokens;
    return best;
}

void proxy_ranks_choose(struct proxy *proxy, struct entry *entry, uint32_t slots)
{
    struct burden burdens[SERVER_RANKS_MAX] = {{0}};
    weigh(proxy, entry, burdens);
    entry->stream.data_rank = proxy->config.peers != NULL ? choose_home(proxy, proxy_ranks_home(proxy, entry), burdens)
                                                          : choose_cheapest(proxy, entry, burdens, slots);
}

void proxy_ranks_note_ids(struct proxy *proxy, const struct entry *entry)
{
    if (entry->stream.data_rank != PROXY_ANY_RANK) {
        proxy->ranks[entry->stream.data_rank].stalled_us = 0;
    }
}

void proxy_ranks_note_load(struct proxy *proxy)
{
    for (uint32_t i = 0; i < proxy->ranks_count; i++) {
        struct proxy_rank *rank = &proxy->ranks[i];
        rank->stalled_us = proxy->target->facts.rank_progress[i] == rank->progress ? rank->stalled_us : 0;
        rank->progress = proxy->target->facts.rank_progress[i];
    }
}

/* Ranks that step together may wait for each other's prompts, and all stop when one does. */
int proxy_ranks_watch(struct proxy *proxy, uint64_t passed_us)
{
    if (proxy->ranks_count == 0 || proxy->target->facts.lockstep_ranks > 1) {
        return PROXY_ANY_RANK;
    }
    struct burden burdens[SERVER_RANKS_MAX] = {{0}};
    weigh(proxy, NULL, burdens);
    /* Canaries alone would make a server that no longer decodes seem to progress. */
    const bool others_work = proxy->stalled_us < proxy->config.stall_us / 16;
    for (int i = 0; i < (int)proxy->ranks_count; i++) {
        struct proxy_rank *rank = &proxy->ranks[i];
        rank->stalled_us += burdens[i].streams > 0 ? passed_us : 0;
        if (rank->stalled_us >= proxy->config.stall_us) {
            return i;
        }
        if (others_work && rank->stalled_us >= proxy->config.stall_us / 2 &&
            map_get_u64(&proxy->by_handle, CANARY) == NULL) {
            proxy_send_canary(proxy, 1);
            ((struct entry *)map_get_u64(&proxy->by_handle, CANARY))->stream.data_rank = i;
        }
    }
    return PROXY_ANY_RANK;
}
