/* corpus: see corpus.h. */
#include "optimise/corpus.h"

#include "base/array.h"
#include "base/check.h"
#include "base/input/records.h"
#include "base/mem.h"
#include "text/chat/template.h"

enum { TOKENS_MIN = 4 };

/* Templates may print the date. A fixed one keeps the tokens the same on every day. */
static const int64_t TEMPLATE_NOW_S = 1735689600;

struct reader {
    struct corpus *corpus;
    const struct model_desc *desc;
    struct tokenizer *tokenizer;
    struct template *template; /* NULL: the model has none */
    char *bos_text, *eos_text;
    uint32_t context;
};

void corpus_init(struct corpus *corpus)
{
    *corpus = (struct corpus){0};
    ids_init(&corpus->ids, 2 * (size_t)CORPUS_TOKENS_MAX);
}

void corpus_free(struct corpus *corpus)
{
    ids_free(&corpus->ids);
    mem_free(corpus->chunks);
    corpus_init(corpus);
}

void corpus_add(struct corpus *corpus, const uint32_t *ids, struct corpus_chunk chunk)
{
    CHECK(chunk.scored_from >= 1 && chunk.scored_from <= chunk.count);
    for (size_t i = 0; i < chunk.count; i++) {
        CHECK(ids_push(&corpus->ids, ids[chunk.at + i]) == STATUS_OK);
    }
    ARRAY_RESERVE(corpus->chunks, corpus->capacity, corpus->count + 1);
    chunk.at = corpus->ids.count - chunk.count;
    corpus->chunks[corpus->count++] = chunk;
    corpus->scored += chunk.count - chunk.scored_from;
    corpus->longest = MAX_OF(corpus->longest, chunk.count);
}

void corpus_truncate(struct corpus *corpus, size_t count)
{
    while (corpus->count > count) {
        const struct corpus_chunk *last = &corpus->chunks[--corpus->count];
        corpus->scored -= last->count - last->scored_from;
        corpus->ids.count = last->at;
    }
}

/* Cuts a document into chunks. `answer_at`: where a chat's answer begins; 0: it is a text. */
static void cut(const struct reader *reader, struct ids *ids, size_t answer_at)
{
    for (size_t at = 0; at + TOKENS_MIN <= ids->count; at += reader->context) {
        const size_t count = MIN_OF(ids->count - at, (size_t)reader->context);
        const size_t context_end = at == 0 && answer_at > 0 ? 1 : count / 2 + 1;
        const size_t scored_from = MIN_OF(MAX_OF(answer_at - MIN_OF(answer_at, at), context_end), count);
        if (reader->desc->add_bos && (at > 0 || answer_at == 0)) {
            ids->data[at] = (uint32_t)reader->desc->bos_id;
        }
        corpus_add(reader->corpus, ids->data, (struct corpus_chunk){at, (uint32_t)count, (uint32_t)scored_from});
    }
}

static enum status read_text(const struct reader *reader, struct bytes text, bool keeps_rest, struct error *error)
{
    struct ids ids;
    ids_init(&ids, CORPUS_TOKENS_MAX);
    const enum status status = tokenizer_encode_prompt(reader->tokenizer, text, &ids, error);
    if (!keeps_rest && ids.count > reader->context) {
        ids.count -= ids.count % reader->context;
    }
    if (status == STATUS_OK) {
        cut(reader, &ids, 0);
    }
    ids_free(&ids);
    return status;
}

/* ---- chats ---- */

/* The line with its first `count` messages. If that is not all of them, the template opens the next answer. */
static enum status encode_chat(const struct reader *reader, const struct json *line, size_t count, struct ids *out,
                               struct error *error)
{
    const struct json *all = json_get(line, "messages");
    struct json *root = json_new_object(), *messages = json_new_array();
    for (size_t i = 0; i < count; i++) {
        json_push(messages, json_share(json_at(all, i)));
    }
    json_put(root, BYTES_LITERAL("messages"), messages);
    if (json_get(line, "tools") != NULL) {
        json_put(root, BYTES_LITERAL("tools"), json_share(json_get(line, "tools")));
    }
    const struct template_context context = {.root = root,
                                             .bos_token = reader->bos_text,
                                             .eos_token = reader->eos_text,
                                             .add_generation_prompt = count < json_count(all),
                                             .fit_content = true,
                                             .now_s = TEMPLATE_NOW_S};
    struct template_result result;
    enum status status = template_render(reader->template, &context, &result, error);
    if (status == STATUS_OK) {
        status = tokenizer_encode(reader->tokenizer, buf_bytes(&result.text), TOKENIZER_SPECIALS_SPANS, result.spans,
                                  result.spans_count, out, error);
    }
    template_result_free(&result);
    json_free(root);
    return status;
}

static enum status read_chat(const struct reader *reader, const struct json *line, struct error *error)
{
    const struct json *messages = json_get(line, "messages");
    const size_t count = json_count(messages);
    struct ids whole, prompt;
    ids_init(&whole, CORPUS_TOKENS_MAX);
    ids_init(&prompt, CORPUS_TOKENS_MAX);
    enum status status = encode_chat(reader, line, count, &whole, error);
    if (status == STATUS_OK && count > 1 &&
        json_is_string(json_get(json_at(messages, count - 1), "role"), "assistant")) {
        status = encode_chat(reader, line, count - 1, &prompt, error);
    }
    size_t shared = 0;
    while (shared < MIN_OF(whole.count, prompt.count) && whole.data[shared] == prompt.data[shared]) {
        shared++;
    }
    if (status == STATUS_OK) {
        cut(reader, &whole, prompt.count > 0 ? MAX_OF(shared, (size_t)1) : whole.count);
    }
    ids_free(&whole);
    ids_free(&prompt);
    return status;
}

/* For a model without a template. */
static enum status read_chat_as_text(const struct reader *reader, const struct json *messages, struct error *error)
{
    struct buf text;
    buf_init(&text, CORPUS_BYTES_MAX);
    for (size_t i = 0; i < json_count(messages); i++) {
        buf_append_text(&text, i > 0 ? "\n\n" : "");
        buf_append_bytes(&text, json_string(json_get(json_at(messages, i), "content")));
    }
    const enum status status = read_text(reader, buf_bytes(&text), true, error);
    buf_free(&text);
    return status;
}

/* ---- JSON lines ---- */

static bool is_document(const struct json *line)
{
    return json_at(json_get(line, "messages"), 0) != NULL || json_text(json_get(line, "text")) != NULL;
}

static enum status read_document(const struct reader *reader, const struct json *line, struct error *error)
{
    if (!is_document(line)) {
        return error_set(error, STATUS_INVALID, "expected an object with \"messages\" or a \"text\"");
    }
    if (json_text(json_get(line, "text")) != NULL) {
        return read_text(reader, json_string(json_get(line, "text")), true, error);
    }
    return reader->template != NULL ? read_chat(reader, line, error)
                                    : read_chat_as_text(reader, json_get(line, "messages"), error);
}

/* False: the text cannot be split into records. To be freed in any case. */
static bool split_lines(struct bytes text, struct records *records)
{
    records_init(records, CORPUS_BYTES_MAX);
    uint8_t *room = records_room(records, text.length);
    CHECK(room != NULL);
    memcpy(room, text.data, text.length);
    struct error ignored;
    return records_took(records, text.length, &ignored) == STATUS_OK && records_took(records, 0, &ignored) == STATUS_OK;
}

/* The second line counts too, so that records of another shape, or a broken first one, are not taken for plain text. */
static bool is_json_lines(struct bytes text)
{
    struct records records;
    struct bytes record;
    struct error ignored;
    bool may_be = split_lines(text, &records), is_lines = false;
    for (size_t i = 0; i < 2 && may_be && !is_lines && records_next(&records, &record) == STATUS_OK; i++) {
        struct json *line = NULL;
        const bool is_object =
            records_json(&records, record, &line, &ignored) == STATUS_OK && json_kind(line) == JSON_OBJECT;
        may_be = bytes_starts_with(record, BYTES_LITERAL("{"));
        is_lines = i == 0 ? is_document(line) : is_object;
        json_free(line);
    }
    records_free(&records);
    return is_lines;
}

static enum status read_lines(const struct reader *reader, struct bytes text, struct error *error)
{
    struct records records;
    CHECK(split_lines(text, &records));
    enum status status = STATUS_OK;
    for (struct bytes record; status == STATUS_OK && records_next(&records, &record) == STATUS_OK;) {
        struct json *line = NULL;
        if ((status = records_json(&records, record, &line, error)) != STATUS_OK ||
            (status = read_document(reader, line, error)) != STATUS_OK) {
            records_place(&records, error);
        }
        json_free(line);
    }
    records_free(&records);
    return status;
}

static char *piece_of(const struct model_desc *desc, int64_t id)
{
    const struct vocab_token *token = id < 0 ? NULL : vocab_token(desc->vocab, (uint32_t)id);
    return token == NULL ? NULL : mem_strndup((const char *)token->piece.data, token->piece.length);
}

enum status corpus_read(struct corpus *corpus, struct bytes text, const struct model_desc *desc, uint32_t context,
                        struct error *error)
{
    CHECK(text.length <= CORPUS_BYTES_MAX && context >= TOKENS_MIN);
    if (desc->vocab == NULL || desc->tokenizer.model == VOCAB_MODEL_NONE) {
        return error_set(error, STATUS_UNSUPPORTED, "%s has no tokenizer, so it cannot read a text", desc->path);
    }
    struct reader reader = {.corpus = corpus,
                            .desc = desc,
                            .bos_text = piece_of(desc, desc->bos_id),
                            .eos_text = desc->eos_count > 0 ? piece_of(desc, desc->eos_ids[0]) : NULL,
                            .context = (uint32_t)MIN_OF((size_t)context, desc->context_tokens)};
    const size_t before = corpus->count;
    enum status status = tokenizer_new(desc, &reader.tokenizer, error);
    if (status == STATUS_OK && desc->chat_template != NULL) {
        status = template_parse(bytes_of(desc->chat_template, desc->chat_template_length), &reader.template, error);
    }
    if (status == STATUS_OK && text.length > 0 && is_json_lines(text)) {
        status = read_lines(&reader, text, error);
    } else if (status == STATUS_OK && text.length > 0) {
        text.length -= text.data[text.length - 1] == '\n'; /* as llama-perplexity reads a file */
        status = read_text(&reader, text, false, error);
    }
    if (status == STATUS_OK && corpus->count == before) {
        status = error_set(error, STATUS_INVALID,
                           "the text has fewer than %d tokens; a few thousand give useful figures", TOKENS_MIN);
    }
    if (reader.template != NULL) {
        template_free(reader.template);
    }
    if (reader.tokenizer != NULL) {
        tokenizer_free(reader.tokenizer);
    }
    mem_free(reader.bos_text);
    mem_free(reader.eos_text);
    return status;
}
