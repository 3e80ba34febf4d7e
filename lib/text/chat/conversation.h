/* text/chat/conversation: any conversation that the APIs allow, through any chat template, with none of its texts lost.
 *
 * Templates refuse conversations that their authors didn't think of, or silently leave parts of them out. Once per
 * template, conversation_probe renders sample conversations to find which adaptations (adapt.h) it needs, and makes a
 * short ladder of them:
 *
 *   as it is ─▶ the slight ones that it needs ─▶ all that it needs ─▶ … ─▶ one message of the user's
 *
 * conversation_render takes the first rung on which the template shows everything, so what a template takes as it is
 * stays exactly as the reference renders it, unless the template would move a late system message to the front. That is judged on an outline: the same conversation with a numbered marker
 * for each text. Thus it doesn't matter how a template trims or escapes texts, and the check costs little however long
 * they are. Earlier thoughts don't count, since templates drop them on purpose. Pure; the fit is immutable. */
#ifndef SHOAL_TEXT_CHAT_CONVERSATION_H
#define SHOAL_TEXT_CHAT_CONVERSATION_H

#include <stddef.h>

#include "base/status.h"
#include "text/chat/template.h"
#include "text/chat/toolcall_format.h"

enum { CONVERSATION_RUNGS_MAX = 6 };

struct conversation_fit {
    const struct template *template; /* borrowed */
    enum toolcall_format format;
    unsigned rungs[CONVERSATION_RUNGS_MAX]; /* sets of enum adaptation, each one different */
    size_t rungs_count;
    unsigned efforts;   /* of effort_probe */
    bool needs_outline; /* false: the first rung took every sample, so whatever it renders is taken to be whole */
};

/* `format`: how the model writes calls. */
void conversation_probe(struct conversation_fit *fit, const struct template *template, enum toolcall_format format);
/* As template_render. Where no rung shows everything, the result or the error is that of the first one. A
 * `reasoning_effort` becomes the nearest level (effort.h), and is left out if the template still refuses it. */
MUST_CHECK enum status conversation_render(const struct conversation_fit *fit, const struct template_context *context,
                                           struct template_result *result, struct error *error);

#endif
