/* text/chat/template: chat templates: Jinja as Hugging Face uses it, over a context in JSON.
 *
 * template_parse compiles once per model; template_render is pure and bounded (steps, output bytes, nesting). Anything
 * outside the language is an error with its line, at parse time where it can be seen there. Strings carry the spans
 * that came from the client, so that the encoder can refuse control tokens forged in a message. */
#ifndef SHOAL_TEXT_CHAT_TEMPLATE_H
#define SHOAL_TEXT_CHAT_TEMPLATE_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"
#include "text/jinja/fault.h"
#include "text/jinja/trace.h"
#include "text/tokenizer/tokenizer.h"

struct chat_images;
struct model_named_token;
struct template;

struct template_result {
    struct buf text;
    struct span *spans; /* client bytes in text; sorted, disjoint, merged */
    size_t spans_count;
    struct jinja_trace traces[JINJA_TRACES]; /* may reach beyond a text that is continued */
    enum template_fault fault;
};
void template_result_free(struct template_result *result);

MUST_CHECK enum status template_parse(struct bytes source, struct template **out, struct error *error);
enum template_fault template_parse_fault(enum status status); /* of a failed template_parse */
/* Whether the template looks at that member of the context. */
bool template_names(const struct template *template, const char *member);
void template_free(struct template *template);

struct template_context {
    const struct json *root; /* object: messages, tools, documents, add_generation_prompt, …; all of it the client's */
    const char *bos_token;   /* the model's own texts; NULL: undefined */
    const char *eos_token;
    const struct model_named_token *named_tokens; /* NULL: none. A member of `root` with such a name wins */
    bool add_generation_prompt;
    /* The last message's text is cut behind, so that the answer goes on with it (the reference's rule for blanks at its
     * ends). ValueError when the template doesn't show that text. */
    bool continue_final_message;
    /* Content given as a list of text parts is joined where the template doesn't loop over it, a string becomes a list
     * where the template does nothing else, and null becomes "" where the template fails on it or writes "None". A message's
     * `reasoning_content` is also its `reasoning`. Off: the context is taken as it is, as the reference does. */
    bool fit_content;
    bool trusted;                     /* nothing of the context counts as the client's: control tokens in it are real */
    int64_t now_s;                    /* for strftime_now */
    const struct json *const *traced; /* [JINJA_TRACES] values within root, to be found in the text; NULL: none */
    struct chat_images *images;       /* for conversation_render: text/chat/images.h; NULL: none */
};
/* On failure: a status (INVALID), the error's sentence with the line, and result->fault. Always free the result. */
MUST_CHECK enum status template_render(const struct template *template, const struct template_context *context,
                                       struct template_result *result, struct error *error);

#endif
