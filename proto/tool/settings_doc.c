/* settings_doc: prints the table of a model's settings as Markdown, for the reference page. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/settings.h"

static const char *effect_text(enum setting_effect effect)
{
    return effect == SETTING_ROUTING     ? "applies to new requests"
           : effect == SETTING_SCALE     ? "starts or stops replicas"
           : effect == SETTING_ROLES     ? "reassigns roles"
           : effect == SETTING_ROLLOUT   ? "applies to the next rollout"
           : effect == SETTING_PLACEMENT ? "affects placement"
           : effect == SETTING_FETCH     ? "applies to new downloads"
           : effect == SETTING_RESTART   ? "restarts engines"
                                         : "restarts engines and places them again";
}

static void write_values(const struct setting *setting, struct buf *out)
{
    if (setting->words != NULL) {
        for (uint64_t i = 0; setting_word_at(setting->words, i).length > 0; i++) {
            const struct bytes word = setting_word_at(setting->words, i);
            buf_printf(out, "%s`%.*s`", i > 0 ? ", " : "", (int)word.length, (const char *)word.data);
        }
    } else if (setting->type == SETTING_NUMBER) {
        buf_printf(out, "%" PRIu64 " to %" PRIu64, setting->least, setting->most);
    } else if (setting->type == SETTING_PRICE) {
        buf_append_text(out, "decimal");
    } else {
        buf_printf(out, setting->type == SETTING_LIST ? "list of up to %" PRIu64 : "text of up to %" PRIu64 " bytes",
                   setting->most);
    }
}

int main(void)
{
    struct buf page;
    const char *flag = NULL;
    buf_init(&page, 1 << 20);
    buf_append_text(&page,
                    "| Field | Flag | Values | Default | On change | Description |\n|---|---|---|---|---|---|\n");
    for (size_t i = 0; i < settings_count; i++) {
        const struct setting *setting = &settings[i];
        flag = setting->flag == NULL && setting_continues_group(i) ? flag : setting->flag;
        buf_printf(&page, "| `%s%s%s` | ", setting->group != NULL ? setting->group : "",
                   setting->group != NULL ? "." : "", setting->name);
        if (flag != NULL) {
            buf_printf(&page, "`--%s`", flag);
        }
        buf_append_text(&page, " | ");
        write_values(setting, &page);
        buf_append_text(&page, " | ");
        if (!setting_write_default(setting, &page)) {
            buf_append_text(&page, setting->least > 0 ? "required" : "none");
        }
        buf_printf(&page, " | %s | %s |\n", effect_text(setting->effect), setting->help);
    }
    const bool written = !page.overflow && fputs(buf_text(&page), stdout) >= 0 && fflush(stdout) == 0;
    buf_free(&page);
    return written ? EXIT_SUCCESS : EXIT_FAILURE;
}
