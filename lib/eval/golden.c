/* golden: see golden.h. A row of CSV becomes the JSON line that says the same, so both forms are checked by one code. */
#include "eval/golden.h"

#include <ctype.h>
#include <stdio.h>

#include "base/array.h"
#include "base/check.h"
#include "base/input/source.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "base/utf8.h"
#include "eval/checks.h"

/* ---- a case's fields ---- */

enum shape { ANY, TEXT, TEXTS /* one, or a list */, SWITCH, NUMBER, WHOLE, COUNT, LIST, OBJECT };

static const char *const SHAPES[] = {
    [TEXT] = "a text",          [SWITCH] = "true or false",         [NUMBER] = "a number",
    [WHOLE] = "a whole number", [COUNT] = "a whole number above 0", [LIST] = "a list",
    [OBJECT] = "an object",
};

/* All but the checks. Any other is refused, because a mistyped "must" would weaken the gate unnoticed. */
static const struct field {
    const char *name;
    enum shape shape;
    bool is_sent; /* as it is, in the request */
} FIELDS[] = {
    {"prompt", TEXT, false},
    {"messages", LIST, true},
    {"system", TEXT, false},
    {"must", SWITCH, false},
    {"max_tokens", COUNT, true},
    {"max_completion_tokens", COUNT, true},
    {"temperature", NUMBER, true},
    {"top_p", NUMBER, true},
    {"top_k", WHOLE, true},
    {"min_p", NUMBER, true},
    {"seed", WHOLE, true},
    {"stop", ANY, true},
    {"presence_penalty", NUMBER, true},
    {"frequency_penalty", NUMBER, true},
    {"repetition_penalty", NUMBER, true},
    {"logit_bias", OBJECT, true},
    {"tools", LIST, true},
    {"tool_choice", ANY, true},
    {"parallel_tool_calls", SWITCH, true},
    {"response_format", OBJECT, true},
    {"reasoning_effort", TEXT, true},
    {"chat_template_kwargs", OBJECT, true},
    /* For people, or left over from a recorded request: */
    {"id", ANY, false},
    {"name", ANY, false},
    {"note", ANY, false},
    {"metadata", ANY, false},
    {"model", TEXT, false},
    {"stream", SWITCH, false},
};

enum { FIELDS_USED = COUNT_OF(FIELDS) - 6 /* from "id" on */ };

static bool has(const struct json *root, const char *name)
{
    return json_kind(json_get(root, name)) != JSON_NULL;
}

static bool has_shape(enum shape shape, const struct json *value)
{
    switch (shape) {
    case TEXT:
        return json_kind(value) == JSON_STRING;
    case SWITCH:
        return json_kind(value) == JSON_TRUE || json_kind(value) == JSON_FALSE;
    case NUMBER:
        return json_is_number(value);
    case WHOLE:
        return json_is_integer(value);
    case COUNT:
        return json_integer(value, 0) > 0;
    case LIST:
        return json_kind(value) == JSON_ARRAY;
    case OBJECT:
        return json_kind(value) == JSON_OBJECT;
    default:
        return true;
    }
}

static enum status check_field(const char *name, const struct json *value, struct error *error)
{
    struct nearest nearest = nearest_begin(name, strlen(name));
    for (size_t i = 0; checks_name(i) != NULL; i++) {
        if (strcmp(name, checks_name(i)) == 0) {
            return STATUS_OK;
        }
        nearest_offer(&nearest, checks_name(i));
    }
    for (const struct field *field = FIELDS; field < FIELDS + COUNT_OF(FIELDS); field++) {
        if (strcmp(name, field->name) == 0) {
            return json_kind(value) == JSON_NULL || has_shape(field->shape, value)
                       ? STATUS_OK
                       : error_set(error, STATUS_INVALID, "%s: expected %s", name, SHAPES[field->shape]);
        }
        nearest_offer(&nearest, field->name);
    }
    if (nearest.word != NULL) {
        return error_set(error, STATUS_INVALID, "unknown field \"%.40s\"; did you mean \"%s\"?", name, nearest.word);
    }
    return error_set(
        error, STATUS_INVALID,
        "unknown field \"%.40s\"; the checks are contains, not_contains, pattern, schema, call and number, "
        "and data of your own goes under \"metadata\"",
        name);
}

static enum status check_messages(const struct json *messages, struct error *error)
{
    for (size_t i = 0; i < json_count(messages); i++) {
        const struct json *message = json_at(messages, i), *content = json_get(message, "content");
        const char *role = json_text(json_get(message, "role"));
        if (role == NULL || value_choice("system|developer|user|assistant|tool", role) < 0) {
            return error_set(error, STATUS_INVALID,
                             "messages[%zu]: expected a \"role\": system, developer, user, assistant or tool", i);
        }
        if (!has_shape(TEXT, content) && !has_shape(LIST, content) && !has(message, "tool_calls")) {
            return error_set(error, STATUS_INVALID, "messages[%zu]: expected a text as \"content\"", i);
        }
    }
    return STATUS_OK;
}

static enum status check_case(const struct json *root, struct error *error)
{
    if (json_kind(root) != JSON_OBJECT) {
        return error_set(error, STATUS_INVALID, "expected an object, such as {\"prompt\": \"…\", \"contains\": \"…\"}");
    }
    struct bytes name;
    const struct json *value = NULL;
    for (void *at = NULL; json_next(root, &at, &name, &value);) {
        if (check_field((const char *)name.data, value, error) != STATUS_OK) {
            return STATUS_INVALID;
        }
    }
    if (has(root, "messages") && (has(root, "prompt") || has(root, "system"))) {
        return error_set(error, STATUS_INVALID,
                         "a case with \"messages\" cannot have a \"prompt\" or \"system\" as well");
    }
    if (json_count(json_get(root, "messages")) == 0 && json_string(json_get(root, "prompt")).length == 0) {
        return error_set(error, STATUS_INVALID, "the case asks nothing; add \"messages\" or a \"prompt\"");
    }
    return check_messages(json_get(root, "messages"), error);
}

/* Takes `root`, whether it succeeds or not. */
static enum status add_case(struct golden_set *set, struct json *root, size_t line, struct error *error)
{
    struct golden_case item = {.line = line, .must = json_bool(json_get(root, "must"), false), .root = root};
    enum status status = set->count < GOLDEN_CASES_MAX
                             ? check_case(root, error)
                             : error_set(error, STATUS_LIMIT, "a set may have at most %d cases", GOLDEN_CASES_MAX);
    if (status == STATUS_OK) {
        status = checks_new(root, &item.checks, error);
    }
    if (status != STATUS_OK) {
        json_free(root);
        return status;
    }
    ARRAY_RESERVE(set->cases, set->capacity, set->count + 1);
    set->cases[set->count++] = item;
    return STATUS_OK;
}

/* ---- CSV ---- */

static const struct field CHECK_COLUMNS[] = {
    {"contains", TEXTS, false}, {"not_contains", TEXTS, false}, {"pattern", TEXT, false},     {"schema", OBJECT, false},
    {"call", ANY, false},       {"number", NUMBER, false},      {"tolerance", NUMBER, false}, {"id", TEXT, false},
};

enum { COLUMNS = FIELDS_USED + COUNT_OF(CHECK_COLUMNS), NOTE_BYTES_MAX = 16 << 10 };

/* A table needs one of the first two. */
static const struct field *column_at(size_t column)
{
    return column < FIELDS_USED ? &FIELDS[column] : &CHECK_COLUMNS[column - FIELDS_USED];
}

/* "[1]" and "[error]" are texts that an answer may contain. */
static bool is_list_of_texts(const char *cell)
{
    const struct bytes text = bytes_trim(bytes_of_text(cell), BYTES_BLANKS),
                       inner = bytes_trim_start(text, BYTES_BLANKS "[");
    return inner.length > 0 && text.data[0] == '[' && text.data[text.length - 1] == ']' &&
           strchr("'\"", inner.data[0]) != NULL;
}

static enum status read_cell(const struct tabular *table, size_t column, struct json **out, struct error *error)
{
    const char *text = tabular_text(table, column), *name = column_at(column)->name;
    const enum shape shape = column_at(column)->shape;
    bool is_on = false;
    const bool is_switch = value_switch(text, &is_on);
    char spelled[32];
    if (shape == SWITCH || (is_switch && strcmp(name, "call") == 0)) {
        *out = is_switch ? json_new_bool(is_on) : NULL;
        return is_switch ? STATUS_OK
                         : error_set(error, STATUS_INVALID, "%s: expected true or false, not \"%.40s\"", name, text);
    }
    if (shape == TEXT || (shape == TEXTS && !is_list_of_texts(text)) ||
        (shape == ANY && text[0] != '{' && text[0] != '[')) {
        *out = json_new_text(bytes_of_text(text));
        return STATUS_OK;
    }
    if (shape == NUMBER || shape == WHOLE || shape == COUNT) {
        double number = 0;
        if (tabular_number(table, column, &number, error) != STATUS_OK) {
            return STATUS_INVALID;
        }
        (void)snprintf(spelled, sizeof(spelled), "%.17g", number);
        return input_json(bytes_of_text(spelled), out, error);
    }
    return tabular_json(table, column, out, error);
}

static enum status read_row(const struct tabular *table, struct golden_set *set, struct error *error)
{
    struct json *root = json_new_object();
    for (size_t column = 0; column < COLUMNS; column++) {
        struct json *value = NULL;
        if (tabular_text(table, column)[0] == '\0') {
            continue;
        }
        if (read_cell(table, column, &value, error) != STATUS_OK) {
            json_free(root);
            return STATUS_INVALID;
        }
        json_put(root, bytes_of_text(column_at(column)->name), value);
    }
    return add_case(set, root, table->line, error);
}

/* Spreadsheets have columns for people, which are ignored. One that resembles a field is not. */
static enum status check_other_column(const char *name, struct error *error)
{
    static const char *const parts[][2] = {{"notcontain", "not_contains"}, {"ntcontain", "not_contains"},
                                           {"contain", "contains"},        {"must", "must"},
                                           {"pattern", "pattern"},         {"regex", "pattern"},
                                           {"schema", "schema"},           {"tolerance", "tolerance"},
                                           {"toolcall", "call"},           {"expectedcall", "call"},
                                           {"expectednumber", "number"},   {"systemprompt", "system"},
                                           {"systemmessage", "system"},    {"maxtoken", "max_tokens"},
                                           {"maxnewtoken", "max_tokens"},  {"maxoutputtoken", "max_tokens"}};
    char letters[64] = {0};
    for (size_t i = 0, length = 0; name[i] != '\0' && length + 1 < sizeof(letters); i++) {
        if (isalpha((unsigned char)name[i])) {
            letters[length++] = (char)tolower((unsigned char)name[i]);
        }
    }
    struct nearest nearest = nearest_begin(letters, strlen(letters));
    nearest_offer(&nearest, "must");
    nearest_offer(&nearest, "call");
    for (size_t i = 0; i < COLUMNS; i++) {
        if (strlen(column_at(i)->name) > 4) { /* "Speed" and "Step" are not slips */
            nearest_offer(&nearest, column_at(i)->name);
        }
    }
    const char *meant =
        nearest.word != NULL && nearest.slips <= 1 && nearest.length + 1 >= strlen(nearest.word) ? nearest.word : NULL;
    for (size_t i = 0; meant == NULL && i < COUNT_OF(parts); i++) {
        meant = strstr(letters, parts[i][0]) != NULL ? parts[i][1] : NULL;
    }
    return meant == NULL ? STATUS_OK
                         : error_set(error, STATUS_INVALID,
                                     "unknown column \"%.40s\"; did you mean \"%s\"? If not, rename it", name, meant);
}

/* *padded_line: the first row that lost blanks which may have been meant, since the header has none. */
static enum status read_table(struct source *source, struct golden_set *set, size_t *padded_line, struct error *error)
{
    struct tabular_column columns[COLUMNS];
    for (size_t i = 0; i < COLUMNS; i++) {
        static const enum tabular_kind kinds[OBJECT + 1] = {
            [SWITCH] = TABULAR_WORD, [NUMBER] = TABULAR_NUMBER, [WHOLE] = TABULAR_COUNT, [COUNT] = TABULAR_COUNT};
        columns[i] = (struct tabular_column){column_at(i)->name, kinds[column_at(i)->shape],
                                             i < 2 ? TABULAR_ONE_OF : TABULAR_OPTIONAL};
    }
    const struct tabular *table = &source->table;
    enum status status = source_table(source, columns, COLUMNS, error);
    if (status == STATUS_NOT_FOUND) {
        return error_set(
            error, STATUS_INVALID,
            "expected a JSON object, or the header of a CSV file with a column \"prompt\" or \"messages\"");
    }
    const bool is_aligned = table->is_padded;
    const char *others = buf_text(&table->others);
    for (size_t at = 0; status == STATUS_OK && at < table->others.length; at += strlen(others + at) + 1) {
        status = check_other_column(others + at, error);
    }
    while (status == STATUS_OK && (status = source_row(source, error)) == STATUS_OK) {
        *padded_line = *padded_line == 0 && table->is_padded && !is_aligned ? table->line : *padded_line;
        status = read_row(table, set, error);
    }
    return status;
}

/* ---- the set ---- */

static enum status read_cases(struct source *source, struct golden_set *set, struct error *error)
{
    size_t padded_line = 0;
    enum status status = source->is_json ? STATUS_OK : read_table(source, set, &padded_line, error);
    while (status == STATUS_OK && (status = source_value(source, error)) == STATUS_OK) {
        status = add_case(set, json_share(source->value), source->line, error);
    }
    if (status != STATUS_CLOSED) {
        error_prefix(error, "line %zu", source->line);
        return status;
    }
    buf_init(&set->note, NOTE_BYTES_MAX);
    source_describe(source, &set->note);
    if (padded_line > 0) {
        buf_printf(&set->note, "; ignored blanks around a cell (line %zu), which quotes would keep", padded_line);
    }
    buf_consume(&set->note, MIN_OF(set->note.length, strlen("; ")));
    return STATUS_OK;
}

enum status golden_read(struct bytes file, struct golden_set *out, struct error *error)
{
    struct golden_set set = {0};
    struct source source;
    const struct source_config config = {.bytes = file, .bytes_max = GOLDEN_BYTES_MAX, .record_max = GOLDEN_BYTES_MAX};
    enum status status = source_open(&source, config, error);
    if (status == STATUS_OK && bytes_trim_start(source.text, BYTES_BLANKS).length > 0) {
        status = read_cases(&source, &set, error);
    }
    source_close(&source);
    if (status == STATUS_OK && set.count == 0) {
        status = error_set(error, STATUS_INVALID, "the set has no cases");
    }
    if (status != STATUS_OK) {
        golden_free(&set);
        return status;
    }
    *out = set;
    return STATUS_OK;
}

void golden_free(struct golden_set *set)
{
    for (size_t i = 0; i < set->count; i++) {
        checks_free(set->cases[i].checks);
        json_free(set->cases[i].root);
    }
    mem_free(set->cases);
    buf_free(&set->note);
    *set = (struct golden_set){0};
}

/* ---- requests and responses ---- */

static void write_prompt(const struct json *root, bool is_chat, struct buf *out)
{
    buf_append_text(out, is_chat ? ",\"messages\":[" : ",\"prompt\":");
    if (has(root, "system")) {
        buf_append_text(out, "{\"role\":\"system\",\"content\":");
        json_write_value(out, json_get(root, "system"));
        buf_append_text(out, "},");
    }
    buf_append_text(out, is_chat ? "{\"role\":\"user\",\"content\":" : "");
    json_write_value(out, json_get(root, "prompt"));
    buf_append_text(out, is_chat ? "}]" : "");
}

const char *golden_request(const struct golden_case *item, const char *model, bool has_template, struct buf *out)
{
    const struct json *root = item->root;
    const bool is_chat = has_template || has(root, "messages") || has(root, "system") || has(root, "tools");
    buf_append_text(out, "{\"model\":");
    json_write_text(out, model);
    if (has(root, "prompt")) {
        write_prompt(root, is_chat, out);
    }
    for (const struct field *field = FIELDS; field < FIELDS + COUNT_OF(FIELDS); field++) {
        if (field->is_sent && has(root, field->name)) {
            buf_printf(out, ",\"%s\":", field->name);
            json_write_value(out, json_get(root, field->name));
        }
    }
    if (!has(root, "max_tokens") && !has(root, "max_completion_tokens")) {
        buf_printf(out, ",\"max_tokens\":%d", GOLDEN_TOKENS_DEFAULT);
    }
    if (!has(root, "temperature")) {
        buf_append_text(out, ",\"temperature\":0");
    } else if (!has(root, "seed")) {
        buf_append_text(out, ",\"seed\":1"); /* both sides draw the same random numbers */
    }
    buf_append_u8(out, '}');
    return is_chat ? "/v1/chat/completions" : "/v1/completions";
}

static struct checks_answer answer_of(const struct json *response)
{
    const struct json *choice = json_at(json_get(response, "choices"), 0), *message = json_get(choice, "message");
    const struct json *text = message != NULL ? json_get(message, "content") : json_get(choice, "text");
    return (struct checks_answer){.text = json_string(text), .calls = json_get(message, "tool_calls")};
}

bool golden_judge(const struct golden_case *item, const struct json *response, char why[GOLDEN_WHY_BYTES])
{
    const struct checks_answer answer = answer_of(response);
    const char *refusal = json_text(json_get(json_get(response, "error"), "message"));
    struct error fault = {0};
    why[0] = '\0';
    if (json_at(json_get(response, "choices"), 0) == NULL) {
        error_set(&fault, STATUS_INVALID, "no answer%s%s", refusal != NULL ? ": " : "", refusal != NULL ? refusal : "");
    } else if (checks_run(item->checks, &answer, &fault) == STATUS_OK) {
        return true;
    }
    size_t length = MIN_OF(strlen(fault.text), (size_t)GOLDEN_WHY_BYTES - 1);
    while (!utf8_valid(bytes_of(fault.text, length))) {
        length--;
    }
    memcpy(why, fault.text, length);
    why[length] = '\0';
    return false;
}

void golden_question(const struct golden_case *item, struct buf *out)
{
    const struct json *messages = json_get(item->root, "messages");
    const struct json *content = json_count(messages) > 0
                                     ? json_get(json_at(messages, json_count(messages) - 1), "content")
                                     : json_get(item->root, "prompt");
    buf_append_bytes(out, json_string(content));
    for (size_t i = 0; i < json_count(content); i++) {
        buf_append_bytes(out, json_string(json_get(json_at(content, i), "text")));
    }
}

void golden_answer(const struct json *response, struct buf *out)
{
    const struct checks_answer answer = answer_of(response);
    buf_append_bytes(out, answer.text);
    for (size_t i = 0; i < json_count(answer.calls); i++) {
        const struct json *function = json_get(json_at(answer.calls, i), "function");
        buf_append_text(out, i > 0 || answer.text.length > 0 ? " " : "");
        buf_append_bytes(out, json_string(json_get(function, "name")));
        buf_append_u8(out, '(');
        buf_append_bytes(out, json_string(json_get(function, "arguments")));
        buf_append_u8(out, ')');
    }
}
