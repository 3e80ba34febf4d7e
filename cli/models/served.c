/* cli/models/served.c: see served.h. */
#include "cli/models/served.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "cli/client/manage.h"
#include "cli/common/command.h"
#include "cli/common/layout.h"
#include "cli/local/pull.h"
#include "operate/setting_fault.h"
#include "sched/labels.h"
#include "sched/release/rollout.h"

enum { COMMANDS_MAX = 4, OWN_ENTRIES_MAX = 32, HELP_BYTES = 512 };

/* ---- the option table -------------------------------------------------------------------------------------------- */

/* Those of a command that has none. Its own options after the settings begin with --detach. */
static const struct opts_section sections[] = {{"detach", OPTS_OWN},
                                               {"golden", "Rollout gates"},
                                               {"replicas", "Scaling and placement"},
                                               {"on", "Scaling and placement"},
                                               {"gpu-memory", "Engine"},
                                               {"stall-limit", "Engine"},
                                               {"engine", "Other inference servers"},
                                               {"shared-cache", "Other inference servers"},
                                               {"chat-template", "Text formats"},
                                               {"alias", "Routing and caching"},
                                               {"base", "LoRA adapters"},
                                               {"adapter-memory", "LoRA adapters"},
                                               {0}};

/* A flag with a unit in its name is listed under a plain name, whose value has the unit. */
static const struct {
    const char *flag, *name;
} plains[] = {{"memory-mib", "memory"},
              {"adapter-mib", "adapter-memory"},
              {"stall-s", "stall-limit"},
              {"keep-answers-s", "response-cache"}};

static const char *name_of(const struct setting *setting)
{
    for (size_t i = 0; i < COUNT_OF(plains) && setting->flag != NULL; i++) {
        if (strcmp(plains[i].flag, setting->flag) == 0) {
            return plains[i].name;
        }
    }
    return setting->flag;
}

static bool has_plain_name(const struct setting *setting)
{
    return name_of(setting) != setting->flag;
}

/* "a, b or c" */
static void write_words(const char *words, struct buf *out)
{
    for (uint64_t i = 0; setting_word_at(words, i).length > 0; i++) {
        buf_append_text(out, i == 0 ? "" : setting_word_at(words, i + 1).length > 0 ? ", " : " or ");
        buf_append_bytes(out, setting_word_at(words, i));
    }
}

static bool is_for_group(const struct setting *setting)
{
    return setting->group != NULL && strcmp(setting->group, setting->flag) == 0;
}

static bool is_replicas(const struct setting *setting)
{
    return setting->offset == offsetof(struct proto_view_model, replicas);
}

static bool is_size(const struct setting *setting)
{
    return value_is_in_mib(setting->name);
}

static enum opts_kind kind_of(const struct setting *setting)
{
    const bool is_plain =
        !is_for_group(setting) && !is_replicas(setting) && !is_size(setting) && value_unit_us(setting->name) == 0;
    return setting->type == SETTING_LIST                                           ? OPTS_LIST
           : setting->type == SETTING_NUMBER && is_plain                           ? OPTS_INT
           : setting->words != NULL && strcmp(setting->words, SETTING_OFF_ON) == 0 ? OPTS_CHOICE
                                                                                   : OPTS_TEXT;
}

/* The row's help with its words and its default; for a group's flag, that of each of its rows. */
static const char *help_of(size_t row)
{
    static char helps[SETTINGS_MAX][HELP_BYTES];
    const bool is_group = is_for_group(&settings[row]);
    struct buf help, otherwise;
    buf_init(&help, HELP_BYTES - 1);
    buf_init(&otherwise, HELP_BYTES);
    for (size_t i = row; i == row || (is_group && setting_continues_group(i)); i++) {
        const struct setting *setting = &settings[i];
        if (is_group) {
            buf_printf(&help, "%s%s: ", i > row ? ". " : "", setting->name);
        }
        buf_append_text(&help, setting->help);
        buf_clear(&otherwise);
        if (setting_write_default(setting, &otherwise)) {
            buf_append_text(&help, " (");
            if (setting->words != NULL && kind_of(setting) == OPTS_TEXT) {
                write_words(setting->words, &help);
                buf_append_text(&help, "; ");
            }
            buf_printf(&help, "default: %s)", buf_text(&otherwise));
        }
    }
    if (has_plain_name(&settings[row])) {
        buf_printf(&help, ". Also --%s N", settings[row].flag);
    } else if (strcmp(settings[row].flag, "context") == 0) {
        buf_append_text(&help, ". 32K is 32,768, and 32k is 32,000");
    }
    CHECK(!help.overflow);
    memcpy(helps[row], buf_text(&help), help.length + 1);
    buf_free(&otherwise);
    buf_free(&help);
    return helps[row];
}

static struct opts_entry entry_of(size_t row, const void *into, const struct served_value *value)
{
    const struct setting *setting = &settings[row];
    const void *const fields[] = {[OPTS_TEXT] = &value->text,
                                  [OPTS_INT] = &value->number,
                                  [OPTS_CHOICE] = &value->choice,
                                  [OPTS_LIST] = &value->list};
    const enum opts_kind kind = kind_of(setting);
    return (struct opts_entry){.name = name_of(setting),
                               .kind = kind,
                               .offset = (size_t)((const char *)fields[kind] - (const char *)into),
                               .min = kind == OPTS_INT ? (double)(setting->flag_refuses_0 ? 1 : setting->least) : 0,
                               .max = kind == OPTS_INT ? (double)setting->most : 0,
                               .choices = setting->words,
                               .value = !has_plain_name(setting) ? setting->value
                                        : is_size(setting)       ? "SIZE"
                                                                 : "TIME",
                               .help = help_of(row)};
}

const struct opts *served_opts(const struct opts *own, size_t leading, bool is_up, const void *into,
                               struct served_options *options)
{
    static struct table {
        const struct opts *own;
        struct opts opts;
        struct opts_entry entries[OWN_ENTRIES_MAX + SETTINGS_MAX + COUNT_OF(plains) + 1];
    } tables[COMMANDS_MAX];
    struct table *table = tables;
    while (table->own != NULL && table->own != own) {
        table++;
        CHECK(table < tables + COMMANDS_MAX);
    }
    CHECK(leading <= own->entries_count && own->entries_count <= OWN_ENTRIES_MAX);
    table->own = own;
    table->opts = *own;
    table->opts.entries = table->entries;
    table->opts.sections = own->sections != NULL ? own->sections : sections;
    table->opts.rest = &options->rest;
    options->rest = (struct opts_rest){0};
    options->keeps_flags = false;
    size_t count = leading;
    for (size_t i = 0; i < settings_count; i++) {
        options->values[i] = (struct served_value){.number = -1, .choice = -1};
        if (settings[i].flag != NULL && (!is_up || settings[i].is_in_up)) {
            table->entries[count++] = entry_of(i, into, &options->values[i]);
            if (has_plain_name(&settings[i])) {
                table->entries[count++] = (struct opts_entry){
                    .name = settings[i].flag,
                    .kind = OPTS_INT,
                    .offset = (size_t)((const char *)&options->values[i].number - (const char *)into),
                    .max = (double)settings[i].most,
                    .value = settings[i].value};
            }
            if (strcmp(settings[i].flag, "engine-arg") == 0) {
                table->entries[count++] =
                    (struct opts_entry){.name = "keep-flags",
                                        .kind = OPTS_FLAG,
                                        .offset = (size_t)((const char *)&options->keeps_flags - (const char *)into),
                                        .help = "Keep the server's other flags, and change only those after --"};
            }
        }
    }
    for (size_t i = 0; i < own->entries_count; i++) {
        table->entries[i < leading ? i : count++] = own->entries[i];
    }
    table->opts.entries_count = count;
    return &table->opts;
}

size_t served_row(const char *flag)
{
    size_t i = 0;
    while (settings[i].flag == NULL || strcmp(settings[i].flag, flag) != 0) {
        i++;
        CHECK(i < settings_count);
    }
    return i;
}

/* ---- into the record --------------------------------------------------------------------------------------------- */

static enum status take_layout(const char *text, struct proto_view_model *record, struct error *error)
{
    struct layout layout;
    if (!layout_parse_served(text, &layout) || MAX_OF(layout.pp, layout.nodes) > SETTING_STAGES_MAX) {
        return error_set(error, STATUS_INVALID,
                         "--layout must be tp=N, pp=N, dp=N or several, as in tp=2,dp=4: tp and dp up to %d, pp up to "
                         "%d; nodes=N divides them over as many nodes",
                         LAYOUT_MEMBERS_MAX, SETTING_STAGES_MAX);
    }
    record->ranks = MAX_OF(layout.tp, 1U);
    record->stages = MAX_OF(layout.pp, 1U);
    record->data_ranks = layout.dp;
    record->nodes = layout.nodes;
    return STATUS_OK;
}

/* Takes `key` and the number behind it from the text; 0 where it doesn't begin with the key. */
static uint64_t take_number(const char **text, const char *key)
{
    char *end = NULL;
    const size_t length = strlen(key);
    if (strncmp(*text, key, length) != 0 || !isdigit((unsigned char)(*text)[length])) {
        return 0;
    }
    const uint64_t number = strtoul(*text + length, &end, 10); /* at most ULONG_MAX */
    *text = end;
    return number;
}

/* "prefill=1,decode=2", or one of them; together at most the replicas. */
static enum status take_roles(const char *text, struct proto_view_model *record, struct error *error)
{
    const char *at = text;
    const uint64_t prefill = take_number(&at, "prefill=");
    const uint64_t decode = take_number(&at, at > text ? ",decode=" : "decode=");
    const uint64_t replicas = settings_replicas_max(record);
    if (at == text || *at != '\0' || prefill > replicas || decode > replicas - prefill) {
        return error_set(error, STATUS_INVALID,
                         "--roles must be prefill=N,decode=N: %s; there are %" PRIu64 " replicas", text, replicas);
    }
    record->prefill_replicas = prefill;
    record->decode_replicas = decode;
    return STATUS_OK;
}

/* "3", or a range: "0..8". */
static enum status take_replicas(const struct setting *setting, const char *text, struct proto_view_model *record,
                                 struct error *error)
{
    uint64_t least = 0, most = 0;
    const bool is_range = value_range(text, &least, &most);
    if ((!is_range && !value_count(text + (text[0] == '+'), &most)) || most < setting->least || most > setting->most) {
        return error_set(error, STATUS_INVALID,
                         "--replicas must be a number from %" PRIu64 " to %" PRIu64
                         ", or a range from the fewest to the most such as 0..8, not '%s'",
                         setting->least, setting->most, text);
    }
    record->replicas = most;
    record->replicas_min = least;
    record->replicas_max = is_range ? most : 0;
    return STATUS_OK;
}

static enum status take_duration(const struct setting *setting, const char *text, uint64_t *field, struct error *error)
{
    uint64_t units = 0;
    const bool may_reset = has_plain_name(setting) || strcmp(setting->unset, "off") == 0;
    const bool resets = may_reset && (strcmp(text, "0") == 0 || strcmp(text, setting->unset) == 0);
    if (!resets &&
        (!value_duration(text, value_unit_us(setting->name), &units) || units == 0 || units > setting->most)) {
        return error_set(error, STATUS_INVALID, "--%s must be a time such as %s, from 1 to %" PRIu64 " %s, not '%s'",
                         name_of(setting), isdigit((unsigned char)setting->unset[0]) ? setting->unset : "5m",
                         setting->most, setting->unit, text);
    }
    *field = units;
    return STATUS_OK;
}

static bool is_auto(const struct setting *setting, const char *text)
{
    return setting->offset == offsetof(struct proto_view_model, kv_host_mib) && strcmp(text, "auto") == 0;
}

/* Stored in MiB, rounded up. */
static enum status take_size(const struct setting *setting, const char *text, uint64_t *field, struct error *error)
{
    uint64_t bytes = 0;
    if (text[0] != '\0' && strcmp(text, "0") != 0 && !is_auto(setting, text) &&
        (!value_bytes(text, &bytes) || bytes >> 20 == 0 || bytes > setting->most << 20)) {
        return error_set(error, STATUS_INVALID,
                         "--%s must be a size with its unit, such as 8GiB, from 1 to %" PRIu64
                         " MiB, or 0 for %s; not '%s'",
                         name_of(setting), setting->most, setting->unset != NULL ? setting->unset : "none", text);
    }
    *field = (bytes + (1 << 20) - 1) >> 20;
    return STATUS_OK;
}

static enum status take_word(const struct setting *setting, struct bytes text, void *record, struct error *error)
{
    const int position = setting_word_position(setting->words, text);
    if (position < 0) {
        struct buf words;
        buf_init(&words, HELP_BYTES);
        write_words(setting->words, &words);
        (void)error_set(error, STATUS_INVALID, "--%s must be %s", setting->flag, buf_text(&words));
        buf_free(&words);
        return STATUS_INVALID;
    }
    if (setting->type == SETTING_SWITCH) {
        setting_set_switch(setting, record, (uint64_t)position);
    } else {
        const bool is_empty = (uint64_t)position == setting->otherwise && !setting->flag_is_verbatim;
        *(struct bytes *)setting_field(setting, record) = is_empty ? (struct bytes){0} : text;
    }
    return STATUS_OK;
}

/* A text, or an item of a list. A source is checked when its files are looked for. */
static enum status check_text(const struct setting *setting, const char *text, uint64_t bytes_max, struct error *error)
{
    if (setting->syntax == SETTING_NAME) {
        return manage_check_name(setting->flag, text, bytes_max, error);
    }
    const char *fault = setting_fault(setting, bytes_of_text(text));
    if (fault != NULL) {
        return error_set(error, STATUS_INVALID, "--%s: '%.100s' %s", setting->flag, text, fault);
    }
    return strlen(text) <= bytes_max
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "--%s may have at most %" PRIu64 " bytes", setting->flag, bytes_max);
}

/* A label replaces an earlier one with its key. */
static enum status take_item(const struct setting *setting, struct bytes item, struct proto_name *items, size_t *count,
                             struct error *error)
{
    char *text = mem_strndup((const char *)item.data, item.length);
    enum status status = check_text(setting, text, setting->item_bytes_max, error);
    size_t at = setting->syntax == SETTING_LABEL ? 0 : *count;
    while (at < *count && !bytes_starts_with(items[at].name, bytes_of(text, strcspn(text, "=") + 1))) {
        at++;
    }
    if (status == STATUS_OK && at == setting->most) {
        status = error_set(error, STATUS_INVALID, "--%s: '%s' is one too many; a model can have at most %" PRIu64 "",
                           setting->flag, text, setting->most);
    }
    if (status == STATUS_OK) {
        items[at].name = item;
        *count += at == *count;
    }
    mem_free(text);
    return status;
}

/* What was given replaces the whole list; a single '' empties it. Commas separate names, as in a fleet file. */
static enum status take_list(const struct setting *setting, const struct opts_list *given, struct proto_name *items,
                             struct proto_view_model *record, struct error *error)
{
    const size_t given_count = given->count == 1 && given->items[0][0] == '\0' ? 0 : given->count;
    const char *separators = setting->syntax == SETTING_NAME ? "," : "";
    size_t count = 0;
    for (size_t i = 0; i < given_count; i++) {
        const char *rest = given->items[i];
        do {
            const struct bytes item = bytes_of(rest, strcspn(rest, separators));
            if (take_item(setting, item, items, &count, error) != STATUS_OK) {
                return error->status;
            }
            rest += item.length;
        } while (*rest++ != '\0');
    }
    setting_set_list(setting, record, items, count);
    return STATUS_OK;
}

static bool is_given(const struct served_value *value)
{
    return value->text != NULL || value->number >= 0 || value->choice >= 0 || value->list.count > 0;
}

static enum status take(const struct setting *setting, const struct served_value *value, struct proto_name *items,
                        struct proto_view_model *record, struct error *error)
{
    void *field = setting_field(setting, record);
    if (value->number >= 0 && value->text != NULL) {
        return error_set(error, STATUS_INVALID, "give --%s or --%s, not both", name_of(setting), setting->flag);
    }
    if (value->number >= 0) {
        *(uint64_t *)field = (uint64_t)value->number;
        if (is_replicas(setting)) { /* of `shoal up` */
            record->replicas_min = record->replicas_max = 0;
        }
        return STATUS_OK;
    }
    if (value->choice >= 0) {
        *(bool *)field = value->choice > 0;
        return STATUS_OK;
    }
    if (value->text == NULL) {
        return take_list(setting, &value->list, items, record, error);
    }
    if (is_replicas(setting)) {
        return take_replicas(setting, value->text, record, error);
    }
    if (is_size(setting)) {
        return take_size(setting, value->text, field, error);
    }
    if (value_unit_us(setting->name) != 0) {
        return take_duration(setting, value->text, field, error);
    }
    if (is_for_group(setting)) {
        CHECK(setting->effect == SETTING_RELAYOUT || setting->effect == SETTING_ROLES);
        return (setting->effect == SETTING_ROLES ? take_roles : take_layout)(value->text, record, error);
    }
    if (setting->words != NULL) {
        struct bytes word = bytes_of_text(value->text);
        if (field == &record->engine) {
            record->engine_build = settings_cut_build(&word);
        }
        return take_word(setting, word, record, error);
    }
    *(struct bytes *)field = bytes_of_text(value->text);
    return value->text[0] != '\0' ? check_text(setting, value->text, setting->most, error) : STATUS_OK;
}

/* A name is downloaded, and a relative path made absolute. An absolute one may exist only on the nodes. */
static enum status find_draft(struct served_lists *lists, struct proto_view_model *record, struct error *error)
{
    char *path = NULL;
    if (record->draft.length == 0 || record->draft.data[0] == '/') {
        return STATUS_OK;
    }
    enum status status = pull_served_model("model", (const char *)record->draft.data, HUB_FOR_SHOAL, &path, error);
    if (status == STATUS_OK &&
        (size_t)snprintf(lists->draft, sizeof(lists->draft), "%s", path) >= sizeof(lists->draft)) {
        status = error_set(error, STATUS_LIMIT, "the draft model's path is too long");
    }
    record->draft = status == STATUS_OK ? bytes_of_text(lists->draft) : record->draft;
    mem_free(path);
    return status;
}

/* With --engine-arg, the words after `--` replace the stored arguments. */
static enum status take_server_flags(const struct served_options *options, const struct proto_view_model *before,
                                     struct server_flags *flags, struct proto_view_model *record, struct error *error)
{
    const bool has_arguments = is_given(&options->values[served_row("engine-arg")]);
    if (!has_arguments && options->rest.count == 0) {
        return STATUS_OK;
    }
    flags->rest = options->rest;
    for (size_t i = 0; i < settings_count; i++) {
        const bool shares_flag = i > 0 && settings[i].flag == NULL && setting_continues_group(i);
        flags->is_explicit[i] = shares_flag ? flags->is_explicit[i - 1] : is_given(&options->values[i]);
    }
    flags->keeps_others = options->keeps_flags;
    record->engine_args_count = has_arguments ? record->engine_args_count : 0;
    return server_flags_translate(flags, before, record, error);
}

/* A fleet file must say kv_offload itself: earlier releases ignored its size, so applying it again must not take that memory. */
static enum status imply_offload(const struct served_options *options, struct served_lists *lists,
                                 const struct proto_view_model *before, struct proto_view_model *record,
                                 struct error *error)
{
    const size_t row = served_row("kv-host-memory");
    const char *size = options->values[row].text;
    if (size == NULL && settings_kv_host_mib(before) > 0 && settings_kv_host_mib(record) == 0) {
        record->kv_host_mib = 0; /* it goes with what used it */
    }
    lists->sizes_host_memory = size != NULL && is_auto(&settings[row], size);
    if (size == NULL || is_given(&options->values[served_row("kv-offload")]) || record->transfers_kv) {
        return STATUS_OK;
    }
    const bool is_wanted = lists->sizes_host_memory || record->kv_host_mib > 0;
    record->offloads_kv = is_wanted && settings_offload_fault(record) == NULL;
    if (is_wanted && !record->offloads_kv) {
        return error_set(error, STATUS_INVALID, "--kv-host-memory %s", settings_offload_fault(record));
    }
    return STATUS_OK;
}

enum status served_apply(const struct served_options *options, struct served_lists *lists,
                         struct proto_view_model *record, struct error *error)
{
    const struct proto_view_model before = *record;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < settings_count && status == STATUS_OK; i++) {
        if (is_given(&options->values[i])) {
            status = take(&settings[i], &options->values[i], lists->items[i], record, error);
        }
    }
    if (status == STATUS_OK && is_given(&options->values[served_row("draft")])) {
        status = find_draft(lists, record, error);
    }
    memset(&lists->flags, 0, sizeof(lists->flags));
    status = status == STATUS_OK ? take_server_flags(options, &before, &lists->flags, record, error) : status;
    const size_t template = served_row("chat-template");
    if (status == STATUS_OK && (is_given(&options->values[template]) || lists->flags.is_set[template])) {
        status = chat_template_resolve(&record->chat_template, lists->chat_template, error);
    }
    status = status == STATUS_OK ? imply_offload(options, lists, &before, record, error) : status;
    settings_imply(record, is_given(&options->values[served_row("replicas")]));
    if (status == STATUS_OK && is_given(&options->values[served_row("idle")]) && !settings_may_rest(record)) {
        fprintf(stderr,
                "Warning: --idle has no effect until the range of replicas begins at 0, as in --replicas 0..%" PRIu64
                "\n",
                settings_replicas_max(record));
    }
    if ((settings_effects(&before, record) & SETTING_RESTARTS_ENGINES) != 0) {
        record->memory_bytes = 0; /* the nodes reckon it: what was pending for want of memory may fit */
    }
    return status == STATUS_OK ? settings_check_engine(record, error) : status;
}

bool served_numbers_are_valid(const char *command, const struct served_options *options)
{
    struct proto_view_model record = {0};
    struct error error = {0};
    for (size_t i = 0; i < settings_count; i++) {
        const bool is_number =
            is_size(&settings[i]) || is_replicas(&settings[i]) || value_unit_us(settings[i].name) != 0;
        if (is_number && options->values[i].text != NULL &&
            take(&settings[i], &options->values[i], NULL, &record, &error) != STATUS_OK) {
            (void)command_fail(command, STATUS_INVALID, &error);
            return false;
        }
    }
    return true;
}

bool served_is_said(const struct served_options *options)
{
    size_t i = 0;
    while (i < settings_count && !is_given(&options->values[i])) {
        i++;
    }
    return i < settings_count || options->rest.count > 0;
}
