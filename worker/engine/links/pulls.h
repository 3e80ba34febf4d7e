/* worker/engine/links/pulls: the link thread: KV blocks that this engine fetches from its siblings, and lends to them.
 *
 *                 ┌──a full offer has come──┐
 *   fetching:  ASKING ──offer──▶ FETCHING ──last get has ended──▶ (PULLED, gone)
 *                 └──refused, late, cancelled, peer lost──────────────▲
 *   lending:   PINNING ──▶ SAVING ──all on the host──▶ OFFERED ──done, late, peer lost──▶ RELEASING ──nobody reads──▶ (UNPIN, gone)
 *
 * One thread owns the link (net/link) and everything here that moves; the engine's thread talks to it through two
 * queues under one mutex, and never waits for it. What is fetched is written straight into the pool's blocks of the
 * pull, compared with the owner's checksum of each unit (layer and kv head), and reported as a number of good leading
 * blocks: after that report nobody writes to the blocks any more. What is lent stays pinned until the peer said that it
 * is done, was lost, or took too long. Every wait for a peer has a deadline; whatever fails costs a recomputation.
 *
 * With a fabric, the blocks' bytes are read from the owner's pool without its help (fabric/reader.h), and all else stays
 * on the link. A read that fails is repeated over the link.
 *
 * Siblings are replicas of the same model; each has a token and an epoch of its own, under which it is visited.
 * Replicas of a plain model (kvlayout.h) may be cut into stages anywhere, others must be cut alike: each stage has such a link, asks those of the owner's stages that have
 * layers of its own, and lends to whoever asks for layers that it has. In a replica of several stages only the head has
 * an engine:
 *
 *   puller:  head ──fetch, in order with plans──▶ stages     each fetches its layers
 *            head ◀──pulled: how many───────────── stages     the fewest count
 *   owner:   stage, asked for blocks ──pin──▶ head ──pinned, in order with plans──▶ stage offers ──unpin──▶ head
 *
 * So a replica of one stage is a head without others, and callers on the engine's thread see no difference.
 */
#ifndef SHOAL_WORKER_ENGINE_LINKS_PULLS_H
#define SHOAL_WORKER_ENGINE_LINKS_PULLS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "fabric/fabric.h"
#include "net/link/link.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/engine.h"

/* The replica's own tier below its pool (tier.h), as if it were a sibling: each stage gets its layers from its own. */
#define PULLS_TIER "tier"

enum { PULLS_SIBLINGS_MAX = 64, PULLS_STAGES_MAX = 16, PULLS_NAME_MAX = 128, PULLS_TOKEN_BYTES = 32 };
enum { PULLS_NICE = 4 }; /* of the link thread, above that of who calls pulls_start: an engine's thread */

struct pulls;
struct tier;

struct pulls_config {
    const char *host;                 /* where the link listens */
    uint16_t port;                    /* 0: a free one */
    const char *devices;              /* that `host` may be an address of (link.h); NULL: any */
    const char *fabric_devices;       /* fabric.h; NULL: TCP only */
    bool plain;                       /* link.h */
    uint8_t token[PULLS_TOKEN_BYTES]; /* the replica's session token in this epoch */
    uint64_t epoch, incarnation;
    const char *replica;
    unsigned stage, stages;        /* of the replica; stages 0: 1 */
    void (*notify)(void *context); /* a result can be received; any thread, must not call back */
    /* With several stages. The head's: from the engine's thread, to pulls_obey of that stage, in order with plans. */
    void (*order)(void *context, unsigned stage, struct bytes note);
    /* The others': from any thread, to the head's pulls_hear. */
    void (*report)(void *context, struct bytes note);
    void *context;
};

/* What there is to lend, and to fetch into. */
struct pulls_memory {
    const struct kvpool *pool; /* of this stage */
    const struct model_desc
        *desc;         /* says which layers stages have; NULL: all siblings have one stage, and so have we */
    uint8_t salt[32];  /* the engines' cache salt: blocks of another are other blocks */
    struct tier *tier; /* NULL: there is none */
};

struct pulls_stage {
    char host[64]; /* numeric */
    uint16_t port;
    uint64_t incarnation;
};

struct pulls_sibling {
    char replica[PULLS_NAME_MAX + 1];
    uint64_t epoch;
    uint8_t token[PULLS_TOKEN_BYTES];
    unsigned stages_count;
    struct pulls_stage stages[PULLS_STAGES_MAX];
};

enum pulls_result_kind { PULLS_PULLED, PULLS_PIN, PULLS_UNPIN };

struct pulls_result {
    struct pulls_result *next;
    enum pulls_result_kind kind;
    uint64_t id;           /* PULLED: the stream's handle; PIN, UNPIN: whose, for pulls_pinned */
    bool is_damaged;       /* UNPIN: one of them no longer matches its seal */
    uint32_t good;         /* PULLED: leading blocks that are what they should be */
    uint32_t count;        /* PIN: hashes; UNPIN: blocks */
    uint32_t *blocks;      /* UNPIN; freed with the result */
    uint8_t (*hashes)[16]; /* PIN; freed with the result */
};
void pulls_result_free(struct pulls_result *result);

/* What happened since the start; any thread may read them. */
struct pulls_counters {
    _Atomic uint64_t lends; /* under way; the head's: of all stages */
    _Atomic uint64_t pulled_blocks, pulls, damaged_blocks, lent_blocks, refused;
    _Atomic uint64_t fabric_bytes; /* of good blocks that this stage read over the fabric */
};

/* Listens; nobody is answered before pulls_start. */
MUST_CHECK enum status pulls_open(const struct pulls_config *config, struct pulls **out, struct error *error);
MUST_CHECK enum status pulls_start(struct pulls *pulls, const struct pulls_memory *memory, struct error *error);
/* Ends the thread and the link: nobody touches the pool behind it. Everything but pulls_close does nothing then. */
void pulls_stop(struct pulls *pulls);
/* Ends all. Pulls under way and pins are forgotten: the engine must not be used after it. */
void pulls_close(struct pulls *pulls);
uint16_t pulls_port(const struct pulls *pulls);
const struct pulls_counters *pulls_counters(const struct pulls *pulls);

struct pulls_path {
    char replica[PULLS_NAME_MAX + 1];
    unsigned stage;
    struct fabric_path path;
};
/* Any thread: how blocks come from each sibling's stages that are connected; none without a fabric. The count. */
size_t pulls_paths(struct pulls *pulls, struct pulls_path *out, size_t out_count);

/* Any thread: who is there now; copies. A sibling that changed its incarnation or address is a new one. */
void pulls_set_siblings(struct pulls *pulls, const struct pulls_sibling *list, size_t count);

/* The engine's thread; of several stages, the head's. */
/* False: nobody of that name is known. Else what the link to it has shown. */
bool pulls_knows(struct pulls *pulls, const char *replica, struct pull_link *link);
/* Fetches the blocks of hashes[first … first + count) into blocks[0 … count). A result PULLED will come. */
void pulls_begin(struct pulls *pulls, uint64_t handle, const char *replica, const uint8_t (*hashes)[16], uint32_t first,
                 uint32_t count, const uint32_t *blocks);
void pulls_cancel(struct pulls *pulls, uint64_t handle); /* unknown: ignored; the result still comes */
/* How long the engine's last step took. An owner answers between two of its own, which are hardly shorter: questions
 * have three such steps of time, where that is more than usual. An offer stands for at least one. */
void pulls_note_step(struct pulls *pulls, uint64_t step_us);
/* Answers PIN: these blocks, the leading ones of what was asked for, are held, and sealed or expected (kvpool.h). */
void pulls_pinned(struct pulls *pulls, uint64_t id, const uint32_t *blocks, uint32_t count);
struct pulls_result *pulls_receive(struct pulls *pulls); /* NULL: none */

/* The tier's notify: it has results. */
void pulls_hear_tier(struct pulls *pulls);
/* False: the note makes no sense. Another stage's, the thread that takes plans; the head's, any thread. */
MUST_CHECK bool pulls_obey(struct pulls *pulls, struct bytes note);
MUST_CHECK bool pulls_hear(struct pulls *pulls, unsigned stage, struct bytes note);

#endif
