/* crew: the ranks of one stage when each is a process of its own: how they meet, and how they notice a loss.
 *
 *   rank 0   offer: all have come, of one kind ──▶ opens its decoder ──▶ ready: all have answered alike ──▶ runs
 *   others   take: setup, the mapping's file   ──▶ open theirs       ──▶ done                           ──▶ follow
 *
 * What carries the words fills the table (worker/shell's crew_link, over a unix socket); plans, slices and
 * progress are in the mapping (group_shm.h). From ready and done until leave, a rank that is gone or stopped aborts the
 * mapping for all, and `failure` says who it was. One lost rank is the end of the group. Calls come from one thread. */
#ifndef SHOAL_WORKER_ENGINE_CREW_H
#define SHOAL_WORKER_ENGINE_CREW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "worker/engine/compute/decoder/decoder.h"

struct crew;

/* Rank 0's word: the others have nothing to choose. */
struct crew_setup {
    uint32_t blocks, slots, tokens_max, blocks_per_slot_max, kv_type;
    uint32_t pool_shared;   /* 1: the KV pool's memory file comes, too */
    uint32_t windows_apart; /* as in struct decoder_config */
    uint32_t unused;
    uint64_t mapping_bytes;
};

/* What a rank is; they must all be the same. */
struct crew_answer {
    uint64_t class_id;       /* numerics */
    uint8_t layout_hash[32]; /* decoder_info */
    char kernels[16];        /* they read what the others quantise */
};

struct crew_ops {
    /* Rank 0. A rank of another build, model or topology is refused by name (CONFLICT), and told so. */
    enum status (*offer)(struct crew *crew, const uint8_t model_hash[32], const struct crew_setup *setup, int file,
                         int pool_file, struct error *error);
    enum status (*ready)(struct crew *crew, const struct crew_answer *own, void *mapping, struct error *error);
    /* The others. *file and *pool_file (0: none) are the caller's then. */
    enum status (*take)(struct crew *crew, const uint8_t model_hash[32], struct crew_setup *out, int *file,
                        int *pool_file, struct error *error);
    enum status (*done)(struct crew *crew, const struct crew_answer *own, void *mapping, struct error *error);
    /* All: nobody is watched any more; the mapping may go. Harmless before ready and done. */
    void (*leave)(struct crew *crew);
    /* Who was lost; OK: nobody. After an abort, waits a moment for the reason. */
    enum status (*failure)(struct crew *crew, struct error *error);
};

struct crew {
    const struct crew_ops *ops;
    unsigned rank, ranks;
    unsigned stage, stages;
};

/* Threads of one rank: as configured, or its share of the cores. */
unsigned crew_threads(const struct crew *crew, unsigned configured);
/* There is a core for every thread of all ranks: waits may spin. */
bool crew_may_spin(const struct crew *crew, unsigned configured);
/* Rank 0's: a memory file whose size is final. */
MUST_CHECK enum status crew_make_mapping(size_t bytes, int *file, void **mapping, struct error *error);

/* A rank other than 0. `config` has what the setup doesn't say; its description isn't needed behind crew_join. */
struct crew_member;
MUST_CHECK enum status crew_join(struct crew *crew, const struct decoder_config *config, struct crew_member **out,
                                 struct error *error);
/* Executes plans until rank 0 ends the group (OK) or it is lost. */
MUST_CHECK enum status crew_follow(struct crew_member *member, struct error *error);
void crew_member_close(struct crew_member *member);

#endif
