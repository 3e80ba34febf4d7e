/* coordinator/shell/usage_files: the files of usage, and what coordinators give each other of them. */
#ifndef SHOAL_COORDINATOR_SHELL_USAGE_FILES_H
#define SHOAL_COORDINATOR_SHELL_USAGE_FILES_H

#include "proto/proto.h"

struct member;
struct shell;

struct usage_files {
    size_t peer; /* who was last asked for a missing part */
    uint64_t asked_us, written_us, closed_us, complained_us;
    bool stepped;
};

MUST_CHECK enum status shell_open_usage(struct shell *shell, struct error *error);
void shell_step_usage(struct shell *shell);
void shell_take_closed(struct shell *shell); /* after each command */
bool shell_sync_usage(struct shell *shell);  /* before a snapshot; false: not now */
void shell_send_segment(struct shell *shell, const struct member *to, const struct proto_segment_ask *ask);
void shell_take_segment(struct shell *shell, const struct member *from, const struct proto_segment_part *part);

#endif
