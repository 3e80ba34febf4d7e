/* grammar/schema_tools: calls of tools, in the form that a model was trained to write, as builder nodes.
 *
 * The source is JSON, made by the router (and carried by SUBMIT, so that an engine needs no template):
 *   {"form": "hermes" | "mistral" | "llama3", "tools": [{"name", "schema", "strict"}…], "many": bool, "behind": bool,
 *    "open": id, "close": id}
 * or {"calls": such a source, "or": {"kind", "source"}}: calls, or an output of another grammar_kind, whose source is a
 * text or the JSON itself.
 * many: one call or more, else exactly one. behind: the form's opening was written already, the output begins behind
 * it. open, close: the special tokens that the opening and closing tags are in this vocabulary; absent: they are text.
 *
 *   hermes   <tool_call>⏎{"name": "f", "arguments": {…}}⏎</tool_call>, further ones on lines of their own
 *   mistral  [TOOL_CALLS][{"name": "f", "arguments": {…}}, …]
 *   llama3   {"name": "f", "parameters": {…}}, further ones behind "; "
 *
 * Any other form is spelled out: "form": {"trigger", "first", "named", "end", "next", "close"}, with {"quote"} or {"key",
 * "text_value", "json_value", "value_end"} where arguments are not JSON (text/chat/toolcall_format.h explains them), and
 * "marks": [{"text", "id"}…] for the parts of these texts that are special tokens. In the texts `~` is an optional space,
 * `^` an optional line break and `#` a number. Where the model opens each part of its answer itself, "think" and
 * "think_end" enclose thoughts that may come first, and "answer" precedes the other output; "form": "none" leaves only that.
 * "gap" follows the thoughts, or starts the output if there is no "think_end".
 * Calls follow "address", a tool's name and "addressed", if the source has these.
 *
 * Arguments are an object, also where the schema doesn't say so; a tool without one takes any. strict: what its schema
 * says and can't be enforced is refused. Pure; bounded as grammar/schema/schema is. */
#ifndef SHOAL_GRAMMAR_SCHEMA_TOOLS_H
#define SHOAL_GRAMMAR_SCHEMA_TOOLS_H

#include "grammar/schema/schema.h"

enum { SCHEMA_TOOLS_CALLS_MAX = 128 }; /* in one output, as text/chat/toolcall reads them */

/* Root node of the outputs; 0 after a failure, which builder_status tells. */
uint32_t schema_tools_build(struct builder *builder, struct bytes source, const struct grammar_options *options);

#endif
