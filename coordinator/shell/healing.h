/* coordinator/shell/healing: takes another coordinator's state in place of our own. */
#ifndef SHOAL_COORDINATOR_SHELL_HEALING_H
#define SHOAL_COORDINATOR_SHELL_HEALING_H

#include "proto/proto.h"

struct member;
struct shell;

struct healing {
    const struct member *healer; /* who was asked for its state; NULL: nobody */
    struct buf state;            /* what came of it so far */
    size_t seen_bytes;           /* of it, when it was last missed */
};

void shell_ask_state(struct shell *shell, size_t position); /* in `peers` */
void shell_send_state(struct shell *shell, const struct member *to);
void shell_take_state(struct shell *shell, const struct member *from, const struct proto_state_part *part);

#endif
