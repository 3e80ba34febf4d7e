/* anthropic_answer: see anthropic_answer.h. */
#include "router/anthropic/anthropic_answer.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/anthropic/anthropic_error.h"
#include "router/openai/answer/openai_summary.h"
#include "router/openai/openai_translate.h"

enum { TEXT_BYTES_MAX = 64 << 20 };

struct anthropic *anthropic_new(const struct openai_request *asked, const char *request_id)
{
    struct anthropic *anthropic = mem_new(struct anthropic);
    anthropic->asked = asked;
    anthropic->request_id = request_id;
    buf_init(&anthropic->name, TEXT_BYTES_MAX);
    buf_init(&anthropic->text, TEXT_BYTES_MAX);
    buf_init(&anthropic->content, JSON_LENGTH_MAX);
    return anthropic;
}

void anthropic_free(struct anthropic *anthropic)
{
    if (anthropic != NULL) {
        buf_free(&anthropic->name);
        buf_free(&anthropic->text);
        buf_free(&anthropic->content);
        mem_free(anthropic);
    }
}

/* ---- the message object */

static void write_usage(struct buf *out, const struct openai_usage *usage)
{
    buf_printf(out,
               "{\"input_tokens\":%" PRIu64 ",\"cache_creation_input_tokens\":%" PRIu64
               ",\"cache_read_input_tokens\":%" PRIu64 ",\"output_tokens\":%" PRIu64
               ",\"output_tokens_details\":{\"thinking_tokens\":%" PRIu64 "}",
               usage->prompt_tokens - usage->cached_tokens - usage->written_tokens, usage->written_tokens,
               usage->cached_tokens, usage->completion_tokens, usage->reasoning_tokens);
}

static void write_reason(struct buf *out, const struct anthropic *anthropic)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_add_text(&json, "stop_reason", anthropic->reason);
    json_add_optional(&json, "stop_sequence", anthropic->stop);
}

void anthropic_write_whole(const struct anthropic *anthropic, const struct openai_answer *answer,
                           const struct openai_usage *usage, struct buf *out)
{
    buf_append_text(out, "{\"id\":");
    json_write_text(out, answer->id);
    buf_append_text(out, ",\"type\":\"message\",\"role\":\"assistant\",\"model\":");
    json_write_string(out, answer->model);
    buf_append_text(out, ",\"content\":[");
    buf_append_bytes(out, buf_bytes(&anthropic->content));
    buf_append_text(out, "],");
    write_reason(out, anthropic);
    buf_append_text(out, ",\"usage\":");
    write_usage(out, usage);
    buf_printf(out,
               ",\"cache_creation\":{\"ephemeral_5m_input_tokens\":%" PRIu64 ",\"ephemeral_1h_input_tokens\":%" PRIu64
               "}",
               usage->written_tokens - usage->written_long_tokens, usage->written_long_tokens);
    const bool has_priority = answer->tier != NULL && strcmp(answer->tier, "priority") == 0;
    buf_append_text(out, has_priority ? ",\"service_tier\":\"priority\"}}" : ",\"service_tier\":\"standard\"}}");
}

/* ---- events */

static void begin_event(struct buf *events, const char *type)
{
    /* lint: allow own-json: literals, on the path of every token */
    buf_printf(events, "event: %s\ndata: {\"type\":\"%s\"", type, type);
}

static void end_event(struct buf *events)
{
    buf_append_text(events, "}\n\n");
}

void anthropic_write_ping(struct buf *events)
{
    begin_event(events, "ping");
    end_event(events);
}

void anthropic_write_failed(const struct anthropic *anthropic, const struct openai_error *error, struct buf *events)
{
    buf_append_text(events, "event: error\ndata: ");
    anthropic_write_error(events, error, anthropic->request_id);
    buf_append_text(events, "\n\n");
}

void anthropic_begin(struct anthropic *anthropic, const struct openai_answer *answer, struct buf *events)
{
    begin_event(events, "message_start");
    buf_append_text(events, ",\"message\":");
    anthropic_write_whole(anthropic, answer, &answer->begun, events);
    end_event(events);
}

static void write_delta(struct buf *events, const struct anthropic *anthropic, const char *type, const char *member,
                        struct bytes text)
{
    begin_event(events, "content_block_delta");
    /* lint: allow own-json: literals, on the path of every token */
    buf_printf(events, ",\"index\":%zu,\"delta\":{\"type\":\"%s\",\"%s\":", anthropic->blocks - 1, type, member);
    json_write_string(events, text);
    buf_append_u8(events, '}');
    end_event(events);
}

static void write_block_stop(struct buf *events, const struct anthropic *anthropic)
{
    begin_event(events, "content_block_stop");
    buf_printf(events, ",\"index\":%zu", anthropic->blocks - 1);
    end_event(events);
}

/* ---- blocks */

static bool is_sealed(const struct anthropic *anthropic)
{
    return anthropic->kind == PART_REASONING && anthropic->asked->thoughts == OPENAI_THOUGHTS_SEALED;
}

/* Clients must bring it back, and nobody looks at it where the thoughts came in clear. */
static void write_signature(struct buf *out, const struct anthropic *anthropic)
{
    if (is_sealed(anthropic)) {
        openai_write_thought(out, buf_bytes(&anthropic->text));
    } else {
        buf_append_text(out, "\"shoal\"");
    }
}

/* Templates and tools want an object, and a model may have written anything, or not have come to the end. */
static bool is_object(struct bytes arguments)
{
    struct json *parsed = NULL;
    const bool is = json_parse(arguments, &parsed, &(struct error){0}) == STATUS_OK && json_kind(parsed) == JSON_OBJECT;
    json_free(parsed);
    return is;
}

static void write_input(struct buf *out, struct bytes arguments)
{
    buf_append_bytes(out, is_object(arguments) ? arguments : BYTES_LITERAL("{}"));
}

/* The open block, with its text so far. */
static void write_block(struct buf *out, const struct anthropic *anthropic, const struct openai_answer *answer,
                        bool is_new)
{
    const struct bytes text = is_new ? (struct bytes){0} : buf_bytes(&anthropic->text);
    switch (anthropic->kind) {
    case PART_REASONING:
        buf_append_text(out, "{\"type\":\"thinking\",\"thinking\":");
        json_write_string(out, is_sealed(anthropic) ? (struct bytes){0} : text);
        buf_append_text(out, ",\"signature\":");
        if (is_new) {
            buf_append_text(out, "\"\"");
        } else {
            write_signature(out, anthropic);
        }
        break;
    case PART_CALL:
        buf_append_text(out, "{\"type\":\"tool_use\",\"id\":");
        openai_write_call_id(out, answer, 0, anthropic->call);
        buf_append_text(out, ",\"name\":");
        json_write_string(out, buf_bytes(&anthropic->name));
        buf_append_text(out, ",\"input\":");
        write_input(out, text);
        break;
    default:
        buf_append_text(out, "{\"type\":\"text\",\"text\":");
        json_write_string(out, text);
    }
    buf_append_u8(out, '}');
}

static void open_block(struct anthropic *anthropic, const struct openai_answer *answer, enum part_kind kind,
                       size_t call, struct bytes name, struct buf *events)
{
    anthropic->open = true;
    anthropic->blocks++;
    anthropic->has_input = false;
    anthropic->kind = kind;
    anthropic->call = call;
    anthropic->called = anthropic->called || kind == PART_CALL;
    buf_clear(&anthropic->text);
    buf_clear(&anthropic->name);
    buf_append_bytes(&anthropic->name, name);
    if (events != NULL) {
        begin_event(events, "content_block_start");
        buf_printf(events, ",\"index\":%zu,\"content_block\":", anthropic->blocks - 1);
        write_block(events, anthropic, answer, true);
        end_event(events);
    }
}

static void close_block(struct anthropic *anthropic, const struct openai_answer *answer, struct buf *events)
{
    if (!anthropic->open) {
        return;
    }
    anthropic->open = false;
    anthropic->has_broken_call |= anthropic->kind == PART_CALL && !is_object(buf_bytes(&anthropic->text));
    if (events == NULL) {
        buf_append_text(&anthropic->content, anthropic->content.length > 0 ? "," : "");
        write_block(&anthropic->content, anthropic, answer, false);
        return;
    }
    if (anthropic->kind == PART_REASONING) {
        begin_event(events, "content_block_delta");
        buf_printf(events,
                   ",\"index\":%zu,\"delta\":{\"type\":\"signature_delta\",\"signature\":", anthropic->blocks - 1);
        write_signature(events, anthropic);
        buf_append_u8(events, '}');
        end_event(events);
    }
    write_block_stop(events, anthropic);
}

static void add_text(struct anthropic *anthropic, struct bytes text, struct buf *events)
{
    static const char *const deltas[][2] = {[PART_CONTENT] = {"text_delta", "text"},
                                            [PART_REASONING] = {"thinking_delta", "thinking"},
                                            [PART_CALL] = {"input_json_delta", "partial_json"}};
    const bool is_held = events == NULL || is_sealed(anthropic);
    if (is_held || anthropic->kind == PART_CALL) {
        buf_append_bytes(&anthropic->text, text);
    }
    /* Anthropic's SDK fails on input that is only blanks so far, so leading blanks wait for what follows them. */
    if (anthropic->kind == PART_CALL && !anthropic->has_input) {
        anthropic->has_input = bytes_trim_start(text, BYTES_BLANKS).length > 0;
        text = anthropic->has_input ? buf_bytes(&anthropic->text) : (struct bytes){0};
    }
    if (!is_held && text.length > 0) {
        write_delta(events, anthropic, deltas[anthropic->kind][0], deltas[anthropic->kind][1], text);
    }
}

void anthropic_part(struct anthropic *anthropic, const struct openai_answer *answer, enum part_kind kind, size_t call,
                    struct bytes text, struct buf *events)
{
    if (anthropic->asked->summarizes) {
        buf_append_bytes(&anthropic->text, kind == PART_CONTENT ? text : (struct bytes){0});
        return;
    }
    if (kind == PART_REASONING && anthropic->asked->thoughts == OPENAI_THOUGHTS_HIDDEN) {
        return;
    }
    if (kind == PART_CALL) {
        close_block(anthropic, answer, events);
        open_block(anthropic, answer, kind, call, text, events);
        return;
    }
    const enum part_kind block = kind == PART_ARGUMENTS ? PART_CALL : kind;
    if (!anthropic->open || anthropic->kind != block) {
        CHECK(block != PART_CALL); /* its name comes first */
        close_block(anthropic, answer, events);
        open_block(anthropic, answer, block, 0, (struct bytes){0}, events);
    }
    add_text(anthropic, text, events);
}

static const char *reason_of(const struct anthropic *anthropic, const struct openai_choice *choice)
{
    if (anthropic->asked->only_scores) {
        return "max_tokens";
    }
    if (strcmp(choice->finish, "length") == 0) {
        return choice->is_full ? "model_context_window_exceeded" : "max_tokens";
    }
    if (strcmp(choice->finish, "content_filter") == 0) {
        return "refusal";
    }
    if (anthropic->asked->summarizes) {
        return "compaction";
    }
    if (anthropic->has_broken_call) { /* SDKs complete partial input, so only this tells a client not to run the tool */
        return "max_tokens";
    }
    return anthropic->called ? "tool_use" : choice->stop.length > 0 ? "stop_sequence" : "end_turn";
}

/* A compaction's one block. Without content, it tells the client to keep its conversation. */
static void write_summary(struct anthropic *anthropic, const char *finish, struct buf *events)
{
    const struct bytes text = buf_bytes(&anthropic->text);
    const bool is_whole = openai_summary_fault(text, finish) == NULL;
    anthropic->blocks = 1;
    if (events != NULL) {
        begin_event(events, "content_block_start");
        buf_append_text(events, ",\"index\":0,\"content_block\":");
    }
    struct json_writer json = json_writer_of(events != NULL ? events : &anthropic->content, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "type", "compaction");
    json_add_optional(&json, "content", is_whole && events == NULL ? text : (struct bytes){0});
    json_end(&json);
    if (events == NULL) {
        return;
    }
    end_event(events);
    if (is_whole) {
        write_delta(events, anthropic, "compaction_delta", "content", text);
    }
    write_block_stop(events, anthropic);
}

void anthropic_finish(struct anthropic *anthropic, const struct openai_answer *answer,
                      const struct openai_choice *choice, struct buf *events)
{
    if (anthropic->asked->summarizes) {
        write_summary(anthropic, choice->finish, events);
    } else if (anthropic->blocks == 0 &&
               !anthropic->asked->only_scores) { /* an answer without a word is an empty text */
        open_block(anthropic, answer, PART_CONTENT, 0, (struct bytes){0}, events);
    }
    close_block(anthropic, answer, events);
    anthropic->reason = reason_of(anthropic, choice);
    anthropic->stop = strcmp(anthropic->reason, "stop_sequence") == 0 ? choice->stop : (struct bytes){0};
}

void anthropic_write_end(const struct anthropic *anthropic, const struct openai_usage *usage, struct buf *events)
{
    begin_event(events, "message_delta");
    buf_append_text(events, ",\"delta\":{");
    write_reason(events, anthropic);
    buf_append_text(events, "},\"usage\":");
    write_usage(events, usage);
    buf_append_u8(events, '}');
    end_event(events);
    begin_event(events, "message_stop");
    end_event(events);
}
