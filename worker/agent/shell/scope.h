/* worker/agent/shell/scope: every process that descends from an engine, so that a job can be ended whole.
 *
 * vLLM's workers outlive their server and keep its GPU memory, and they overwrite their command line and environment. Two
 * things still tell whose they are: a cgroup, which no process leaves by accident, and the engine's session. The agent makes
 * a cgroup below its own where it may (as root, or with systemd's Delegate=), and always uses the session as well.
 *
 * The scope is a file in the job's folder, so a later agent finds it. It names the boot and the engine's start time, since
 * process ids are used again. A folder without that file has an empty scope. */
#ifndef SHOAL_WORKER_AGENT_SHELL_SCOPE_H
#define SHOAL_WORKER_AGENT_SHELL_SCOPE_H

#include <stddef.h>

#include "base/buf.h"
#include "base/status.h"

#define SCOPE_CGROUPS "/sys/fs/cgroup" /* has the unified hierarchy, itself or as unified/ */

/* `leader` has just been started in a session of its own. Fails only if the file can't be written. */
MUST_CHECK enum status scope_open(const char *job, int leader, const char *cgroups, struct error *error);
/* Sends SIGKILL to all that live, and returns how many that were (those in both cgroup and session count twice). */
size_t scope_kill(const char *job);
/* Calls `visit` once for each. False: there is none. */
bool scope_visit(const char *job, void (*visit)(void *context, int pid), void *context);
/* Notes the shared memory that they have open (segments.h), in case they die before scope_kill. */
void scope_watch(const char *job);
/* Once it is empty. Also removes the shared memory that it left. */
void scope_close(const char *job);

/* Identifies this boot of the machine; empty if it can't be read. The caller frees it. */
struct buf scope_boot_id(void);

#endif
