/* cli/optimise/quantize: `shoal quantize`: chooses the texts, has optimise/quantize make the file, and says what it cost. */
#include "optimise/quantize.h"

#include <math.h>
#include <signal.h>
#include <stdio.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/input/value.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/os/host_memory.h"
#include "base/os/terminal.h"
#include "cli/common/command.h"
#include "cli/local/pull.h"
#include "cli/local/reviewing.h"
#include "cli/optimise/figures.h"
#include "cli/optimise/meter.h"
#include "cli/optimise/texts.h"
#include "optimise/merge.h"

enum { HELD_OUT_EVERY = 10, HELD_OUT_TOKENS = 4096, SPEED_WARM_TOKENS = 2, SPEED_TOKENS = 64, SPEED_US = 1000000 };

struct options {
    const char *output, *type, *max_size, *text, *eval_text, *adapter;
    double max_kl;
    int64_t tokens, threads;
    bool quick, json;
};

#define AT(member) offsetof(struct options, member)

static const struct opts_entry entries[] = {
    {"output", 'o', OPTS_TEXT, AT(output), NULL, 0, 0, NULL, "FILE", "The GGUF file to write"},
    {"type", 't', OPTS_TEXT, AT(type), NULL, 0, 0,
     "Q4_0|Q4_1|Q4_K_S|Q4_K_M|Q5_0|Q5_1|Q5_K_S|Q5_K_M|Q6_K|Q8_0|F16|BF16|F32", "TYPE",
     MIX_PRESET_NAMES " (default without a bound: Q4_K_M)"},
    {"max-kl", 0, OPTS_REAL, AT(max_kl), NULL, 1e-9, 100, NULL, "X",
     "Choose a type for each tensor: the smallest file whose KL divergence from MODEL stays below this"},
    {"max-size", 0, OPTS_TEXT, AT(max_size), NULL, 0, 0, NULL, "SIZE",
     "Choose a type for each tensor: the best file of at most this size, such as 100MB or 4.5GiB"},
    {"text", 0, OPTS_TEXT, AT(text), NULL, 0, 0, NULL, "FILE",
     "Calibrate on this text or data set (default: a built-in mix of prose, code and chats)"},
    {"tokens", 0, OPTS_INT, AT(tokens), "16384", CORPUS_CONTEXT, 1 << 24, NULL, "N",
     "Calibrate on at most this many tokens, spread over the text"},
    {"eval-text", 0, OPTS_TEXT, AT(eval_text), NULL, 0, 0, NULL, "FILE",
     "Measure the result on this text (default: a built-in text, and a part of --text that is held out)"},
    {"adapter", 0, OPTS_TEXT, AT(adapter), NULL, 0, 0, NULL, "PATH",
     "First merge this LoRA adapter into MODEL, in memory: a PEFT folder or a .gguf file"},
    {"quick", 0, OPTS_FLAG, AT(quick), NULL, 0, 0, NULL, NULL, "Round without calibration: faster, but less accurate"},
    {"threads", 0, OPTS_INT, AT(threads), "0", 0, 1024, NULL, "N",
     "Compute threads; 0: one per core. The file is the same with any number"},
    {"json", 0, OPTS_FLAG, AT(json), NULL, 0, 0, NULL, NULL, "Print the report as JSON"},
};

static const struct opts opts = {
    .usage = "shoal quantize [options] MODEL -o FILE",
    .summary = "Quantizes a model to a GGUF file, and measures what that costs. MODEL is a Hugging Face folder,\n"
               "a name (see shoal pull), or a GGUF in F16, BF16 or F32.",
    .details = "Each weight is rounded so that it cancels the errors of the others on a calibration text. The command "
               "ends by\n"
               "printing size, speed and the KL divergence from MODEL, on text that it did not calibrate on.\n"
               "\n"
               "Finished layers are kept in FILE.shoal-work, so the same command resumes after an interruption. FILE\n"
               "appears only when it is complete.",
    .examples = "  shoal quantize Qwen/Qwen3-0.6B --type Q4_K_M -o small.gguf\n"
                "  shoal quantize model.gguf --max-kl 0.03 --text chats.jsonl -o small.gguf\n"
                "  shoal quantize ./my-model --max-size 4GB -o small.gguf",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .needed = 1,
    .positional_min = 1,
    .positional_max = 1,
};

/* Fills in what the options alone decide. NULL: they make sense together. */
static const char *settle_options(const struct options *options, struct quantize_config *config)
{
    const bool has_bound = options->max_kl > 0 || options->max_size != NULL;
    if (has_bound && options->type != NULL) {
        return "--max-kl and --max-size choose the types themselves: remove --type";
    }
    if (!has_bound && (config->preset = mix_preset_named(options->type != NULL ? options->type : "Q4_K_M")) == NULL) {
        return "--type must be " MIX_PRESET_NAMES;
    }
    if (options->max_size != NULL && !value_bytes(options->max_size, &config->max_bytes)) {
        return "--max-size must be a size such as 100MB, 4.5GiB or a number of bytes";
    }
    if (options->quick && options->text != NULL) {
        return "--quick does not calibrate: remove --text, or measure on it with --eval-text";
    }
    if (strcmp(options->output, "json") == 0 || strcmp(options->output, "-") == 0 || options->output[0] == '\0') {
        return "-o names the GGUF file to write; --json prints the report as JSON";
    }
    config->output = options->output;
    config->max_kl = options->max_kl;
    config->is_quick = options->quick;
    config->threads = (unsigned)options->threads;
    return NULL;
}

/* ---- texts ---- */

struct texts {
    struct corpus calibration, held_out;
    struct figures_row rows[QUANTIZE_TEXTS_MAX];
};

/* A NULL path stands for the built-in text. */
static enum status read_text(const char *path, struct bytes built_in, const struct model_desc *desc,
                             struct corpus *corpus, struct error *error)
{
    return texts_read(path, built_in, desc, CORPUS_CONTEXT, SIZE_MAX, corpus, error);
}

/* Copies chunks from all over a corpus, as many as have `tokens_max`. */
static void take_evenly(const struct corpus *from, size_t tokens_max, struct corpus *to)
{
    size_t seen = 0, taken = 0;
    for (size_t n = 0; n < from->count; n++) {
        const struct corpus_chunk *chunk = &from->chunks[n];
        seen += chunk->count;
        if (taken + chunk->count <= seen * tokens_max / from->ids.count) {
            corpus_add(to, from->ids.data, *chunk);
            taken += chunk->count;
        }
    }
}

/* What was appended to the held-out texts since the last call is one text. */
static void end_text(struct texts *texts, const char *name, struct quantize_config *config)
{
    const size_t tokens = texts->held_out.scored - (config->texts_count > 0 ? config->texts_tokens[0] : 0);
    if (tokens > 0) {
        texts->rows[config->texts_count].name = name;
        config->texts_tokens[config->texts_count++] = tokens;
    }
}

static enum status read_texts(const struct options *options, struct texts *texts, struct quantize_config *config,
                              struct error *error)
{
    struct corpus all, parts[2]; /* to calibrate on, and to hold out */
    corpus_init(&all);
    corpus_init(&parts[0]);
    corpus_init(&parts[1]);
    enum status status = read_text(options->text, corpus_calibration(), config->desc, &all, error);
    for (size_t i = 0; i < all.count; i++) {
        const bool is_held_out = options->text != NULL && options->eval_text == NULL && (i + 1) % HELD_OUT_EVERY == 0;
        corpus_add(&parts[is_held_out], all.ids.data, all.chunks[i]);
    }
    if (status == STATUS_OK && options->text != NULL && config->desc->experts.count > 0) {
        (void)fputs("shoal quantize: a model with experts is rounded without calibration, so --text only measures it\n",
                    stderr);
    }
    /* With fewer tokens than a matrix has inputs, rounding fits chance correlations and can end worse than --quick. */
    if (status == STATUS_OK && options->text != NULL && parts[0].ids.count < config->desc->hidden) {
        (void)fprintf(stderr, "shoal quantize: --text has only %zu tokens, so the built-in text is added to it\n",
                      parts[0].ids.count);
        status = read_text(NULL, corpus_calibration(), config->desc, &parts[0], error);
    }
    take_evenly(&parts[0], (size_t)options->tokens, &texts->calibration);
    take_evenly(&parts[1], HELD_OUT_TOKENS, &texts->held_out);
    end_text(texts, options->text, config);
    corpus_free(&all);
    corpus_free(&parts[0]);
    corpus_free(&parts[1]);
    if (status == STATUS_OK) {
        status = read_text(options->eval_text, corpus_held_out(), config->desc,
                           options->eval_text != NULL ? &all : &texts->held_out, error);
    }
    take_evenly(&all, (size_t)options->tokens, &texts->held_out);
    end_text(texts, options->eval_text != NULL ? options->eval_text : "built-in", config);
    corpus_free(&all);
    if (status == STATUS_OK && config->texts_count == 0) {
        return error_set(error, STATUS_INVALID,
                         "%s: there is nothing to score: a chat must end with an assistant's message",
                         options->eval_text);
    }
    return status;
}

/* ---- the report ---- */

struct side {
    uint64_t bytes;
    double tokens_per_s; /* 0: not measured */
};

/* Of one stream's decode. This alone needs a whole model in memory, so it is left out where that is short. */
static double measure_speed(const char *path, const struct quantize_config *config)
{
    struct host_memory memory;
    struct error ignored;
    struct model_desc *desc = NULL;
    struct forward *forward = NULL;
    host_memory_read("", &memory);
    if (model_open(path, NULL, &desc, &ignored) != STATUS_OK) {
        return 0;
    }
    const struct forward_config whole = {
        .desc = desc, .corpus = config->held_out, .kv_type = DECODER_KV_F16, .threads = config->threads};
    const struct corpus_chunk *chunk = config->held_out->chunks;
    float *logits = mem_new_array(float, desc->vocab_size);
    bool runs = desc->weights_bytes < memory.available / 2 && forward_open(&whole, &forward, &ignored) == STATUS_OK;
    uint64_t begun_us = clock_mono_us();
    uint32_t at = 0;
    for (; runs && at < MIN_OF(chunk->count, (uint32_t)SPEED_TOKENS) &&
           (at <= SPEED_WARM_TOKENS || clock_mono_us() - begun_us < SPEED_US);
         at++) {
        begun_us = at == SPEED_WARM_TOKENS ? clock_mono_us() : begun_us;
        runs = forward_run(forward, chunk, at, at + 1, logits, &ignored) == STATUS_OK;
    }
    const double speed = runs ? (at - SPEED_WARM_TOKENS) * 1e6 / (double)(clock_mono_us() - begun_us + 1) : 0;
    forward_close(forward);
    model_close(desc);
    mem_free(logits);
    return speed;
}

static void print_text(const struct quantize_config *config, const struct quantize_result *result,
                       const struct texts *texts, const struct side sides[2])
{
    char amounts[2][32];
    printf("Wrote %s%s\n", config->output, result->is_resumed ? ", resuming an earlier run" : "");
    printf("Size      %s, from %s; %.2f bits a weight\n", amounts_bytes(sides[0].bytes, amounts[0]),
           amounts_bytes(sides[1].bytes, amounts[1]), 8 * (double)result->bytes / (double)result->weights);
    const char *before = "Matrices  ";
    for (enum model_type type = 0; type < MODEL_TYPE_COUNT; type++) {
        if (result->matrices[type] > 0) {
            printf("%s%zu in %s", before, result->matrices[type], model_type_name(type));
            before = ", ";
        }
    }
    if (sides[0].tokens_per_s == 0) {
        printf("\nSpeed     not measured: the model does not fit in half of the available memory\n");
    } else if (sides[1].tokens_per_s == 0) {
        printf("\nSpeed     %.1f tokens/s for one stream\n", sides[0].tokens_per_s);
    } else {
        printf("\nSpeed     %.1f tokens/s for one stream, from %.1f\n", sides[0].tokens_per_s, sides[1].tokens_per_s);
    }
    printf("\nAgainst the original, on text that was not used for calibration:\n");
    figures_print(texts->rows, config->texts_count, true);
}

static void print_json(const struct quantize_config *config, const struct quantize_result *result,
                       const struct texts *texts, const struct side sides[2])
{
    struct buf out;
    buf_init(&out, JSON_LENGTH_MAX);
    struct json_writer json = json_writer_of(&out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "output", config->output);
    for (size_t i = 0; i < 2; i++) {
        const double rate = sides[i].tokens_per_s;
        json_add_count(&json, i == 0 ? "bytes" : "reference_bytes", sides[i].bytes);
        json_add_significant(&json, i == 0 ? "tokens_per_s" : "reference_tokens_per_s", rate > 0 ? rate : NAN, 4);
    }
    figures_write(&result->all, texts->rows, config->texts_count, true, &json);
    json_begin_object(&json, "matrices");
    for (enum model_type type = 0; type < MODEL_TYPE_COUNT; type++) {
        if (result->matrices[type] > 0) {
            json_add_count(&json, model_type_name(type), result->matrices[type]);
        }
    }
    json_end(&json);
    json_add_bool(&json, "resumed", result->is_resumed);
    json_end(&json);
    puts(buf_text(&out));
    buf_free(&out);
}

static enum status quantize(const struct options *options, struct quantize_config config, struct error *error)
{
    struct texts texts = {0};
    struct meter meter;
    struct quantize_result result;
    corpus_init(&texts.calibration);
    corpus_init(&texts.held_out);
    meter_init(&meter, "quantize");
    config.calibration = &texts.calibration;
    config.held_out = &texts.held_out;
    config.progress = &meter.progress;
    enum status status = quantize_check(&config, error);
    if (status == STATUS_OK && (status = read_texts(options, &texts, &config, error)) == STATUS_OK) {
        status = quantize_run(&config, &result, error);
    }
    if (status == STATUS_OK) {
        struct side sides[2] = {{.bytes = result.bytes}, {.bytes = config.desc->weights_bytes}};
        for (size_t i = 0; i < 2; i++) {
            progress_tell(&meter.progress, "timing model", i, 2);
            sides[i].tokens_per_s = measure_speed(i == 0 ? config.output : config.desc->path, &config);
            texts.rows[i].figures = result.texts[i];
        }
        progress_line_erase(&meter.line);
        (options->json ? print_json : print_text)(&config, &result, &texts, sides);
    }
    progress_line_erase(&meter.line);
    corpus_free(&texts.calibration);
    corpus_free(&texts.held_out);
    return status;
}

/* The figures are then against the model with its adapter. */
static enum status quantize_merged(const struct options *options, struct quantize_config config, struct error *error)
{
    struct adapter *adapter = NULL;
    struct merge merge = {0};
    enum status status = quantize_check(&config, error);
    if (status == STATUS_OK && (status = adapter_open(options->adapter, NULL, &adapter, error)) == STATUS_OK &&
        (status = merge_init(&merge, config.desc, adapter, error)) == STATUS_OK) {
        config.desc = &merge.desc;
        status = quantize(options, config, error);
    }
    merge_free(&merge);
    adapter_close(adapter);
    return status;
}

int command_quantize(int argc, char **argv)
{
    struct options options = {0};
    struct quantize_config config = {0};
    char **positional = NULL;
    size_t positional_count = 0;
    int exit_code = EXIT_OK;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code)) {
        return exit_code;
    }
    const char *misuse = settle_options(&options, &config);
    if (misuse != NULL) {
        terminal_say("shoal quantize", misuse);
        return EXIT_USAGE;
    }
    (void)signal(SIGXFSZ, SIG_IGN); /* a limit on file sizes is then an error like a full disk */
    struct error error = {0};
    struct model_desc *desc = NULL;
    char *path = NULL;
    enum status status = pull_model("quantize", positional[0], &path, &error);
    if (status == STATUS_OK && (status = model_open(path, NULL, &desc, &error)) == STATUS_OK) {
        config.desc = desc;
        status = reviewing_check(desc, NULL, false, &error);
        if (status == STATUS_OK && options.adapter != NULL) {
            status = reviewing_check(desc, options.adapter, false, &error);
        }
        if (status == STATUS_OK) {
            status = (options.adapter != NULL ? quantize_merged : quantize)(&options, config, &error);
        }
        model_close(desc);
    }
    mem_free(path);
    return status == STATUS_OK ? EXIT_OK : command_fail("quantize", status, &error);
}
