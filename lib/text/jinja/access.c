/* jinja_access: what is inside of a value: attributes, items, slices.
 *
 * a.b looks for an attribute first and for an item then, a['b'] the other way round, as the reference does. */
#include "base/check.h"
#include "text/jinja/eval.h"

/* ---- attributes and items --------------------------------------------------------------------------------------- */

static bool loop_attribute(struct render *render, const struct loop *loop, struct bytes name, struct value *out)
{
    const struct {
        const char *name;
        int64_t value;
    } numbers[] = {
        {"index", (int64_t)loop->index0 + 1},
        {"index0", (int64_t)loop->index0},
        {"revindex", (int64_t)(loop->count - loop->index0)},
        {"revindex0", (int64_t)(loop->count - loop->index0) - 1},
        {"length", (int64_t)loop->count},
        {"depth", (int64_t)loop->depth0 + 1},
        {"depth0", (int64_t)loop->depth0},
    };
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        if (bytes_equal(name, bytes_of_text(numbers[i].name))) {
            *out = value_integer(numbers[i].value, false);
            return true;
        }
    }
    bool first = loop->index0 == 0, last = loop->index0 + 1 >= loop->count;
    if (bytes_equal(name, BYTES_LITERAL("first")))
        *out = value_bool(first);
    else if (bytes_equal(name, BYTES_LITERAL("last")))
        *out = value_bool(last);
    else if (bytes_equal(name, BYTES_LITERAL("previtem")) && !first)
        *out = loop->items[loop->index0 - 1];
    else if (bytes_equal(name, BYTES_LITERAL("nextitem")) && !last)
        *out = loop->items[loop->index0 + 1];
    else
        return value_undefined(render,
                               (struct undefined){.name = name, .object_type = "LoopContext", .attribute = true}, out);
    return true;
}

/* What getattr would give, before items are looked at: a bound method, or a namespace's or loop's attribute. */
static bool own_attribute(struct render *render, const struct value *object, struct bytes name, struct value *out,
                          bool *found)
{
    *found = true;
    if (object->kind == VALUE_NAMESPACE) {
        struct value *value = dict_get_name(object->as.dict, name);
        *found = value != NULL;
        if (value != NULL)
            *out = *value;
        return true;
    }
    const struct builtin_entry *method = jinja_method_find(object, name);
    if (method != NULL) {
        struct callable *callable = render_alloc(render, 1, sizeof *callable);
        if (callable == NULL)
            return false;
        *callable = (struct callable){.kind = CALL_BUILTIN, .builtin = method, .self = *object};
        *out = (struct value){.kind = VALUE_CALLABLE, .as.callable = callable};
        return true;
    }
    if (object->kind == VALUE_LOOP)
        return loop_attribute(render, object->as.loop, name, out);
    if (object->kind == VALUE_LIST && object->as.list->group) {
        bool grouper = bytes_equal(name, BYTES_LITERAL("grouper"));
        if (grouper || bytes_equal(name, BYTES_LITERAL("list"))) {
            *out = object->as.list->items[grouper ? 0 : 1];
            return true;
        }
    }
    *found = jinja_method_unsafe(object, name);
    return !*found ||
           value_undefined(render,
                           (struct undefined){
                               .name = name, .object_type = value_type_name(object), .attribute = true, .unsafe = true},
                           out);
}

bool jinja_attribute(struct render *render, const struct value *object, struct bytes name, struct value *out)
{
    bool found;
    if (object->kind == VALUE_UNDEFINED)
        return render_fail_undefined(render, object);
    if (!own_attribute(render, object, name, out, &found))
        return false;
    if (found)
        return true;
    if (object->kind == VALUE_DICT) {
        struct value key, *value;
        if (!value_from_bytes(render, name, false, &key) || !dict_get(render, object->as.dict, &key, &value))
            return false;
        if (value != NULL) {
            *out = *value;
            return true;
        }
    }
    return value_undefined(
        render, (struct undefined){.name = name, .object_type = value_type_name(object), .attribute = true}, out);
}

/* A place in a text or sequence, negative from the end; false: outside. */
static bool place(int64_t index, size_t count, size_t *at)
{
    if (index < 0)
        index += (int64_t)count;
    if (index < 0 || (uint64_t)index >= count)
        return false;
    *at = (size_t)index;
    return true;
}

static bool character(struct render *render, const struct text *text, size_t at, struct value *out)
{
    size_t begin = text_offset(text, at), end = begin + 1;
    while (end < text->length && (text->data[end] & 0xc0) == 0x80)
        end++;
    return text_slice(render, text, begin, end, out);
}

static bool missing_item(struct render *render, const struct value *object, const struct value *key, struct value *out)
{
    struct undefined why = {.object_type = value_type_name(object)};
    if (key->kind == VALUE_TEXT) {
        bool found;
        if (!own_attribute(render, object, text_bytes(key->as.text), out, &found) || found)
            return found;
        why.attribute = true;
        why.name = text_bytes(key->as.text);
        return value_undefined(render, why, out);
    }
    struct builder builder;
    struct value name;
    builder_init(&builder, render);
    if (!builder_add_repr(&builder, key) || !builder_finish(&builder, &name))
        return false;
    why.name = text_bytes(name.as.text);
    return value_undefined(render, why, out);
}

bool jinja_item(struct render *render, const struct value *object, const struct value *key, struct value *out)
{
    int64_t index;
    size_t at;
    if (object->kind == VALUE_UNDEFINED)
        return render_fail_undefined(render, object);
    if (object->kind == VALUE_DICT && !(key->kind == VALUE_LIST && key->as.list->kind != LIST_TUPLE) &&
        key->kind != VALUE_DICT) {
        struct value *value;
        if (!dict_get(render, object->as.dict, key, &value))
            return false;
        if (value != NULL) {
            *out = *value;
            return true;
        }
    } else if (value_is_integer(key, &index)) {
        if (object->kind == VALUE_TEXT && place(index, object->as.text->points, &at))
            return character(render, object->as.text, at, out);
        if (object->kind == VALUE_LIST && list_has_places(object->as.list) &&
            place(index, object->as.list->count, &at)) {
            *out = object->as.list->items[at];
            return true;
        }
    }
    return missing_item(render, object, key, out);
}

/* ---- slices ------------------------------------------------------------------------------------------------- */

/* One bound of a slice; false in *given when it is absent or none. */
static bool slice_part(struct render *render, const struct node *node, int64_t *out, bool *given)
{
    struct value value = value_none();
    if (node != NULL && !jinja_eval(render, node, &value))
        return false;
    *given = value.kind != VALUE_NONE;
    if (*given && !value_is_integer(&value, out))
        return render_fail(render, TEMPLATE_TYPE, "slice indices must be integers or None or have an __index__ method");
    return true;
}

static int64_t clamp(int64_t index, int64_t low, int64_t high)
{
    return index < low ? low : index > high ? high : index;
}

/* Python's slice.indices: where it begins, how far it steps, how many there are. */
static bool slice_range(struct render *render, const struct node *node, size_t length, int64_t *begin, int64_t *step,
                        int64_t *stop, size_t *count)
{
    int64_t size = (int64_t)length, end = 0;
    bool has_begin, has_end, has_step;
    if (!slice_part(render, node->items.data[0], begin, &has_begin) ||
        !slice_part(render, node->items.data[1], &end, &has_end) ||
        !slice_part(render, node->items.data[2], step, &has_step))
        return false;
    if (!has_step)
        *step = 1;
    if (*step == 0)
        return render_fail(render, TEMPLATE_VALUE, "slice step cannot be zero");
    *step = clamp(*step, -size - 1, size + 1); /* beyond the length all are alike */
    int64_t low = *step > 0 ? 0 : -1, high = *step > 0 ? size : size - 1;
    *begin = !has_begin ? (*step > 0 ? low : high) : clamp(*begin < 0 ? *begin + size : *begin, low, high);
    end = !has_end ? (*step > 0 ? high : low) : clamp(end < 0 ? end + size : end, low, high);
    int64_t distance = *step > 0 ? end - *begin : *begin - end, stride = *step > 0 ? *step : -*step;
    *count = distance <= 0 ? 0 : (size_t)((distance + stride - 1) / stride);
    *stop = end;
    return true;
}

static bool slice_text(struct render *render, const struct text *text, int64_t begin, int64_t step, size_t count,
                       struct value *out)
{
    if (count == 0)
        return text_slice(render, text, 0, 0, out);
    if (step == 1)
        return text_slice(render, text, text_offset(text, (size_t)begin), text_offset(text, (size_t)begin + count),
                          out);
    struct value whole = value_text(text), *items;
    struct builder builder;
    size_t ignored;
    if (!value_iterate(render, &whole, &items, &ignored))
        return false;
    builder_init(&builder, render);
    for (size_t i = 0; i < count; i++) {
        if (!builder_add_text(&builder, items[begin + (int64_t)i * step].as.text))
            return false;
    }
    return builder_finish(&builder, out);
}

bool jinja_slice(struct render *render, const struct node *node, struct value *out)
{
    struct value object;
    int64_t begin = 0, step = 1, stop = 0;
    size_t length, count = 0;
    if (!jinja_eval(render, node->a, &object))
        return false;
    if (object.kind == VALUE_UNDEFINED)
        return render_fail_undefined(render, &object);
    bool sliceable = object.kind == VALUE_TEXT || (object.kind == VALUE_LIST && list_has_places(object.as.list));
    if (!sliceable)
        return render_fail(render, TEMPLATE_TYPE, "'%s' object is not subscriptable", value_type_name(&object));
    if (!value_length(render, &object, &length) || !slice_range(render, node, length, &begin, &step, &stop, &count))
        return false;
    if (object.kind == VALUE_TEXT)
        return slice_text(render, object.as.text, begin, step, count, out);
    const bool is_view = step == 1 && count > 0;
    struct list *list = list_new(render, object.as.list->kind, is_view ? 0 : count);
    if (list == NULL)
        return false;
    for (size_t i = 0; i < list->count; i++)
        list->items[i] = object.as.list->items[begin + (int64_t)i * step];
    list->items = is_view ? object.as.list->items + begin : list->items;
    list->count = count;
    const struct list *from = object.as.list;
    if (list->kind == LIST_RANGE) {
        list->begin = from->begin + begin * from->step;
        list->end = from->begin + stop * from->step;
        list->step = from->step * step;
    }
    *out = value_list(list);
    return true;
}
