/* cli/models/server_flags.c: see server_flags.h. There is one function for each fate, and each writes a line of the report. */
#include "cli/models/server_flags.h"

#include <inttypes.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/format.h"
#include "base/input/input.h"
#include "base/input/value.h"
#include "base/os/terminal.h"
#include "base/utf8.h"
#include "cli/client/manage.h"
#include "model/formats/advice.h"
#include "model/passed.h"
#include "operate/yaml_json.h"
#include "proto/passed.h"
#include "router/selection/defaults.h"
#include "worker/kinds/allowed.h"
#include "worker/kinds/flags.h"

enum { LINE_BYTES = 400, FILE_BYTES_MAX = 1 << 20, ARENA_BYTES = 64 << 20 };

struct translation {
    struct server_flags *out;
    const struct kind *kind;
    struct proto_view_model *model;
    ARRAY(struct proto_argument) words; /* of the engine arguments, then after `--`, then of its file */
    size_t rest_from;
    struct arena arena;
    struct json *defaults;         /* request fields; NULL: none */
    struct flags_flag host_memory; /* which is translated last; without a row: there is none */
    bool is_host_memory_off;       /* by a switch in the file, beside which a size means nothing */
    bool is_full;
    struct error *error;
};

static size_t row_of(const char *setting)
{
    size_t row = 0;
    while (strcmp(settings[row].name, setting) != 0) {
        row++;
        CHECK(row < settings_count);
    }
    return row;
}

/* The three parts as one text that lasts, with a zero after it. */
static struct bytes keep(struct translation *it, const char *name, const char *mark, struct bytes value)
{
    char *to = it->out->texts + it->out->texts_used;
    const size_t length = strlen(name) + strlen(mark) + value.length;
    if (length >= sizeof(it->out->texts) - it->out->texts_used) {
        it->is_full = true;
        return BYTES_LITERAL("");
    }
    (void)format_into(to, length + 1, "%s%s%.*s", name, mark, (int)value.length, (const char *)value.data);
    it->out->texts_used += length + 1;
    return bytes_of(to, length);
}

static const char *value_of(struct translation *it, const struct flags_flag *flag)
{
    return (const char *)keep(it, "", "", flag->value).data;
}

static enum status say(struct translation *it, const struct flags_flag *flag, const char *what, const char *detail)
{
    char line[LINE_BYTES];
    const size_t used = strlen(it->out->report);
    (void)format_into(line, sizeof(line), "  %-31s %s%s", flag->name, what, detail);
    terminal_clean_line(line);
    (void)format_into(it->out->report + used, sizeof(it->out->report) - used, "%s\n", line);
    it->out->is_news |= strcmp(what, "passed on") != 0;
    return STATUS_OK;
}

/* The last flag with that fate and, unless it is NULL, that text. */
static bool find(const struct translation *it, enum flags_fate fate, const char *text, struct flags_flag *out)
{
    struct flags_flag flag;
    bool is_found = false;
    for (size_t at = 0; flags_next(it->kind, it->words.items, it->words.count, &at, &flag);) {
        if (flag.row != NULL && flag.row->fate == fate && (text == NULL || strcmp(flag.row->text, text) == 0)) {
            *out = flag;
            is_found = true;
        }
    }
    return is_found;
}

static bool is_overruled(struct translation *it, const struct flags_flag *flag, const char *setting)
{
    const bool is = it->out->is_explicit[row_of(setting)];
    if (is) {
        (void)say(it, flag, "dropped: overruled by shoal's own setting ", setting);
    }
    return is;
}

/* ---- flags that reach the server --------------------------------------------------------------------------------- */

static void add_argument(struct translation *it, struct bytes word)
{
    it->is_full |= it->model->engine_args_count == SETTING_ARGUMENTS_MAX ||
                   word.length > settings[row_of("engine_args")].item_bytes_max;
    if (!it->is_full) {
        it->out->arguments[it->model->engine_args_count++].name = word;
    }
}

static bool needs_permission(const struct translation *it, struct proto_argument *words, size_t count)
{
    const struct proto_view_model one = {.engine = it->model->engine, .engine_args = words, .engine_args_count = count};
    return allowed_check(&(struct opts_list){0}, &one, &(struct error){0}) != STATUS_OK;
}

/* After `--`, a single value is joined to its flag where the server reads that alike, so that long lines fit. */
static enum status pass(struct translation *it, const struct flags_flag *flag)
{
    const size_t first = it->model->engine_args_count;
    const bool is_rest = flag->words >= it->words.items + it->rest_from;
    const bool joins = is_rest && it->kind->spellings != NULL && flag->words_count == 2 && !flag->is_joined;
    add_argument(it, joins || flag->is_joined ? keep(it, flag->name, "=", flag->value)
                                              : keep(it, flag->name, "", BYTES_LITERAL("")));
    for (size_t i = 1; i < flag->words_count && !joins; i++) {
        add_argument(it, keep(it, "", "", flag->words[i].name));
    }
    const bool needs = needs_permission(it, it->out->arguments + first, it->model->engine_args_count - first);
    return say(it, flag, "passed on", needs ? ", if a node's --engine-allow permits it" : "");
}

static enum status take_passed(struct translation *it, const struct flags_flag *flag)
{
    return is_overruled(it, flag, flag->row->text) ? STATUS_OK : pass(it, flag);
}

static enum status take_dropped(struct translation *it, const struct flags_flag *flag)
{
    return say(it, flag, "dropped: ", flag->row->text);
}

static enum status take_renamed(struct translation *it, const struct flags_flag *flag)
{
    add_argument(it, keep(it, flag->row->text, "=", flag->value));
    return say(it, flag, "passed on as ", flag->row->text);
}

static enum status take_usual(struct translation *it, const struct flags_flag *flag)
{
    return bytes_is(flag->value, flag->row->text) ? say(it, flag, "dropped: ", "that is the default") : pass(it, flag);
}

/* ---- the layout -------------------------------------------------------------------------------------------------- */

static enum status read_number(struct translation *it, const struct flags_flag *flag, uint64_t most, uint64_t *out)
{
    return value_count(value_of(it, flag), out) && *out >= 1 && *out <= most
               ? STATUS_OK
               : error_set(it->error, STATUS_INVALID, "%.100s must be a number from 1 to %" PRIu64, flag->name, most);
}

/* Like --layout, the flags replace the whole layout. */
static enum status set_layout(struct translation *it, const struct flags_flag *flag, const char *setting,
                              uint64_t number)
{
    char text[SETTING_LAYOUT_BYTES];
    if (is_overruled(it, flag, setting)) {
        return STATUS_OK;
    }
    for (size_t first = row_of("tp"), row = first; row == first || setting_continues_group(row); row++) {
        if (!it->out->is_explicit[row] && !it->out->is_set[row]) {
            setting_reset(&settings[row], it->model);
            it->out->is_set[row] = true;
        }
    }
    *(uint64_t *)setting_field(&settings[row_of(setting)], it->model) = number;
    (void)format_into(text, sizeof(text), "%s=%" PRIu64, setting, number);
    return say(it, flag, "becomes --layout ", text);
}

static enum status take_layout(struct translation *it, const struct flags_flag *flag)
{
    struct flags_flag within;
    uint64_t number = 0;
    if (read_number(it, flag, settings[row_of(flag->row->text)].most, &number) != STATUS_OK) {
        return STATUS_INVALID;
    }
    if (strcmp(flag->row->text, "dp") == 0 && find(it, FLAGS_DP_WITHIN_TP, NULL, &within)) {
        add_argument(it, keep(it, within.row->text, "=", flag->value));
        return say(it, flag, "passed on as ", within.row->text);
    }
    return set_layout(it, flag, flag->row->text, number);
}

static enum status take_local_ranks(struct translation *it, const struct flags_flag *flag)
{
    struct flags_flag other;
    uint64_t local = 1, all = MAX_OF(it->model->data_ranks, (uint64_t)1);
    if (find(it, FLAGS_LAYOUT, "nodes", &other)) {
        return say(it, flag, "dropped: it follows from ", other.name);
    }
    if (read_number(it, flag, SETTING_RANKS_MAX, &local) != STATUS_OK ||
        (find(it, FLAGS_LAYOUT, "dp", &other) && read_number(it, &other, SETTING_RANKS_MAX, &all) != STATUS_OK)) {
        return STATUS_INVALID;
    }
    return local > 0 && all % local == 0 && all / local <= SETTING_STAGES_MAX
               ? set_layout(it, flag, "nodes", all / local)
               : error_set(it->error, STATUS_INVALID,
                           "%.100s must divide the data-parallel ranks evenly over at most %d nodes", flag->name,
                           SETTING_STAGES_MAX);
}

static enum status take_dp_within_tp(struct translation *it, const struct flags_flag *flag)
{
    return say(it, flag, "dropped: the server has replaced it by ", flag->row->text);
}

/* ---- host memory ------------------------------------------------------------------------------------------------- */

static enum status note_host_memory(struct translation *it, const struct flags_flag *flag)
{
    it->host_memory = *flag;
    return STATUS_OK;
}

static bool has_word(const struct translation *it, const char *part)
{
    bool has = false;
    for (size_t i = 0; i < it->words.count; i++) {
        has |= bytes_contains(it->words.items[i].name, part);
    }
    return has;
}

/* The size is for one rank, so the layout must be known. Where shoal can't start that tier, the flag stays the server's. */
static enum status take_host_memory(struct translation *it, const struct flags_flag *flag)
{
    struct proto_view_model *model = it->model;
    char *end = NULL;
    const double size = strtod(value_of(it, flag), &end);
    const double mib = strcmp(flag->row->text, "GiB") == 0
                           ? size * 1024 * (double)MAX_OF(model->data_ranks, (uint64_t)1)
                           : size * 1e9 / (1 << 20) * (double)settings_ranks(model);
    if (is_overruled(it, flag, "kv_host_mib")) {
        return STATUS_OK;
    }
    if (it->is_host_memory_off || (*end == '\0' && size == 0)) {
        const bool is_wanted = it->out->is_explicit[row_of("kv_offload")] && model->offloads_kv;
        model->offloads_kv = is_wanted;
        model->kv_host_mib = is_wanted || model->transfers_kv ? model->kv_host_mib : 0;
        it->out->is_set[row_of("kv_host_mib")] = it->out->is_set[row_of("kv_offload")] = true;
        return say(it, flag, "dropped: ", "the server would have no cache in host memory");
    }
    const bool is_size = *end == '\0' && mib > 0 && mib <= (double)settings[row_of("kv_host_mib")].most;
    if (!is_size || settings_offload_fault(model) != NULL || has_word(it, "lmcache") ||
        has_word(it, "--hicache-ratio")) {
        return pass(it, flag);
    }
    model->kv_host_mib = (uint64_t)ceil(mib);
    model->offloads_kv |= !model->transfers_kv;
    it->out->is_set[row_of("kv_host_mib")] = it->out->is_set[row_of("kv_offload")] = true;
    return say(it, flag, "becomes --kv-host-memory ", amounts_memory(model->kv_host_mib << 20, (char[32]){0}));
}

/* ---- names and text formats -------------------------------------------------------------------------------------- */

static enum status take_aliases(struct translation *it, const struct flags_flag *flag)
{
    struct proto_view_model *model = it->model;
    for (size_t i = 0; i < model->aliases_count; i++) {
        it->out->aliases[i] = model->aliases[i];
    }
    model->aliases = it->out->aliases;
    it->out->is_set[row_of("aliases")] = true;
    for (size_t i = !flag->is_joined; i < flag->words_count; i++) {
        const struct bytes name = keep(it, "", "", i == 0 ? flag->value : flag->words[i].name);
        if (manage_check_name("served", (const char *)name.data, settings[row_of("aliases")].item_bytes_max,
                              it->error) != STATUS_OK) {
            return STATUS_INVALID;
        }
        if (!settings_names_have(model->aliases, model->aliases_count, name)) {
            if (model->aliases_count == SETTING_ALIASES_MAX) {
                return error_set(it->error, STATUS_INVALID, "%.100s: a model can have at most %d aliases", flag->name,
                                 SETTING_ALIASES_MAX);
            }
            model->aliases[model->aliases_count++].name = name;
        }
        (void)say(it, flag, "becomes --alias ", (const char *)name.data);
    }
    return STATUS_OK;
}

static enum status take_template(struct translation *it, const struct flags_flag *flag)
{
    if (is_overruled(it, flag, "chat_template")) {
        return STATUS_OK;
    }
    it->model->chat_template = keep(it, "", "", flag->value);
    it->out->is_set[row_of("chat_template")] = true;
    return say(it, flag, "becomes --chat-template", "");
}

static enum status take_format(struct translation *it, const struct flags_flag *flag)
{
    const size_t row = row_of(flag->row->text);
    const char *format = flags_format(flag->row->text, flag->value);
    char text[LINE_BYTES];
    if (is_overruled(it, flag, flag->row->text)) {
        return STATUS_OK;
    }
    *(struct bytes *)setting_field(&settings[row], it->model) = bytes_of_text(format != NULL ? format : "");
    it->out->is_set[row] = true;
    (void)format_into(
        text, sizeof(text), "%s %s", settings[row].flag,
        format != NULL ? format : "auto: shoal has no parser of that name, so check the answers, or use --pass chat");
    return say(it, flag, "becomes --", text);
}

/* ---- request defaults -------------------------------------------------------------------------------------------- */

/* Objects are merged, and elsewhere `upper` wins. Either may be NULL. Frees both. */
static struct json *merge(struct json *lower, struct json *upper)
{
    if (json_kind(lower) != JSON_OBJECT || json_kind(upper) != JSON_OBJECT) {
        json_free(upper != NULL ? lower : NULL);
        return upper != NULL ? upper : lower;
    }
    struct json *merged = json_new_object(), *const layers[] = {lower, upper};
    for (size_t i = 0; i < COUNT_OF(layers); i++) {
        struct bytes key;
        const struct json *value;
        for (void *at = NULL; json_next(layers[i], &at, &key, &value);) {
            json_put(merged, key, merge(json_share(json_get(merged, (const char *)key.data)), json_share(value)));
        }
        json_free(layers[i]);
    }
    return merged;
}

static struct json *wrap(struct bytes key, struct json *value)
{
    struct json *object = json_new_object();
    json_put(object, key, value);
    return object;
}

static struct json *parse_or_text(struct bytes text)
{
    struct json *value = NULL;
    return json_parse(text, &value, &(struct error){0}) == STATUS_OK ? value : json_new_text(text);
}

static enum status take_default(struct translation *it, const struct flags_flag *flag)
{
    struct json *fields = parse_or_text(flag->value);
    const struct json *value;
    struct bytes key;
    for (const char *end = flag->name + strlen(flag->name), *dot;
         (dot = memrchr(flag->name, '.', (size_t)(end - flag->name))) != NULL; end = dot) {
        fields = wrap(bytes_of(dot + 1, (size_t)(end - dot - 1)), fields);
    }
    fields = flag->row->text[0] != '\0' ? wrap(bytes_of_text(flag->row->text), fields) : fields;
    const bool is_object = json_kind(fields) == JSON_OBJECT;
    for (void *at = NULL; json_next(fields, &at, &key, &value);) {
        key = bytes_is(key, "max_new_tokens") ? BYTES_LITERAL("max_tokens") : key;
        if (defaults_may_have(key)) {
            it->defaults = merge(it->defaults, wrap(key, json_share(value)));
        }
        (void)say(it, flag,
                  defaults_may_have(key) ? "becomes --request-defaults for " : "dropped: shoal has no default for ",
                  (const char *)key.data);
    }
    json_free(fields);
    return is_object ? STATUS_OK : error_set(it->error, STATUS_INVALID, "%.100s must be a JSON object", flag->name);
}

static enum status take_plain_sampling(struct translation *it, const struct flags_flag *flag)
{
    static const char plain[] = "{\"temperature\":1,\"top_p\":1,\"top_k\":0,\"min_p\":0,\"repetition_penalty\":1}";
    if (!bytes_is(flag->value, flag->row->text)) {
        return say(it, flag,
                   "dropped: ", "shoal goes by the model's own generation_config.json, and by --request-defaults");
    }
    it->out->is_plain = true;
    it->defaults = merge(parse_or_text(bytes_of_text(plain)), it->defaults);
    return say(it, flag, "becomes --request-defaults ", plain);
}

static enum status set_defaults(struct translation *it)
{
    const size_t row = row_of("request_defaults");
    struct bytes *setting = &it->model->request_defaults;
    struct json *own = setting->length > 0 ? parse_or_text(*setting) : NULL;
    struct openai_error why;
    struct buf text;
    it->defaults = it->out->is_explicit[row] ? merge(it->defaults, own) : merge(own, it->defaults);
    buf_init(&text, settings[row].most);
    json_write_value(&text, it->defaults);
    *setting = keep(it, "", "", bytes_of_text(buf_text(&text)));
    it->is_full |= text.overflow;
    buf_free(&text);
    it->out->is_set[row] = true;
    if (it->out->is_explicit[row]) {
        (void)say(it, &(struct flags_flag){.name = "--request-defaults"}, "wins where both set a field", "");
    }
    return it->is_full || defaults_check(*setting, &why)
               ? STATUS_OK
               : error_set(it->error, STATUS_INVALID,
                           "the server's flags give request defaults that can't be used. %.300s", why.message);
}

/* ---- a configuration file ---------------------------------------------------------------------------------------- */

static enum status take_file(struct translation *it, const struct flags_flag *flag)
{
    if (flag->words >= it->words.items + it->rest_from) {
        return say(it, flag, "read from ", value_of(it, flag));
    }
    (void)say(it, flag, "not translated: ", "shoal reads such a file only after --");
    return pass(it, flag);
}

static enum status add_value(struct translation *it, const struct yaml *value)
{
    if (value->kind != YAML_MAP) {
        ARRAY_PUSH(&it->words)->name = value->text;
        return value->kind == YAML_TEXT ? STATUS_OK
                                        : yaml_fault(value, it->error, "expected a text, a number or a map");
    }
    struct buf text;
    buf_init(&text, FILE_BYTES_MAX);
    struct json_writer json = json_writer_of(&text, JSON_COMPACT);
    const enum status status = yaml_json_write(&json, value, it->error);
    ARRAY_PUSH(&it->words)->name = keep(it, "", "", bytes_of_text(buf_text(&text)));
    buf_free(&text);
    return status;
}

/* Whether `false` in a file becomes this --no-… flag. These common switches are off by default, and stored models
 * lack their negations, so adding one would restart a model for nothing. */
static bool needs_negation(const struct translation *it, struct proto_argument *negated)
{
    static const char off[] =
        "--no-disable-chunked-mm-input|--no-disable-custom-all-reduce|--no-enable-dbo|"
        "--no-enable-ep-weight-filter|--no-enable-eplb|--no-enable-expert-parallel|--no-enable-lora|"
        "--no-enable-mamba-cache-stochastic-rounding|--no-enforce-eager|--no-skip-mm-profiling|"
        "--no-enable-log-outputs|--no-enable-log-requests|--no-trust-remote-code";
    return !value_ends_with_any(negated->name, off) && !needs_permission(it, negated, 1);
}

/* As in vLLM, the command line wins: its words are the first `own`. */
static enum status add_entry(struct translation *it, const struct yaml *entry, size_t own)
{
    struct flags_flag flag, other;
    bool is_on = true;
    (void)flags_complete(it->kind, keep(it, "--", "", entry->key->text), flag.name);
    struct proto_argument word = {keep(it, "", "", bytes_of_text(flag.name))};
    struct proto_argument negated = {keep(it, "--no", "", bytes_of_text(flag.name + (flag.name[0] == '-')))};
    for (size_t at = 0; flags_next(it->kind, it->words.items, own, &at, &other);) {
        if (bytes_is(word.name, other.name) || bytes_is(negated.name, other.name)) {
            return say(it, &flag, "dropped from the file: ", "the command line has it, too");
        }
    }
    const bool is_switch = entry->kind == YAML_TEXT && entry->is_plain && entry->text.length > 1 &&
                           value_switch((const char *)entry->text.data, &is_on);
    it->is_host_memory_off |= !is_on && strcmp(flag.name, "--enable-hierarchical-cache") == 0;
    if (entry->kind == YAML_NULL || (!is_on && !needs_negation(it, &negated))) {
        return say(it, &flag, "dropped from the file: ", "it is false or empty, so the server's default applies");
    }
    *ARRAY_PUSH(&it->words) = is_on ? word : negated;
    if (entry->kind != YAML_LIST) {
        return is_switch ? STATUS_OK : add_value(it, entry);
    }
    enum status status = STATUS_OK;
    for (const struct yaml *item = entry->children; item != NULL && status == STATUS_OK; item = item->next) {
        status = add_value(it, item);
    }
    return status;
}

static enum status add_file(struct translation *it, const char *path)
{
    const size_t own = it->words.count;
    const struct yaml *root = NULL;
    struct buf text;
    buf_init(&text, FILE_BYTES_MAX);
    enum status status = input_read(path, FILE_BYTES_MAX, &text, it->error);
    status = status == STATUS_OK ? yaml_read(buf_bytes(&text), &it->arena, &root, it->error) : status;
    buf_free(&text);
    if (status == STATUS_OK && root->kind != YAML_MAP) {
        status = yaml_fault(root, it->error, "expected flags and values, such as max-num-seqs: 64");
    }
    const struct yaml *entry = status == STATUS_OK ? root->children : NULL;
    for (; entry != NULL && status == STATUS_OK && !it->is_full; entry = entry->next) {
        status = add_entry(it, entry, own);
    }
    if (status != STATUS_OK) {
        error_prefix(it->error, "--config %.200s", path);
    }
    return status;
}

/* ---- the whole line ---------------------------------------------------------------------------------------------- */

static enum status gather_words(struct translation *it)
{
    const struct opts_rest *rest = &it->out->rest;
    struct flags_flag flag;
    const char *path = NULL;
    it->rest_from = it->model->engine_args_count;
    for (size_t i = 0; i < it->rest_from + rest->count; i++) {
        const struct bytes word =
            i < it->rest_from ? it->model->engine_args[i].name : bytes_of_text(rest->words[i - it->rest_from]);
        if (!utf8_valid(word)) {
            return error_set(it->error, STATUS_INVALID, "the server's argument %zu is not valid UTF-8", i + 1);
        }
        if (i == it->rest_from && !flags_is_flag(word)) {
            return error_set(it->error, STATUS_INVALID,
                             "only the server's flags follow --; leave out its program, and name the model before --");
        }
        ARRAY_PUSH(&it->words)->name = word;
    }
    for (size_t at = it->rest_from; flags_next(it->kind, it->words.items, it->words.count, &at, &flag);) {
        if (flag.row != NULL && flag.row->fate == FLAGS_FILE) {
            if (path != NULL || flag.value.length == 0) {
                return error_set(it->error, STATUS_INVALID, "--config needs a file, and can be given only once");
            }
            path = value_of(it, &flag);
        }
    }
    return path != NULL ? add_file(it, path) : STATUS_OK;
}

static bool is_stored(const struct translation *it, const struct proto_view_model *before,
                      const struct flags_flag *flag)
{
    struct flags_flag stored;
    for (size_t at = 0; flags_next(it->kind, before->engine_args, before->engine_args_count, &at, &stored);) {
        bool is_equal = stored.words_count == flag->words_count;
        for (size_t i = 0; is_equal && i < flag->words_count; i++) {
            is_equal = bytes_equal(stored.words[i].name, flag->words[i].name);
        }
        if (is_equal) {
            return true;
        }
    }
    return false;
}

static enum status take(struct translation *it, const struct proto_view_model *before, const struct flags_flag *flag)
{
    static const struct {
        enum status (*take)(struct translation *it, const struct flags_flag *flag);
        bool has_value, has_more;
    } fates[FLAGS_FATES] = {
        [FLAGS_PASSED] = {take_passed, true, false},
        [FLAGS_DROPPED] = {take_dropped, false, true},
        [FLAGS_RENAMED] = {take_renamed, true, false},
        [FLAGS_USUAL] = {take_usual, true, false},
        [FLAGS_LAYOUT] = {take_layout, true, false},
        [FLAGS_LOCAL_RANKS] = {take_local_ranks, true, false},
        [FLAGS_DP_WITHIN_TP] = {take_dp_within_tp, false, true},
        [FLAGS_ALIASES] = {take_aliases, true, true},
        [FLAGS_TEMPLATE] = {take_template, true, false},
        [FLAGS_FORMAT] = {take_format, true, false},
        [FLAGS_DEFAULT] = {take_default, true, false},
        [FLAGS_PLAIN_SAMPLING] = {take_plain_sampling, true, false},
        [FLAGS_HOST_MEMORY] = {note_host_memory, true, false},
        [FLAGS_FILE] = {take_file, true, false},
    };
    if (flag->words < it->words.items + it->rest_from && is_stored(it, before, flag)) {
        for (size_t i = 0; i < flag->words_count; i++) {
            add_argument(it, flag->words[i].name);
        }
        return say(it, flag, flags_is_idle(flag, it->model) ? "kept as it is stored, without effect" : "passed on", "");
    }
    if (flag->row == NULL || flags_is_for_passing(flag, it->model) ||
        strlen(flag->name) == sizeof(flag->name) - 1) { /* one that was cut is too long to pass */
        return pass(it, flag);
    }
    const bool has_more = flag->words_count + flag->is_joined > 2;
    if ((fates[flag->row->fate].has_value && flag->value.length == 0) ||
        (has_more && !fates[flag->row->fate].has_more)) {
        return error_set(it->error, STATUS_INVALID, "the server's flag %.100s takes one value", flag->name);
    }
    return fates[flag->row->fate].take(it, flag);
}

/* --no-x and --x are one flag. */
static const char *positive_name(const struct flags_flag *flag)
{
    return flag->name + (strncmp(flag->name, "--no-", strlen("--no-")) == 0 ? strlen("--no") : strlen("-"));
}

static void keep_others(struct translation *it, const struct proto_view_model *before)
{
    struct flags_flag stored;
    struct flags_flag given;
    for (size_t at = 0; flags_next(it->kind, before->engine_args, before->engine_args_count, &at, &stored);) {
        bool is_given = false;
        for (size_t i = 0; !is_given && flags_next(it->kind, it->words.items, it->words.count, &i, &given);) {
            is_given = strcmp(positive_name(&stored), positive_name(&given)) == 0;
        }
        for (size_t i = 0; !is_given && i < stored.words_count; i++) {
            add_argument(it, stored.words[i].name);
        }
    }
}

enum status server_flags_translate(struct server_flags *flags, const struct proto_view_model *before,
                                   struct proto_view_model *model, struct error *error)
{
    struct translation it = {.out = flags, .kind = kind_find(model->engine), .model = model, .error = error};
    struct flags_flag flag;
    if (it.kind == NULL) {
        return flags->rest.count == 0
                   ? STATUS_OK
                   : error_set(error, STATUS_INVALID,
                               "the words after -- are for another server; choose one, as in --engine vllm");
    }
    arena_init(&it.arena, ARENA_BYTES);
    flags->is_news = flags->rest.count > 0;
    flags->own_aliases = model->aliases_count;
    flags->is_set[row_of("engine_args")] = true;
    enum status status = gather_words(&it);
    model->engine_args = flags->arguments;
    model->engine_args_count = 0;
    if (flags->keeps_others) {
        keep_others(&it, before);
    }
    for (size_t at = 0; status == STATUS_OK && flags_next(it.kind, it.words.items, it.words.count, &at, &flag);) {
        status = take(&it, before, &flag);
    }
    if (status == STATUS_OK && it.host_memory.row != NULL) {
        status = take_host_memory(&it, &it.host_memory);
    }
    if (status == STATUS_OK && it.defaults != NULL) {
        status = set_defaults(&it);
    }
    json_free(it.defaults);
    ARRAY_FREE(&it.words);
    arena_free(&it.arena);
    return it.is_full ? error_set(error, STATUS_INVALID,
                                  "the server's flags are too long: a model holds %d arguments of up to 1 KiB, and 4 "
                                  "KiB of request defaults",
                                  SETTING_ARGUMENTS_MAX)
                      : status;
}

enum status server_flags_take_advice(struct server_flags *flags, struct proto_view_model *model, const char *advice,
                                     struct error *error)
{
    char path[PATH_MAX], own[ADVICE_DEFAULTS_BYTES];
    (void)bytes_to_text(path, sizeof(path), model->path);
    advice = advice[0] != '\0' ? advice : advice_defaults(path, own);
    if (advice[0] == '\0' || flags->is_plain || !bytes_is(model->engine, "vllm") ||
        model_passed_task(path, passed_setting(model)) != NULL) {
        return STATUS_OK;
    }
    struct translation it = {
        .out = flags, .model = model, .defaults = parse_or_text(bytes_of_text(advice)), .error = error};
    flags->is_explicit[row_of("request_defaults")] = true; /* whatever it has so far wins */
    const enum status status = set_defaults(&it);
    json_free(it.defaults);
    if (status != STATUS_OK || it.is_full) {
        return status != STATUS_OK
                   ? status
                   : error_set(error, STATUS_INVALID,
                               "with %s from generation_config.json, the request defaults exceed 4 KiB", advice);
    }
    fprintf(stderr, "Note: with generation_config.json, as in vLLM, the request defaults are %s\n",
            (const char *)model->request_defaults.data);
    return STATUS_OK;
}

enum status server_flags_settle_names(const struct server_flags *flags, struct proto_view_model *model,
                                      const struct proto_view_model *others, size_t count, struct error *error)
{
    for (size_t i = model->aliases_count; model->aliases == flags->aliases && i-- > flags->own_aliases;) {
        const struct bytes name = model->aliases[i].name;
        if (bytes_equal(name, model->name)) {
            model->aliases[i] = model->aliases[--model->aliases_count];
        }
        for (size_t j = 0; j < count; j++) {
            const struct proto_view_model *other = &others[j];
            if (!bytes_equal(other->name, model->name) &&
                (bytes_equal(other->name, name) || settings_names_have(other->aliases, other->aliases_count, name))) {
                return error_set(
                    error, STATUS_INVALID,
                    "the served name %s belongs to the model %.*s; choose another, or share an --alias by --weight",
                    (const char *)name.data, (int)other->name.length, (const char *)other->name.data);
            }
        }
    }
    return STATUS_OK;
}

void server_flags_print(const struct server_flags *flags, const struct proto_view_model *model)
{
    if (flags->is_news && flags->report[0] != '\0') {
        fprintf(stderr, "The server's flags%s%.*s:\n%s", model->name.length > 0 ? " of " : "", (int)model->name.length,
                model->name.length > 0 ? (const char *)model->name.data : "", flags->report);
    }
}
