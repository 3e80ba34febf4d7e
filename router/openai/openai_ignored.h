/* router/openai/openai_ignored: names of parameters that nobody here knows.
 *
 * Clients send what other servers understand: ids of messages, options of Ollama's. Such a member changes nothing, and the
 * answer's header names it (docs/reference/api.md). The names are the client's text: whatever isn't a plain letter of
 * theirs is written as %XX, and beyond a bound they are only counted. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_IGNORED_H
#define SHOAL_ROUTER_OPENAI_OPENAI_IGNORED_H

#include <stddef.h>

#include "base/buf.h"
#include "base/json/json.h"
#include "router/openai/openai_error.h"

enum { OPENAI_IGNORED_BYTES_MAX = 1024 };

struct openai_ignored {
    struct buf names; /* "messages[0].id, num_ctx", ready for a header */
    size_t count, named;
    size_t tolerated; /* so many are not errors, even where fields are strict */
    size_t error_at;  /* where the first that is an error begins in `names` */
};

void openai_ignored_free(struct openai_ignored *ignored);
/* `at` is where the member stands, "" for the body itself. */
void openai_ignore(struct openai_ignored *ignored, const char *at, struct bytes name);
/* The same for what a client can't help sending, or what is only a hint: it is never an error. */
void openai_tolerate(struct openai_ignored *ignored, const char *at, struct bytes name);
/* All members of the object that are not null and not among the `count` known ones. */
void openai_ignore_others(struct openai_ignored *ignored, const char *at, const struct json *object,
                          const char *const *known, size_t count);
/* Where they are an error: that of the first one that is not tolerated. */
bool openai_ignored_refuse(const struct openai_ignored *ignored, struct openai_error *error);
/* The names, and how many more there are. */
void openai_ignored_write(const struct openai_ignored *ignored, struct buf *out);

#endif
