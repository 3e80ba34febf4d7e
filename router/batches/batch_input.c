/* batch_input: see batch_input.h. */
#include "router/batches/batch_input.h"

#include <inttypes.h>
#include <strings.h>

#include "base/crypto.h"
#include "base/format.h"
#include "base/input/census.h"
#include "base/mem.h"

void batch_line_free(struct batch_line *line)
{
    list_remove(&line->node);
    buf_free(&line->custom_id);
    buf_free(&line->body);
    mem_free(line);
}

struct batch_input *batch_input_new(const struct dialect_endpoint *endpoint, size_t line_bytes_max, const uint8_t *done)
{
    struct batch_input *input = mem_new(struct batch_input);
    input->endpoint = endpoint;
    input->done = done != NULL ? mem_dup(done, BATCH_DONE_BYTES) : NULL;
    records_init(&input->records, line_bytes_max);
    list_init(&input->lines);
    map_init(&input->custom_ids, BATCH_LINES_MAX);
    buf_init(&input->errors, BATCH_ERRORS_BYTES_MAX);
    return input;
}

void batch_input_free(struct batch_input *input)
{
    if (input == NULL) {
        return;
    }
    LIST_FOR_EACH (node, &input->lines) {
        batch_line_free(LIST_ENTRY(node, struct batch_line, node));
    }
    records_free(&input->records);
    map_free(&input->custom_ids);
    buf_free(&input->errors);
    mem_free(input->done);
    mem_free(input);
}

void batch_input_refuse(struct batch_input *input, uint64_t line, const struct openai_error *error)
{
    if (input->errors_count++ < BATCH_ERRORS_MAX) {
        object_write_error(&input->errors, error->code != NULL ? error->code : "invalid_request", line, error->param,
                           error->message);
    }
}

void batch_input_refuse_model(struct batch_input *input, const struct batch_model *model)
{
    struct openai_error error;
    openai_fail(&error, 404, "model_not_found", "model",
                "The model `%s` does not exist or you do not have access to it (%" PRIu64 " line%s, from this one on).",
                model->name, model->lines, model->lines == 1 ? "" : "s");
    if (model->name[0] == '\0') {
        openai_missing(&error, "model");
    }
    batch_input_refuse(input, model->line, &error);
}

/* As in `shoal run`, the method may be left out. */
static bool check_members(const struct batch_input *input, const struct json *root, struct openai_error *error)
{
    const struct json *method = json_get(root, "method");
    const struct bytes custom_id = json_string(json_get(root, "custom_id"));
    if (json_kind(root) != JSON_OBJECT) {
        return openai_fail(error, 400, "invalid_json_line", NULL, "A line must be a JSON object.");
    }
    if (custom_id.length == 0 || custom_id.length > BATCH_CUSTOM_ID_MAX) {
        return openai_fail(error, 400, "invalid_custom_id", "custom_id",
                           "'custom_id' must be a string of 1 to %d bytes.", BATCH_CUSTOM_ID_MAX);
    }
    if (json_kind(method) != JSON_NULL && (json_text(method) == NULL || strcasecmp(json_text(method), "POST") != 0)) {
        return openai_fail(error, 400, "invalid_method", "method", "'method' must be \"POST\".");
    }
    if (!json_is_string(json_get(root, "url"), input->endpoint->path)) {
        return openai_fail(error, 400, "mismatched_url", "url", "'url' must be the batch's endpoint, \"%s\".",
                           input->endpoint->path);
    }
    return json_kind(json_get(root, "body")) == JSON_OBJECT ||
           openai_fail(error, 400, "invalid_type", "body", "'body' must be an object.");
}

static bool check_unique(struct batch_input *input, const struct json *root, struct openai_error *error)
{
    const struct bytes custom_id = json_string(json_get(root, "custom_id"));
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_blake2b(hash, (struct bytes){0}, &custom_id, 1);
    if (map_get(&input->custom_ids, bytes_of(hash, sizeof(hash))) != NULL) {
        return openai_fail(error, 400, "duplicate_custom_id", "custom_id",
                           "An earlier line has the custom_id '%.200s'.", (const char *)custom_id.data);
    }
    CHECK(map_put(&input->custom_ids, bytes_of(hash, sizeof(hash)), input) == STATUS_OK);
    return true;
}

static bool check_body(const struct batch_input *input, const struct batch_line *line, struct openai_error *error)
{
    struct openai_request request = {0};
    if (!dialect_read(input->endpoint, &request, buf_bytes(&line->body), error)) {
        if (input->endpoint->dialect->translation != NULL) {
            openai_translate_error(input->endpoint->dialect->translation, error);
        }
        return false;
    }
    const bool streams = request.stream;
    openai_request_free(&request);
    return !streams || openai_unsupported(error, "stream", "can't be true: each request gets one line of output");
}

static bool note_model(struct batch_input *input, const char *name, struct openai_error *error)
{
    size_t i = 0;
    while (i < input->models_count && strcmp(input->models[i].name, name) != 0) {
        i++;
    }
    if (i == BATCH_MODELS_MAX) {
        return openai_fail(error, 400, "too_many_models", "model", "A batch may name %d models.", BATCH_MODELS_MAX);
    }
    if (i == input->models_count) {
        input->models[input->models_count++].line = input->records.line;
        (void)format_into(input->models[i].name, BATCH_MODEL_BYTES, "%s", name);
    }
    input->models[i].lines++;
    return true;
}

static struct batch_line *line_of(const struct json *root, uint32_t index)
{
    struct batch_line *line = mem_new(struct batch_line);
    const char *model = json_text(json_get(json_get(root, "body"), "model"));
    list_init(&line->node);
    line->index = index;
    (void)format_into(line->model, sizeof(line->model), "%s", model != NULL ? model : "");
    buf_init(&line->custom_id, JSON_LENGTH_MAX);
    buf_init(&line->body, JSON_LENGTH_MAX);
    json_write_value(&line->custom_id, json_get(root, "custom_id"));
    json_write_value(&line->body, json_get(root, "body"));
    return line;
}

static bool take_record(struct batch_input *input, struct bytes record, uint32_t index, struct openai_error *error)
{
    struct json *root = NULL;
    struct error why = {0};
    struct census census = {0};
    census_add(&census, record);
    if (census_check(&census, &why) != STATUS_OK || records_json(&input->records, record, &root, &why) != STATUS_OK) {
        records_place(&input->records, &why);
        return openai_fail(error, 400, "invalid_json_line", NULL, "Invalid JSON at %.400s.", why.text);
    }
    bool is_fine = check_members(input, root, error);
    if (is_fine && input->done != NULL) {
        list_push_back(&input->lines, &line_of(root, index)->node);
    } else if (is_fine) {
        struct batch_line *line = line_of(root, index);
        is_fine =
            check_unique(input, root, error) && check_body(input, line, error) && note_model(input, line->model, error);
        batch_line_free(line);
    }
    json_free(root);
    return is_fine;
}

/* False: the rest of the file can't be read. */
static bool take_piece(struct batch_input *input, struct bytes piece, struct openai_error *error)
{
    struct error why = {0};
    uint8_t *room = records_room(&input->records, MAX_OF(piece.length, (size_t)1));
    if (room == NULL) {
        return openai_fail(error, 400, "line_too_long", NULL, "A line may have %zu bytes.", input->records.record_max);
    }
    if (piece.length > 0) {
        memcpy(room, piece.data, piece.length);
    }
    if (records_took(&input->records, piece.length, &why) != STATUS_OK) {
        return openai_fail(error, 400, "invalid_encoding", NULL, "The file can't be read: %.400s.", why.text);
    }
    for (struct bytes record; records_next(&input->records, &record) == STATUS_OK;) {
        if (input->count == BATCH_LINES_MAX) {
            return openai_fail(error, 400, "too_many_requests", NULL, "A batch may have %d requests: split the file.",
                               BATCH_LINES_MAX);
        }
        const uint32_t index = input->count++;
        const bool is_done = input->done != NULL && (input->done[index / 8] >> index % 8 & 1) != 0;
        if (!is_done && !take_record(input, record, index, error)) {
            batch_input_refuse(input, input->records.line, error);
        }
    }
    return piece.length > 0 || input->count > 0 ||
           openai_fail(error, 400, "empty_file", NULL, "The file has no requests.");
}

void batch_input_take(struct batch_input *input, struct bytes piece)
{
    struct openai_error error;
    input->offset += piece.length;
    input->is_over = piece.length == 0;
    if (!take_piece(input, piece, &error)) {
        const uint64_t line = input->count == BATCH_LINES_MAX ? input->records.line : input->records.lines + 1;
        batch_input_refuse(input, input->count > 0 || !input->is_over ? line : 0, &error);
        input->is_over = true;
    }
}
