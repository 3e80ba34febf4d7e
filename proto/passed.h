/* proto/passed: requests that a model's server renders and parses itself (`--pass`).
 *
 * A passed request is an ordinary stream with a body. The router rebuilds that from the fields that it has checked, and sends it
 * before the submit as the pieces of an image (proto/image.h). The proxy adds what no client may choose, such as the priority and the
 * cache salt, and posts it to its task's one path. A JSON body has its options in its first line, in vLLM's words;
 * a form begins with its boundary.
 *
 * The stream's ids are stand-ins. The prompt has one for every PASSED_TOKEN_BYTES of its text, so equal beginnings have equal ids, and
 * routing and fairness work unchanged. The answer has one for each token that the server has counted. Bills go by the server's counts.
 *
 * The answer comes in pieces of JSON: for a chat, an array of the server's choices since the last piece; otherwise its whole answer. A probe
 * has no body, and stands for a fixed request of the task. Pure. */
#ifndef SHOAL_PROTO_PASSED_H
#define SHOAL_PROTO_PASSED_H

#include "proto/proto.h"

#define PASSED_WORDS "auto|chat|embeddings|rerank|score|classify|transcription"

/* An option that only the proxy reads: the positions of the system messages that the client sent with the role `developer`. */
#define PASSED_DEVELOPERS "developer_messages"
/* Another: the body is in the server's own API, and its events come back unchanged, as the text of the answer. Its value is the name
 * that they give the model. */
#define PASSED_RELAYED "relayed_as"
/* Another, for a hosted server: the hash of the client's own under its tenant's secret. */
#define PASSED_CACHE_KEY "prompt_cache_key"
/* A provider's final count comes among the choices, as {"count": [input, cached, written, output]}. The input includes the next two. */
#define PASSED_COUNT "count"

enum passed_task {
    PASSED_NONE,
    PASSED_CHAT,
    PASSED_EMBEDDINGS,
    PASSED_RERANK,
    PASSED_SCORE,
    PASSED_CLASSIFY,
    PASSED_TRANSCRIPTION,
    PASSED_TASKS
};

enum {
    PASSED_TOKEN_BYTES = 4,
    PASSED_MINUTE_TOKENS = 1000, /* audio counts as input, in prices, budgets and limits alike */
    PASSED_AUDIO_BYTES_MAX = 25 << 20,
    PASSED_BODY_BYTES_MAX = 64 << 20,
    PASSED_PIECE_BYTES_MAX = 7 << 20
};

#define PASSED_TOO_LARGE STATUS_NO_MEMORY /* the status of a refusal for an answer that fits no piece */
#define PASSED_UNSERVED                                                                                                \
    STATUS_AGAIN /* and of one for a server that has failed at the request, and charges nothing for it */

struct passed_row {
    const char *name;
    const char *engines; /* that have it, as "a|b" */
    const char *path;    /* in the router, and in the server */
    unsigned also;       /* a bit for each other task that its answers can serve */
};
extern const struct passed_row passed_rows[PASSED_TASKS];

enum passed_task passed_task_named(const char *name); /* NULL is fine */
/* What model_passed_task (model/passed.h) takes: a task's name, "auto" if the model's files decide, or "" for the token path. */
const char *passed_setting(const struct proto_view_model *model);
/* Whether its chats are passed to a server that has the parser of that flag, as far as the settings tell. */
bool passed_has_parser(const struct proto_view_model *model, const char *flag);
/* Whether its server can cut thoughts and inputs at a number of tokens. */
bool passed_has_token_limits(const struct proto_view_model *model);

#endif
