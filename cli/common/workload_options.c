/* cli/common/workload_options.c: see workload_options.h. */
#include "cli/common/workload_options.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/input/source.h"
#include "base/input/value.h"
#include "base/mem.h"
#include "cli/common/found.h"
#include "sim/servegen.h"

#define CHAT_REQUESTS_MAX 1e7 /* of the chats that are under way at one time */

static const char RATES_SUFFIX[] = "-trace.csv";

/* ---- files */

static const char *name_of(const char *path)
{
    return strcmp(path, "-") == 0 ? "standard input" : path;
}

static enum status read_trace(const struct workload_options *options, const char *path, struct trace *trace,
                              struct error *error)
{
    const int unit = options->trace_unit != NULL ? value_choice("s|ms|us|ns", options->trace_unit) : 0;
    if (unit < 0)
        return error_set(error, STATUS_INVALID, "--trace-unit must be s, ms, us or ns, not \"%.40s\"",
                         options->trace_unit);
    const struct trace_options wanted = {.per_second = options->trace_unit != NULL ? pow(1e3, unit) : 0,
                                         .block_tokens = (uint32_t)options->trace_block,
                                         .model = options->trace_model != NULL ? options->trace_model : options->model,
                                         .is_lengths = options->lengths != NULL};
    struct source source;
    struct buf summary;
    buf_init(&summary, FOUND_BYTES_MAX);
    enum status status = source_open(&source, (struct source_config){.path = path}, error);
    if (status == STATUS_OK && options->trace_model != NULL && !trace_is_log(&source))
        status = error_set(error, STATUS_INVALID, "--trace-model: %s is not a router's log", source.name);
    if (status == STATUS_OK && (status = trace_read(trace, &source, &wanted, &summary, error)) == STATUS_OK)
        found_say(source.name, buf_text(&summary));
    source_close(&source);
    buf_free(&summary);
    return status;
}

static enum status read_client_file(const char *path, bool is_rates, struct servegen *all, struct error *error)
{
    struct source source;
    struct bytes text;
    const struct source_config config = {.path = path, .bytes_max = JSON_LENGTH_MAX, .record_max = JSON_LENGTH_MAX};
    enum status status = source_open(&source, config, error);
    if (status == STATUS_OK && (status = source_whole(&source, &text, error)) == STATUS_OK)
        status = (is_rates ? servegen_add : servegen_add_lengths)(all, text, path, error);
    source_close(&source);
    return status;
}

/* chunk-2 comes before chunk-10. */
static int compare_numbered(const void *left, const void *right)
{
    return strverscmp(*(char *const *)left, *(char *const *)right);
}

/* has_lengths: the options have some, which then are all clients'. */
static enum status read_clients(const char *folder, bool has_lengths, struct servegen *all, struct error *error)
{
    struct file_names names = file_list(folder);
    size_t count = 0;
    enum status status = STATUS_OK;
    if (names.count > 0)
        qsort((void *)names.items, names.count, sizeof(*names.items), compare_numbered);
    for (size_t i = 0; i < names.count; i++) {
        if (!bytes_ends_with(bytes_of_text(names.items[i] + 1), bytes_of_text(RATES_SUFFIX)))
            continue;
        count++;
        char *rates = file_join(folder, names.items[i]);
        struct buf lengths;
        buf_init(&lengths, strlen(rates) + 32);
        buf_printf(&lengths, "%.*s-dataset.json", (int)(strlen(rates) - strlen(RATES_SUFFIX)), rates);
        const bool is_taken = has_lengths || file_exists(buf_text(&lengths));
        if (status == STATUS_OK && is_taken)
            status = read_client_file(rates, true, all, error);
        if (status == STATUS_OK && is_taken && !has_lengths)
            status = read_client_file(buf_text(&lengths), false, all, error);
        buf_free(&lengths);
        mem_free(rates);
    }
    file_names_free(&names);
    if (status == STATUS_OK && all->count == 0)
        return error_set(error, STATUS_INVALID,
                         "%s: a folder must have ServeGen's chunk-N-trace.csv and chunk-N-dataset.json", folder);
    if (status == STATUS_OK && all->count < count)
        fprintf(stderr, "%s: left out %zu of %zu clients, which have no chunk-N-dataset.json; --lengths takes all\n",
                folder, count - all->count, count);
    return status;
}

/* ---- options */

static const char *source_of(const struct workload_options *options)
{
    return options->trace != NULL ? options->trace : options->like;
}

static enum status check_options(const struct workload_options *options, struct error *error)
{
    const bool is_recorded = source_of(options) != NULL, is_file = is_recorded && !file_is_dir(source_of(options));
    const bool has_lengths = options->prompt != NULL || options->answer != NULL;
    const struct {
        bool is_wrong;
        const char *why;
    } rules[] = {
        {options->trace != NULL && options->like != NULL, "--trace and --like exclude each other"},
        {options->rate > 0 && options->speed > 0, "--rate and --speed exclude each other"},
        {options->lengths != NULL && has_lengths, "--lengths excludes --prompt and --answer"},
        {is_file && (has_lengths || options->lengths != NULL),
         "a trace has its own lengths: leave out --prompt, --answer and --lengths"},
        {is_recorded && (options->arrivals != NULL || options->cv > 0),
         "a trace has its own arrivals: leave out --arrivals and --cv, or take only its lengths with --lengths FILE"},
        {is_recorded && (options->prefix > 0 || options->turns > 0),
         "a trace has its own prompts: leave out --prefix and --turns"},
        {!is_recorded && (options->speed > 0 || options->from != NULL), "--speed and --from need --trace or --like"},
        {!is_file && options->lengths == NULL && options->trace_model != NULL, "--trace-model needs a router's log"},
        {!is_file && (options->trace_unit != NULL || options->trace_block > 0),
         "--trace-unit and --trace-block need --trace FILE or --like FILE"},
        {options->cv > 0 && options->arrivals != NULL && strcmp(options->arrivals, "gamma") != 0,
         "--cv needs --arrivals gamma"},
        {options->prefixes > 0 && options->prefix == 0, "--prefixes needs --prefix TOKENS"},
        {options->pause != NULL && options->turns < 2, "--pause needs --turns of 2 or more"},
    };
    for (size_t i = 0; i < COUNT_OF(rules); i++)
        if (rules[i].is_wrong)
            return error_set(error, STATUS_INVALID, "%s", rules[i].why);
    return STATUS_OK;
}

/* Leaves *out alone where the option is not given. */
static enum status take_time(const char *name, const char *text, double *out, struct error *error)
{
    if (text == NULL || value_seconds(text, out))
        return STATUS_OK;
    return error_set(error, STATUS_INVALID, "--%s needs a time such as 500ms, 30s, 10m or 1h30m, not \"%.40s\"", name,
                     text);
}

static enum status take_length(const char *name, const char *text, struct draw_length *out, struct error *error)
{
    const enum status status = draw_length_parse(text, out, error);
    if (status != STATUS_OK)
        error_prefix(error, "--%s", name);
    return status;
}

static const char *prompt_of(const struct workload_options *options)
{
    return options->prompt != NULL ? options->prompt : "256";
}

static const char *answer_of(const struct workload_options *options)
{
    return options->answer != NULL ? options->answer : "64";
}

static const char *arrivals_of(const struct workload_options *options)
{
    return options->arrivals != NULL ? options->arrivals : options->cv > 0 ? "gamma" : "poisson";
}

static enum status take_config(const struct workload_options *options, struct workload_config *config,
                               struct error *error)
{
    const int arrivals = value_choice("poisson|even|gamma", arrivals_of(options));
    if (arrivals < 0)
        return error_set(error, STATUS_INVALID, "--arrivals must be poisson, even or gamma, not \"%.40s\"",
                         options->arrivals);
    *config = (struct workload_config){.resamples = options->like != NULL,
                                       .rate = options->rate > 0 ? options->rate : 1,
                                       .arrivals = (enum workload_arrivals)arrivals,
                                       .cv = options->cv > 0 ? options->cv : 2,
                                       .prefix_tokens = (uint32_t)options->prefix,
                                       .prefixes = (uint32_t)options->prefixes,
                                       .turns = (uint32_t)options->turns,
                                       .pause_s = options->turns > 1 ? 10 : 0};
    enum status status = take_length("prompt", prompt_of(options), &config->prompt, error);
    if (status == STATUS_OK)
        status = take_length("answer", answer_of(options), &config->answer, error);
    if (status == STATUS_OK)
        status = take_time("pause", options->pause, &config->pause_s, error);
    if (status == STATUS_OK && options->lengths == NULL && config->prefix_tokens >= config->prompt.a)
        return error_set(error, STATUS_INVALID,
                         "--prefix %" PRId64 " is part of the prompt: --prompt %s must be longer", options->prefix,
                         prompt_of(options));
    if (status == STATUS_OK &&
        config->rate * fmax(options->growth, 1) * config->pause_s * config->turns > CHAT_REQUESTS_MAX)
        return error_set(error, STATUS_INVALID, "too many chats at once: lower --rate, --turns or --pause");
    return status;
}

static enum status take_play(const struct workload_options *options, double default_s, struct workload_play *play,
                             struct error *error)
{
    const bool needs_end = source_of(options) == NULL && options->requests == 0;
    *play = (struct workload_play){.seed = options->seed > 0 ? (uint64_t)options->seed : 1,
                                   .speed = options->speed,
                                   .growth = options->growth,
                                   .for_s = needs_end ? default_s : 0,
                                   .requests = (uint64_t)options->requests};
    enum status status = take_time("for", options->duration, &play->for_s, error);
    if (status == STATUS_OK && options->duration != NULL && play->for_s <= 0)
        return error_set(error, STATUS_INVALID, "--for must be longer than 0");
    return status == STATUS_OK ? take_time("from", options->from, &play->from_s, error) : status;
}

static enum status read_files(const struct workload_options *options, struct workload_config *config,
                              struct workload_loaded *out, struct error *error)
{
    const char *source = source_of(options);
    enum status status = STATUS_OK;
    if (options->lengths != NULL) {
        config->lengths = out->trace = mem_new(struct trace);
        status = read_trace(options, options->lengths, out->trace, error);
    }
    if (status != STATUS_OK || source == NULL)
        return status;
    if (file_is_dir(source)) {
        config->clients = out->clients = mem_new(struct servegen);
        return read_clients(source, options->lengths != NULL || options->prompt != NULL || options->answer != NULL,
                            out->clients, error);
    }
    config->trace = out->trace = mem_new(struct trace);
    return read_trace(options, source, out->trace, error);
}

static void summarize(const struct workload_options *options, struct workload_loaded *loaded)
{
    struct buf text;
    buf_init(&text, 1 << 16);
    const double rate = workload_rate(loaded->workload, &loaded->play);
    const bool is_part = options->trace != NULL && (options->duration != NULL || options->requests > 0);
    buf_printf(&text, is_part ? "requests" : rate < 1000 ? "%.3g requests/s" : "%.0f requests/s", rate);
    if (loaded->is_recorded)
        buf_printf(&text, " %s %s", options->like != NULL ? "like" : "from", basename(name_of(source_of(options))));
    else if (options->lengths != NULL)
        buf_printf(&text, " (%s), lengths from %s", arrivals_of(options), name_of(options->lengths));
    else
        buf_printf(&text, " (%s), prompts of %s tokens, answers of %s", arrivals_of(options), prompt_of(options),
                   answer_of(options));
    if (options->prefix > 0)
        buf_printf(&text, ", shared prefixes of %" PRId64, options->prefix);
    if (options->turns > 1)
        buf_printf(&text, ", %" PRId64 " turns", options->turns);
    if (options->growth > 0)
        buf_printf(&text, ", after a growth of %g", options->growth);
    snprintf(loaded->summary, sizeof(loaded->summary), "%s", buf_text(&text));
    buf_free(&text);
}

enum status workload_load(const struct workload_options *options, double default_s, struct workload_loaded *out,
                          struct error *error)
{
    struct workload_config config = {0};
    *out = (struct workload_loaded){.is_recorded = source_of(options) != NULL};
    enum status status = check_options(options, error);
    if (status == STATUS_OK)
        status = take_config(options, &config, error);
    if (status == STATUS_OK)
        status = take_play(options, default_s, &out->play, error);
    if (status == STATUS_OK)
        status = read_files(options, &config, out, error);
    if (status == STATUS_OK) {
        out->workload = workload_new(&config);
        const double own_rate = workload_rate(out->workload, &(struct workload_play){.from_s = out->play.from_s});
        if (own_rate <= 0)
            status = error_set(error, STATUS_INVALID, "%s: it contains no requests%s", name_of(source_of(options)),
                               options->from != NULL ? " after --from" : "");
        else if (out->is_recorded && options->rate > 0)
            out->play.speed = options->rate / own_rate;
    }
    if (status == STATUS_OK)
        summarize(options, out);
    else
        workload_unload(out);
    return status;
}

void workload_unload(struct workload_loaded *loaded)
{
    workload_free(loaded->workload);
    if (loaded->trace != NULL)
        trace_free(loaded->trace);
    if (loaded->clients != NULL)
        servegen_free(loaded->clients);
    mem_free(loaded->trace);
    mem_free(loaded->clients);
    *loaded = (struct workload_loaded){0};
}
