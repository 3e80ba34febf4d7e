/* agent_paths: the paths that an engine's links take when it runs with a fabric, kept for status and metrics. */
#ifndef SHOAL_WORKER_AGENT_AGENT_PATHS_H
#define SHOAL_WORKER_AGENT_AGENT_PATHS_H

#include "base/metrics/metrics.h"
#include "proto/proto.h"

enum { AGENT_PATHS_MAX = 65 };

struct agent_path {
    char peer[141], transport[65], why[201];
};

struct agent_paths {
    struct agent_path *list; /* [AGENT_PATHS_MAX]; NULL: there never was one */
    size_t count;
    char summary[401]; /* "2 of 3 links over rc_verbs/mlx5_0:1; TCP to m/4: WHY"; empty: there is none */
};

void agent_paths_take(struct agent_paths *paths, const struct proto_link_path *list, size_t count);
void agent_paths_tell(const struct agent_paths *paths, const char *replica, const char *stage, struct metrics *out);
void agent_paths_free(struct agent_paths *paths);

#endif
