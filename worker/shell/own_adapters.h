/* worker/shell/own_adapters: whether all stages of a pipeline have an adapter's files.
 *
 * A stage that a plan tells to load an adapter can't refuse one request: it would end the replica. So the head asks the others
 * before it loads one. Question and answer are notes of the chain, like those of pulls. For the engine's thread. */
#ifndef SHOAL_WORKER_SHELL_OWN_ADAPTERS_H
#define SHOAL_WORKER_SHELL_OWN_ADAPTERS_H

#include "worker/shell/own.h"

/* The head, if the request needs an adapter that is not loaded: waits for the answers, which come after the steps that are under
 * way. STATUS_BUSY: a stage lacks it. */
MUST_CHECK enum status own_adapters_ask(struct own_runner *runner, const struct engine_request *request,
                                        struct error *error);
/* Another stage, and then the head again. False: the note is about something else. */
bool own_adapters_answer(struct own_runner *runner, struct bytes note);
bool own_adapters_hear(struct own_runner *runner, struct bytes note);

/* own.c: sleeps until another stage may have said something, or is lost, and takes that. */
void own_await_notes(struct own_runner *runner);

#endif
