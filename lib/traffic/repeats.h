/* traffic/repeats: what each recorded request repeats of earlier ones, and which requests are turns of one conversation.
 *
 * Hashes show only whole blocks of 512 tokens. A request is taken for another's next turn if it begins with all of that one's blocks, is
 * longer, and came after its answer. A block at which unrelated prompts end, as a system prompt's last one, links nothing. Pure. */
#ifndef SHOAL_TRAFFIC_REPEATS_H
#define SHOAL_TRAFFIC_REPEATS_H

#include "proto/proto.h"

enum { REPEATS_BLOCK_TOKENS = 512 };

/* A content is a block with all before it. Contents are numbered from 0, in the order in which they first came. */
struct repeat {
    uint32_t *contents; /* of its whole blocks */
    uint32_t blocks;
    uint32_t tokens;   /* that an earlier prompt had, too */
    uint32_t follower; /* the index of its next turn; 0: none */
};

struct repeats {
    struct repeat *of;  /* each request */
    uint32_t *contents; /* of all of them */
    uint32_t contents_count;
};

/* Of shapes in the order of their arrival. */
struct repeats repeats_find(const struct proto_shape *shapes, size_t count);
void repeats_free(struct repeats *repeats);

#endif
