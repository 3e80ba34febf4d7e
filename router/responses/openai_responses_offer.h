/* router/responses/openai_responses_offer: all tools that a request to /v1/responses offers, as one list of functions.
 *
 * Tools come in `tools` and in items of the input (`additional_tools`, what a `tool_search` has found, …), alone or grouped
 * in namespaces. The model sees a namespace's member as NAMESPACE__NAME; its call goes back to the client with the two
 * names apart. Tools that only their vendor can run are left out and named. Views point into the client's body. Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_OFFER_H
#define SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_OFFER_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json/json.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_ignored.h"
#include "router/responses/openai_responses_tools.h"

struct responses_function {
    struct json *name;                 /* as the model sees it; owned */
    const struct json *entry;          /* the client's definition */
    const struct json *group;          /* the namespace that has it; NULL: none */
    const struct responses_tool *tool; /* NULL: it is a function for the client, too */
};

struct responses_offer {
    struct responses_function *functions; /* [count] */
    size_t count;
};

/* False: *error says why not. Free the offer in any case. */
bool responses_offer_read(struct responses_offer *offer, const struct json *body, struct openai_ignored *ignored,
                          struct openai_error *error);
void responses_offer_free(struct responses_offer *offer); /* of zeroed memory, too */
/* Writes a chat's `tools`, and its `tool_choice` for the client's `choice`. */
bool responses_offer_write(const struct responses_offer *offer, const struct json *choice, struct json *chat,
                           struct openai_error *error);
/* What the model means by the name, which may lack the namespace. NULL: nothing that was offered. */
const struct responses_function *responses_offer_find(const struct responses_offer *offer, struct bytes name);

/* Is it an item of the input that may bring tools? */
bool responses_item_has_tools(const struct json *item);
/* The name that the model sees; `group` is the namespace's name, or no string. */
struct json *responses_function_name(const struct json *group, const struct json *name);
/* Appends the names that the model sees of a list of tools, with commas. */
void responses_write_names(struct buf *out, const struct json *tools);
/* Is it a tool that only its vendor can run, or an item that such a tool has left? */
bool responses_is_hosted(const struct json *object);

#endif
