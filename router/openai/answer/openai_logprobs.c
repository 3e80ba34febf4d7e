/* openai_logprobs: see openai_logprobs.h. */
#include "router/openai/answer/openai_logprobs.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "base/utf8.h"

enum { TEXT_BYTES_MAX = 1 << 28 };

void logprobs_init(struct logprobs *logprobs, enum openai_kind kind)
{
    *logprobs = (struct logprobs){.kind = kind};
    buf_init(&logprobs->tokens, TEXT_BYTES_MAX);
    buf_init(&logprobs->values, TEXT_BYTES_MAX);
    buf_init(&logprobs->tops, TEXT_BYTES_MAX);
    buf_init(&logprobs->offsets, TEXT_BYTES_MAX);
}

void logprobs_free(struct logprobs *logprobs)
{
    buf_free(&logprobs->tokens);
    buf_free(&logprobs->values);
    buf_free(&logprobs->tops);
    buf_free(&logprobs->offsets);
}

/* What the token adds to the text. */
static struct bytes text_of(const struct vocab *vocab, uint32_t id)
{
    const struct vocab_token *token = vocab_token(vocab, id);
    return token != NULL ? token->bytes : bytes_of(NULL, 0);
}

static struct bytes name_of(const struct vocab *vocab, uint32_t id)
{
    const struct vocab_token *token = vocab_token(vocab, id);
    return token == NULL || token->bytes.length > 0 ? text_of(vocab, id) : token->piece;
}

static void write_name(struct buf *out, const struct vocab *vocab, bool by_id, uint32_t id)
{
    if (by_id) {
        buf_printf(out, "\"token_id:%" PRIu32 "\"", id);
    } else {
        json_write_string(out, name_of(vocab, id));
    }
}

/* What write_value does, by arithmetic alone, for the usual values. False: this is not one. */
static bool write_usual_value(struct buf *out, float logprob)
{
    const double size = -(double)logprob;
    char text[24];
    uint64_t scale = 10;
    if (!(size > 1e-4 && size < 1e4) || size == floor(size)) {
        return false;
    }
    while ((float)(rint(size * (double)scale) / (double)scale) != -logprob) { /* nine digits always do */
        scale *= 10;
    }
    size_t at = sizeof(text);
    for (uint64_t digits = (uint64_t)rint(size * (double)scale); digits > 0 || scale > 0; digits /= 10, scale /= 10) {
        if (scale == 1) {
            text[--at] = '.';
        }
        text[--at] = (char)('0' + digits % 10);
    }
    text[--at] = '-';
    buf_append(out, text + at, sizeof(text) - at);
    return true;
}

/* The shortest number that is the engine's float again, so equal ones print alike. */
static void write_value(struct buf *out, float logprob)
{
    enum { IMPOSSIBLE = -9999 }; /* as the public API has it; JSON has no infinity */
    char text[32];
    int digits = 1;
    logprob = isnan(logprob) ? -INFINITY : logprob; /* JSON has no NaN either */
    if (write_usual_value(out, logprob)) {
        return;
    }
    do {
        (void)snprintf(text, sizeof(text), "%.*g", digits++, (double)(isinf(logprob) ? IMPOSSIBLE : logprob));
    } while (digits <= 9 && strtof(text, NULL) != logprob && !isinf(logprob));
    buf_append_text(out, isinf(logprob) ? "-9999.0" : text);
}

/* ---- chats: {"token", "logprob", "bytes", "top_logprobs"} */

/* Without the closing brace. */
static void open_entry(struct buf *out, const struct vocab *vocab, bool by_id, const struct logprobs_token *token,
                       size_t i)
{
    const struct bytes text = text_of(vocab, token->ids[i]);
    buf_append_text(out, "{\"token\":");
    write_name(out, vocab, by_id, token->ids[i]);
    buf_append_text(out, ",\"logprob\":");
    write_value(out, token->logprobs[i]);
    buf_append_text(out, ",\"bytes\":[");
    for (size_t at = 0; at < text.length; at++) {
        buf_printf(out, at > 0 ? ",%u" : "%u", text.data[at]);
    }
    buf_append_u8(out, ']');
}

static void add_entry(struct buf *out, const struct vocab *vocab, bool by_id, const struct logprobs_token *token)
{
    open_entry(out, vocab, by_id, token, 0);
    buf_append_text(out, ",\"top_logprobs\":[");
    for (size_t i = 1; i < token->count; i++) {
        buf_append_text(out, i > 1 ? "," : "");
        open_entry(out, vocab, by_id, token, i);
        buf_append_u8(out, '}');
    }
    buf_append_text(out, "]}");
}

/* ---- with ids: {"id", "text", "logprob", "special"} */

static void add_line(struct buf *out, const struct vocab *vocab, uint32_t id, const float *logprob)
{
    const struct vocab_token *token = vocab_token(vocab, id);
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_count(&json, "id", id);
    json_add_bytes(&json, "text", name_of(vocab, id));
    if (logprob != NULL) {
        write_value(json_add_raw(&json, "logprob"), *logprob);
    } else {
        json_add_null(&json, "logprob");
    }
    json_add_bool(&json, "special", token != NULL && token->kind == VOCAB_CONTROL);
    json_end(&json);
    buf_append_u8(out, '\n');
}

void logprobs_write_next(struct logprobs *logprobs, size_t *at, struct buf *out)
{
    CHECK(logprobs->has_ids);
    const char *line = buf_text(&logprobs->tokens) + *at, *end = strchr(line, '\n');
    const struct bytes token = end != NULL ? bytes_of(line, (size_t)(end - line)) : BYTES_LITERAL("null");
    buf_append_bytes(out, token);
    *at += token.length + 1;
    if (end == NULL || --logprobs->count == 0) {
        logprobs_drop(logprobs);
    }
}

/* ---- completions: {"tokens", "token_logprobs", "top_logprobs", "text_offset"} */

static void write_key(struct buf *out, const struct vocab *vocab, bool by_id, uint32_t id)
{
    const struct bytes name = name_of(vocab, id);
    if (by_id || utf8_valid(name)) {
        write_name(out, vocab, by_id, id);
        return;
    }
    buf_append_text(out, "\"bytes:");
    for (size_t i = 0; i < name.length; i++) {
        buf_printf(out, "\\\\x%02x", name.data[i]);
    }
    buf_append_u8(out, '"');
}

/* The likeliest ones, and the drawn one always. */
static void write_tops(struct buf *out, const struct vocab *vocab, bool by_id, const struct logprobs_token *token)
{
    bool has_drawn = token->count == 1;
    buf_append_u8(out, '{');
    for (size_t i = 1; i < token->count; i++) {
        has_drawn = has_drawn || token->ids[i] == token->ids[0];
    }
    for (size_t i = has_drawn ? 1 : 0; i < token->count; i++) {
        buf_append_text(out, i > (has_drawn ? 1U : 0U) ? "," : "");
        write_key(out, vocab, by_id, token->ids[i]);
        buf_append_u8(out, ':');
        write_value(out, token->logprobs[i]);
    }
    buf_append_u8(out, '}');
}

/* Characters as clients count them: of a text that is cut within one, its first byte. */
static uint64_t characters(struct bytes text)
{
    uint64_t count = 0;
    for (size_t i = 0; i < text.length; i++) {
        count += (text.data[i] & 0xc0) != 0x80;
    }
    return count;
}

void logprobs_add_first(struct logprobs *logprobs, const struct vocab *vocab, uint32_t id)
{
    CHECK(logprobs->kind == OPENAI_COMPLETION && logprobs->count == 0);
    logprobs->count = 1;
    if (logprobs->has_ids) {
        add_line(&logprobs->tokens, vocab, id, NULL);
        return;
    }
    write_key(&logprobs->tokens, vocab, logprobs->names_by_id, id);
    buf_append_text(&logprobs->values, "null");
    buf_append_text(&logprobs->tops, "null");
    buf_append_text(&logprobs->offsets, "0");
    logprobs->offset = characters(text_of(vocab, id));
}

void logprobs_add(struct logprobs *logprobs, const struct vocab *vocab, const struct logprobs_token *token)
{
    const char *comma = logprobs->count++ > 0 ? "," : "";
    if (logprobs->has_ids) {
        add_line(&logprobs->tokens, vocab, token->ids[0], token->logprobs);
        return;
    }
    buf_append_text(&logprobs->tokens, comma);
    if (logprobs->kind == OPENAI_CHAT) {
        add_entry(&logprobs->tokens, vocab, logprobs->names_by_id, token);
        return;
    }
    write_key(&logprobs->tokens, vocab, logprobs->names_by_id, token->ids[0]);
    buf_append_text(&logprobs->values, comma);
    write_value(&logprobs->values, token->logprobs[0]);
    buf_append_text(&logprobs->tops, comma);
    write_tops(&logprobs->tops, vocab, logprobs->names_by_id, token);
    buf_printf(&logprobs->offsets, "%s%" PRIu64, comma, logprobs->offset);
    logprobs->offset += characters(text_of(vocab, token->ids[0]));
}

void logprobs_write_entries(struct logprobs *logprobs, struct buf *out)
{
    CHECK(logprobs->kind == OPENAI_CHAT);
    buf_append_bytes(out, buf_bytes(&logprobs->tokens));
    logprobs_drop(logprobs);
}

void logprobs_drop(struct logprobs *logprobs)
{
    buf_clear(&logprobs->tokens);
    logprobs->count = 0;
}

void logprobs_write(struct logprobs *logprobs, struct buf *out)
{
    if (logprobs->count == 0) {
        buf_append_text(out, "null");
        return;
    }
    if (logprobs->kind == OPENAI_CHAT) {
        buf_append_text(out, "{\"content\":[");
        buf_append_bytes(out, buf_bytes(&logprobs->tokens));
        buf_append_text(out, "],\"refusal\":null}");
    } else {
        const struct {
            const char *open;
            struct buf *list;
        } members[] = {{"{\"tokens\":[", &logprobs->tokens},
                       {"],\"token_logprobs\":[", &logprobs->values},
                       {"],\"top_logprobs\":[", &logprobs->tops},
                       {"],\"text_offset\":[", &logprobs->offsets}};
        for (size_t i = 0; i < COUNT_OF(members); i++) {
            buf_append_text(out, members[i].open);
            buf_append_bytes(out, buf_bytes(members[i].list));
            buf_clear(members[i].list);
        }
        buf_append_text(out, "]}");
    }
    logprobs_drop(logprobs);
}
