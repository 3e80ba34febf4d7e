/* text/chat/markdown: whether a stream of Markdown is inside code, where a tool call is only quoted. Pure. */
#ifndef SHOAL_TEXT_CHAT_MARKDOWN_H
#define SHOAL_TEXT_CHAT_MARKDOWN_H

#include "base/bytes.h"

/* Starts zeroed. A run of backticks or tildes takes effect with the byte after it. */
struct markdown {
    size_t fence;      /* the length of the open code block's fence; 0: no block is open */
    size_t span;       /* likewise for inline code, which ends with its line */
    size_t span_bytes; /* in that code so far */
    size_t column;     /* bytes in this line */
    size_t run;
    uint8_t run_byte, fence_byte;
    bool has_text; /* this line has more than blanks before the run */
};

void markdown_push(struct markdown *markdown, struct bytes text);

#endif
