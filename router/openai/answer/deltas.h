/* router/openai/answer/deltas: a server's chat deltas, put into the order that every dialect can write.
 *
 * Servers' parsers mix their deltas freely. For example, the newline between two calls may come before the last arguments of the first.
 * The parts that come out keep one invariant: a call's arguments directly follow its name, and calls are numbered from 0.
 *
 *   This                          waits until
 *   text or thoughts in a call    the next call begins, or the answer ends
 *   a call's ID or arguments      its name has come
 *   a call                        the arguments of the call before it are a complete JSON value, or the answer ends
 *
 * Nothing else is delayed. A call that ends without arguments gets {}. One without a name is left out, since no client
 * could run it; that is an error only if the answer has no other call. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_DELTAS_H
#define SHOAL_ROUTER_OPENAI_ANSWER_DELTAS_H

#include "base/array.h"
#include "base/json/json.h"
#include "router/openai/answer/openai_parts.h"

enum { DELTAS_CALLS_MAX = 4096, DELTAS_BYTES_MAX = 32 << 20 };

struct deltas_call {
    int64_t index;          /* the server's */
    struct json *id, *name; /* NULL: it has not come */
    struct buf arguments;   /* that wait */
    /* How far its arguments have got: */
    size_t depth;
    bool has_arguments, is_in_string, is_escaped, is_complete;
};

/* Zeroed at first. */
struct deltas {
    ARRAY(struct deltas_call) calls;
    size_t opened;             /* calls that have had their turn; the last of them is open */
    size_t told;               /* those of them that had a name */
    struct buf thoughts, text; /* that wait */
    size_t bytes;              /* of all texts so far */
};

struct deltas_sink {
    void *owner;
    /* `text` is never empty. `id` is the server's for a PART_CALL, or NULL. */
    void (*put)(void *owner, enum part_kind kind, size_t call, struct bytes text, const struct json *id);
};

/* Both return NULL, or why no dialect can carry the answer. `delta` is any JSON value. */
const char *deltas_add(struct deltas *deltas, const struct json *delta, const struct deltas_sink *sink);
/* Puts out whatever waits. is_cut: a limit or a stop string has ended the answer, so its last call may be unfinished. */
const char *deltas_end(struct deltas *deltas, bool is_cut, const struct deltas_sink *sink);
bool deltas_break_off(const struct deltas *deltas); /* inside the last call's arguments */
void deltas_free(struct deltas *deltas);

struct bytes deltas_thoughts(const struct json *delta); /* under either of their names */

#endif
