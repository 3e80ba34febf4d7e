/* text/chat/marks: the control tokens that a vocabulary has for the formats of tool calls and reasoning.
 *
 * An answer's text normally leaves control tokens out. Those that its formats are written with must reach the parsers,
 * and a grammar must name them by id. The same token can end a turn in another model, so only the formats in use count.
 * Made once per model, then immutable. */
#ifndef SHOAL_TEXT_CHAT_MARKS_H
#define SHOAL_TEXT_CHAT_MARKS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "text/chat/reasoning.h"
#include "text/chat/toolcall_format.h"
#include "text/tokenizer/tokenizer.h"

struct marks {
    struct mark {
        const char *text;
        uint32_t id;
        enum toolcall_format calls; /* the format that has it: one of the two is NONE */
        enum reasoning_format thinking;
    } list[TOOLCALL_FORMAT_COUNT * TOOLCALL_MARKS_MAX + REASONING_FORMAT_COUNT * REASONING_MARKS_MAX];
    size_t count;
};

void marks_init(struct marks *marks, const struct tokenizer *tokenizer);
/* Does one of the two formats have this mark? */
bool mark_is_of(const struct mark *mark, enum toolcall_format calls, enum reasoning_format thinking);
/* Does one of them have a mark with this id? */
bool marks_have(const struct marks *marks, uint32_t id, enum toolcall_format calls, enum reasoning_format thinking);

#endif
