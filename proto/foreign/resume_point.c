/* proto/foreign/resume_point.c: see resume_point.h. */
#include "proto/foreign/resume_point.h"

#include <ctype.h>
#include <string.h>

#include "base/check.h"

static void add_text(struct resume_point *point, struct bytes text, bool is_thought)
{
    if (text.length == 0) {
        return;
    }
    const size_t added = MIN_OF(text.length, sizeof(point->tail));
    const size_t kept = is_thought == point->is_thought ? MIN_OF(point->tail_length, sizeof(point->tail) - added) : 0;
    memmove(point->tail, point->tail + point->tail_length - kept, kept);
    memcpy(point->tail + kept, text.data + text.length - added, added);
    point->tail_length = kept + added;
    point->is_thought = is_thought;
    point->tokens = point->ids.count;
}

struct resume_point resume_point_of(const struct proto_submit *submit)
{
    struct resume_point point = {0};
    for (size_t i = 0; i < submit->answer_ids_count; i++) {
        *ARRAY_PUSH(&point.ids) = submit->answer_ids[i];
    }
    add_text(&point, submit->answer_tail, submit->ends_in_thought);
    return point;
}

void resume_point_note(struct resume_point *point, const struct json *choice)
{
    const struct json *delta = json_get(choice, "delta");
    const struct json *ids = json_get(choice, "token_ids");
    const struct bytes thoughts = json_string(json_get(delta, "reasoning"));
    const struct bytes text = json_string(json_get(delta, "content"));
    point->is_lost |=
        json_count(json_get(delta, "tool_calls")) > 0 || json_text(json_get(choice, "finish_reason")) != NULL;
    point->is_lost |= thoughts.length + text.length > 0 && json_kind(ids) != JSON_ARRAY;
    point->is_lost |= point->ids.count + json_count(ids) > RESUME_POINT_IDS_MAX;
    if (point->is_lost) {
        return;
    }
    point->ids.count = MIN_OF(point->ids.count, (size_t)json_integer(json_get(choice, RESUME_POINT_KEPT), -1));
    point->proven_parts |= (unsigned)json_integer(json_get(choice, RESUME_POINT_PARTS), 0);
    point->tokens = MIN_OF(point->tokens, point->ids.count);
    for (size_t i = 0; i < json_count(ids); i++) {
        *ARRAY_PUSH(&point->ids) = (uint32_t)json_integer(json_at(ids, i), 0);
    }
    add_text(point, thoughts, true);
    add_text(point, text, false);
}

void resume_point_free(struct resume_point *point)
{
    ARRAY_FREE(&point->ids);
}

enum resume_part resume_point_part(const struct resume_point *point)
{
    return point->is_thought ? RESUME_IN_THOUGHTS : RESUME_IN_TEXT;
}

bool resume_point_exists(const struct resume_point *point)
{
    return !point->is_lost && point->tokens > 0 && (point->proven_parts & resume_point_part(point)) != 0;
}

bool resume_point_is_safe(const struct resume_point *point)
{
    if (!resume_point_exists(point) || point->tokens < point->ids.count) {
        return false;
    }
    return resume_point_is_in_word(point->tail[point->tail_length - 1]);
}

bool resume_point_is_in_word(uint8_t byte)
{
    return isalnum(byte) || !isascii(byte);
}
