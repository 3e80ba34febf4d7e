/* grammar/syntax/choice: the array's strings as a choice of literals. */
#include "grammar/syntax/choice.h"

#include "base/json/json.h"
#include "base/mem.h"

static uint32_t build(struct builder *builder, const struct json *array)
{
    size_t count = json_count(array);
    if (json_kind(array) != JSON_ARRAY || count == 0)
        return builder_fail(builder, STATUS_INVALID, "the choices must be a non-empty array of strings");
    if (count > CHOICES_MAX)
        return builder_fail(builder, STATUS_LIMIT, "too many choices: %zu, the maximum is %d", count, CHOICES_MAX);
    uint32_t *nodes = mem_new_array(uint32_t, count);
    for (size_t i = 0; i < count; i++) {
        const struct json *value = json_at(array, i);
        if (json_kind(value) != JSON_STRING || json_string(value).length == 0)
            builder_fail(builder, STATUS_INVALID, "choice %zu is not a non-empty string", i);
        nodes[i] = builder_bytes(builder, json_string(value));
    }
    uint32_t root = builder_choice(builder, nodes, count);
    mem_free(nodes);
    return root;
}

uint32_t choice_build(struct builder *builder, struct bytes source)
{
    struct json *array;
    struct error error;
    enum status status = json_parse(source, &array, &error);
    if (status != STATUS_OK)
        return builder_fail(builder, status, "the choices are not valid JSON: %s", error.text);
    uint32_t root = build(builder, array);
    json_free(array);
    return root;
}
