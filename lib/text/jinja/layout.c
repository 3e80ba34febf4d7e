/* jinja_layout: filters and methods that lay texts and sequences out: batch, slice, truncate, center, ljust, zfill, …
 */
#include <string.h>

#include "base/check.h"
#include "text/jinja/eval.h"
#include "text/unicode/unicode.h"

/* ---- sequences ---------------------------------------------------------------------------------------------- */

static struct list *part_of(struct render *render, const struct value *items, size_t count, size_t room)
{
    struct list *list = list_new(render, LIST_LIST, room);
    if (list == NULL)
        return NULL;
    if (count > 0)
        memcpy(list->items, items, count * sizeof *items);
    list->count = count;
    return list;
}

static bool fill_batch(struct render *render, struct list *list)
{
    const struct args *args = &list->lazy->args;
    const struct value *fill = args_get(args, 1, "fill_with");
    struct value *items;
    size_t count;
    int64_t wanted = 0;
    if (!args_integer(render, args, 0, "linecount", &wanted) ||
        !value_iterate(render, &list->lazy->self, &items, &count))
        return false;
    size_t size = wanted > 0 ? (size_t)wanted : SIZE_MAX; /* a length that is never reached */
    if (wanted > 0 && fill != NULL && fill->kind != VALUE_NONE && wanted > JINJA_STEPS_MAX)
        return render_fail(render, TEMPLATE_BOUNDS, "a batch is too large");
    list->count = 0;
    list->items = render_alloc(render, count, sizeof *list->items);
    if (list->items == NULL || (wanted == 0 && count > 0 && args_get(args, 0, "linecount") == NULL))
        return list->items != NULL && render_fail(render, TEMPLATE_TYPE, "batch() is missing an argument");
    bool empty_first = wanted == 0 && count > 0; /* the reference gives what it has, which is nothing, first */
    if (empty_first) {
        struct list *none = part_of(render, items, 0, 0);
        if (none == NULL || (list->items = render_alloc(render, count + 1, sizeof *list->items)) == NULL)
            return false;
        list->items[list->count++] = value_list(none);
    }
    for (size_t at = 0; at < count;) {
        size_t taken = MIN_OF(size, count - at);
        bool short_one = fill != NULL && fill->kind != VALUE_NONE && wanted > 0 && taken < size;
        struct list *part = part_of(render, items + at, taken, short_one ? size : taken);
        if (part == NULL)
            return false;
        for (; short_one && part->count < size; part->count++)
            part->items[part->count] = *fill;
        list->items[list->count++] = value_list(part);
        at += taken;
    }
    return true;
}

static bool filter_batch(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    return jinja_generator(render, fill_batch, (struct lazy){.self = *self, .args = *args}, out);
}

static bool fill_slice(struct render *render, struct list *list)
{
    const struct args *args = &list->lazy->args;
    const struct value *fill = args_get(args, 1, "fill_with");
    struct value *items;
    size_t count;
    int64_t slices = 0;
    if (!value_iterate(render, &list->lazy->self, &items, &count) || !args_integer(render, args, 0, "slices", &slices))
        return false;
    if (args_get(args, 0, "slices") == NULL)
        return render_fail(render, TEMPLATE_TYPE, "slice() is missing an argument");
    if (slices == 0)
        return render_fail(render, TEMPLATE_DIVISION, "integer division or modulo by zero");
    if (slices < 0)
        return true;
    if (slices > JINJA_STEPS_MAX)
        return render_fail(render, TEMPLATE_BOUNDS, "there are too many slices");
    list->count = 0;
    list->items = render_alloc(render, (size_t)slices, sizeof *list->items);
    if (list->items == NULL)
        return false;
    size_t each = count / (size_t)slices, extra = count % (size_t)slices, at = 0;
    for (size_t i = 0; i < (size_t)slices; i++) {
        size_t taken = each + (i < extra);
        bool filled = fill != NULL && fill->kind != VALUE_NONE && i >= extra;
        struct list *part = part_of(render, items + at, taken, taken + filled);
        if (part == NULL)
            return false;
        if (filled)
            part->items[part->count++] = *fill;
        list->items[list->count++] = value_list(part);
        at += taken;
    }
    return true;
}

static bool filter_slice(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    return jinja_generator(render, fill_slice, (struct lazy){.self = *self, .args = *args}, out);
}

/* ---- texts -------------------------------------------------------------------------------------------------- */

static bool filter_truncate(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    int64_t length = 255, leeway = 5;
    const struct text *end = NULL;
    struct value cut = value_none();
    if (!args_integer(render, args, 0, "length", &length) || !args_text(render, args, 2, "end", &end))
        return false;
    const struct value *given = args_get(args, 3, "leeway");
    if (given != NULL && given->kind != VALUE_NONE && !args_integer(render, args, 3, "leeway", &leeway))
        return false;
    if (end == NULL && !value_from_bytes(render, BYTES_LITERAL("..."), false, &cut))
        return false;
    end = end != NULL ? end : cut.as.text;
    if (length < (int64_t)end->points || leeway < 0)
        return render_fail(render, TEMPLATE_CHECK, "expected length >= %zu, got %lld", end->points, (long long)length);
    size_t points;
    if (!value_length(render, self, &points))
        return false;
    *out = *self;
    if ((int64_t)points <= length + leeway)
        return true;
    bool killwords = args_bool(args, 1, "killwords", false), sliceable = self->kind == VALUE_LIST; /* then no rsplit */
    if (self->kind != VALUE_TEXT)
        return render_fail(render, sliceable && !killwords ? TEMPLATE_ATTRIBUTE : TEMPLATE_TYPE,
                           "truncate needs a string, not %s", value_type_name(self));
    const struct text *text = self->as.text;
    size_t stop = text_offset(text, (size_t)length - end->points);
    if (!killwords) {
        const uint8_t *space = stop > 0 ? memrchr(text->data, ' ', stop) : NULL;
        stop = space != NULL ? (size_t)(space - text->data) : stop;
    }
    struct builder builder;
    builder_init(&builder, render);
    return text_slice(render, text, 0, stop, &cut) && builder_add_text(&builder, cut.as.text) &&
           builder_add_text(&builder, end) && builder_finish(&builder, out);
}

/* `text` with padding before and behind it. */
static bool padded(struct render *render, const struct text *text, const struct text *with, size_t left, size_t right,
                   struct value *out)
{
    struct builder builder;
    builder_init(&builder, render);
    for (size_t i = 0; i < left + right; i++) {
        if (i == left && !builder_add_text(&builder, text))
            return false;
        if (!(with != NULL ? builder_add_text(&builder, with) : builder_add_literal(&builder, " ")))
            return false;
    }
    if (right == 0 && !builder_add_text(&builder, text))
        return false;
    return builder_finish(&builder, out);
}

/* How much is missing to the width; TypeError or BoundsError where that can't be said. */
static bool missing(struct render *render, const struct args *args, const struct text *text, int64_t width, size_t *out)
{
    if (!args_integer(render, args, 0, "width", &width))
        return false;
    if (width > JINJA_OUTPUT_MAX)
        return render_fail(render, TEMPLATE_BOUNDS, "a width is too large");
    *out = width > (int64_t)text->points ? (size_t)width - text->points : 0;
    return true;
}

/* As str.center: where the padding can't be halved, the width decides which side has more. */
static size_t center_left(size_t pad, size_t points)
{
    return pad / 2 + (pad & (pad + points) & 1);
}

static bool filter_center(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    const struct text *text;
    size_t pad = 0;
    if (!value_to_text(render, self, &text) || !missing(render, args, text, 80, &pad))
        return false;
    size_t left = center_left(pad, text->points);
    return padded(render, text, NULL, left, pad - left, out);
}

enum side { SIDE_LEFT, SIDE_RIGHT, SIDE_CENTER };

static bool justify(struct render *render, const struct value *self, const struct args *args, enum side side,
                    struct value *out)
{
    const struct text *with = NULL;
    size_t pad = 0;
    if (args->count == 0)
        return render_fail(render, TEMPLATE_TYPE, "ljust, rjust and center expect at least 1 argument, got 0");
    if (!args_text(render, args, 1, "fillchar", &with) || !missing(render, args, self->as.text, 0, &pad))
        return false;
    if (with != NULL && with->points != 1)
        return render_fail(render, TEMPLATE_TYPE, "The fill character must be exactly one character long");
    size_t left = side == SIDE_LEFT ? 0 : side == SIDE_RIGHT ? pad : center_left(pad, self->as.text->points);
    return padded(render, self->as.text, with, left, pad - left, out);
}

static bool method_ljust(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    return justify(render, self, args, SIDE_LEFT, out);
}

static bool method_rjust(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    return justify(render, self, args, SIDE_RIGHT, out);
}

static bool method_center(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    return justify(render, self, args, SIDE_CENTER, out);
}

static bool method_zfill(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    const struct text *text = self->as.text;
    struct builder builder;
    struct value rest;
    size_t pad = 0;
    if (args->count == 0)
        return render_fail(render, TEMPLATE_TYPE, "zfill() takes exactly one argument (0 given)");
    if (!missing(render, args, text, 0, &pad))
        return false;
    size_t sign = text->length > 0 && (text->data[0] == '-' || text->data[0] == '+');
    builder_init(&builder, render);
    if (!text_slice(render, text, 0, sign, &rest) || !builder_add_text(&builder, rest.as.text))
        return false;
    for (size_t i = 0; i < pad; i++) {
        if (!builder_add_literal(&builder, "0"))
            return false;
    }
    return text_slice(render, text, sign, text->length, &rest) && builder_add_text(&builder, rest.as.text) &&
           builder_finish(&builder, out);
}

static bool method_rpartition(struct render *render, const struct value *self, const struct args *args,
                              struct value *out)
{
    const struct text *text = self->as.text, *separator = NULL;
    struct list *list = list_new(render, LIST_TUPLE, 3);
    if (list == NULL || !args_text(render, args, 0, "sep", &separator))
        return false;
    if (separator == NULL)
        return render_fail(render, TEMPLATE_TYPE, "rpartition() takes exactly one argument (0 given)");
    if (separator->length == 0)
        return render_fail(render, TEMPLATE_VALUE, "empty separator");
    size_t begin = 0, end = 0;
    for (size_t at = text->length; at >= separator->length; at--) {
        if (memcmp(text->data + at - separator->length, separator->data, separator->length) == 0) {
            begin = at - separator->length;
            end = at;
            break;
        }
    }
    *out = value_list(list);
    return render_spend(render, text->length / 16) && text_slice(render, text, 0, begin, &list->items[0]) &&
           text_slice(render, text, begin, end, &list->items[1]) &&
           text_slice(render, text, end, text->length, &list->items[2]);
}

static bool method_isascii(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    (void)args;
    *out = value_bool(self->as.text->points == self->as.text->length);
    return render_spend(render, 1);
}

/* Upper case only at the beginning of words, lower case only within. */
static bool method_istitle(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    (void)args;
    bool cased = false, inside = false, title = true;
    for (struct walker walker = walk_start(self->as.text); title && walk(&walker);) {
        bool upper = unicode_is_upper(walker.point), lower = unicode_is_lower(walker.point);
        title = upper ? !inside : lower ? inside : true;
        inside = upper || lower;
        cased |= inside;
    }
    *out = value_bool(title && cased);
    return render_spend(render, self->as.text->points / 8);
}

/* ---- formats ------------------------------------------------------------------------------------------------ */

/* text % arguments. */
static bool filter_format(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    const struct text *text;
    struct list *tuple = list_new(render, LIST_TUPLE, args->count);
    if (tuple == NULL)
        return false;
    if (args->count > 0 && args->keywords_count > 0)
        return render_fail(render, TEMPLATE_ARGUMENT, "can't handle positional and keyword arguments at the same time");
    if (args->keywords_count > 0)
        return render_fail(render, TEMPLATE_UNSUPPORTED, "format with named arguments is not supported");
    if (args->count > 0)
        memcpy(tuple->items, args->positional, args->count * sizeof *tuple->items);
    struct value values = value_list(tuple);
    if (!value_to_text(render, self, &text))
        return false;
    struct value format = value_text(text);
    return jinja_arithmetic(render, NODE_MOD, &format, &values, out);
}

/* The argument that a field of str.format names: none (the next one), a number or a keyword. */
static bool add_field(struct builder *builder, struct bytes field, const struct args *args, size_t *next)
{
    size_t index = 0, digits = 0;
    for (size_t i = 0; i < field.length; i++) {
        if (memchr(":!.[{", field.data[i], 5) != NULL)
            return render_fail(builder->render, TEMPLATE_UNSUPPORTED,
                               "str.format supports only the fields {}, {0} and {name}");
        if (digits == i && digits < 9 && field.data[i] >= '0' && field.data[i] <= '9')
            index = index * 10 + (size_t)(field.data[digits++] - '0');
    }
    if (digits < field.length) {
        for (size_t i = 0; i < args->keywords_count; i++)
            if (bytes_equal(args->keywords[i].name, field))
                return builder_add_value(builder, &args->keywords[i].value);
        return render_fail(builder->render, TEMPLATE_VALUE, "str.format has no argument '%.*s'",
                           (int)MIN_OF(field.length, (size_t)64), (const char *)field.data);
    }
    index = field.length == 0 ? (*next)++ : index;
    if (index >= args->count)
        return render_fail(builder->render, TEMPLATE_INDEX, "tuple index out of range");
    return builder_add_value(builder, &args->positional[index]);
}

static bool method_format(struct render *render, const struct value *self, const struct args *args, struct value *out)
{
    const struct text *format = self->as.text;
    struct builder builder;
    size_t next = 0;
    builder_init(&builder, render);
    bool ok = render_spend(render, format->length);
    for (struct walker walker = walk_start(format); ok && walk(&walker);) {
        const size_t begin = walker.at;
        const bool brace = walker.point == '{' || walker.point == '}';
        if (!brace || (begin < format->length && format->data[begin] == walker.point && walk(&walker))) {
            ok = builder_add_point(&builder, walker.point, walker.client);
            continue;
        }
        const bool opens = walker.point == '{';
        while (walker.point != '}' && walk(&walker))
            continue;
        if (!opens || walker.point != '}')
            return render_fail(render, TEMPLATE_VALUE, "Single '%c' encountered in format string", opens ? '{' : '}');
        ok = add_field(&builder, bytes_of(format->data + begin, walker.begin - begin), args, &next);
    }
    return ok && builder_finish(&builder, out);
}

static bool filter_forceescape(struct render *render, const struct value *self, const struct args *args,
                               struct value *out)
{
    (void)args;
    const struct text *text;
    struct builder builder;
    builder_init(&builder, render);
    if (!value_to_text(render, self, &text) || !builder_add_escaped(&builder, text) || !builder_finish(&builder, out))
        return false;
    ((struct text *)(uintptr_t)out->as.text)->markup = true; /* just made here */
    return true;
}

/* A text for an address: for a query's parts a space is a plus and a slash is coded, too. */
static bool add_quoted(struct builder *builder, const struct text *text, bool query)
{
    for (struct walker walker = walk_start(text); walk(&walker);) {
        for (size_t i = walker.begin; i < walker.at; i++) {
            static const char digits[] = "0123456789ABCDEF";
            uint8_t byte = text->data[i];
            bool plain = (byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z') || (byte >= '0' && byte <= '9') ||
                         byte == '_' || byte == '.' || byte == '-' || byte == '~' || (byte == '/' && !query);
            const uint8_t coded[] = {'%', (uint8_t)digits[byte >> 4], (uint8_t)digits[byte & 15]};
            struct bytes out = plain ? bytes_of(&byte, 1) : bytes_of(coded, 3);
            if (query && byte == ' ')
                out = BYTES_LITERAL("+");
            if (!builder_add(builder, out, walker.client))
                return false;
        }
    }
    return true;
}

static bool add_query(struct render *render, struct builder *builder, const struct value *items, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct value *pair;
        size_t length;
        const struct text *key, *value;
        if (!value_iterate(render, &items[i], &pair, &length))
            return false;
        if (length != 2)
            return render_fail(render, TEMPLATE_VALUE, "%s values to unpack (expected 2)",
                               length > 2 ? "too many" : "not enough");
        if (!value_to_text(render, &pair[0], &key) || !value_to_text(render, &pair[1], &value) ||
            (i > 0 && !builder_add_literal(builder, "&")) || !add_quoted(builder, key, true) ||
            !builder_add_literal(builder, "=") || !add_quoted(builder, value, true))
            return false;
    }
    return true;
}

static bool filter_urlencode(struct render *render, const struct value *self, const struct args *args,
                             struct value *out)
{
    (void)args;
    const struct text *text;
    struct builder builder;
    struct value pairs = *self, *items;
    size_t count;
    const struct args none = {0};
    builder_init(&builder, render);
    if (self->kind == VALUE_LIST || self->kind == VALUE_DICT) {
        if (self->kind == VALUE_DICT &&
            !jinja_method_find(self, BYTES_LITERAL("items"))->function(render, self, &none, &pairs))
            return false;
        return value_iterate(render, &pairs, &items, &count) && add_query(render, &builder, items, count) &&
               builder_finish(&builder, out);
    }
    return value_to_text(render, self, &text) && add_quoted(&builder, text, false) && builder_finish(&builder, out);
}

const struct builtin_entry JINJA_LAYOUT_FILTERS[] = {
    {"batch", filter_batch, {"linecount", "fill_with"}},
    {"center", filter_center, {"width"}},
    {"forceescape", filter_forceescape, {NULL}},
    {"format", filter_format, {"*"}},
    {"slice", filter_slice, {"slices", "fill_with"}},
    {"truncate", filter_truncate, {"length", "killwords", "end", "leeway"}},
    {"urlencode", filter_urlencode, {NULL}},
};
const size_t JINJA_LAYOUT_FILTERS_COUNT = COUNT_OF(JINJA_LAYOUT_FILTERS);

const struct builtin_entry JINJA_LAYOUT_METHODS[] = {
    {"center", method_center, {"width", "fillchar"}},
    {"format", method_format, {"*"}},
    {"isascii", method_isascii, {NULL}},
    {"istitle", method_istitle, {NULL}},
    {"ljust", method_ljust, {"width", "fillchar"}},
    {"rjust", method_rjust, {"width", "fillchar"}},
    {"rpartition", method_rpartition, {"sep"}},
    {"zfill", method_zfill, {"width"}},
};
const size_t JINJA_LAYOUT_METHODS_COUNT = COUNT_OF(JINJA_LAYOUT_METHODS);
