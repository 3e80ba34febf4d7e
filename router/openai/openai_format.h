/* router/openai/openai_format: what a request says about its answer's form: `response_format`, and beyond the public API the
 * `guided_…` fields and `structured_outputs` of other servers of open models.
 *
 * Checked for their shape here; what they mean is checked when the grammar is compiled (router/openai/bound.h). At most one of
 * them may bind the answer. Views point into the request's body. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_FORMAT_H
#define SHOAL_ROUTER_OPENAI_OPENAI_FORMAT_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/json/json.h"
#include "proto/proto.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_ignored.h"

struct openai_format {
    enum proto_grammar kind;  /* NONE: the answer is free */
    const struct json *value; /* JSON_SCHEMA: the schema; CHOICE: the array; REGEX, EBNF: a string */
    char param[48];           /* the field that said so, for errors */
    bool strict;              /* what the schema says and can't be enforced is an error */
    uint64_t space;           /* grammar_space of SUBMIT */
};

/* Reads the field `name`, which is present and not null. Members that nobody knows go to `ignored`. False: *error is the
 * client's answer. */
bool openai_format_read(struct openai_format *format, const char *name, const struct json *value,
                        struct openai_ignored *ignored, struct openai_error *error);
/* Appends the grammar's source. */
void openai_format_write(const struct openai_format *format, struct buf *out);
/* … as a JSON value: a text, or what it is. */
void openai_format_write_value(const struct openai_format *format, struct buf *out);

#endif
