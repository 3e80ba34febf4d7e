/* markdown: see markdown.h. */
#include "text/chat/markdown.h"

enum { FENCE_MIN = 3 };

static void end_run(struct markdown *at)
{
    const bool is_fence = !at->has_text && at->run >= FENCE_MIN;
    if (at->fence > 0) {
        at->fence = is_fence && at->run >= at->fence && at->run_byte == at->fence_byte ? 0 : at->fence;
    } else if (is_fence) {
        at->fence = at->run;
        at->fence_byte = at->run_byte;
    } else if (at->run_byte == '`' && (at->span == 0 || at->span == at->run)) {
        at->span = at->run - at->span;
        at->span_bytes = 0;
    }
    at->run = 0;
    at->has_text = true;
}

void markdown_push(struct markdown *markdown, struct bytes text)
{
    for (size_t i = 0; i < text.length; i++) {
        const uint8_t byte = text.data[i];
        if (markdown->run > 0 && byte != markdown->run_byte)
            end_run(markdown);
        markdown->column++;
        markdown->span_bytes++;
        if (byte == '`' || byte == '~') {
            markdown->run++;
            markdown->run_byte = byte;
        } else if (byte == '\n') {
            *markdown = (struct markdown){.fence = markdown->fence, .fence_byte = markdown->fence_byte};
        } else {
            markdown->has_text |= !bytes_is_blank(byte);
        }
    }
}
