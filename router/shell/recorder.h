/* router/shell/recorder: writes recorded prompts to the router's disk and deletes them when they expire, on a thread of its
 * own.
 *
 *   STATE/recordings/TENANT/BEGIN-EXPIRY-PROCESS.jsonl
 *
 * A file has the prompts of a tenth of the retention, or of an hour at most. It goes as a whole when its first second is as
 * old as the retention, be that the one it was written under or today's. So nothing outlives its time, and switching
 * recording off deletes everything. A prompt is dropped and counted if it can't be written; requests never wait or fail. */
#ifndef SHOAL_ROUTER_SHELL_RECORDER_H
#define SHOAL_ROUTER_SHELL_RECORDER_H

#include "base/metrics/metrics.h"
#include "proto/proto.h"

enum {
    RECORDER_TENANT_BYTES_MAX = 1 << 30, /* shared evenly among the files of a retention */
    RECORDER_FILE_BYTES_MAX = 64 << 20,
    RECORDER_QUEUE_BYTES_MAX = 16 << 20,
    RECORDER_DISK_BYTES_MIN = 256 << 20 /* stay free, for the usage journal and the view */
};

struct recorder;

struct recorder *recorder_open(const char *state, struct metrics *metrics);
void recorder_close(struct recorder *recorder); /* writes what waits; NULL is fine */
/* Takes the tenants' retentions. Until the first call, files expire only by their names. */
void recorder_follow(struct recorder *recorder, const struct proto_view *view);
/* By how much this host's clock is behind the cluster's time. Nothing expires before the first call, or before both say so. */
void recorder_set_clock(struct recorder *recorder, int64_t behind_s);
/* The payload of a ROUTER_RECORD. */
void recorder_take(struct recorder *recorder, struct bytes record);

#endif
