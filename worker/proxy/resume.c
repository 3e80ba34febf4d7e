/* worker/proxy/resume.c: see resume.h. */
#include "worker/proxy/resume.h"

#include <ctype.h>
#include <string.h>

#include "base/check.h"
#include "worker/kinds/parts.h"

enum {
    LAST_TOKENS = 128, /* more than the tail and a group of tokens */
    TEXT_BYTES_MAX = 1 << 20,
    COMPARED_BYTES = 8,
    CHARACTER_BYTES = 4,
    SPECIAL_BYTES_MAX = 64
};

#define REPLACEMENT "\xef\xbf\xbd" /* stands for a part of a character */

static struct bytes after(struct bytes text, size_t length)
{
    return length > 0 ? bytes_of(text.data + length, text.length - length) : text;
}

static struct bytes leading_blanks(struct bytes text)
{
    return bytes_of(text.data, text.length - bytes_trim_start(text, BYTES_BLANKS).length);
}

/* ---- calls */

void resume_begin_call(struct resume *resume)
{
    if (resume->step == RESUME_FOLLOWING || resume->step == RESUME_CHECKING) {
        const struct resume_point point = resume->point;
        resume->point = (struct resume_point){0};
        resume_release(resume);
        *resume = (struct resume){
            .step = RESUME_LOCATING, .point = point, .part = resume_point_part(&point), .kept = point.tokens};
        buf_init(&resume->held, TEXT_BYTES_MAX);
        buf_init(&resume->raw, TEXT_BYTES_MAX);
    }
}

static void write_continuation(const struct resume *resume, struct json_writer *json)
{
    json_add_bool(json, "logprobs", true);
    json_begin_object(json, "kv_transfer_params");
    json_begin_array(json, "prompt_token_ids");
    for (size_t i = 0; i < json_count(resume->prompt); i++) {
        json_add_count(json, NULL, parts_read_count(json_at(resume->prompt, i)));
    }
    for (size_t i = 0; i < resume->kept; i++) {
        json_add_count(json, NULL, resume->point.ids.items[i]);
    }
    json_end(json);
    json_end(json);
}

static size_t first_token(const struct resume *resume)
{
    return resume->point.tokens - MIN_OF(resume->point.tokens, (size_t)LAST_TOKENS);
}

/* max_completion_tokens overrides the body's max_tokens. */
void resume_write(struct resume *resume, uint32_t left, uint32_t context_tokens, struct json_writer *json)
{
    if (resume->step == RESUME_LOCATING) {
        const size_t end = resume->kept - (resume->tail_end > 0);
        parts_write_ids(json, "tokens", resume->point.ids.items + first_token(resume), end - first_token(resume));
        return;
    }
    json_add_bool(json, "return_token_ids", true);
    if (resume->step == RESUME_RENDERING) {
        json_add_count(json, "max_completion_tokens", 1);
    }
    if (resume->step == RESUME_READY) {
        const size_t room =
            context_tokens - MIN_OF(json_count(resume->prompt) + resume->kept, (size_t)context_tokens - 1);
        if (left > 0) {
            json_add_count(json, "max_completion_tokens", MIN_OF((size_t)left, room));
        }
        write_continuation(resume, json);
        resume->step = RESUME_CHECKING;
    }
}

void resume_release(struct resume *resume)
{
    resume_point_free(&resume->point);
    buf_free(&resume->held);
    buf_free(&resume->raw);
    json_free(resume->prompt);
}

/* ---- the place */

/* A stream leaves out special tokens, such as <|sep|> or [SEP], which /detokenize and log-probabilities spell. Returns the length of
 * the one that may begin or end the text; 0: there is none. */
static size_t special_bytes(struct bytes text, bool is_at_end)
{
    const char *own = is_at_end ? ">]" : "<[";
    const char *other = is_at_end ? "<[" : ">]";
    const char *bracket = text.length > 0 ? memchr(own, text.data[is_at_end ? text.length - 1 : 0], 2) : NULL;
    for (size_t length = 2; bracket != NULL && length <= MIN_OF(text.length, (size_t)SPECIAL_BYTES_MAX); length++) {
        if (text.data[is_at_end ? text.length - length : length - 1] == (uint8_t)other[bracket - own]) {
            return length;
        }
    }
    return 0;
}

static bool has_tail_at(const struct resume_point *point, struct bytes text, size_t end)
{
    size_t left = point->tail_length;
    while (left > 0 && end > 0 && end <= text.length) {
        const size_t special = left < point->tail_length ? special_bytes(bytes_of(text.data, end), true) : 0;
        if (text.data[end - 1] == point->tail[left - 1]) {
            left--;
            end--;
        } else if (special > 0) {
            end -= special;
        } else {
            return false;
        }
    }
    /* A short tail is the whole text, so it does not begin inside a word. */
    return left == 0 && (end == 0 || point->tail_length == sizeof(point->tail) || !isalnum(text.data[end - 1]));
}

/* Returns the end of its last occurrence, or 0. */
static size_t find_tail(const struct resume_point *point, struct bytes text)
{
    size_t end = text.length;
    while (end > 0 && !has_tail_at(point, text, end)) {
        end--;
    }
    return end;
}

/* No parser holds anything back after a word. So a stream that was paused there goes on even if its parser has changed earlier text. */
static bool ends_with_last_word(const struct resume_point *point, struct bytes text)
{
    size_t length = 0;
    while (length < point->tail_length && resume_point_is_in_word(point->tail[point->tail_length - 1 - length])) {
        length++;
    }
    length = MIN_OF(length, (size_t)CHARACTER_BYTES);
    return length > 0 && bytes_ends_with(text, bytes_of(point->tail + point->tail_length - length, length));
}

static const char *locate(struct resume *resume, struct bytes text)
{
    const bool is_first = resume->tail_end == 0;
    resume->tail_end = is_first ? find_tail(&resume->point, text) : resume->tail_end;
    if (resume->tail_end == 0) {
        resume->step = RESUME_RENDERING;
        return ends_with_last_word(&resume->point, text) ? NULL : "the end of its text was not found among its tokens";
    }
    if (has_tail_at(&resume->point, text, resume->tail_end)) {
        resume->kept -= !is_first;
        buf_clear(&resume->held);
        buf_append_bytes(&resume->held, after(text, resume->tail_end));
        if (resume->held.length > 0 && resume->kept > first_token(resume) + 1) {
            return NULL;
        }
    }
    resume->step = RESUME_RENDERING;
    return bytes_contains(buf_bytes(&resume->held), REPLACEMENT) ? "its last token ends inside a character" : NULL;
}

const char *resume_prepare(struct resume *resume, const struct json *answer)
{
    if (resume->step == RESUME_LOCATING) {
        return locate(resume, json_string(json_get(answer, "prompt")));
    }
    resume->prompt = json_share(json_get(answer, "prompt_token_ids"));
    resume->step = RESUME_READY;
    return json_at(resume->prompt, 0) != NULL ? NULL : "the server does not tell the prompt's tokens";
}

/* ---- the first output */

/* Ends the choice that begins at `from`, and notes it as routers will. */
static void end_own_choice(struct resume *resume, struct buf *piece, size_t from)
{
    struct json *choice;
    if (json_parse(after(buf_bytes(piece), from), &choice, NULL) == STATUS_OK) {
        resume_point_note(&resume->point, choice);
        json_free(choice);
    }
    buf_append_u8(piece, ',');
}

static const char *member_of(bool is_thought)
{
    return is_thought ? "reasoning" : "content";
}

static void put_back(struct resume *resume, struct bytes text, struct buf *piece)
{
    const size_t from = piece->length;
    struct json_writer json = parts_begin(piece);
    parts_write_ids(&json, "token_ids", NULL, 0);
    json_begin_object(&json, "delta");
    json_add_bytes(&json, member_of(resume->point.is_thought), text);
    json_end(&json);
    json_end(&json);
    end_own_choice(resume, piece, from);
}

/* Takes the special tokens out of the new call's text, unless the stream has them, too. */
static void drop_specials(struct buf *raw, struct bytes said)
{
    size_t kept = 0;
    for (size_t at = 0; at < raw->length;) {
        char special[SPECIAL_BYTES_MAX + 1];
        const size_t length = special_bytes(after(buf_bytes(raw), at), false);
        if (length > 0 &&
            !bytes_contains(said, bytes_to_text(special, sizeof(special), bytes_of(raw->data + at, length)))) {
            at += length;
        } else {
            raw->data[kept++] = raw->data[at++];
        }
    }
    raw->length = kept;
}

/* The output goes on in the same part of the answer. Log-probabilities spell only ASCII reliably. */
static bool goes_on(struct resume *resume, struct bytes said, size_t tokens)
{
    drop_specials(&resume->raw, said);
    const struct bytes raw = buf_bytes(&resume->raw);
    const struct bytes words = bytes_trim_start(said, BYTES_BLANKS);
    const size_t blanks = leading_blanks(raw).length;
    char start[COMPARED_BYTES + 1] = "";
    for (size_t at = 0; at < MIN_OF(words.length, (size_t)COMPARED_BYTES) && isgraph(words.data[at]); at++) {
        start[at] = (char)words.data[at];
    }
    if (words.length > 0) {
        buf_append(&resume->held, raw.data, blanks - MIN_OF(leading_blanks(said).length, blanks));
    }
    return said.length <= raw.length + CHARACTER_BYTES * tokens &&
           bytes_starts_with(after(raw, blanks), bytes_of_text(start));
}

/* The output begins another part, or ends the answer. So its tokens begin with a marker or a stop token, and not with a word. */
static bool moves_on(struct resume *resume, const struct json *choice, struct bytes other)
{
    const struct bytes raw = bytes_trim_start(buf_bytes(&resume->raw), BYTES_BLANKS);
    const struct bytes words = bytes_trim_start(other, BYTES_BLANKS);
    if (resume->point.is_thought) {
        resume->held.length = bytes_trim_end(buf_bytes(&resume->held), BYTES_BLANKS).length;
    } else if (json_count(json_get(json_get(choice, "delta"), "tool_calls")) > 0) {
        buf_append_bytes(&resume->held, leading_blanks(buf_bytes(&resume->raw)));
    }
    if (words.length > 0 &&
        bytes_starts_with(raw, bytes_of(words.data, MIN_OF(words.length, (size_t)COMPARED_BYTES)))) {
        return false;
    }
    return raw.length == 0 || !isalnum(raw.data[0]) || json_kind(json_get(choice, "stop_reason")) != JSON_NULL;
}

/* The "<" of "a < b" is text. That of "<tool_call>" would be missing from the marker that the new parser sees. */
static bool may_split_marker(const struct resume *resume)
{
    return strpbrk(buf_text(&resume->held), "<[{") != NULL && strspn(buf_text(&resume->raw), " =0123456789") == 0;
}

static bool check(struct resume *resume, const struct json *choice, struct buf *piece)
{
    const struct json *delta = json_get(choice, "delta");
    const struct json *scores = json_get(json_get(choice, "logprobs"), "content");
    const struct bytes same = json_string(json_get(delta, member_of(resume->point.is_thought)));
    const struct bytes other = json_string(json_get(delta, member_of(!resume->point.is_thought)));
    const size_t tokens = resume->point.ids.count + json_count(scores) - MIN_OF(resume->kept, resume->point.ids.count);
    for (size_t i = 0; i < json_count(scores); i++) {
        buf_append_bytes(&resume->raw, json_string(json_get(json_at(scores, i), "token")));
    }
    if (same.length + other.length + json_count(json_get(delta, "tool_calls")) == 0 &&
        json_text(json_get(choice, "finish_reason")) == NULL) {
        return true;
    }
    if (may_split_marker(resume)) {
        return false;
    }
    const bool is_right = same.length > 0 ? goes_on(resume, same, tokens) : moves_on(resume, choice, other);
    resume->step = RESUME_FOLLOWING;
    put_back(resume, buf_bytes(&resume->held), piece);
    return is_right;
}

const char *resume_follow(struct resume *resume, unsigned proven_parts, const struct json *choice, struct buf *piece)
{
    if (!resume->has_event) {
        const size_t from = piece->length;
        buf_printf(piece, "{\"" RESUME_POINT_KEPT "\":%zu,\"" RESUME_POINT_PARTS "\":%u}", resume->kept, proven_parts);
        end_own_choice(resume, piece, from);
        json_free(resume->prompt);
        resume->prompt = NULL;
        resume->has_event = true;
    }
    if (resume->step == RESUME_CHECKING && !check(resume, choice, piece)) {
        return "the server's parser does not go on where it stopped";
    }
    resume_point_note(&resume->point, choice);
    return NULL;
}
