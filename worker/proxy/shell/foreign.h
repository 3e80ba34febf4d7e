/* worker/proxy/shell/foreign: the second runner: another project's inference server computes.
 *
 *   OPENING ──vocabulary──▶ RUNNING ──stop──▶ STOPPING ──it exited──▶ OVER        reports ENDED
 *      └───────────────────────┴──── it exited, hangs or is unusable ──▶ OVER        reports FAILED
 *
 * worker/proxy decides; this folder gives it a process, connections and a clock, all on the loop's thread. The
 * server listens on a Unix socket in the job's folder or on loopback with a key, and its output goes to our log.
 *
 * With --url the server is not our child: others run it (foreign_remote), and the engine fails when it can't be reached.
 *
 * With --stages each stage has a child, and these find each other at the first stage's link. A stage stays OPENING until all
 * have announced their links, so that no server waits for a node that still fetches files. Only the first has a proxy. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_H

#include "worker/proxy/proxy_abilities.h"
#include "worker/proxy/shell/foreign_config.h"

enum { FOREIGN_STALL_S_DEFAULT = 60, FOREIGN_HOSTED_STALL_S_DEFAULT = 600 /* a provider may think in silence */ };

extern const struct runner_ops foreign_ops;

/* What goes wrong is reported, and runner_join may be called at any time. With --stages, `link_port` gets this stage's port. */
struct foreign *foreign_start(const struct foreign_config *config, uint16_t *link_port);
/* All stages have announced their links, and this is the first stage's. */
void foreign_meet(struct foreign *foreign, const char *host, uint16_t port);
struct proxy_abilities foreign_abilities(const struct foreign *foreign);
const char *foreign_listed_name(const struct foreign *foreign); /* as in engine_report */

#endif
