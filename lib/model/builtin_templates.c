/* builtin_templates: see builtin_templates.h. */
#include "model/builtin_templates.h"

#include <string.h>

#include "base/check.h"
#include "model/owner.h"

enum { SOURCE_BYTES_MAX = 1 << 16 };

static const uint8_t deepseek[] = {
#embed "templates/deepseek.jinja" suffix(, 0)
};

static const struct {
    const char *name, *model_type, *version;
    const uint8_t *source;
} templates[] = {
    {"deepseek-v3.2", "deepseek_v32", "v3.2", deepseek},
    {"deepseek-v4", "deepseek_v4", "v4", deepseek},
};

bool builtin_templates_write(struct bytes name, struct buf *out)
{
    size_t i = 0;
    while (i < COUNT_OF(templates) && !bytes_is(name, templates[i].name)) {
        i++;
    }
    if (i < COUNT_OF(templates) && out != NULL) {
        buf_printf(out, "{%%- set version = \"%s\" -%%}\n%s", templates[i].version, (const char *)templates[i].source);
    }
    return i < COUNT_OF(templates);
}

enum status builtin_templates_apply(struct model_desc *desc, struct bytes chosen, struct error *error)
{
    for (size_t i = 0; i < COUNT_OF(templates) && desc->chat_template == NULL && desc->tool_template == NULL; i++) {
        if (chosen.length == 0 && strcmp(desc->architecture, templates[i].model_type) == 0) {
            chosen = bytes_of_text(templates[i].name);
        }
    }
    if (chosen.length == 0) {
        return STATUS_OK;
    }
    struct buf source;
    buf_init(&source, SOURCE_BYTES_MAX);
    if (builtin_templates_write(chosen, &source)) {
        chosen = buf_bytes(&source);
    } else if (!bytes_contains(chosen, "{")) {
        return error_set(error, STATUS_UNSUPPORTED, "this release has no built-in chat template '%.*s'; upgrade it",
                         (int)MIN_OF(chosen.length, (size_t)64), (const char *)chosen.data);
    }
    desc->chat_template = desc_text(desc, chosen);
    desc->chat_template_length = chosen.length;
    desc->tool_template = NULL;
    desc->tool_template_length = 0;
    buf_free(&source);
    return desc->chat_template != NULL ? STATUS_OK : desc_no_memory(error);
}

bool builtin_templates_is_used(const struct model_desc *desc)
{
    return bytes_ends_with(bytes_of(desc->chat_template, desc->chat_template_length),
                           bytes_of_text((const char *)deepseek));
}
