/* marks: see marks.h. */
#include "text/chat/marks.h"

static void add(struct marks *marks, const struct tokenizer *tokenizer, struct mark mark)
{
    const int32_t id = mark.text != NULL ? tokenizer_find(tokenizer, mark.text) : -1;
    if (id >= 0 && tokenizer_is_control(tokenizer, (uint32_t)id)) {
        mark.id = (uint32_t)id;
        marks->list[marks->count++] = mark;
    }
}

void marks_init(struct marks *marks, const struct tokenizer *tokenizer)
{
    marks->count = 0;
    for (enum toolcall_format format = 0; format < TOOLCALL_FORMAT_COUNT; format++)
        for (size_t i = 0; i < TOOLCALL_MARKS_MAX; i++)
            add(marks, tokenizer, (struct mark){.text = toolcall_syntax(format)->marks[i], .calls = format});
    for (enum reasoning_format format = 0; format < REASONING_FORMAT_COUNT; format++)
        for (size_t i = 0; i < REASONING_MARKS_MAX; i++)
            add(marks, tokenizer, (struct mark){.text = reasoning_syntax(format)->marks[i], .thinking = format});
}

bool mark_is_of(const struct mark *mark, enum toolcall_format calls, enum reasoning_format thinking)
{
    return mark->calls != TOOLCALL_NONE ? mark->calls == calls : mark->thinking == thinking;
}

bool marks_have(const struct marks *marks, uint32_t id, enum toolcall_format calls, enum reasoning_format thinking)
{
    for (size_t i = 0; i < marks->count; i++)
        if (marks->list[i].id == id && mark_is_of(&marks->list[i], calls, thinking))
            return true;
    return false;
}
