/* worker/proxy/tokens: the path of a stream whose prompt and answer are token ids.
 *
 * Each call sends all ids so far as its prompt, as after a failover, so the same code makes up for whatever a server lacks:
 *
 *   the call                        is replaced when                       by one that
 *   suppresses the end ids          min_tokens are made                    doesn't
 *   has no grammar, or a loose one  an id doesn't fit the binding          has the grammar of what is left
 *   stopped at an end id            the stream ignores end ids             goes on after it
 *   has dropped ids                 their text doesn't tell which          gets them without streaming
 *   scores the prompt, unstreamed   it has made its one id                 streams the rest
 *
 * An id is handed on only after it was checked against the vocabulary, max_tokens and the binding. The stream ends by the
 * same rules as in our own engine, whether or not the server would go on.
 *
 * Only the first call tells what was cached. If that may come after the last id, the FINISHED result waits for one more event. Pure. */
#ifndef SHOAL_WORKER_PROXY_TOKENS_H
#define SHOAL_WORKER_PROXY_TOKENS_H

#include "worker/proxy/proxy_stream.h"

extern const struct proxy_path tokens_path;

#endif
