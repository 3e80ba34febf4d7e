/* corpus: see corpus.h. */
#include "optimise/corpus.h"

#include "base/array.h"
#include "base/check.h"
#include "base/input/dataset.h"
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
    size_t count_max; /* of the corpus's chunks */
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

/* Cuts a document into chunks. `answer_at`: where a chat's answer begins; 0: it is a text. */
static void cut(const struct reader *reader, struct ids *ids, size_t answer_at)
{
    for (size_t at = 0; at + TOKENS_MIN <= ids->count && reader->corpus->count < reader->count_max;
         at += reader->context) {
        const size_t count = MIN_OF(ids->count - at, (size_t)reader->context);
        const size_t context_end = at == 0 && answer_at > 0 ? 1 : count / 2 + 1;
        const size_t scored_from = MIN_OF(MAX_OF(answer_at - MIN_OF(answer_at, at), context_end), count);
        if (reader->desc->add_bos && (at > 0 || answer_at == 0)) {
            ids->data[at] = (uint32_t)reader->desc->bos_id;
        }
        corpus_add(reader->corpus, ids->data, (struct corpus_chunk){at, (uint32_t)count, (uint32_t)scored_from});
    }
}

enum status corpus_encode_rendered(const struct tokenizer *tokenizer, struct bytes text, struct ids *out,
                                   struct error *error)
{
    const uint32_t *front = NULL;
    const enum status status = tokenizer_encode_around(tokenizer, text, TOKENIZER_SPECIALS_ALL, out, error);
    if (out->count > 1 && tokenizer_around(tokenizer, false, &front) == 1 && out->data[1] == front[0]) {
        memmove(out->data, out->data + 1, --out->count * sizeof(*out->data));
    }
    return status;
}

static enum status read_text(const struct reader *reader, struct bytes text, const struct dataset_item *item,
                             struct error *error)
{
    struct ids ids;
    ids_init(&ids, CORPUS_TOKENS_MAX);
    const enum status status =
        (item->is_rendered ? corpus_encode_rendered : tokenizer_encode_prompt)(reader->tokenizer, text, &ids, error);
    if (item->is_whole_file && ids.count > reader->context) {
        ids.count -= ids.count % reader->context;
    }
    if (status == STATUS_OK) {
        cut(reader, &ids, 0);
    }
    ids_free(&ids);
    return status;
}

/* ---- chats ---- */

/* The chat with its first `count` messages. If that is not all of them, the template opens the next answer. */
static enum status encode_chat(const struct reader *reader, const struct dataset_item *item, size_t count,
                               struct ids *out, struct error *error)
{
    const struct json *all = item->messages;
    struct json *root = json_new_object(), *messages = json_new_array();
    for (size_t i = 0; i < count; i++) {
        json_push(messages, json_share(json_at(all, i)));
    }
    const struct json *arguments = json_get(item->body, "chat_template_kwargs"),
                      *value = json_get(item->body, "reasoning_effort");
    if (json_text(value) != NULL) {
        json_put(root, BYTES_LITERAL("reasoning_effort"), json_share(value));
    }
    struct bytes name;
    for (void *at = NULL; json_kind(arguments) == JSON_OBJECT && json_next(arguments, &at, &name, &value);) {
        json_put(root, name, json_share(value));
    }
    json_put(root, BYTES_LITERAL("messages"), messages);
    if (item->tools != NULL) {
        json_put(root, BYTES_LITERAL("tools"), json_share(item->tools));
    }
    const struct template_context context = {.root = root,
                                             .bos_token = reader->bos_text,
                                             .eos_token = reader->eos_text,
                                             .named_tokens = reader->desc->named_tokens,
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

static enum status read_chat(const struct reader *reader, const struct dataset_item *item, struct error *error)
{
    const struct json *messages = item->messages;
    const size_t count = json_count(messages);
    struct ids whole, prompt;
    ids_init(&whole, CORPUS_TOKENS_MAX);
    ids_init(&prompt, CORPUS_TOKENS_MAX);
    enum status status = encode_chat(reader, item, count, &whole, error);
    if (status == STATUS_OK && count > 1 && dataset_is_answer(json_at(messages, count - 1))) {
        status = encode_chat(reader, item, count - 1, &prompt, error);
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

/* ---- documents ---- */

/* A text with its completion, or a chat for a model without a template. */
static enum status read_joined(const struct reader *reader, const struct dataset_item *item, struct error *error)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_bytes(&text, item->text);
    buf_append_bytes(&text, item->completion);
    for (size_t i = 0; i < json_count(item->messages); i++) {
        buf_append_text(&text, i > 0 ? "\n\n" : "");
        dataset_content(json_at(item->messages, i), &text);
    }
    const enum status status = read_text(reader, buf_bytes(&text), item, error);
    buf_free(&text);
    return status;
}

static enum status take_document(void *owner, const struct dataset_item *item, struct error *error)
{
    const struct reader *reader = owner;
    const size_t before = reader->corpus->count;
    if (before == reader->count_max) {
        return STATUS_OK;
    }
    if (reader->corpus->ids.count > CORPUS_TOKENS_MAX) {
        return error_set(error, STATUS_LIMIT, "the texts have more than %d tokens: take a part", CORPUS_TOKENS_MAX);
    }
    if (item->is_whole_file) { /* without its last line end, as llama-perplexity reads a file */
        const size_t length = item->text.length - bytes_ends_with(item->text, BYTES_LITERAL("\n"));
        return read_text(reader, bytes_of(item->text.data, length), item, error);
    }
    if (item->messages == NULL || reader->template == NULL) {
        const enum status status = read_joined(reader, item, error);
        if (status != STATUS_OK) {
            return status;
        }
    } else if (read_chat(reader, item, error) != STATUS_OK) {
        return STATUS_UNSUPPORTED; /* as for turns in an order that the template forbids */
    }
    return reader->corpus->count > before
               ? STATUS_OK
               : error_set(error, STATUS_UNSUPPORTED, "it has fewer than %d tokens", TOKENS_MIN);
}

static char *piece_of(const struct model_desc *desc, int64_t id)
{
    const struct vocab_token *token = id < 0 ? NULL : vocab_token(desc->vocab, (uint32_t)id);
    return token == NULL ? NULL : mem_strndup((const char *)token->piece.data, token->piece.length);
}

enum status corpus_read(struct corpus *corpus, struct source *source, const struct model_desc *desc, uint32_t context,
                        size_t chunks_max, struct buf *summary, struct error *error)
{
    CHECK(context >= TOKENS_MIN);
    if (desc->vocab == NULL || desc->tokenizer.model == VOCAB_MODEL_NONE) {
        return error_set(error, STATUS_UNSUPPORTED, "%s has no tokenizer, so it cannot read a text", desc->path);
    }
    struct reader reader = {.corpus = corpus,
                            .desc = desc,
                            .count_max = corpus->count + MIN_OF(chunks_max, (size_t)CORPUS_TOKENS_MAX),
                            .bos_text = piece_of(desc, desc->bos_id),
                            .eos_text = desc->eos_count > 0 ? piece_of(desc, desc->eos_ids[0]) : NULL,
                            .context = (uint32_t)MIN_OF((size_t)context, desc->context_tokens)};
    const size_t before = corpus->count;
    enum status status = tokenizer_new(desc, &reader.tokenizer, error);
    if (status == STATUS_OK && desc->chat_template != NULL) {
        status = template_parse(bytes_of(desc->chat_template, desc->chat_template_length), &reader.template, error);
    }
    const struct dataset_config config = {DATASET_TEXTS, reader.template != NULL, take_document, &reader};
    if (status == STATUS_OK && (status = dataset_read(source, &config, summary, error)) != STATUS_OK) {
        error_prefix(error, "line %zu", source->line);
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
