/* worker/proxy/spelling: a passed JSON body (proto/passed.h), as this server takes it.
 *
 * The server's kind spells the options. The rest is never parsed, since a tree of 64 MiB would keep the proxy from reporting for seconds.
 * It is copied, with these changes:
 *
 *   The body has            and the server (chat_probes.h)   Then
 *   developers' messages    takes that role                  they get it back
 *   later system messages   refuses, drops or moves them     they become the user's, which keeps the prompt's beginning cached
 *                           also wants strict turns          they join the first system message, as those at the start always do
 *   switches for thinking   takes no template variables      they are left out
 *   an effort, no thinking  calls that a conflict            the effort is left out
 *
 * Pure. */
#ifndef SHOAL_WORKER_PROXY_SPELLING_H
#define SHOAL_WORKER_PROXY_SPELLING_H

#include "base/json/writer.h"
#include "worker/kinds/kind.h"

/* The body's first line as an object, which the caller frees; NULL: it is not one. */
struct json *spelling_options(struct bytes body, struct bytes *rest);
/* STATUS_UNSUPPORTED: it has an option that the server would ignore in silence. */
MUST_CHECK enum status spelling_check(const struct kind *kind, struct bytes body, struct error *error);
/* Adds the members of a body that has passed the check, and closes the object. `lacks`: enum chat_form.
 * is_in_thoughts: the call resumes an answer there, so thinking is switched on. Otherwise Gemma 4's parser would miss later calls. */
void spelling_write(const struct kind *kind, unsigned lacks, bool is_in_thoughts, struct bytes body,
                    struct json_writer *json);

#endif
