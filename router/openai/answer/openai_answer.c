/* openai_answer: see openai_answer.h. */
#include "router/openai/answer/openai_answer.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/input/money.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "proto/proto.h"
#include "router/openai/answer/dialect.h"

static void write_head(struct buf *out, const struct openai_answer *answer, const char *object)
{
    buf_append_text(out, "{\"id\":");
    json_write_text(out, answer->id);
    /* lint: allow own-json: literals, on the path of every token */
    buf_printf(out, ",\"object\":\"%s\",\"created\":%" PRIu64 ",\"model\":", object, answer->created_s);
    json_write_string(out, answer->model);
    if (answer->fingerprint == 0) {
        buf_append_text(out, ",\"system_fingerprint\":null");
    } else {
        buf_printf(out, ",\"system_fingerprint\":\"fp_%010" PRIx64 "\"", answer->fingerprint & 0xffffffffff);
    }
    if (answer->tier != NULL) {
        buf_append_text(out, ",\"service_tier\":");
        json_write_text(out, answer->tier);
    }
}

/* Of the tokens since the last part; NULL: none. */
static void write_logprobs(struct buf *out, struct logprobs *logprobs)
{
    buf_append_text(out, ",\"logprobs\":");
    if (logprobs != NULL) {
        logprobs_write(logprobs, out);
    } else {
        buf_append_text(out, "null");
    }
}

static void write_id_list(struct buf *out, const char *name, const uint32_t *ids, size_t from, size_t to)
{
    buf_append_u8(out, ',');
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_array(&json, name);
    for (size_t i = from; i < to && !out->overflow; i++) {
        json_add_count(&json, NULL, ids[i]);
    }
    json_end(&json);
}

/* Once for a choice. As in vLLM, a chat has them beside its choices, and a completion in each. */
static void write_prompt_ids(struct buf *out, const struct openai_ids *ids)
{
    if (ids->all != NULL && *ids->written == 0) {
        write_id_list(out, "prompt_token_ids", ids->all, 0, ids->prompt_count);
    }
}

/* Those since the last part. */
static void write_ids(struct buf *out, const struct openai_answer *answer, const struct openai_ids *ids)
{
    if (answer->kind != OPENAI_CHAT) {
        write_prompt_ids(out, ids);
    }
    if (ids->all != NULL) {
        write_id_list(out, "token_ids", ids->all, MAX_OF(*ids->written, ids->prompt_count), ids->count);
        *ids->written = ids->count;
    }
}

/* `first` may be NULL. */
static void begin_choices(struct buf *out, const struct openai_answer *answer, const struct openai_choice *first)
{
    if (first != NULL && answer->kind == OPENAI_CHAT) {
        write_prompt_ids(out, &first->ids);
    }
    buf_append_text(out, ",\"choices\":[");
}

void openai_drafts_add(struct proto_draft_verdicts *sum, const struct proto_draft_verdicts *more)
{
    sum->accepted += more->accepted;
    sum->rejected += more->rejected;
    sum->predicted_accepted += more->predicted_accepted;
    sum->predicted_rejected += more->predicted_rejected;
}

static void write_usage(struct buf *out, const struct openai_usage *usage)
{
    buf_printf(out,
               "{\"prompt_tokens\":%" PRIu64 ",\"completion_tokens\":%" PRIu64 ",\"total_tokens\":%" PRIu64
               ",\"prompt_tokens_details\":{\"cached_tokens\":%" PRIu64,
               usage->prompt_tokens, usage->completion_tokens, usage->prompt_tokens + usage->completion_tokens,
               usage->cached_tokens);
    if (usage->written_tokens > 0) {
        buf_printf(out, ",\"cache_write_tokens\":%" PRIu64, usage->written_tokens);
    }
    buf_printf(out,
               ",\"audio_tokens\":0},\"completion_tokens_details\":{\"reasoning_tokens\":%" PRIu64
               ",\"audio_tokens\":0,"
               "\"accepted_prediction_tokens\":%" PRIu64 ",\"rejected_prediction_tokens\":%" PRIu64,
               usage->reasoning_tokens, usage->drafts.predicted_accepted, usage->drafts.predicted_rejected);
    if (usage->drafts.accepted + usage->drafts.rejected > 0) {
        buf_printf(out, ",\"accepted_draft_tokens\":%" PRIu64 ",\"rejected_draft_tokens\":%" PRIu64,
                   usage->drafts.accepted, usage->drafts.rejected);
    }
    buf_append_text(out, "}}");
}

void openai_keep_call_id(struct openai_answer *answer, size_t index, size_t call, const struct json *id)
{
    char key[48];
    (void)format_into(key, sizeof(key), "%zu %zu", index, call);
    answer->call_ids = answer->call_ids != NULL ? answer->call_ids : json_new_object();
    json_put(answer->call_ids, bytes_of_text(key), json_share(id));
}

void openai_write_call_id(struct buf *out, const struct openai_answer *answer, size_t index, size_t call)
{
    char key[48];
    (void)format_into(key, sizeof(key), "%zu %zu", index, call);
    if (json_string(json_get(answer->call_ids, key)).length > 0) {
        json_write_value(out, json_get(answer->call_ids, key));
        return;
    }
    const char *random = strpbrk(answer->id, "_-");
    random = random != NULL ? random + 1 : answer->id;
    if (index == 0) {
        buf_printf(out, answer->short_ids ? "\"%.7s%02zx\"" : "\"call_%.22s%02zx\"", random, call & 0xff);
    } else {
        buf_printf(out, answer->short_ids ? "\"%.4s%03zx%02zx\"" : "\"call_%.19s%03zx%02zx\"", random, index & 0xfff,
                   call & 0xff);
    }
}

static bool has_part(const struct parts *parts, enum part_kind kind)
{
    for (size_t i = 0; i < parts->count; i++)
        if (parts->list[i].kind == kind)
            return true;
    return false;
}

/* All parts of one kind (and call) as one string. */
static void write_joined(struct buf *out, const struct parts *parts, enum part_kind kind, size_t call)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    for (size_t i = 0; i < parts->count; i++)
        if (parts->list[i].kind == kind && parts->list[i].call == call)
            buf_append_bytes(&text, parts_bytes(parts, &parts->list[i]));
    json_write_string(out, buf_bytes(&text));
    buf_free(&text);
}

static void write_calls(struct buf *out, const struct openai_answer *answer, size_t index, const struct parts *parts)
{
    const char *before = ",\"tool_calls\":[{\"id\":";
    for (size_t i = 0; i < parts->count; i++) {
        const struct part *part = &parts->list[i];
        if (part->kind != PART_CALL)
            continue;
        buf_append_text(out, before);
        openai_write_call_id(out, answer, index, part->call);
        buf_append_text(out, ",\"type\":\"function\",\"function\":{\"name\":");
        json_write_string(out, parts_bytes(parts, part));
        buf_append_text(out, ",\"arguments\":");
        write_joined(out, parts, PART_ARGUMENTS, part->call);
        buf_append_text(out, "}}");
        before = ",{\"id\":";
    }
    if (has_part(parts, PART_CALL))
        buf_append_u8(out, ']');
}

static void write_message(struct buf *out, const struct openai_answer *answer, size_t index, const struct parts *parts)
{
    buf_append_text(out, "{\"role\":\"assistant\",\"content\":");
    if (has_part(parts, PART_CALL) && !has_part(parts, PART_CONTENT))
        buf_append_text(out, "null");
    else
        write_joined(out, parts, PART_CONTENT, 0);
    if (has_part(parts, PART_REASONING) && !answer->hides_thoughts) {
        buf_append_text(out, ",\"reasoning_content\":");
        write_joined(out, parts, PART_REASONING, 0);
        buf_append_text(out, ",\"reasoning\":"); /* as vLLM names it */
        write_joined(out, parts, PART_REASONING, 0);
    }
    buf_append_text(out, ",\"refusal\":null,\"annotations\":[]");
    write_calls(out, answer, index, parts);
    buf_append_u8(out, '}');
}

static void end_choice(struct buf *out, const struct openai_choice *choice)
{
    write_logprobs(out, choice->logprobs);
    buf_append_text(out, ",\"finish_reason\":");
    json_write_text(out, choice->finish);
    buf_append_u8(out, '}');
}

static void write_choice(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice)
{
    const bool chat = answer->kind == OPENAI_CHAT;
    buf_printf(out, chat ? "{\"index\":%zu,\"message\":" : "{\"index\":%zu,\"text\":", choice->index);
    if (chat) {
        write_message(out, answer, choice->index, choice->parts);
    } else {
        write_joined(out, choice->parts, PART_CONTENT, 0);
    }
    write_ids(out, answer, &choice->ids);
    end_choice(out, choice);
}

void openai_write_completion(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choices,
                             size_t count, const struct openai_usage *usage)
{
    write_head(out, answer, answer->kind == OPENAI_CHAT ? "chat.completion" : "text_completion");
    begin_choices(out, answer, count > 0 ? choices : NULL);
    for (size_t i = 0; i < count; i++) {
        buf_append_text(out, i > 0 ? "," : "");
        write_choice(out, answer, &choices[i]);
    }
    buf_append_text(out, "],\"usage\":");
    write_usage(out, usage);
    buf_append_u8(out, '}');
}

void openai_write_next_turn(struct buf *out, const struct openai_answer *answer, const struct parts *parts)
{
    buf_append_u8(out, '[');
    write_message(out, answer, 0, parts);
    for (size_t i = 0; i < parts->count; i++) {
        if (parts->list[i].kind != PART_CALL)
            continue;
        buf_append_text(out, ",{\"role\":\"tool\",\"tool_call_id\":");
        openai_write_call_id(out, answer, 0, parts->list[i].call);
        buf_append_text(out, ",\"content\":\"\"}");
    }
    buf_append_text(out, has_part(parts, PART_CALL) ? "]" : ",{\"role\":\"user\",\"content\":\"\"}]");
}

/* From "data: " to where the choices stand. */
static void chunk_begin(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice)
{
    buf_append_text(out, "data: ");
    write_head(out, answer, answer->kind == OPENAI_CHAT ? "chat.completion.chunk" : "text_completion");
    begin_choices(out, answer, choice);
}

static void chunk_end(struct buf *out, const struct openai_answer *answer)
{
    buf_append_text(out, answer->include_usage ? "],\"usage\":null}\n\n" : "]}\n\n");
}

void openai_write_begin(struct buf *out, const struct openai_answer *answer, size_t index)
{
    chunk_begin(out, answer, NULL);
    buf_printf(out,
               "{\"index\":%zu,\"delta\":{\"role\":\"assistant\",\"content\":%s,\"refusal\":null},"
               "\"logprobs\":null,\"finish_reason\":null}",
               index, answer->may_call ? "null" : "\"\"");
    chunk_end(out, answer);
}

static void write_call_delta(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice,
                             const struct part *part)
{
    const struct parts *parts = choice->parts;
    const size_t index = choice->index;
    buf_printf(out, "\"tool_calls\":[{\"index\":%zu,", part->call);
    if (part->kind == PART_CALL) {
        buf_append_text(out, "\"id\":");
        openai_write_call_id(out, answer, index, part->call);
        buf_append_text(out, ",\"type\":\"function\",\"function\":{\"name\":");
        json_write_string(out, parts_bytes(parts, part));
        buf_append_text(out, ",\"arguments\":\"\"}}]");
    } else {
        buf_append_text(out, "\"function\":{\"arguments\":");
        json_write_string(out, parts_bytes(parts, part));
        buf_append_text(out, "}}]");
    }
}

void openai_write_part(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice,
                       const struct part *part)
{
    if (part->kind == PART_REASONING && answer->hides_thoughts) {
        return;
    }
    chunk_begin(out, answer, choice);
    buf_printf(out, "{\"index\":%zu,", choice->index);
    if (answer->kind == OPENAI_COMPLETION) {
        buf_append_text(out, "\"text\":");
        json_write_string(out, parts_bytes(choice->parts, part));
    } else {
        buf_append_text(out, "\"delta\":{");
        if (part->kind == PART_CONTENT || part->kind == PART_REASONING) {
            buf_append_text(out, part->kind == PART_CONTENT ? "\"content\":" : "\"reasoning_content\":");
            json_write_string(out, parts_bytes(choice->parts, part));
        } else {
            write_call_delta(out, answer, choice, part);
        }
        if (part->kind == PART_REASONING) {
            buf_append_text(out, ",\"reasoning\":");
            json_write_string(out, parts_bytes(choice->parts, part));
        }
        buf_append_u8(out, '}');
    }
    write_ids(out, answer, &choice->ids);
    write_logprobs(out, part->kind != PART_REASONING ? choice->logprobs : NULL);
    buf_append_text(out, ",\"finish_reason\":null}");
    chunk_end(out, answer);
}

void openai_write_finish(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choice)
{
    chunk_begin(out, answer, choice);
    buf_printf(out, "{\"index\":%zu,%s", choice->index, answer->kind == OPENAI_CHAT ? "\"delta\":{}" : "\"text\":\"\"");
    write_ids(out, answer, &choice->ids);
    end_choice(out, choice);
    chunk_end(out, answer);
}

void openai_write_usage(struct buf *out, const struct openai_answer *answer, const struct openai_usage *usage)
{
    if (!answer->include_usage) {
        return;
    }
    chunk_begin(out, answer, NULL);
    buf_append_text(out, "],\"usage\":");
    write_usage(out, usage);
    buf_append_text(out, "}\n\n");
}

void openai_write_failed(struct buf *out, const struct openai_error *error)
{
    buf_append_text(out, "data: ");
    openai_write_error(out, error);
    buf_append_text(out, "\n\n");
}

void openai_write_done(struct buf *out)
{
    buf_append_text(out, "data: [DONE]\n\n");
}

void openai_write_models_begin(struct buf *out)
{
    buf_append_text(out, "{\"object\":\"list\",\"data\":[");
}

void openai_write_model(struct buf *out, bool first, const struct dialect_model *model)
{
    buf_append_text(out, first ? "{\"id\":" : ",{\"id\":");
    json_write_string(out, model->name);
    buf_printf(out, ",\"object\":\"model\",\"created\":%" PRIu64 ",\"owned_by\":\"shoal\",\"root\":", model->created_s);
    json_write_string(out, model->root);
    openai_write_offer(out, model);
    if (model->context_tokens > 0) {
        buf_printf(out, ",\"max_model_len\":%" PRIu64, model->context_tokens);
    }
    buf_append_u8(out, '}');
}

void openai_write_offer(struct buf *out, const struct dialect_model *model)
{
    char text[MONEY_BYTES];
    struct json_writer json = {.out = out, .needs_comma = true, .depth = 1, .closers = "}"};
    buf_append_text(json_add_raw(&json, "input_modalities"),
                    model->takes_images ? "[\"text\",\"image\"]" : "[\"text\"]");
    if (model->task != NULL) {
        json_add_text(&json, "task", model->task);
        json_add_bool(&json, "tools", model->calls_tools);
        json_add_bool(&json, "reasoning", model->reasons);
    }
    if (model->priced != NULL) {
        json_begin_object(&json, "price");
        json_add_text(&json, "input", money_write(model->priced->price_input * 1000000, 0, text));
        json_add_text(&json, "cached", money_write(model->priced->price_cached * 1000000, 0, text));
        json_add_text(&json, "output", money_write(model->priced->price_output * 1000000, 0, text));
        json_add_text(&json, "pinned", money_write(model->priced->price_pinned * 1000000, 0, text));
        json_add_count(&json, "batch_discount", model->priced->batch_discount);
        json_end(&json);
    }
    if (model->retires_s != 0) {
        json_add_time(&json, "retires", model->retires_s);
    }
}

void openai_write_models_end(struct buf *out)
{
    buf_append_text(out, "]}");
}

uint64_t openai_fingerprint(const uint8_t cache_salt[32], uint64_t files_mark)
{
    return hash_xx64(cache_salt, 32, files_mark) | 1;
}
