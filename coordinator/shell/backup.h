/* coordinator/shell/backup: the leader's state for operators. */
#ifndef SHOAL_COORDINATOR_SHELL_BACKUP_H
#define SHOAL_COORDINATOR_SHELL_BACKUP_H

#include "coordinator/consensus/freeze.h"
#include "proto/proto.h"

struct shell;

/* Zeroed, it holds none. */
struct backup_source {
    struct buf state;                 /* that an operator fetches */
    struct freeze freeze;             /* encodes it, while `state` is empty */
    uint64_t index, wall_s, asked_us; /* 0: none */
    uint64_t channel, request;        /* whose first question it answers */
    uint64_t usage_bytes;
};

void shell_answer_backup(struct shell *shell, uint64_t channel, const struct proto_backup_ask *ask, struct buf *out);
void shell_answer_usage_file(struct shell *shell, const struct proto_usage_file_ask *ask, struct buf *out);
void shell_step_backup(struct shell *shell);
void backup_forget(struct backup_source *backup); /* frees what it holds */

#endif
