/* router/openai/openai_tools: what a chat request says about tools: `tools`, `tool_choice`, `parallel_tool_calls`.
 *
 * Checked here once; the template sees the list as the client wrote it, the grammar reads names, schemas and strictness
 * from the struct. Views point into the request's body. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_TOOLS_H
#define SHOAL_ROUTER_OPENAI_OPENAI_TOOLS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"
#include "base/json/json.h"
#include "router/openai/openai_error.h"

enum { OPENAI_AGENT_TOOLS_MAX = 2048, OPENAI_TOOL_NAME_MAX = 128 };

enum openai_tool_choice {
    OPENAI_CHOOSE_NONE,     /* no tools, or none shall be called: the template doesn't see them either */
    OPENAI_CHOOSE_AUTO,     /* the model decides */
    OPENAI_CHOOSE_REQUIRED, /* one call or more */
    OPENAI_CHOOSE_NAMED     /* one call of `named` */
};

struct openai_tool {
    struct bytes name;             /* [A-Za-z0-9_-]{1,128}, each once */
    const struct json *parameters; /* an object: the schema of the arguments; NULL: not given */
    bool strict;
};

struct openai_tools {
    struct json *list; /* those of the body's "tools" that may be called, for the template; NULL: none */
    struct openai_tool *tools;
    size_t count;
    enum openai_tool_choice choice;
    size_t named;       /* NAMED: index into tools */
    bool parallel;      /* more than one call in an answer; true by default */
    struct json *types; /* of the parameters, as text/chat/toolcall.h takes them; NULL: not needed */
};

/* Reads the three members of the body, each absent or null or checked. False: *error is the client's answer. Free the
 * struct in any case. */
bool openai_tools_read(struct openai_tools *tools, const struct json *body, size_t count_max,
                       struct openai_error *error);
/* Sets `types`, unless a stream's record has done so. */
void openai_tools_find_types(struct openai_tools *tools);
void openai_tools_free(struct openai_tools *tools);

#endif
