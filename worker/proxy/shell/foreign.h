/* worker/proxy/shell/foreign: the second runner: another project's inference server computes.
 *
 *   OPENING ──vocabulary──▶ RUNNING ──stop──▶ STOPPING ──it exited──▶ OVER        reports ENDED
 *      └───────────────────────┴──── it exited, hangs or is unusable ──▶ OVER        reports FAILED
 *
 * worker/proxy decides; this file gives it a process, connections and a clock, all on the loop's thread. The
 * server listens on a Unix socket in the job's folder or on loopback with a key, and its output goes to our log.
 *
 * With --url the server is not our child: others run it (foreign_remote), and the engine fails when it can't be reached.
 *
 * With --stages each stage has a child, and these find each other at the first stage's link. A stage stays OPENING until all
 * have announced their links, so that no server waits for a node that still fetches files. Only the first has a proxy. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_H

#include "worker/shell/shell.h"

enum { FOREIGN_STALL_S_DEFAULT = 60 };

/* Starts shell->runner for shell->kind. What goes wrong is reported. runner_join may be called at any time. */
void foreign_start(struct shell *shell);
/* Where the replica's stages are, as far as that is known: port 0 is not. */
void foreign_meet(struct shell *shell, const struct chain_stage *stages, size_t count);

#endif
