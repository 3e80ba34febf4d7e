/* router/openai/answer/openai_summary: compaction, by which an agent replaces a long conversation with a summary of it.
 *
 * In every dialect it is the same chat with one more message, in which the user asks for the summary. The tools and all settings
 * of the template stay, so the whole conversation is a cache hit. The answer's text is the summary; its thoughts and calls are
 * dropped. A client discards its conversation for that text, so an empty or unfinished one is reported as a failure. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_SUMMARY_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_SUMMARY_H

#include "router/openai/openai_request.h"

/* Changes request->root, which is a chat with its messages. `instructions` replace shoal's own, unless they are blank. */
void openai_summary_ask(struct openai_request *request, struct bytes instructions);
/* Why the text of an answer that has ended with `finish` can't stand for the conversation; NULL: it can. */
const char *openai_summary_fault(struct bytes text, const char *finish);

#endif
