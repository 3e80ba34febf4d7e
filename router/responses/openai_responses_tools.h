/* router/responses/openai_responses_tools: tools of /v1/responses that are not functions and run at the client: a shell, patches, a
 * search for more tools, and its own that take a text.
 *
 * A model sees each as a function, and its call becomes the item that the client expects: {"type": "custom_tool_call",
 * "input"} of {"input"}, for instance. Earlier calls and their outputs go the same way back. One table has them all.
 * Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_TOOLS_H
#define SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_TOOLS_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json/json.h"

struct responses_tool {
    const char *type;          /* of the tool, */
    const char *call, *output; /* of the items */
    const char *member;        /* of the call's item, that has what the model wrote */
    const char *id;            /* begins the items' ids */
    const char *name;          /* of the function; NULL: the tool has a name of its own, and takes a text */
    const char *description;   /* likewise */
    const char *schema;
    bool is_described;   /* the client's entry may bring another description and schema */
    const char *members; /* JSON that every call's item has besides, after a comma; NULL: none */
    /* Optional: the arguments as the client takes them, or NULL where they are that already. */
    struct json *(*repair)(const struct json *arguments);
};

/* NULL: it is none of them. */
const struct responses_tool *responses_tool_of_type(const struct json *type);
const struct responses_tool *responses_tool_of_call(const struct json *type);
const struct responses_tool *responses_tool_of_output(const struct json *type);

/* Gives a description and parameters to the function that stands for `entry`, one of the request's tools. */
void responses_tool_describe(const struct responses_tool *tool, const struct json *entry, struct json *function);
/* A call's arguments, as what the item's member has: a text's own bytes, or JSON. */
void responses_tool_write(const struct responses_tool *tool, struct bytes arguments, struct buf *out);
/* … and back, as a text. */
struct json *responses_tool_arguments(const struct responses_tool *tool, const struct json *item);
/* What such a call came to, as a text. */
struct json *responses_tool_result(const struct json *item);

#endif
