/* kserve_request: see kserve_request.h. */
#include "router/kserve/kserve_request.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/input/input.h"
#include "base/utf8.h"
#include "router/kserve/kserve_tensor.h"
#include "router/openai/openai_values.h"

enum { ID_BYTES_MAX = 256, JSON_LENGTH_DIGITS_MAX = 10 };
#define MAX_TOKENS_DEFAULT "20" /* as in the Open Inference Protocol */

/* One request on its way. */
struct reading {
    struct json *body;
    struct cursor binary; /* what follows its JSON */
    struct json *given;   /* the parameters, by the client's names */
    struct json *made;    /* the body of a completion or an embedding */
    struct json *kept;    /* becomes request->original */
    enum openai_kind kind;
};

/* The parameters that a completion doesn't take as they are. */
static const struct parameter {
    const char *name;
    enum {
        USE_NOTHING,  /* it is read elsewhere */
        USE_AS,       /* `other` is the completion's name for it; it wins over that one, which LiteLLM always sends */
        USE_LIST,     /* likewise, as a list without the empty strings that TensorRT-LLM's clients send for none */
        USE_NEGATED,  /* likewise, with the opposite meaning */
        USE_LATER,    /* by use_last */
        USE_ONLY_ONE, /* any other number is refused, and `other` says why */
        USE_REFUSED   /* `other` says why */
    } use;
    const char *other;
} parameters[] = {
    {"stream", USE_NOTHING, NULL}, /* the path decides */
    {"binary_data_output", USE_NOTHING, NULL},
    {"max_new_tokens", USE_AS, "max_tokens"},
    {"max_completion_tokens", USE_AS, "max_tokens"},
    {"random_seed", USE_AS, "seed"},
    {"min_length", USE_AS, "min_tokens"},
    {"end_id", USE_LATER, NULL},
    {"details", USE_LATER, NULL},
    {"beam_width", USE_ONLY_ONE, "must be 1: there is no beam search"},
    {"num_return_sequences", USE_ONLY_ONE, "must be 1 here: use /v1/completions with 'n'"},
    {"stop_words", USE_LIST, "stop"},
    {"bad_words", USE_LIST, "bad_words"},
    {"stop_token_ids", USE_LIST, "stop_token_ids"},
    {"exclude_input_in_output", USE_NEGATED, "echo"},
    {"model", USE_REFUSED, "is not a parameter here: the path names the model"},
    {"prompt", USE_REFUSED, "is not a parameter here: use '" KSERVE_PROMPT "'"},
    {"input", USE_REFUSED, "is not a parameter here: use '" KSERVE_TO_EMBED "'"},
    {"stream_options", USE_REFUSED, "is not supported here: use /v1/completions"},
    {"encoding_format", USE_REFUSED, "is not supported here: use 'binary_data_output'"},
};

/* Numbers and switches, which Triton's clients may send as strings. */
static const char *const scalars[] = {"temperature",
                                      "top_p",
                                      "top_k",
                                      "min_p",
                                      "seed",
                                      "random_seed",
                                      "frequency_penalty",
                                      "presence_penalty",
                                      "repetition_penalty",
                                      "max_tokens",
                                      "max_new_tokens",
                                      "max_completion_tokens",
                                      "min_tokens",
                                      "min_length",
                                      "n",
                                      "best_of",
                                      "beam_width",
                                      "num_return_sequences",
                                      "end_id",
                                      "dimensions",
                                      "truncate_prompt_tokens",
                                      "priority",
                                      "first_token_ms",
                                      "stream",
                                      "echo",
                                      "ignore_eos",
                                      "use_beam_search",
                                      "details",
                                      "exclude_input_in_output",
                                      "binary_data_output"};

bool kserve_read_head(const struct api_http *http, struct bytes model, struct dialect_head *head,
                      struct openai_error *error)
{
    const struct bytes length = api_header(http, KSERVE_JSON_LENGTH_HEADER);
    if (!api_unescape(model, head->model, sizeof(head->model)) || !utf8_valid(bytes_of_text(head->model))) {
        return openai_fail(error, 404, "model_not_found", NULL, "The path does not have a valid model name.");
    }
    head->json_bytes = 0;
    for (size_t i = 0; i < length.length; i++) {
        if (i == JSON_LENGTH_DIGITS_MAX || length.data[i] < '0' || length.data[i] > '9') {
            return openai_fail(error, 400, "invalid_value", NULL,
                               KSERVE_JSON_LENGTH_HEADER " must be the number of bytes of the body's JSON.");
        }
        head->json_bytes = 10 * head->json_bytes + (uint64_t)(length.data[i] - '0');
    }
    return true;
}

/* ---- gathering the parameters */

/* A new reference: to what the string of a scalar spells, or else to the value itself. */
static struct json *unquote(struct bytes name, const struct json *value)
{
    const char *text = json_text(value);
    for (size_t i = 0; text != NULL && i < COUNT_OF(scalars); i++) {
        struct json *number = NULL;
        if (!bytes_is(name, scalars[i])) {
            continue;
        }
        if (strcasecmp(text, "true") == 0 || strcasecmp(text, "false") == 0) {
            return json_new_bool(strcasecmp(text, "true") == 0);
        }
        if (strspn(text, "-0123456789") > 0 && json_parse(json_string(value), &number, NULL) == STATUS_OK) {
            return number;
        }
    }
    return json_share(value);
}

static bool give_one(struct reading *reading, struct bytes name, const struct json *value, struct openai_error *error)
{
    if (json_kind(value) == JSON_NULL) {
        return true;
    }
    if (json_get(reading->given, (const char *)name.data) != NULL) {
        return openai_fail(error, 400, "invalid_value", NULL, "The parameter '%.64s' is given twice.", name.data);
    }
    json_put(reading->given, name, unquote(name, value));
    return true;
}

/* Triton's vLLM backend has its parameters in a string of JSON. */
static bool give_sampling(struct reading *reading, const struct json *value, struct openai_error *error)
{
    struct json *object = NULL;
    struct error why;
    struct census census = {0};
    census_add(&census, json_string(value));
    if (census_check(&census, &why) != STATUS_OK) {
        return openai_fail(error, 400, "request_too_large", "sampling_parameters",
                           "Invalid 'sampling_parameters': %.200s.", why.text);
    }
    if (json_kind(value) != JSON_STRING || json_parse(json_string(value), &object, &why) != STATUS_OK) {
        object = json_share(value);
    }
    bool ok = json_kind(object) == JSON_OBJECT || json_kind(object) == JSON_NULL ||
              openai_wrong_type(error, "sampling_parameters", "an object, or a string of one in JSON",
                                openai_kind_name(object));
    struct bytes name;
    for (void *at = NULL; ok && json_next(object, &at, &name, &value);) {
        ok = give_one(reading, name, value, error);
    }
    json_free(object);
    return ok;
}

/* `name` is zero-terminated, as all parsed texts are. */
static bool give(struct reading *reading, struct bytes name, const struct json *value, struct openai_error *error)
{
    return bytes_equal(name, BYTES_LITERAL("sampling_parameters")) ? give_sampling(reading, value, error)
                                                                   : give_one(reading, name, value, error);
}

/* All members of the object but the `count` that the caller reads. */
static bool give_all(struct reading *reading, const struct json *object, const char *const *known, size_t count,
                     struct openai_error *error)
{
    struct bytes name;
    const struct json *value;
    for (void *at = NULL; json_next(object, &at, &name, &value);) {
        bool is_known = false;
        for (size_t i = 0; i < count; i++) {
            is_known = is_known || bytes_equal(name, bytes_of_text(known[i]));
        }
        if (!is_known && !give(reading, name, value, error)) {
            return false;
        }
    }
    return true;
}

/* ---- what they mean */

static struct json *list_of(const struct json *value)
{
    struct json *list = json_new_array();
    const bool is_list = json_kind(value) == JSON_ARRAY;
    for (size_t i = 0; i < (is_list ? json_count(value) : 1); i++) {
        const struct json *item = is_list ? json_at(value, i) : value;
        if (!json_is_string(item, "")) {
            json_push(list, json_share(item));
        }
    }
    return list;
}

static bool use_parameter(struct json *made, struct bytes name, const struct json *value, struct openai_error *error)
{
    const struct parameter *row = parameters;
    while (row < parameters + COUNT_OF(parameters) && !bytes_equal(name, bytes_of_text(row->name))) {
        row++;
    }
    if (row == parameters + COUNT_OF(parameters)) {
        if (json_get(made, (const char *)name.data) == NULL) {
            json_put(made, name, json_share(value));
        }
        return true;
    }
    bool flag = false;
    switch (row->use) {
    case USE_NOTHING:
        return openai_read_bool(&flag, row->name, value, error);
    case USE_AS:
        openai_put(made, row->other, json_share(value));
        return true;
    case USE_LIST:
        openai_put(made, row->other, list_of(value));
        return true;
    case USE_NEGATED:
        openai_put(made, row->other, json_new_bool(!json_bool(value, false)));
        return openai_read_bool(&flag, row->name, value, error);
    case USE_LATER:
        return true;
    case USE_ONLY_ONE:
        return json_integer(value, 0) == 1 || openai_unsupported(error, row->name, row->other);
    case USE_REFUSED:
        break;
    }
    return openai_unsupported(error, row->name, row->other);
}

/* The parameters that depend on the others. Where they have no meaning, they go on as unknown ones. */
static bool use_last(struct reading *reading, bool *has_details, struct openai_error *error)
{
    const struct json *end_id = json_get(reading->given, "end_id"), *details = json_get(reading->given, "details");
    int64_t id = -1; /* TensorRT-LLM's word for none */
    if (reading->kind == OPENAI_EMBEDDING) {
        openai_put(reading->made, "end_id", json_share(end_id));
    } else if (end_id != NULL && !openai_read_integer(&id, -1, INT32_MAX, "end_id", end_id, error)) {
        return false;
    }
    if (id >= 0) {
        const struct json *others = json_get(reading->made, "stop_token_ids");
        struct json *ids = others != NULL ? list_of(others) : json_new_array();
        json_push(ids, json_share(end_id));
        openai_put(reading->made, "stop_token_ids", ids);
    }
    if (json_get(reading->kept, "shape") != NULL) { /* tensors have no place for them */
        openai_put(reading->made, "details", json_share(details));
        return true;
    }
    return details == NULL || openai_read_bool(has_details, "details", details, error);
}

/* ---- bodies */

static bool parse(struct reading *reading, const struct dialect_head *head, struct bytes body,
                  struct openai_error *error)
{
    struct error why = {0};
    *reading = (struct reading){.binary = cursor_of(body),
                                .given = json_new_object(),
                                .made = json_new_object(),
                                .kept = json_new_object(),
                                .kind = OPENAI_COMPLETION};
    const struct bytes text = cursor_take(&reading->binary, head->json_bytes > 0 ? head->json_bytes : body.length);
    if (reading->binary.bad) {
        return openai_fail(error, 400, "invalid_value", NULL,
                           KSERVE_JSON_LENGTH_HEADER " exceeds the body, which has %zu bytes.", body.length);
    }
    if (input_json(text, &reading->body, &why) != STATUS_OK) {
        return openai_fail(error, 400, NULL, NULL, "The body is not valid JSON: %.300s", why.text);
    }
    if (json_kind(reading->body) != JSON_OBJECT) {
        return openai_fail(error, 400, NULL, NULL, "The body must be a JSON object, but it is %s.",
                           openai_kind_name(reading->body));
    }
    const struct json *id = json_get(reading->body, "id"), *given = json_get(reading->body, "parameters");
    if (json_kind(id) != JSON_NULL && (json_kind(id) != JSON_STRING || json_string(id).length > ID_BYTES_MAX)) {
        return openai_fail(error, 400, "invalid_value", "id", "Invalid 'id': expected a string of at most %d bytes.",
                           ID_BYTES_MAX);
    }
    if (json_kind(given) != JSON_NULL && json_kind(given) != JSON_OBJECT) {
        return openai_wrong_type(error, "parameters", "an object", openai_kind_name(given));
    }
    openai_put(reading->kept, "id", json_share(id));
    openai_put(reading->made, "model", json_new_text(bytes_of_text(head->model)));
    return give_all(reading, given, NULL, 0, error);
}

/* Reads what was made as any completion or embedding is read. */
static bool read_made(struct reading *reading, struct openai_request *request, struct openai_error *error)
{
    struct bytes name;
    const struct json *value;
    if (cursor_left(&reading->binary) > 0) {
        return openai_fail(error, 400, "invalid_value", NULL, "The body ends with %zu bytes that belong to no input.",
                           cursor_left(&reading->binary));
    }
    for (void *at = NULL; json_next(reading->given, &at, &name, &value);) {
        if (!use_parameter(reading->made, name, value, error)) {
            return false;
        }
    }
    bool has_details = false;
    if (!use_last(reading, &has_details, error)) {
        return false;
    }
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    json_write_value(&text, reading->made);
    const bool lacks_limit = reading->kind == OPENAI_COMPLETION && json_get(reading->made, "max_tokens") == NULL;
    if (lacks_limit) {
        text.length--; /* the closing brace */
        buf_append_text(&text, ",\"max_tokens\":" MAX_TOKENS_DEFAULT "}");
    }
    const bool is_read = openai_request_read(request, reading->kind, buf_bytes(&text), error);
    buf_free(&text);
    if (!is_read) {
        return false;
    }
    if (request->n > 1 || request->scores > 0) { /* the answer has no place for them */
        const char *param = request->n > 1 ? "n" : "logprobs";
        openai_request_free(request);
        return openai_unsupported(error, param, "is not supported here: use /v1/completions");
    }
    if (lacks_limit) { /* so that the model's default applies */
        openai_put(request->root, "max_tokens", json_share(NULL));
    }
    request->scores = has_details;
    request->original = json_share(reading->kept);
    return true;
}

static bool finish(struct reading *reading, bool ok, struct openai_request *request, struct openai_error *error)
{
    *request = (struct openai_request){0};
    ok = ok && read_made(reading, request, error);
    json_free(reading->body);
    json_free(reading->given);
    json_free(reading->made);
    json_free(reading->kept);
    return ok;
}

static bool read_prompt(struct reading *reading, bool streams, struct openai_error *error)
{
    static const char *const known[] = {"id", "parameters", KSERVE_PROMPT};
    const struct json *prompt = json_get(reading->body, KSERVE_PROMPT);
    if (!openai_read_string(&(struct bytes){0}, KSERVE_PROMPT, prompt, error)) {
        return false;
    }
    openai_put(reading->made, "prompt", json_share(prompt));
    openai_put(reading->made, "stream", json_new_bool(streams));
    return give_all(reading, reading->body, known, COUNT_OF(known), error);
}

bool kserve_read_generate(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                          struct openai_error *error)
{
    struct reading reading;
    const bool ok = parse(&reading, head, body, error) && read_prompt(&reading, false, error);
    return finish(&reading, ok, request, error);
}

bool kserve_read_generate_stream(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                                 struct openai_error *error)
{
    struct reading reading;
    const bool ok = parse(&reading, head, body, error) && read_prompt(&reading, true, error);
    return finish(&reading, ok, request, error);
}

/* The tensor of texts, whose name says what is to become of them. */
static bool take_texts(struct reading *reading, const struct json *tensor, const struct json *texts,
                       struct openai_error *error)
{
    const char *name = json_text(json_get(tensor, "name"));
    if (json_get(reading->kept, "shape") != NULL) {
        return openai_fail(error, 400, "invalid_value", name,
                           "Invalid input '%s': send only one '" KSERVE_PROMPT "' or '" KSERVE_TO_EMBED "'.", name);
    }
    for (size_t i = 0; i < json_count(texts); i++) {
        if (json_kind(json_at(texts, i)) != JSON_STRING || !json_is_string(json_get(tensor, "datatype"), "BYTES")) {
            return openai_fail(error, 400, "invalid_type", name,
                               "Invalid input '%s': expected strings, with the datatype BYTES.", name);
        }
    }
    reading->kind = strcmp(name, KSERVE_TO_EMBED) == 0 ? OPENAI_EMBEDDING : OPENAI_COMPLETION;
    openai_put(reading->made, reading->kind == OPENAI_EMBEDDING ? "input" : "prompt", json_share(texts));
    openai_put(reading->kept, "shape", json_share(json_get(tensor, "shape")));
    return true;
}

static bool read_input(struct reading *reading, const struct json *tensor, size_t index, struct openai_error *error)
{
    const struct json *name = json_get(tensor, "name");
    if (json_string(name).length == 0 || strlen(json_text(name)) != json_string(name).length) {
        return openai_fail(error, 400, "invalid_value", "inputs",
                           "Invalid 'inputs[%zu]': expected a tensor with a 'name'.", index);
    }
    struct json *flat = kserve_tensor_read(tensor, json_text(name), &reading->binary, error);
    bool ok = flat != NULL;
    if (ok && (json_is_string(name, KSERVE_PROMPT) || json_is_string(name, KSERVE_TO_EMBED))) {
        ok = take_texts(reading, tensor, flat, error);
    } else if (ok) {
        ok = give(reading, json_string(name), json_count(flat) == 1 ? json_at(flat, 0) : flat, error);
    }
    json_free(flat);
    return ok;
}

static bool read_inputs(struct reading *reading, struct openai_error *error)
{
    /* KServe's client repeats the path's model in `model_name`. */
    static const char *const known[] = {"id", "parameters", "inputs", "outputs", "model_name"};
    const struct json *inputs = json_get(reading->body, "inputs");
    for (size_t i = 0; json_kind(inputs) == JSON_ARRAY && i < json_count(inputs); i++) {
        if (!read_input(reading, json_at(inputs, i), i, error)) {
            return false;
        }
    }
    if (json_get(reading->kept, "shape") == NULL) {
        return openai_fail(error, 400, "missing_required_parameter", "inputs",
                           "'inputs' must be an array with a BYTES tensor named '" KSERVE_PROMPT
                           "', to generate text, or '" KSERVE_TO_EMBED "', to embed it.");
    }
    return give_all(reading, reading->body, known, COUNT_OF(known), error);
}

static bool read_outputs(struct reading *reading, struct openai_error *error)
{
    const struct json *outputs = json_get(reading->body, "outputs"), *output = json_at(outputs, 0);
    const char *name = reading->kind == OPENAI_EMBEDDING ? KSERVE_EMBEDDING : KSERVE_COMPLETION;
    const bool fits = json_kind(outputs) == JSON_ARRAY && json_count(outputs) <= 1 &&
                      (output == NULL || json_is_string(json_get(output, "name"), name));
    if (json_kind(outputs) != JSON_NULL && !fits) {
        return openai_fail(error, 400, "invalid_value", "outputs",
                           "Invalid 'outputs': the only output for this input is '%s'.", name);
    }
    const bool all = json_bool(json_get(reading->given, "binary_data_output"), false);
    const bool is_binary = json_bool(json_get(json_get(output, "parameters"), "binary_data"), all);
    openai_put(reading->kept, "binary", json_new_bool(is_binary));
    return true;
}

bool kserve_read_infer(struct openai_request *request, const struct dialect_head *head, struct bytes body,
                       struct openai_error *error)
{
    struct reading reading;
    const bool ok = parse(&reading, head, body, error) && read_inputs(&reading, error) && read_outputs(&reading, error);
    return finish(&reading, ok, request, error);
}
