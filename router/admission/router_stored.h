/* router/admission/router_stored: the jobs that load and save stored responses (batches/store_job.h), and their expiry.
 *
 * A request waits for the responses that it refers to before it enters the gates. Its own response is saved before its client hears
 * the end, so that the next request finds it on any router. If saving fails or takes too long, the client still gets the response,
 * which then says that it is not stored.
 *
 * Expired responses are deleted every hour. When a view shortens a tenant's time, they are deleted before its next job, so that
 * a longer time can't bring them back. When a view removes a tenant, its responses, files and batches are deleted. Neither holds for
 * the first view of a new incarnation: what that lacks was undone by a restore, and no operator has asked for it. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_STORED_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_STORED_H

#include "router/batches/store_job.h"
#include "router/core/router_internal.h"

enum { STORED_WAIT_S = 10 };

/* Called when a request's wait is over. The request is still marked as working, and may have ended meanwhile. `loaded` is what it
 * asked stored_load for; `error` is NULL if the job succeeded. */
typedef void stored_done(struct router *router, uint64_t request, struct bytes loaded,
                         const struct openai_error *error);

void stored_open(struct router *router, stored_done *done);
void stored_close(struct router *router);
/* True: the request waits. */
bool stored_load(struct router *router, struct request *request, struct openai_error *error);
bool stored_save(struct router *router, struct request *request);
void stored_answered(struct router *router, struct store_job *job);
/* The client's error for a job that did not succeed. A failure of the folder is reported to operators, too. */
void stored_explain(struct router *router, const struct store_job *job, struct openai_error *error);
void stored_follow_view(struct router *router);
void stored_tick(struct router *router, uint64_t wall_s, bool awaits_time);
void stored_warn(const struct router *router, char *out, size_t out_size); /* leaves `out` alone if all is well */

#endif
