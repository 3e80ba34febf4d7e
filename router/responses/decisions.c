/* decisions: see decisions.h. The questions first, then their answers. */
#include "router/responses/decisions.h"

#include <math.h>
#include <strings.h>

#include "base/check.h"
#include "base/format.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/openai/answer/openai_dialect.h"
#include "router/openai/openai_values.h"
#include "router/responses/openai_responses_answer.h"
#include "router/responses/openai_responses_input.h"
#include "text/chat/message.h"

enum {
    QUESTIONS_MAX = 400,
    OPTIONS_MAX = 26,            /* a letter is one token in every vocabulary */
    PROMPTS_BYTES_MAX = 64 << 20 /* the input, once for each question */
};

static const struct kind {
    const char *type;
    const char *options, *name; /* the question's member that lists them, and that of an option; NULL: yes and no */
    const char *closing;
} kinds[] = {
    {"predicate", NULL, NULL, "Answer with Yes or No alone."},
    {"choice", "choices", "value", "Answer with the letter of the best option alone."},
    {"score", "levels", "label", "Answer with the letter of the level that fits best alone."},
};

static const struct kind *kind_of(const struct json *question)
{
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (json_is_string(json_get(question, "type"), kinds[i].type)) {
            return &kinds[i];
        }
    }
    return NULL;
}

/* ---- questions */

static bool refuse(struct openai_error *error, size_t index, const char *member, const char *wanted)
{
    char param[OPENAI_PARAM_MAX];
    (void)format_into(param, sizeof(param), "questions[%zu].%s", index, member);
    return openai_fail(error, 400, "invalid_value", param, "Invalid '%s': expected %s.", param, wanted);
}

static bool write_instructions(struct buf *text, const struct json *instructions)
{
    buf_append_bytes(text, json_string(instructions));
    for (size_t i = 0; i < json_count(instructions); i++) {
        const struct json *part = json_at(instructions, i), *type = json_get(part, "type");
        buf_append_text(text, i > 0 ? "\n" : "");
        if (json_is_string(type, "input_json")) {
            json_write_value(text, json_get(part, "data"));
        } else if (json_is_string(type, "input_text") && json_kind(json_get(part, "text")) == JSON_STRING) {
            buf_append_bytes(text, json_string(json_get(part, "text")));
        } else {
            return false;
        }
    }
    return text->length > 0;
}

static bool is_repeated(const struct json *options, size_t index, const char *name)
{
    const struct json *value = json_get(json_at(options, index), name);
    for (size_t i = 0; i < index; i++) {
        const struct json *other = json_get(json_at(options, i), name);
        if (json_kind(other) == json_kind(value) && bytes_equal(json_string(other), json_string(value))) {
            return true;
        }
    }
    return false;
}

static bool write_options(struct buf *text, const struct kind *kind, const struct json *options)
{
    if (json_kind(options) != JSON_ARRAY || json_count(options) < 2 || json_count(options) > OPTIONS_MAX) {
        return false;
    }
    for (size_t i = 0; i < json_count(options); i++) {
        const struct json *value = json_get(json_at(options, i), kind->name);
        const struct bytes description = json_string(json_get(json_at(options, i), "description"));
        const bool is_bool = json_kind(value) == JSON_TRUE || json_kind(value) == JSON_FALSE;
        if ((!is_bool && json_kind(value) != JSON_STRING) || is_repeated(options, i, kind->name)) {
            return false;
        }
        buf_printf(text, "\n%c. ", (char)('A' + i));
        buf_append_bytes(text,
                         is_bool ? bytes_of_text(json_bool(value, false) ? "true" : "false") : json_string(value));
        buf_append_text(text, description.length > 0 ? ": " : "");
        buf_append_bytes(text, description);
    }
    return true;
}

static bool write_question(struct buf *text, const struct json *question, size_t index, struct openai_error *error)
{
    const struct kind *kind = kind_of(question);
    if (kind == NULL) {
        return refuse(error, index, "type", "'predicate', 'choice' or 'score'");
    }
    if (!write_instructions(text, json_get(question, "instructions"))) {
        return refuse(error, index, "instructions",
                      "a text, or parts of the types 'input_text' and 'input_json'; images belong in 'input'");
    }
    if (kind->options != NULL && !write_options(text, kind, json_get(question, kind->options))) {
        return refuse(error, index, kind->options,
                      "2 to 26 options with different names; ask for a group first if you have more");
    }
    buf_printf(text, "\n%s", kind->closing);
    return true;
}

static bool read_questions(struct openai_request *request, struct openai_error *error)
{
    const struct json *questions = json_get(request->original, "questions");
    const size_t count = json_kind(questions) == JSON_ARRAY ? json_count(questions) : 0;
    if (count == 0 || count > QUESTIONS_MAX) {
        return openai_fail(error, 400, "invalid_value", "questions",
                           "Invalid 'questions': expected an array of 1 to %d.", QUESTIONS_MAX);
    }
    request->questions = json_new_array();
    request->prompts = mem_new_array(struct openai_prompt, count);
    request->prompts_count = count;
    struct buf text;
    bool is_fine = true;
    buf_init(&text, JSON_LENGTH_MAX);
    for (size_t i = 0; i < count && is_fine; i++) {
        buf_clear(&text);
        is_fine = write_question(&text, json_at(questions, i), i, error);
        json_push(request->questions, json_new_text(buf_bytes(&text)));
        request->prompts[i].text = json_string(json_at(request->questions, i));
    }
    buf_clear(&text);
    json_write_value(&text, json_get(request->root, "messages"));
    request->shared_bytes = text.length;
    buf_free(&text);
    return is_fine && (request->shared_bytes * count <= PROMPTS_BYTES_MAX ||
                       openai_fail(error, 400, "request_too_large", "questions",
                                   "An input of this length can have at most %zu questions in one request.",
                                   PROMPTS_BYTES_MAX / request->shared_bytes));
}

static bool begin_decisions(struct openai_request *request, struct openai_error *error)
{
    static const char fixed[] = "{\"max_completion_tokens\":1,\"temperature\":0,\"logprobs\":true,\"top_logprobs\":20,"
                                "\"chat_template_kwargs\":{\"enable_thinking\":false,\"thinking\":false}}";
    static const char *const known[] = {"input",  "instructions",      "questions",       /* as in a chat: */ "model",
                                        "models", "service_tier",      "priority",        "cache_salt",
                                        "user",   "safety_identifier", "prompt_cache_key"};
    request->original = request->root;
    CHECK(json_parse(BYTES_LITERAL(fixed), &request->root, &(struct error){0}) == STATUS_OK);
    openai_ignore_others(&request->ignored, "", request->original, known, COUNT_OF(known));
    for (size_t i = 3; i < COUNT_OF(known); i++) {
        openai_put(request->root, known[i], json_share(json_get(request->original, known[i])));
    }
    struct json *messages = openai_responses_messages(request, error);
    if (messages == NULL) {
        return false;
    }
    openai_put(request->root, "messages", messages);
    return read_questions(request, error);
}

/* ---- answers */

struct verdict {
    double of[OPTIONS_MAX]; /* they add up to 1 */
    double mass;            /* the share of all first tokens that are labels; 0: a refusal */
    size_t best;
};

/* The option that a token names, or one beyond them. A small "a" is a word, and no label. */
static size_t option_of(const struct kind *kind, const struct json *token)
{
    const struct bytes text = bytes_trim_start(json_string(token), " ");
    if (kind->options != NULL) {
        return text.length == 1 && text.data[0] >= 'A' ? (size_t)(text.data[0] - 'A') : OPTIONS_MAX;
    }
    if (text.length == 0) {
        return OPTIONS_MAX;
    }
    return strcasecmp((const char *)text.data, "yes") == 0  ? 0
           : strcasecmp((const char *)text.data, "no") == 0 ? 1
                                                            : OPTIONS_MAX;
}

static struct verdict weigh(const struct kind *kind, size_t count, struct logprobs *scores)
{
    struct verdict verdict = {0};
    struct buf text;
    struct json *parsed = NULL;
    buf_init(&text, JSON_LENGTH_MAX);
    logprobs_write(scores, &text);
    const bool is_read = json_parse(buf_bytes(&text), &parsed, &(struct error){0}) == STATUS_OK;
    const struct json *likeliest = is_read ? json_get(json_at(json_get(parsed, "content"), 0), "top_logprobs") : NULL;
    for (size_t i = 0; i < json_count(likeliest); i++) {
        const size_t option = option_of(kind, json_get(json_at(likeliest, i), "token"));
        if (option < count) {
            const double probability = exp(json_number(json_get(json_at(likeliest, i), "logprob"), -INFINITY));
            verdict.of[option] += probability;
            verdict.mass += probability;
        }
    }
    for (size_t i = 0; i < count && verdict.mass > 0; i++) {
        verdict.of[i] /= verdict.mass;
        verdict.best = verdict.of[i] > verdict.of[verdict.best] ? i : verdict.best;
    }
    json_free(parsed);
    buf_free(&text);
    return verdict;
}

static void write_distribution(struct json_writer *json, const struct kind *kind, const struct json *options,
                               const struct verdict *verdict)
{
    const bool is_score = strcmp(kind->type, "score") == 0;
    double expected = 0;
    json_begin_array(json, "probabilities");
    for (size_t i = 0; i < json_count(options); i++) {
        json_begin_object(json, NULL);
        json_write_value(json_add_raw(json, kind->name), json_get(json_at(options, i), kind->name));
        if (is_score) {
            json_add_count(json, "value", i);
        }
        json_add_number(json, "probability", verdict->of[i]);
        json_end(json);
        expected += (double)i * verdict->of[i];
    }
    json_end(json);
    if (is_score) {
        json_add_number(json, "score", expected);
    } else {
        json_write_value(json_add_raw(json, "choice"), json_get(json_at(options, verdict->best), kind->name));
    }
    json_add_number(json, "confidence", fmin(verdict->of[verdict->best] * verdict->mass, 1));
}

static void write_answer(struct json_writer *json, const struct json *question, const struct openai_choice *choice)
{
    const struct kind *kind = kind_of(question);
    const struct json *options = kind->options != NULL ? json_get(question, kind->options) : NULL;
    const struct verdict verdict = weigh(kind, options != NULL ? json_count(options) : 2, choice->logprobs);
    json_begin_object(json, NULL);
    json_add_text(json, "type", verdict.mass > 0 ? kind->type : "refusal");
    json_add_text(json, "name", json_text(json_get(question, "name")));
    if (verdict.mass > 0 && options != NULL) {
        write_distribution(json, kind, options, &verdict);
    } else if (verdict.mass > 0) {
        json_add_number(json, "probability", verdict.of[0]);
    }
    json_end(json);
}

static const char *write_decisions(struct buf *out, struct buf *headers, const struct openai_answer *answer,
                                   const struct dialect_result *result)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    (void)headers;
    json_begin_object(&json, NULL);
    json_add_bytes(&json, "model", answer->model);
    json_begin_array(&json, "answers");
    for (size_t i = 0; i < result->count; i++) {
        write_answer(&json, json_at(json_get(result->asked->original, "questions"), i), &result->choices[i]);
    }
    json_end(&json);
    responses_write_usage(json_add_raw(&json, "usage"), result->usage);
    json_end(&json);
    return "application/json";
}

static const struct dialect_endpoint endpoint = {.path = "/v1/decisions",
                                                 .dialect = &decisions_dialect,
                                                 .kind = OPENAI_CHAT,
                                                 .translate = begin_decisions,
                                                 .write = write_decisions,
                                                 .id_prefix = "dec_"};

/* It has the input of a response, but none of its events. All else is that of a chat. */
const struct dialect decisions_dialect = {
    .endpoints = &endpoint,
    .endpoints_count = 1,
    .begin = openai_write_begin,
    .part = openai_write_part,
    .finish = openai_write_finish,
    .end = openai_dialect_end,
    .failed = openai_dialect_failed,
    .whole = openai_write_completion,
    .status = openai_dialect_status,
    .error = openai_dialect_error,
    .too_long = openai_dialect_too_long,
    .rate_limit = openai_dialect_rate_limit,
    .models = openai_dialect_models,
    .model = openai_dialect_model,
};
