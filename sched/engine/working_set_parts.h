/* working_set_parts: what working_set.c and working_set_room.c share. */
#ifndef SHOAL_SCHED_ENGINE_WORKING_SET_PARTS_H
#define SHOAL_SCHED_ENGINE_WORKING_SET_PARTS_H

#include "sched/engine/working_set.h"

#define USABLE_SHARE 0.8 /* of the cache; the rest keeps conversations that pause for longer */
#define SMALL_TIMES  8.0 /* as large as a small conversation, is the mean one */

struct conversation {
    struct fair_seat seat;
    uint64_t name;
    uint32_t tokens, shared_tokens;
    uint32_t prompt_tokens; /* of its last turn, which `tokens` has with the answer */
    uint32_t due_tokens;    /* of its own, that the running turn should find cached; 0: a miss would prove nothing */
    uint32_t running;       /* turns */
    uint64_t ended_us;
    uint32_t mark[2]; /* as in the report */
    bool has_returned, is_surplus;
    bool needs_room; /* its last turn has made it large, which no router could see */
};

static inline uint32_t own_tokens(const struct conversation *conversation)
{
    return conversation->tokens - conversation->shared_tokens;
}

static inline bool is_small(const struct working_set *set, const struct conversation *conversation)
{
    return own_tokens(conversation) <= set->small_tokens;
}

/* By which a router knows the conversation whose last prompt ended there. */
uint32_t working_set_mark(const struct fair_claim *claim, const uint32_t *ids, size_t end);
/* Reports each holder's room and the surplus conversations. */
void working_set_share(struct working_set *set, double usable_tokens, struct working_set_report *out);

#endif
