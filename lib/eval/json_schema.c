/* json_schema: see json_schema.h. Each keyword is a row: the shape of its value, the kind of document that it applies
 * to, and the function that applies it. */
#include "eval/json_schema.h"

#include <math.h>

#include "base/check.h"
#include "base/options/nearest.h"
#include "text/tokenizer/regex.h"

enum { DEPTH_MAX = 256, STEPS_MAX = 1000000 };

struct walk {
    const struct json *root;
    size_t depth, steps;
    bool is_exhausted;
    struct error *why;
};

/* One keyword of a schema, and the document that it is applied to. */
struct use {
    struct walk *walk;
    const struct json *schema, *value, *document;
};

static bool validate(struct walk *walk, const struct json *schema, const struct json *document);

bool json_schema_equal(const struct json *a, const struct json *b)
{
    if (json_is_number(a) && json_is_number(b)) {
        return json_number(a, 0) == json_number(b, 0) && json_integer(a, 0) == json_integer(b, 0);
    }
    bool is_equal =
        json_kind(a) == json_kind(b) && json_count(a) == json_count(b) && bytes_equal(json_string(a), json_string(b));
    for (size_t i = 0; is_equal && json_kind(a) == JSON_ARRAY && i < json_count(a); i++) {
        is_equal = json_schema_equal(json_at(a, i), json_at(b, i));
    }
    struct bytes key;
    const struct json *value = NULL;
    for (void *at = NULL; is_equal && json_next(a, &at, &key, &value);) {
        const struct json *other = json_get(b, (const char *)key.data);
        is_equal = other != NULL && json_schema_equal(value, other);
    }
    return is_equal;
}

/* ---- types and references ---- */

static const char *const TYPES[] = {"null", "boolean", "boolean", "integer", "number", "string", "array", "object"};

static const char *type_of(const struct json *document)
{
    const double number = json_number(document, NAN);
    return floor(number) == number ? "integer" : TYPES[json_kind(document)];
}

static bool is_of_type(const struct json *document, const char *type)
{
    return strcmp(type, type_of(document)) == 0 || (json_is_number(document) && strcmp(type, "number") == 0);
}

static bool is_type_name(const struct json *value)
{
    for (size_t i = 0; i < COUNT_OF(TYPES); i++) {
        if (json_is_string(value, TYPES[i])) {
            return true;
        }
    }
    return false;
}

/* "#", or an entry of "$defs" or "definitions"; NULL: anything else. */
static const struct json *resolve(const struct json *root, const struct json *reference)
{
    static const char *const prefixes[][2] = {{"#/$defs/", "$defs"}, {"#/definitions/", "definitions"}};
    for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
        if (bytes_starts_with(json_string(reference), bytes_of_text(prefixes[i][0]))) {
            return json_get(json_get(root, prefixes[i][1]), json_text(reference) + strlen(prefixes[i][0]));
        }
    }
    return json_is_string(reference, "#") ? root : NULL;
}

/* ---- keywords ---- */

static bool apply_type(struct use use)
{
    bool holds = json_text(use.value) != NULL && is_of_type(use.document, json_text(use.value));
    for (size_t i = 0; !holds && i < json_count(use.value); i++) {
        holds = is_of_type(use.document, json_text(json_at(use.value, i)));
    }
    return holds;
}

static bool apply_const(struct use use)
{
    return json_schema_equal(use.value, use.document);
}

static bool apply_enum(struct use use)
{
    bool holds = false;
    for (size_t i = 0; !holds && i < json_count(use.value); i++) {
        holds = json_schema_equal(json_at(use.value, i), use.document);
    }
    return holds;
}

/* A number's value, a string's characters, or the size of an array or object. */
static double measure(const struct json *document)
{
    const struct bytes text = json_string(document);
    size_t size = json_count(document);
    for (size_t i = 0; i < text.length; i++) {
        size += (text.data[i] & 0xc0) != 0x80;
    }
    return json_number(document, (double)size);
}

static bool apply_at_least(struct use use)
{
    return measure(use.document) >= json_number(use.value, 0);
}

static bool apply_at_most(struct use use)
{
    return measure(use.document) <= json_number(use.value, 0);
}

static bool apply_above(struct use use)
{
    return !apply_at_most(use);
}

static bool apply_below(struct use use)
{
    return !apply_at_least(use);
}

static bool apply_multiple(struct use use)
{
    const double times = measure(use.document) / json_number(use.value, 1);
    return fabs(times - round(times)) <= 1e-9;
}

static bool apply_pattern(struct use use)
{
    struct regex *regex = NULL;
    use.walk->steps += 100; /* compiling costs that much more than other keywords */
    const bool holds = regex_compile_pcre(json_string(use.value), &regex, NULL) == STATUS_OK &&
                       regex_search(regex, json_string(use.document)) == STATUS_OK;
    regex_free(regex);
    return holds;
}

static bool apply_unique(struct use use)
{
    for (size_t i = 0; json_kind(use.value) == JSON_TRUE && i < json_count(use.document); i++) {
        for (size_t j = 0; j < i; j++) {
            use.walk->is_exhausted |= ++use.walk->steps > STEPS_MAX;
            if (use.walk->is_exhausted || json_schema_equal(json_at(use.document, i), json_at(use.document, j))) {
                return false;
            }
        }
    }
    return true;
}

static bool apply_required(struct use use)
{
    for (size_t i = 0; i < json_count(use.value); i++) {
        const char *name = json_text(json_at(use.value, i));
        if (json_get(use.document, name) == NULL) {
            error_set(use.walk->why, STATUS_INVALID, "lacks \"%s\"", name);
            return false;
        }
    }
    return true;
}

/* Both "properties" and "additionalProperties": the one takes the members that the other leaves. */
static bool apply_members(struct use use)
{
    const struct json *named = json_get(use.schema, "properties"), *member = NULL;
    struct bytes key;
    for (void *at = NULL; json_next(use.document, &at, &key, &member);) {
        const struct json *own = json_get(named, (const char *)key.data);
        const struct json *schema = use.value == named ? own : own == NULL ? use.value : NULL;
        if (schema != NULL && !validate(use.walk, schema, member)) {
            error_prefix(use.walk->why, "%s", (const char *)key.data);
            return false;
        }
    }
    return true;
}

/* Both "prefixItems" and "items", likewise. */
static bool apply_items(struct use use)
{
    const struct json *prefix = json_get(use.schema, "prefixItems");
    for (size_t i = 0; i < json_count(use.document); i++) {
        const struct json *own = json_at(prefix, i);
        const struct json *schema = use.value == prefix ? own : own == NULL ? use.value : NULL;
        if (schema != NULL && !validate(use.walk, schema, json_at(use.document, i))) {
            error_prefix(use.walk->why, "item %zu", i);
            return false;
        }
    }
    return true;
}

/* Validates without keeping the reason. */
static bool fits(struct use use, const struct json *schema)
{
    const bool holds = validate(use.walk, schema, use.document);
    use.walk->why->text[0] = '\0';
    return holds;
}

static size_t count_fitting(struct use use)
{
    size_t count = 0;
    for (size_t i = 0; i < json_count(use.value); i++) {
        count += fits(use, json_at(use.value, i));
    }
    return count;
}

static bool apply_all(struct use use)
{
    return count_fitting(use) == json_count(use.value);
}

static bool apply_any(struct use use)
{
    return count_fitting(use) > 0;
}

static bool apply_one(struct use use)
{
    return count_fitting(use) == 1;
}

static bool apply_not(struct use use)
{
    return !fits(use, use.value);
}

static bool apply_if(struct use use)
{
    const struct json *branch = json_get(use.schema, fits(use, use.value) ? "then" : "else");
    return branch == NULL || validate(use.walk, branch, use.document);
}

static bool apply_reference(struct use use)
{
    return validate(use.walk, resolve(use.walk->root, use.value), use.document);
}

enum shape { ANY, SWITCH, NUMBER, POSITIVE, LIST, NAMES, TYPE, PATTERN, REFERENCE, SCHEMA, SCHEMAS, NAMED_SCHEMAS };

static const char *const SHAPES[] = {
    [SWITCH] = "true or false",
    [NUMBER] = "a number",
    [POSITIVE] = "a number above 0",
    [LIST] = "a list",
    [NAMES] = "a list of names",
    [TYPE] = "object, array, string, number, integer, boolean or null, or a list of these",
    [PATTERN] = "a regular expression",
    [REFERENCE] = "\"#\", or \"#/$defs/NAME\" of a name that is defined",
    [SCHEMAS] = "a list of schemas",
    [NAMED_SCHEMAS] = "an object of schemas",
};

static const struct keyword {
    const char *name;
    enum shape shape;
    const char *type;              /* of the documents that it applies to; NULL: all */
    bool (*apply)(struct use use); /* NULL: an annotation, or part of another keyword */
} KEYWORDS[] = {
    {"type", TYPE, NULL, apply_type},
    {"const", ANY, NULL, apply_const},
    {"enum", LIST, NULL, apply_enum},
    {"minimum", NUMBER, "number", apply_at_least},
    {"maximum", NUMBER, "number", apply_at_most},
    {"exclusiveMinimum", NUMBER, "number", apply_above},
    {"exclusiveMaximum", NUMBER, "number", apply_below},
    {"multipleOf", POSITIVE, "number", apply_multiple},
    {"minLength", NUMBER, "string", apply_at_least},
    {"maxLength", NUMBER, "string", apply_at_most},
    {"pattern", PATTERN, "string", apply_pattern},
    {"minItems", NUMBER, "array", apply_at_least},
    {"maxItems", NUMBER, "array", apply_at_most},
    {"uniqueItems", SWITCH, "array", apply_unique},
    {"prefixItems", SCHEMAS, "array", apply_items},
    {"items", SCHEMA, "array", apply_items},
    {"minProperties", NUMBER, "object", apply_at_least},
    {"maxProperties", NUMBER, "object", apply_at_most},
    {"required", NAMES, "object", apply_required},
    {"properties", NAMED_SCHEMAS, "object", apply_members},
    {"additionalProperties", SCHEMA, "object", apply_members},
    {"allOf", SCHEMAS, NULL, apply_all},
    {"anyOf", SCHEMAS, NULL, apply_any},
    {"oneOf", SCHEMAS, NULL, apply_one},
    {"not", SCHEMA, NULL, apply_not},
    {"if", SCHEMA, NULL, apply_if},
    {"then", SCHEMA, NULL, NULL},
    {"else", SCHEMA, NULL, NULL},
    {"$ref", REFERENCE, NULL, apply_reference},
    {"$defs", NAMED_SCHEMAS, NULL, NULL},
    {"definitions", NAMED_SCHEMAS, NULL, NULL},
    {"$schema", ANY, NULL, NULL},
    {"$id", ANY, NULL, NULL},
    {"$comment", ANY, NULL, NULL},
    {"title", ANY, NULL, NULL},
    {"description", ANY, NULL, NULL},
    {"default", ANY, NULL, NULL},
    {"examples", ANY, NULL, NULL},
    {"deprecated", ANY, NULL, NULL},
    {"discriminator", ANY, NULL, NULL},
    {"format", ANY, NULL, NULL}, /* the standard makes it an annotation, too */
};

static const struct keyword *keyword_named(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(KEYWORDS); i++) {
        if (bytes_equal(name, bytes_of_text(KEYWORDS[i].name))) {
            return &KEYWORDS[i];
        }
    }
    return NULL;
}

/* ---- validating a document ---- */

static void explain(const struct keyword *keyword, struct use use)
{
    struct buf demand;
    buf_init(&demand, JSON_LENGTH_MAX);
    json_write_value(&demand, use.value);
    error_set(use.walk->why, STATUS_INVALID, "breaks \"%s\": %s", keyword->name, buf_text(&demand));
    buf_free(&demand);
}

static bool validate(struct walk *walk, const struct json *schema, const struct json *document)
{
    walk->is_exhausted |= walk->depth == DEPTH_MAX || ++walk->steps > STEPS_MAX;
    if (walk->is_exhausted || json_kind(schema) == JSON_FALSE) {
        error_set(walk->why, STATUS_INVALID, "is not allowed");
        return false;
    }
    struct use use = {.walk = walk, .schema = schema, .document = document};
    struct bytes name;
    bool holds = true;
    walk->depth++;
    for (void *at = NULL; holds && json_next(schema, &at, &name, &use.value);) {
        const struct keyword *keyword = keyword_named(name);
        if (keyword->apply != NULL && (keyword->type == NULL || is_of_type(document, keyword->type))) {
            holds = keyword->apply(use);
        }
        if (!holds && walk->why->text[0] == '\0' && !walk->is_exhausted) {
            explain(keyword, use);
        }
    }
    walk->depth--;
    return holds;
}

enum status json_schema_validate(const struct json *schema, const struct json *document, struct error *why)
{
    struct walk walk = {.root = schema, .why = why};
    why->text[0] = '\0';
    const bool holds = validate(&walk, schema, document);
    if (walk.is_exhausted) {
        return error_set(why, STATUS_INVALID, "takes too many steps to validate");
    }
    return holds ? STATUS_OK : STATUS_INVALID;
}

/* ---- checking a schema ---- */

static bool all_items(const struct json *list, bool (*test)(const struct json *item))
{
    bool holds = json_kind(list) == JSON_ARRAY;
    for (size_t i = 0; holds && i < json_count(list); i++) {
        holds = test(json_at(list, i));
    }
    return holds;
}

static bool is_text(const struct json *value)
{
    return json_kind(value) == JSON_STRING;
}

static bool has_shape(const struct json *root, enum shape shape, const struct json *value)
{
    switch (shape) {
    case SWITCH:
        return json_kind(value) == JSON_TRUE || json_kind(value) == JSON_FALSE;
    case NUMBER:
        return json_is_number(value);
    case POSITIVE:
        return json_number(value, 0) > 0;
    case LIST:
    case SCHEMAS:
        return json_kind(value) == JSON_ARRAY;
    case NAMES:
        return all_items(value, is_text);
    case TYPE:
        return is_type_name(value) || all_items(value, is_type_name);
    case PATTERN:
        return is_text(value);
    case REFERENCE:
        return resolve(root, value) != NULL;
    case NAMED_SCHEMAS:
        return json_kind(value) == JSON_OBJECT;
    default:
        return true;
    }
}

static enum status check_schema(const struct json *root, const struct json *schema, struct error *error);

static enum status check_value(const struct json *root, enum shape shape, const struct json *value, struct error *error)
{
    if (!has_shape(root, shape, value)) {
        return error_set(error, STATUS_INVALID, "expected %s", SHAPES[shape]);
    }
    enum status status = shape == SCHEMA ? check_schema(root, value, error) : STATUS_OK;
    if (shape == PATTERN) {
        struct regex *regex = NULL;
        status = regex_compile_pcre(json_string(value), &regex, error);
        regex_free(regex);
    }
    for (size_t i = 0; shape == SCHEMAS && status == STATUS_OK && i < json_count(value); i++) {
        status = check_schema(root, json_at(value, i), error);
    }
    struct bytes name;
    const struct json *member = NULL;
    for (void *at = NULL; shape == NAMED_SCHEMAS && status == STATUS_OK && json_next(value, &at, &name, &member);) {
        if ((status = check_schema(root, member, error)) != STATUS_OK) {
            error_prefix(error, "%.40s", (const char *)name.data);
        }
    }
    return status;
}

static enum status refuse_keyword(struct bytes name, struct error *error)
{
    struct nearest nearest = nearest_begin((const char *)name.data, name.length);
    for (size_t i = 0; i < COUNT_OF(KEYWORDS); i++) {
        nearest_offer(&nearest, KEYWORDS[i].name);
    }
    if (nearest.word != NULL) {
        return error_set(error, STATUS_INVALID, "unknown keyword \"%.40s\"; did you mean \"%s\"?", name.data,
                         nearest.word);
    }
    return error_set(error, STATUS_INVALID, "the keyword \"%.40s\" is not supported", name.data);
}

static enum status check_schema(const struct json *root, const struct json *schema, struct error *error)
{
    if (json_kind(schema) != JSON_OBJECT && !has_shape(root, SWITCH, schema)) {
        return error_set(error, STATUS_INVALID, "expected a schema: an object, true or false");
    }
    struct bytes name;
    const struct json *value = NULL;
    for (void *at = NULL; json_next(schema, &at, &name, &value);) {
        const struct keyword *keyword = keyword_named(name);
        if (keyword == NULL) {
            return refuse_keyword(name, error);
        }
        if (check_value(root, keyword->shape, value, error) != STATUS_OK) {
            error_prefix(error, "%s", keyword->name);
            return STATUS_INVALID;
        }
    }
    return STATUS_OK;
}

enum status json_schema_check(const struct json *schema, struct error *error)
{
    return check_schema(schema, schema, error);
}
