/* checks: see checks.h. A kind has a function that validates its value and one that judges an answer by it. */
#include "eval/checks.h"

#include <ctype.h>
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "eval/json_schema.h"
#include "text/tokenizer/regex.h"

struct checks {
    const struct json *root;
    struct regex *pattern;
};

/* ---- texts ---- */

/* One text counts as a list of one. */
static const struct json *text_at(const struct json *value, size_t index)
{
    if (json_kind(value) == JSON_ARRAY) {
        return json_at(value, index);
    }
    return index == 0 ? value : NULL;
}

static enum status read_texts(struct checks *checks, const struct json *value, struct error *error)
{
    (void)checks;
    for (size_t i = 0; i == 0 || text_at(value, i) != NULL; i++) {
        if (json_string(text_at(value, i)).length == 0) {
            return error_set(error, STATUS_INVALID, "expected a text that is not empty, or a list of such texts");
        }
    }
    return STATUS_OK;
}

/* The first of the texts whose presence in the answer is not as `wanted`; NULL: there is none. */
static const char *first_unwanted(const struct json *value, struct bytes answer, bool wanted)
{
    for (size_t i = 0; text_at(value, i) != NULL; i++) {
        const struct bytes text = json_string(text_at(value, i));
        if ((answer.length > 0 && memmem(answer.data, answer.length, text.data, text.length) != NULL) != wanted) {
            return json_text(text_at(value, i));
        }
    }
    return NULL;
}

static enum status run_contains(const struct checks *checks, const struct json *value,
                                const struct checks_answer *answer, struct error *why)
{
    (void)checks;
    const char *missing = first_unwanted(value, answer->text, true);
    return missing == NULL ? STATUS_OK : error_set(why, STATUS_INVALID, "does not contain \"%s\"", missing);
}

static enum status run_not_contains(const struct checks *checks, const struct json *value,
                                    const struct checks_answer *answer, struct error *why)
{
    (void)checks;
    const char *found = first_unwanted(value, answer->text, false);
    return found == NULL ? STATUS_OK : error_set(why, STATUS_INVALID, "contains \"%s\"", found);
}

/* ---- patterns ---- */

static enum status read_pattern(struct checks *checks, const struct json *value, struct error *error)
{
    if (json_string(value).length == 0) {
        return error_set(error, STATUS_INVALID, "expected a regular expression");
    }
    return regex_compile_pcre(json_string(value), &checks->pattern, error);
}

static enum status run_pattern(const struct checks *checks, const struct json *value,
                               const struct checks_answer *answer, struct error *why)
{
    const enum status status = regex_search(checks->pattern, answer->text);
    if (status == STATUS_OK) {
        return STATUS_OK;
    }
    return error_set(why, STATUS_INVALID,
                     status == STATUS_NOT_FOUND ? "does not match %s" : "is too hard for the pattern %s",
                     json_text(value));
}

/* ---- schemas ---- */

static enum status read_schema(struct checks *checks, const struct json *value, struct error *error)
{
    (void)checks;
    if (json_kind(value) != JSON_OBJECT) {
        return error_set(error, STATUS_INVALID, "expected a JSON schema, which is an object; {} allows any JSON");
    }
    return json_schema_check(value, error);
}

static enum status run_schema(const struct checks *checks, const struct json *value, const struct checks_answer *answer,
                              struct error *why)
{
    (void)checks;
    struct json *document = NULL;
    if (json_parse(answer->text, &document, NULL) != STATUS_OK) {
        return error_set(why, STATUS_INVALID, "is not JSON");
    }
    const enum status status = json_schema_validate(value, document, why);
    json_free(document);
    return status;
}

/* ---- tool calls ---- */

static const char *call_name(const struct json *value)
{
    return json_text(json_kind(value) == JSON_OBJECT ? json_get(value, "name") : value);
}

static enum status read_call(struct checks *checks, const struct json *value, struct error *error)
{
    if (json_kind(value) == JSON_FALSE) {
        return STATUS_OK;
    }
    const char *name = call_name(value);
    const bool has_arguments = json_kind(json_get(value, "arguments")) == JSON_OBJECT;
    if (name == NULL || json_count(value) > (has_arguments ? 2U : 1U)) {
        return error_set(error, STATUS_INVALID, "expected a tool's name, {\"name\": …, \"arguments\": {…}}, or false");
    }
    const struct json *tools = json_get(checks->root, "tools");
    for (size_t i = 0; i < json_count(tools); i++) {
        if (json_is_string(json_get(json_get(json_at(tools, i), "function"), "name"), name)) {
            return STATUS_OK;
        }
    }
    return error_set(error, STATUS_INVALID, "\"%.60s\" is not among the case's \"tools\", so no answer can call it",
                     name);
}

static enum status match_arguments(const struct json *expected, const struct json *function, struct error *why)
{
    const char *name = json_text(json_get(function, "name"));
    struct json *actual = NULL;
    if (json_parse(json_string(json_get(function, "arguments")), &actual, NULL) != STATUS_OK) {
        return error_set(why, STATUS_INVALID, "calls %s with arguments that are not JSON", name);
    }
    enum status status = STATUS_OK;
    struct bytes key;
    const struct json *value = NULL;
    for (void *at = NULL; status == STATUS_OK && json_next(expected, &at, &key, &value);) {
        const struct json *given = json_get(actual, (const char *)key.data);
        if (given == NULL || !json_schema_equal(value, given)) {
            status = error_set(why, STATUS_INVALID, "calls %s %s \"%s\"", name,
                               given == NULL ? "without" : "with another", (const char *)key.data);
        }
    }
    json_free(actual);
    return status;
}

static enum status run_call(const struct checks *checks, const struct json *value, const struct checks_answer *answer,
                            struct error *why)
{
    (void)checks;
    if (json_kind(value) == JSON_FALSE) {
        return json_count(answer->calls) == 0 ? STATUS_OK : error_set(why, STATUS_INVALID, "calls a tool");
    }
    enum status status = error_set(why, STATUS_INVALID, "does not call %s", call_name(value));
    for (size_t i = 0; status != STATUS_OK && i < json_count(answer->calls); i++) {
        const struct json *function = json_get(json_at(answer->calls, i), "function");
        if (json_is_string(json_get(function, "name"), call_name(value))) {
            status = match_arguments(json_get(value, "arguments"), function, why);
        }
    }
    return status;
}

/* ---- numbers ---- */

static enum status read_number(struct checks *checks, const struct json *value, struct error *error)
{
    (void)checks;
    return json_is_number(value) ? STATUS_OK : error_set(error, STATUS_INVALID, "expected a number, without quotes");
}

static enum status read_tolerance(struct checks *checks, const struct json *value, struct error *error)
{
    if (json_number(value, -1) < 0 || json_get(checks->root, "number") == NULL) {
        return error_set(error, STATUS_INVALID, "expected a number of 0 or more, beside a \"number\"");
    }
    return STATUS_OK;
}

static size_t digits_at(struct bytes text, size_t at)
{
    size_t end = at;
    while (end < text.length && isdigit(text.data[end])) {
        end++;
    }
    return end - at;
}

/* Reads the number whose first digit is at `at`, such as 1,250.5, and returns its end. A hyphen after a letter, a digit
 * or a bracket is not a sign. */
static size_t scan_number(struct bytes text, size_t at, double *out)
{
    const uint8_t *data = text.data;
    const bool is_fraction = at > 0 && data[at - 1] == '.' && (at == 1 || data[at - 2] == ' ' || data[at - 2] == '-');
    const size_t begin = at - is_fraction;
    const bool has_hyphen =
        begin > 0 && data[begin - 1] == '-' && (begin == 1 || !(isalnum(data[begin - 2]) || data[begin - 2] == ')'));
    const bool has_minus = begin >= 3 && memcmp(data + begin - 3, "\u2212", 3) == 0;
    size_t end = at + digits_at(text, at);
    for (const bool may_group = !is_fraction && end - at <= 3;
         may_group && end < text.length && data[end] == ',' && digits_at(text, end + 1) == 3;) {
        end += 4;
    }
    if (!is_fraction && end < text.length && data[end] == '.' && digits_at(text, end + 1) > 0) {
        end += 1 + digits_at(text, end + 1);
    }
    if (end + 1 < text.length && tolower(data[end]) == 'e') {
        const size_t exponent = end + 1 + (data[end + 1] == '-' || data[end + 1] == '+');
        end = digits_at(text, exponent) > 0 ? exponent + digits_at(text, exponent) : end;
    }
    char *plain = mem_alloc(end - begin + 1);
    for (size_t i = begin, length = 0; i < end; i++) {
        if (data[i] != ',') {
            plain[length++] = (char)data[i];
        }
    }
    *out = strtod(plain, NULL) * (has_hyphen || has_minus ? -1 : 1);
    mem_free(plain);
    return end;
}

static enum status run_number(const struct checks *checks, const struct json *value, const struct checks_answer *answer,
                              struct error *why)
{
    const double expected = json_number(value, 0);
    double last = NAN;
    for (size_t at = 0; at < answer->text.length;) {
        at = isdigit(answer->text.data[at]) ? scan_number(answer->text, at, &last) : at + 1;
    }
    if (isnan(last)) {
        return error_set(why, STATUS_INVALID, "has no number; expected %.15g", expected);
    }
    /* The second term absorbs the rounding of decimal fractions. */
    const double allowed = json_number(json_get(checks->root, "tolerance"), 0) + 1e-15 * fabs(expected);
    return fabs(last - expected) <= allowed ? STATUS_OK
                                            : error_set(why, STATUS_INVALID, "says %.15g, not %.15g", last, expected);
}

/* ---- the table ---- */

static const struct kind {
    const char *name;
    enum status (*read)(struct checks *checks, const struct json *value, struct error *error);
    /* NULL: it only modifies another check */
    enum status (*run)(const struct checks *checks, const struct json *value, const struct checks_answer *answer,
                       struct error *why);
} KINDS[] = {
    {"contains", read_texts, run_contains}, {"not_contains", read_texts, run_not_contains},
    {"pattern", read_pattern, run_pattern}, {"schema", read_schema, run_schema},
    {"call", read_call, run_call},          {"number", read_number, run_number},
    {"tolerance", read_tolerance, NULL},
};

const char *checks_name(size_t index)
{
    return index < COUNT_OF(KINDS) ? KINDS[index].name : NULL;
}

enum status checks_new(const struct json *root, struct checks **out, struct error *error)
{
    struct checks *checks = mem_new(struct checks);
    checks->root = root;
    enum status status = STATUS_NOT_FOUND;
    for (size_t i = 0; i < COUNT_OF(KINDS); i++) {
        const struct json *value = json_get(root, KINDS[i].name);
        if (json_kind(value) != JSON_NULL && (status = KINDS[i].read(checks, value, error)) != STATUS_OK) {
            error_prefix(error, "%s", KINDS[i].name);
            checks_free(checks);
            return STATUS_INVALID;
        }
    }
    if (status != STATUS_OK) {
        checks_free(checks);
        return error_set(error, STATUS_INVALID,
                         "the case has no check; add contains, not_contains, pattern, schema, call or number");
    }
    *out = checks;
    return STATUS_OK;
}

void checks_free(struct checks *checks)
{
    if (checks != NULL) {
        regex_free(checks->pattern);
        mem_free(checks);
    }
}

enum status checks_run(const struct checks *checks, const struct checks_answer *answer, struct error *why)
{
    for (size_t i = 0; i < COUNT_OF(KINDS); i++) {
        const struct json *value = json_get(checks->root, KINDS[i].name);
        if (json_kind(value) != JSON_NULL && KINDS[i].run != NULL &&
            KINDS[i].run(checks, value, answer, why) != STATUS_OK) {
            return STATUS_INVALID;
        }
    }
    return STATUS_OK;
}
