/* effort: see effort.h. */
#include "text/chat/effort.h"

#include <string.h>

#include "base/check.h"
#include "text/chat/message.h"

enum { NONE, MINIMAL, LOW, MEDIUM, HIGH, XHIGH, MAXIMAL, LEVELS };
static const char *const names[LEVELS] = {"none", "minimal", "low", "medium", "high", "xhigh", "max"};

#define NONSENSE "zqeffort"

static const char *variable_of(const struct template *template)
{
    return !template_names(template, "reasoning_effort") && template_names(template, "reasoning_strength")
               ? "reasoning_strength"
               : "reasoning_effort";
}

static bool render(const struct template *template, const char *effort, struct template_result *result)
{
    struct json *root = NULL;
    struct error ignored = {0};
    CHECK(json_parse(
              BYTES_LITERAL("{\"messages\": [{\"role\": \"user\", \"content\": \"q\"}], \"enable_thinking\": true}"),
              &root, &ignored) == STATUS_OK);
    message_put_text(root, variable_of(template), bytes_of_text(effort));
    const struct template_context context = {
        .root = root, .bos_token = "", .eos_token = "", .add_generation_prompt = true, .fit_content = true};
    const bool is_rendered = template_render(template, &context, result, &ignored) == STATUS_OK;
    json_free(root);
    return is_rendered;
}

unsigned effort_probe(const struct template *template, enum toolcall_format format)
{
    if (!template_names(template, variable_of(template)))
        return 0;
    struct template_result usual, result;
    const bool takes_any = render(template, NONSENSE, &usual);
    unsigned known = 0, named = 0; /* `named`: the default level, if the prompt spells it */
    for (unsigned level = 0; level < LEVELS; level++) {
        if (render(template, names[level], &result) &&
            (!takes_any || !bytes_equal(buf_bytes(&usual.text), buf_bytes(&result.text))))
            known |= 1U << level;
        else if (takes_any && level >= MEDIUM && strcasestr(buf_text(&usual.text), names[level]) != NULL)
            named = 1U << level;
        template_result_free(&result);
    }
    if (takes_any &&
        strcasestr(buf_text(&usual.text), NONSENSE) != NULL) /* it copies the word, so only the family tells */
        known = format == TOOLCALL_HARMONY ? 1U << LOW | 1U << MEDIUM | 1U << HIGH
                : format == TOOLCALL_MUSE  ? 1U << LOW | 1U << MEDIUM | 1U << HIGH | 1U << XHIGH
                                           : known;
    else if (takes_any)
        known |= named != 0 ? named : (known & 1U << MEDIUM) != 0 ? 1U << HIGH : 1U << MEDIUM;
    template_result_free(&usual);
    return (known & (known - 1)) != 0 ? known : 0; /* one level is not a choice */
}

/* Only `none` leads to `none`. */
static int nearest(unsigned known, int wanted)
{
    for (int distance = 0; distance < LEVELS; distance++) {
        if ((known >> (wanted + distance) & 1) != 0)
            return wanted + distance;
        if (wanted - distance > NONE && (known >> (wanted - distance) & 1) != 0)
            return wanted - distance;
    }
    return wanted;
}

static int level_of(const struct json *effort)
{
    int level = 0;
    while (level < LEVELS && !json_is_string(effort, names[level]))
        level++;
    return level;
}

bool effort_is_level(const struct json *effort)
{
    return level_of(effort) < LEVELS;
}

struct json *effort_fit(const struct template *template, unsigned known, const struct json *context)
{
    const int level = known != 0 ? level_of(json_get(context, "reasoning_effort")) : LEVELS;
    if (level == LEVELS || json_get(context, "reasoning_strength") != NULL)
        return NULL;
    const bool is_off = !json_bool(json_get(context, "enable_thinking"), true) && (known & 1U << NONE) != 0;
    struct json *fitted = message_copy(context, NULL);
    message_put_text(fitted, variable_of(template), bytes_of_text(names[is_off ? NONE : nearest(known, level)]));
    return fitted;
}
