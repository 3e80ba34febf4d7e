/* worker/agent/shell/launch: `shoal-worker launch N COMMAND…`: the N ranks of a job as processes, each with the
 * variables by which Open MPI's ranks know their number. It listens nowhere, as the ranks never ask it anything. */
#ifndef SHOAL_WORKER_AGENT_SHELL_LAUNCH_H
#define SHOAL_WORKER_AGENT_SHELL_LAUNCH_H

/* Takes main's arguments and returns its exit status: that of the first rank that failed (128 + its signal), or 0 when
 * all are over. When one fails, the others get SIGTERM, and SIGKILL a second later. One that is killed is logged with
 * its number, and half a second passes before the others' SIGTERM, in which they and the agent see which rank it was.
 * SIGTERM, SIGINT and SIGHUP go to each rank. To be called before there are threads. */
int launch(int argc, char **argv);

#endif
