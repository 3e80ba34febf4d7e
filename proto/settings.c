/* proto/settings.c: see settings.h. Whole records are compared and copied by the codec's table of view_model, so that no
 * field can be forgotten. */
#include "proto/settings.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "proto/files.h"
#include "proto/passed.h"
#include "proto/table.h"

/* A list as structs.h lays it out. */
struct items {
    struct proto_name *list;
    size_t count;
};

_Static_assert(sizeof(struct proto_argument) == sizeof(struct proto_name), "all lists have the same items");

static struct bytes text_at(const void *record, size_t offset)
{
    return *(const struct bytes *)((const char *)record + offset);
}

static struct items items_at(const void *record, size_t offset)
{
    struct items items;
    memcpy(&items, (const char *)record + offset, sizeof(items));
    return items;
}

static bool items_equal(struct items a, struct items b)
{
    bool is_equal = a.count == b.count;
    for (size_t i = 0; is_equal && i < a.count; i++) {
        is_equal = bytes_equal(a.list[i].name, b.list[i].name);
    }
    return is_equal;
}

/* ---- one setting ------------------------------------------------------------------------------------------------- */

void *setting_field(const struct setting *setting, void *record)
{
    return (char *)record + setting->offset;
}

bool setting_is_text(const struct setting *setting)
{
    return setting->type == SETTING_TEXT || setting->type == SETTING_WORD || setting->type == SETTING_URL ||
           setting->type == SETTING_HASH;
}

size_t setting_bytes(const struct setting *setting)
{
    return setting_is_text(setting)          ? sizeof(struct bytes)
           : setting->type == SETTING_LIST   ? sizeof(struct items)
           : setting->type == SETTING_SWITCH ? sizeof(bool)
                                             : sizeof(uint64_t);
}

uint64_t setting_number(const struct setting *setting, const void *record)
{
    const void *field = (const char *)record + setting->offset;
    if (setting->third_offset != 0 && *((const bool *)record + setting->third_offset)) {
        return 2;
    }
    return setting->type == SETTING_SWITCH ? *(const bool *)field
                                           : MAX_OF(*(const uint64_t *)field, (uint64_t)setting->zero_is_one);
}

void setting_set_switch(const struct setting *setting, void *record, uint64_t position)
{
    *(bool *)setting_field(setting, record) = position == 1;
    if (setting->third_offset != 0) {
        *((bool *)record + setting->third_offset) = position == 2;
    }
}

struct bytes setting_text(const struct setting *setting, const void *record)
{
    if (setting->type == SETTING_SWITCH) {
        return setting_word_at(setting->words, setting_number(setting, record));
    }
    const struct bytes text = text_at(record, setting->offset);
    return text.length == 0 && setting->words != NULL ? setting_word_at(setting->words, setting->otherwise) : text;
}

const struct proto_name *setting_list(const struct setting *setting, const void *record, size_t *count)
{
    const struct items items = items_at(record, setting->offset);
    *count = items.count;
    return items.list;
}

void setting_set_list(const struct setting *setting, void *record, struct proto_name *items, size_t count)
{
    memcpy(setting_field(setting, record), &(struct items){items, count}, sizeof(struct items));
}

void setting_reset(const struct setting *setting, void *record)
{
    memset(setting_field(setting, record), 0, setting_bytes(setting));
    if (setting->type == SETTING_NUMBER) {
        *(uint64_t *)setting_field(setting, record) = setting->otherwise;
    } else if (setting->type == SETTING_SWITCH) {
        setting_set_switch(setting, record, 0);
    }
}

bool setting_equal(const struct setting *setting, const void *a, const void *b)
{
    if (setting->type == SETTING_LIST) {
        return items_equal(items_at(a, setting->offset), items_at(b, setting->offset));
    }
    return setting_is_text(setting) ? bytes_equal(setting_text(setting, a), setting_text(setting, b))
                                    : setting_number(setting, a) == setting_number(setting, b);
}

bool setting_is_clear(const struct setting *setting, const void *record)
{
    if (setting->type == SETTING_LIST) {
        return items_at(record, setting->offset).count == 0;
    }
    return setting_is_text(setting) ? setting_text(setting, record).length == 0 : setting_number(setting, record) == 0;
}

static bool rises(const struct setting *setting, const void *before, const void *after)
{
    if (setting->type == SETTING_LIST) {
        const struct items had = items_at(before, setting->offset), has = items_at(after, setting->offset);
        size_t kept = 0;
        while (kept < has.count && settings_names_have(had.list, had.count, has.list[kept].name)) {
            kept++;
        }
        return kept < has.count;
    }
    if (setting->third_offset != 0) {
        return (setting_number(setting, after) + 1) % 3 > (setting_number(setting, before) + 1) % 3;
    }
    if (setting->type == SETTING_WORD) {
        return setting_word_position(setting->words, setting_text(setting, after)) >
               setting_word_position(setting->words, setting_text(setting, before));
    }
    return setting_is_text(setting) ? !setting_equal(setting, before, after)
                                    : setting_number(setting, after) > setting_number(setting, before);
}

bool setting_is_risked(const struct setting *setting, const void *before, const void *after)
{
    if ((setting->risk & SETTING_CLEARED) != 0 && setting_is_clear(setting, before)) {
        return false;
    }
    if ((setting->risk & SETTING_CLEARED) != 0 && setting_is_clear(setting, after)) {
        return true;
    }
    return ((setting->risk & SETTING_RISES) != 0 && rises(setting, before, after)) ||
           ((setting->risk & SETTING_FALLS) != 0 && rises(setting, after, before));
}

void setting_copy(const struct setting *setting, void *to, const void *from)
{
    if (setting->type == SETTING_SWITCH) {
        setting_set_switch(setting, to, setting_number(setting, from));
        return;
    }
    memmove(setting_field(setting, to), (const char *)from + setting->offset, setting_bytes(setting));
}

bool setting_write_default(const struct setting *setting, struct buf *out)
{
    if (setting->words != NULL) {
        buf_append_bytes(out, setting_word_at(setting->words, setting->otherwise));
    } else if (setting->unset != NULL) {
        buf_append_text(out, setting->unset);
    } else if (setting->otherwise != 0) {
        buf_printf(out, "%" PRIu64, setting->otherwise);
    } else {
        return false;
    }
    return true;
}

bool setting_continues_group(size_t position)
{
    return position > 0 && position < settings_count && settings[position].group != NULL &&
           settings[position - 1].group != NULL && strcmp(settings[position].group, settings[position - 1].group) == 0;
}

struct bytes setting_word_at(const char *words, uint64_t position)
{
    for (; position > 0 && *words != '\0'; position--) {
        words += strcspn(words, "|");
        words += *words == '|';
    }
    return bytes_of(words, strcspn(words, "|"));
}

int setting_word_position(const char *words, struct bytes word)
{
    for (int position = 0; *words != '\0'; position++) {
        const size_t length = strcspn(words, "|");
        if (bytes_equal(bytes_of(words, length), word)) {
            return position;
        }
        words += length + (words[length] == '|');
    }
    return -1;
}

/* ---- whole records ----------------------------------------------------------------------------------------------- */

bool settings_names_have(const struct proto_name *names, size_t count, struct bytes name)
{
    size_t i = 0;
    while (i < count && !bytes_equal(names[i].name, name)) {
        i++;
    }
    return i < count;
}

bool settings_are_foreign(const struct proto_view_model *model)
{
    return model->engine.length > 0;
}

bool settings_are_attached(const struct proto_view_model *model)
{
    return model->urls_count > 0;
}

bool settings_are_of_adapter(const struct proto_view_model *model)
{
    return model->base.length > 0;
}

bool setting_applies(const struct setting *setting, const struct proto_view_model *model)
{
    return !settings_are_of_adapter(model) || setting->for_adapters || setting->effect == SETTING_ROLLOUT ||
           setting->type == SETTING_PRICE;
}

bool settings_scale(const struct proto_view_model *model)
{
    return model->replicas_max > 0;
}

uint32_t settings_setup(const struct proto_view_model *model, uint64_t version)
{
    const uint64_t size = model->replicas_max == 0 ? model->replicas : 0;
    return (uint32_t)(version << 15 | size << 2 | (model->keep_answers_s > 0) << 1 | 1);
}

uint64_t settings_replicas_min(const struct proto_view_model *model)
{
    return settings_scale(model) ? model->replicas_min : model->replicas;
}

uint64_t settings_replicas_max(const struct proto_view_model *model)
{
    return settings_scale(model) ? model->replicas_max : model->replicas;
}

uint64_t settings_replicas_floor(const struct proto_view_model *model)
{
    const uint64_t roles = model->prefill_replicas + model->decode_replicas;
    return MAX_OF(MAX_OF(settings_replicas_min(model), roles), (uint64_t)1);
}

uint64_t settings_ttft_ms(const struct proto_view_model *model)
{
    return model->ttft_ms > 0 ? model->ttft_ms : SETTING_TTFT_MS;
}

bool settings_are_hosted(const struct proto_view_model *model)
{
    return setting_word_position(SETTING_HOSTED_ENGINES, model->engine) >= 0;
}

bool settings_are_of_provider(const struct proto_view_model *model)
{
    return settings_are_hosted(model) && !model->is_own;
}

bool settings_have_price(const struct proto_view_model *model)
{
    return (model->price_input | model->price_cached | model->price_output) != 0;
}

void settings_copy_prices(struct proto_view_model *to, const struct proto_view_model *from)
{
    for (const struct setting *setting = settings; setting < settings + settings_count; setting++) {
        if (setting->type == SETTING_PRICE) {
            setting_copy(setting, to, from);
        }
    }
    to->batch_discount = from->batch_discount;
    to->long_tokens = from->long_tokens;
    to->cached_follows = from->cached_follows;
}

uint64_t settings_batch_price(const struct proto_view_model *model, uint64_t price)
{
    return (uint64_t)((unsigned __int128)price * (100 - model->batch_discount) / 100);
}

void settings_imply(struct proto_view_model *model, bool says_replicas)
{
    model->data_ranks = model->data_ranks > 1 ? model->data_ranks : 0;
    model->nodes = model->nodes != MAX_OF(model->stages, (uint64_t)1) ? model->nodes : 0;
    if (settings_are_of_adapter(model)) {
        model->replicas = says_replicas ? model->replicas : 0;
    } else if (settings_scale(model)) {
        model->replicas = MIN_OF(settings_replicas_floor(model), model->replicas_max);
    } else if (settings_are_attached(model) && !says_replicas) {
        model->replicas = model->urls_count;
    }
}

uint64_t settings_memory_bytes(const struct proto_view_model *model)
{
    return settings_are_foreign(model) ? (model->memory_mib + settings_kv_host_mib(model)) << 20 : model->memory_bytes;
}

uint64_t settings_kv_host_mib(const struct proto_view_model *model)
{
    if (!model->transfers_kv && !model->offloads_kv) {
        return 0;
    }
    return model->kv_host_mib > 0 ? model->kv_host_mib : SETTING_KV_HOST_MIB;
}

bool settings_tier_is_in_shm(const struct proto_view_model *model)
{
    return bytes_is(model->engine, "vllm");
}

uint64_t settings_stages(const struct proto_view_model *model)
{
    return model->nodes > 0 ? model->nodes : MAX_OF(model->stages, (uint64_t)1);
}

uint64_t settings_ranks(const struct proto_view_model *model)
{
    const uint64_t of_stage = MAX_OF(model->ranks, (uint64_t)1) * MAX_OF(model->data_ranks, (uint64_t)1);
    return MAX_OF(of_stage * MAX_OF(model->stages, (uint64_t)1) / settings_stages(model), (uint64_t)1);
}

const char *settings_layout(const struct proto_view_model *model, char out[SETTING_LAYOUT_BYTES])
{
    const bool has_dp = model->data_ranks > 1;
    (void)format_into(out, SETTING_LAYOUT_BYTES, "tp=%" PRIu64 ",%s=%" PRIu64, MAX_OF(model->ranks, (uint64_t)1),
                      has_dp ? "dp" : "pp", has_dp ? model->data_ranks : MAX_OF(model->stages, (uint64_t)1));
    if (model->nodes > 0) {
        (void)format_into(out + strlen(out), SETTING_LAYOUT_BYTES - strlen(out), ",nodes=%" PRIu64, model->nodes);
    }
    return out;
}

/* Data-parallel ranks may divide the experts, so all devices count. */
uint64_t settings_rank_weights_bytes(const struct proto_view_model *model)
{
    if (!settings_are_foreign(model) || model->memory_mib + model->gpu_memory_mib > 0) {
        return 0;
    }
    for (size_t i = 0; i < model->engine_args_count; i++) {
        const struct bytes word = model->engine_args[i].name;
        if (bytes_contains(word, "offload") || bytes_contains(word, "--quantization")) {
            return 0;
        }
    }
    return proto_files_weights_bytes(model->files) / (settings_ranks(model) * settings_stages(model));
}

struct bytes settings_cut_build(struct bytes *engine)
{
    const uint8_t *mark = engine->length > 1 ? memchr(engine->data, '@', engine->length - 1) : NULL;
    if (mark == NULL) {
        return (struct bytes){0};
    }
    const struct bytes build = bytes_of(mark + 1, engine->length - (size_t)(mark + 1 - engine->data));
    engine->length -= build.length + 1;
    return build;
}

bool settings_is_build(struct bytes name)
{
    return name.length > 0 && name.length <= SETTING_BUILD_BYTES_MAX &&
           bytes_trim(name, "abcdefghijklmnopqrstuvwxyz0123456789._-").length == 0;
}

const char *settings_server(struct bytes kind, struct bytes build, char out[SETTING_SERVER_BYTES])
{
    const size_t length = strlen(bytes_to_text(out, SETTING_SERVER_BYTES - 1, kind));
    if (build.length > 0) {
        out[length] = '@';
        (void)bytes_to_text(out + length + 1, SETTING_SERVER_BYTES - length - 1, build);
    }
    return out;
}

struct bytes settings_source(const struct proto_view_model *model)
{
    enum { SOURCE_BYTES_MAX = 1024 };
    const struct bytes path = model->path;
    const uint8_t *colon = path.length > 0 && path.data[0] != '/' ? memmem(path.data, path.length, "://", 3) : NULL;
    return model->source.length > 0 || colon == NULL || path.length > SOURCE_BYTES_MAX
               ? model->source
               : bytes_of(colon + 1, path.length - (size_t)(colon + 1 - path.data));
}

size_t settings_variables_bytes(const struct proto_view_model *model)
{
    return settings_arguments_bytes((const struct proto_argument *)model->engine_env, model->engine_env_count);
}

size_t settings_variable_length(struct bytes text)
{
    size_t length = 0;
    while (length < text.length && (isalnum(text.data[length]) || text.data[length] == '_')) {
        length++;
    }
    return length > 0 && !isdigit(text.data[0]) ? length : 0;
}

size_t settings_arguments_bytes(const struct proto_argument *arguments, size_t count)
{
    size_t bytes = 0;
    for (size_t i = 0; i < count; i++) {
        bytes += arguments[i].name.length + 1;
    }
    return bytes;
}

static const struct proto_table *model_table(void)
{
    return proto_table_of_opcode(PROTO_CMD_MODEL_PUT)->fields[0].record();
}

static bool field_is_equal(const struct proto_field *field, const void *a, const void *b)
{
    if (field->kind == PROTO_KIND_TEXT) {
        return bytes_equal(text_at(a, field->offset), text_at(b, field->offset));
    }
    if (field->kind == PROTO_KIND_LIST) {
        return items_equal(items_at(a, field->offset), items_at(b, field->offset));
    }
    CHECK(field->kind == PROTO_KIND_U64 || field->kind == PROTO_KIND_BOOL);
    return memcmp((const char *)a + field->offset, (const char *)b + field->offset,
                  field->kind == PROTO_KIND_BOOL ? sizeof(bool) : sizeof(uint64_t)) == 0;
}

unsigned settings_effects(const struct proto_view_model *before, const struct proto_view_model *after)
{
    const struct proto_table *table = model_table();
    unsigned effects = 0;
    for (const struct proto_field *field = table->fields; field < table->fields + table->fields_count; field++) {
        for (size_t i = 0; i < settings_count; i++) {
            const bool is_third = settings[i].third_offset != 0 && settings[i].third_offset == field->offset;
            if ((settings[i].offset == field->offset || is_third) && !field_is_equal(field, before, after)) {
                effects |= settings[i].effect;
            }
        }
    }
    if (!bytes_equal(before->files, after->files)) { /* listing files that had no list doesn't change them */
        effects |= before->files.length > 0 && after->files.length > 0 ? SETTING_RESTART : SETTING_FETCH;
    }
    return effects;
}

bool settings_are_legacy(const struct proto_view_model *model, const struct proto_view_model *version)
{
    return model->defaults_to_full ? bytes_equal(version->embedding_pipeline, BYTES_LITERAL("legacy"))
                                   : !bytes_equal(version->embedding_pipeline, BYTES_LITERAL("full"));
}

unsigned settings_attention(const struct proto_view_model *model)
{
    const int position = setting_word_position(SETTING_ATTENTIONS, model->attention);
    return position > 0 ? (unsigned)position : 0;
}

bool settings_change_weights(const struct proto_view_model *before, const struct proto_view_model *after)
{
    const bool are_listed = before->files.length > 0 && after->files.length > 0;
    return !bytes_equal(before->path, after->path) || (are_listed && !bytes_equal(before->files, after->files)) ||
           !bytes_equal(before->engine, after->engine) || !bytes_equal(before->served_name, after->served_name) ||
           settings_attention(before) != settings_attention(after) || before->is_own != after->is_own ||
           !bytes_equal(before->chat_template, after->chat_template) ||
           setting_word_position(PASSED_WORDS, before->pass) != setting_word_position(PASSED_WORDS, after->pass);
}

uint64_t settings_replicas_wanted(const struct proto_view_model *model)
{
    return model->rest == PROTO_REST_RESTING ? 0 : model->replicas;
}

bool settings_may_rest(const struct proto_view_model *model)
{
    return settings_scale(model) && model->replicas_min == 0;
}

void settings_copy_state(struct proto_view_model *to, const struct proto_view_model *from)
{
    static const struct proto_view_model none;
    from = from != NULL ? from : &none;
    to->changed_index = from->changed_index;
    to->version = from->version;
    to->weights = from->weights;
    to->cache_generation = from->cache_generation;
    to->capacity_tokens = from->capacity_tokens;
    to->on_trial = from->on_trial;
    to->fallback = from->fallback;
    to->withdrawn = from->withdrawn;
    to->withdrawn_index = from->withdrawn_index;
    to->withdrawn_reason = from->withdrawn_reason;
    to->demoted = from->demoted;
    to->demoted_count = from->demoted_count;
    to->demoted_until_s = from->demoted_until_s;
    to->demoted_reason = from->demoted_reason;
    settings_copy_scale(to, from);
}

void settings_clear_demotion(struct proto_view_model *model)
{
    model->demoted = NULL;
    model->demoted_count = 0;
    model->demoted_until_s = 0;
    model->demoted_reason = (struct bytes){0};
}

void settings_copy_scale(struct proto_view_model *to, const struct proto_view_model *from)
{
    static const struct proto_view_model none;
    to->defaults_to_full = from->defaults_to_full;
    to->is_strict = from->is_strict;
    to->rest = from->rest; /* one of fixed size rests, too, when it gives way */
    to->rest_index = from->rest_index;
    to->gave_way_to = from->gave_way_to;
    if (!settings_scale(to)) {
        from = &none;
    } else {
        to->replicas = MIN_OF(MAX_OF(from->replicas, settings_replicas_floor(to)), to->replicas_max);
    }
    const bool is_same = to->replicas == from->replicas;
    const bool has_same_roles = is_same && settings_scale(from) && to->prefill_replicas == from->prefill_replicas &&
                                to->decode_replicas == from->decode_replicas;
    to->scaled_prefill = has_same_roles ? from->scaled_prefill : 0;
    to->scaled_decode = has_same_roles ? from->scaled_decode : 0;
    to->headroom_permille = from->headroom_permille;
    to->start_ms = from->start_ms;
    to->scaled_s = is_same ? from->scaled_s : 0;
    to->scaled_reason = is_same ? from->scaled_reason : none.scaled_reason;
}

bool settings_equal(const struct proto_view_model *a, const struct proto_view_model *b)
{
    const struct proto_table *table = model_table();
    size_t i = 0;
    while (i < table->fields_count && field_is_equal(&table->fields[i], a, b)) {
        i++;
    }
    return i == table->fields_count;
}

/* Copies `size` bytes to block + *used, with zeros after them up to the next aligned place. No block: only counts. */
static void *append(char *block, size_t *used, const void *data, size_t size)
{
    char *to = block != NULL ? block + *used : NULL;
    if (to != NULL && size > 0) {
        memcpy(to, data, size);
    }
    *used += (size / sizeof(uint64_t) + 1) * sizeof(uint64_t);
    return to;
}

/* Returns the bytes that the copy takes. */
static size_t copy_into(char *block, const struct proto_table *table, const void *record)
{
    size_t used = 0;
    (void)append(block, &used, record, table->bytes);
    for (const struct proto_field *field = table->fields; field < table->fields + table->fields_count; field++) {
        if (field->kind == PROTO_KIND_TEXT || field->kind == PROTO_KIND_BLOB) {
            struct bytes text = text_at(record, field->offset);
            text.data = append(block, &used, text.data, text.length);
            if (block != NULL) {
                memcpy(block + field->offset, &text, sizeof(text));
            }
        } else if (field->kind == PROTO_KIND_LIST) {
            const struct items from = items_at(record, field->offset);
            const struct items to = {append(block, &used, from.list, from.count * sizeof(*from.list)), from.count};
            for (size_t i = 0; i < from.count; i++) {
                const void *text = append(block, &used, from.list[i].name.data, from.list[i].name.length);
                if (to.list != NULL) {
                    to.list[i].name.data = text;
                }
            }
            if (block != NULL) {
                memcpy(block + field->offset, &to, sizeof(to));
            }
        }
    }
    return used;
}

static void *clone_record(const struct proto_table *table, const void *record)
{
    void *block = mem_alloc(copy_into(NULL, table, record));
    (void)copy_into(block, table, record);
    return block;
}

struct proto_view_model *settings_clone(const struct proto_view_model *model)
{
    return clone_record(model_table(), model);
}

struct proto_view_tenant *settings_clone_tenant(const struct proto_view_tenant *tenant)
{
    return clone_record(proto_table_of_opcode(PROTO_CMD_TENANT_PUT)->fields[0].record(), tenant);
}

struct proto_view_issuer *settings_clone_issuer(const struct proto_view_issuer *issuer)
{
    return clone_record(proto_table_of_opcode(PROTO_CMD_ISSUER_PUT)->fields[0].record(), issuer);
}
