/* proto/foreign/abilities.c: see abilities.h. */
#include "proto/foreign/abilities.h"

#include "base/check.h"
#include "base/format.h"
#include "proto/settings.h"

enum { WORDS_BYTES_MAX = 128, WHY_BYTES_MAX = 200 };

static uint64_t accepted_by(const struct proto_view_model *model)
{
    uint64_t accepted = 0;
    for (size_t i = 0; i < model->may_lack_count; i++) {
        const int position = setting_word_position(ABILITY_WORDS, model->may_lack[i].name);
        accepted |= position >= 0 ? UINT64_C(1) << position : 0;
    }
    return accepted;
}

uint64_t abilities_lost(const struct proto_view_model *model, uint64_t had, uint64_t lacks)
{
    return had & lacks & ~accepted_by(model);
}

void abilities_write(struct buf *out, uint64_t abilities, const char *separator)
{
    const char *before = "";
    for (uint64_t position = 0; (UINT64_C(1) << position) <= PROTO_ABILITY_HOST_TIER; position++) {
        if ((abilities >> position & 1) != 0) {
            buf_append_text(out, before);
            buf_append_bytes(out, setting_word_at(ABILITY_WORDS, position));
            before = separator;
        }
    }
}

void abilities_explain_loss(const struct proto_view_model *model, uint64_t lost, struct bytes why, char *out,
                            size_t out_size)
{
    struct buf names;
    struct buf flags;
    char reason[WHY_BYTES_MAX + 1];
    const size_t note = bytes_starts_with(why, BYTES_LITERAL("note: ")) ? strlen("note: ") : 0;
    (void)bytes_to_text(reason, sizeof(reason), note > 0 ? bytes_of(why.data + note, why.length - note) : why);
    buf_init(&names, WORDS_BYTES_MAX);
    buf_init(&flags, WORDS_BYTES_MAX);
    abilities_write(&names, lost, " and ");
    abilities_write(&flags, lost | accepted_by(model), " --may-lack ");
    (void)format_into(out, out_size, "has lost %s (%s). To accept that, give the model --may-lack %s", buf_text(&names),
                      reason, buf_text(&flags));
    buf_free(&names);
    buf_free(&flags);
}
