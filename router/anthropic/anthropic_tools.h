/* router/anthropic/anthropic_tools: the tools of a /v1/messages request, as a chat's functions.
 *
 * Its own tools have a schema each. Anthropic's that run at the client (a shell, an editor, a memory) come by type alone:
 * what they take is written here. The others run at their vendor, or need more than text: they are left out and named.
 * Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_TOOLS_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_TOOLS_H

#include "router/openai/openai_translate.h"

openai_field_write anthropic_write_tools, anthropic_write_tool_choice;

/* Is it a `tool_addition` or a `tool_removal`? */
bool anthropic_is_tool_change(const struct json *block);
bool anthropic_is_clients_tool(const struct json *tool); /* and not one that the vendor would run */
/* After the fields: the chat's tools become those that the changes in the conversation leave. */
bool anthropic_change_tools(struct openai_request *request, struct json *chat, struct openai_error *error);

#endif
