/* text/chat/template_content: message content as a template wants it: a text, or a list of parts.
 *
 * The public API lets a message's content be a string, a list of text parts, or null beside tool calls. Most templates concatenate content and
 * want a string; some loop over it; a few do nothing else. Which one is read off the parsed template. */
#ifndef SHOAL_TEXT_CHAT_TEMPLATE_CONTENT_H
#define SHOAL_TEXT_CHAT_TEMPLATE_CONTENT_H

#include "text/jinja/eval.h"

enum content_form {
    CONTENT_TEXT,   /* parts are joined, a newline between them */
    CONTENT_EITHER, /* it loops over content, and asks what it is: left as it comes */
    CONTENT_PARTS   /* it loops over content without asking: a string becomes one part */
};

enum content_form content_form_of(const struct jinja_template *template);
/* Makes the message's content that form, and null "" if it shall be; message: as made from the request's JSON. */
bool content_fit(struct render *render, enum content_form form, bool fill_null, const struct value *message);

#endif
