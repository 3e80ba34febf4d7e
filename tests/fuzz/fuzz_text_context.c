/* A stranger's chat in front of a model's template: a context of any shape renders within the bounds or is an error,
 * with content made to fit and the final message continued. The first byte chooses the template, the rest is JSON. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/utf8.h"
#include "text/chat/template.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char *const TEMPLATES[] = {
    "{% for m in messages %}{{ '<|im_start|>' + m['role'] + '\\n' + m['content'] | trim + '<|im_end|>' }}{% endfor %}",
    "{% for m in messages %}{% for part in m.content %}{{ part.text }}{% endfor %}{% endfor %}",
    "{% for m in messages %}{% if m.content is string %}{{ m.content }}{% else %}{% for p in m.content %}{{ p['text'] "
    "}}"
    "{% endfor %}{% endif %}{% for c in m.tool_calls %}{{ c.function.arguments | tojson(indent=2) }}{% endfor %}{% "
    "endfor %}"
    "{{ tools | tojson }}{{ documents }}",
    "{% set ns = namespace(last='') %}{% for m in messages | reverse %}{% set ns.last = ns.last ~ m.content ~ "
    "m.items() | list "
    "%}{% endfor %}{{ ns.last | upper }}{{ messages | map(attribute='role') | join(',') | title }}{{ x | dictsort }}",
};

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct template *template;
    struct json *root;
    struct error error;
    if (size < 1 || size > 8192 || json_parse(bytes_of(data + 1, size - 1), &root, &error) != STATUS_OK)
        return 0;
    const char *source = TEMPLATES[data[0] % COUNT_OF(TEMPLATES)];
    CHECK(template_parse(bytes_of_text(source), &template, &error) == STATUS_OK);
    const struct template_context context = {.root = root,
                                             .bos_token = "<s>",
                                             .fit_content = (data[0] & 0x40) != 0,
                                             .continue_final_message = (data[0] & 0x80) != 0};
    struct template_result result;
    if (template_render(template, &context, &result, &error) == STATUS_OK) {
        size_t at = 0;
        CHECK(utf8_valid(buf_bytes(&result.text)));
        for (size_t i = 0; i < result.spans_count; at = result.spans[i++].end)
            CHECK(result.spans[i].begin >= at && result.spans[i].begin < result.spans[i].end);
        CHECK(at <= result.text.length);
    } else {
        CHECK(result.fault != TEMPLATE_OK && error.text[0] != '\0');
    }
    template_result_free(&result);
    template_free(template);
    json_free(root);
    return 0;
}
