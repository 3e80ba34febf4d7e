/* openai_rerank: see openai_rerank.h. */
#include "router/openai/openai_rerank.h"

#include "base/check.h"
#include "base/mem.h"
#include "router/openai/openai_truncate.h"
#include "router/openai/openai_values.h"

_Static_assert((int)OPENAI_DOCUMENTS_MAX < (int)OPENAI_CHOICES_MAX, "the query may be one more prompt");

/* ---- the request ------------------------------------------------------------------------------------------------- */

bool openai_rerank_begin(struct openai_request *request, struct openai_error *error)
{
    (void)error;
    request->rerank = (struct openai_rerank){.is_asked = true, .returns_documents = true};
    return true;
}

bool openai_rerank_begin_v2(struct openai_request *request, struct openai_error *error)
{
    (void)error;
    request->rerank = (struct openai_rerank){.is_asked = true};
    return true;
}

bool openai_read_query(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error)
{
    if (!openai_read_string(&request->rerank.query, name, value, error)) {
        return false;
    }
    return request->rerank.query.length > 0 || openai_fail(error, 400, "invalid_value", name, "The query is empty.");
}

static bool read_count(uint32_t *out, const char *name, const struct json *value, struct openai_error *error)
{
    int64_t number = 0;
    const bool read = openai_read_integer(&number, 0, UINT32_MAX, name, value, error);
    *out = (uint32_t)number;
    return read;
}

bool openai_read_top_n(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error)
{
    return read_count(&request->rerank.top_n, name, value, error);
}

bool openai_read_document_tokens(struct openai_request *request, const char *name, const struct json *value,
                                 struct openai_error *error)
{
    return read_count(&request->rerank.document_tokens, name, value, error);
}

bool openai_read_return_documents(struct openai_request *request, const char *name, const struct json *value,
                                  struct openai_error *error)
{
    return openai_read_bool(&request->rerank.returns_documents, name, value, error);
}

bool openai_read_activation(struct openai_request *request, const char *name, const struct json *value,
                            struct openai_error *error)
{
    request->rerank.has_activation = true;
    return openai_read_bool(&request->rerank.activates, name, value, error);
}

/* A string, or an object that has it as `field`. */
static bool read_document(struct openai_request *request, size_t index, const struct json *value, const char *field,
                          struct openai_error *error)
{
    const struct json *text = json_kind(value) == JSON_OBJECT ? json_get(value, field) : value;
    if (json_kind(text) != JSON_STRING) {
        char param[OPENAI_PARAM_MAX];
        (void)openai_prompt_param(request, index, param);
        return openai_fail(error, 400, "invalid_type", param,
                           "Invalid type for '%s': expected a string, or an object with the string '%.64s'.", param,
                           field);
    }
    request->prompts[index].text = json_string(text);
    return true;
}

bool openai_rerank_check(struct openai_request *request, struct openai_error *error)
{
    const struct json *documents = json_get(request->root, "documents"),
                      *fields = json_get(request->root, "rank_fields");
    const bool is_list = json_kind(documents) == JSON_ARRAY;
    const size_t count = is_list ? json_count(documents) : 1;
    if (request->rerank.query.length == 0) {
        return openai_missing(error, "query");
    }
    if (count == 0 || count > OPENAI_DOCUMENTS_MAX) {
        return openai_fail(error, 400, count == 0 ? "empty_array" : "array_above_max_length", "documents",
                           "Invalid 'documents': expected 1 to %d documents, but got %zu.", OPENAI_DOCUMENTS_MAX,
                           count);
    }
    const char *field = json_kind(fields) == JSON_NULL ? "text" : json_text(json_at(fields, 0));
    if (field == NULL || json_count(fields) > 1) {
        return openai_unsupported(error, "rank_fields", "is only supported with the name of one field");
    }
    request->rerank.documents_count = count;
    request->prompts_count = count + 1;
    request->prompts = mem_new_array(struct openai_prompt, count + 1);
    request->prompts[count].text = request->rerank.query;
    for (size_t i = 0; i < count; i++) {
        if (!read_document(request, i, is_list ? json_at(documents, i) : documents, field, error)) {
            return false;
        }
    }
    return true;
}

void openai_rerank_settle(struct openai_request *request, const struct model_desc *desc)
{
    struct openai_rerank *rerank = &request->rerank;
    if (rerank->is_asked && desc->pooling == MODEL_POOLING_SCORE) {
        rerank->is_paired = true;
        rerank->activates = rerank->has_activation ? rerank->activates : !desc->scores_are_logits;
        request->prompts_count = rerank->documents_count;
        request->bare = true;
    }
}

/* ---- pairs ------------------------------------------------------------------------------------------------------- */

struct piece {
    const uint32_t *ids;
    size_t count;
};

static void shorten(struct piece *piece, size_t count, bool is_left)
{
    if (count < piece->count) {
        piece->ids += is_left ? piece->count - count : 0;
        piece->count = count;
    }
}

static bool pair_one(const struct text_model *text, const struct openai_request *request, const struct ids *query_ids,
                     size_t index, struct ids *ids, struct openai_error *error)
{
    enum { FRONT, QUERY, BETWEEN, DOCUMENT, BEHIND, PIECES };
    struct piece pieces[PIECES] = {[QUERY] = {query_ids->data, query_ids->count},
                                   [BETWEEN] = {text->desc->tokenizer.between, text->desc->tokenizer.between_count},
                                   [DOCUMENT] = {ids->data, ids->count}};
    pieces[FRONT].count = tokenizer_around(text->tokenizer, false, &pieces[FRONT].ids);
    pieces[BEHIND].count = tokenizer_around(text->tokenizer, true, &pieces[BEHIND].ids);
    struct piece *query = &pieces[QUERY], *document = &pieces[DOCUMENT];
    const bool is_left = openai_truncates_left(request);
    if (request->rerank.query_tokens > 0) {
        shorten(query, request->rerank.query_tokens, is_left);
    }
    if (request->rerank.document_tokens > 0) {
        shorten(document, request->rerank.document_tokens, is_left);
    }
    const size_t special = pieces[FRONT].count + pieces[BETWEEN].count + pieces[BEHIND].count;
    const size_t length =
        openai_truncate_length(text, request, index, special + query->count + document->count, special, error);
    if (length == 0) {
        return false;
    }
    /* The shorter text keeps up to half of the room, and the longer one gets the rest. */
    const size_t room = length - special;
    struct piece *shorter = query->count <= document->count ? query : document;
    shorten(shorter, room / 2, is_left);
    shorten(shorter == query ? document : query, room - shorter->count, is_left);
    struct ids pair;
    ids_init(&pair, length);
    for (size_t i = 0; i < PIECES; i++) {
        for (size_t j = 0; j < pieces[i].count; j++) {
            const enum status status = ids_push(&pair, pieces[i].ids[j]);
            CHECK(status == STATUS_OK);
        }
    }
    ids_free(ids);
    *ids = pair;
    return true;
}

bool openai_rerank_pair(const struct text_model *text, const struct openai_request *request, struct ids *documents,
                        struct openai_error *error)
{
    const size_t count = request->rerank.documents_count;
    struct ids query;
    ids_init(&query, TEXT_MODEL_IDS_MAX);
    bool ok = text_model_encode(text, request, count, 0, &query, error);
    for (size_t i = 0; i < count && ok; i++) {
        ok = pair_one(text, request, &query, i, &documents[i], error);
    }
    ids_free(&query);
    return ok;
}
