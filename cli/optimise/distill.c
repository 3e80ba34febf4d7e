/* distill: see distill.h. The options, the order of the work, and the report. */
#include "cli/optimise/distill.h"

#include <math.h>
#include <signal.h>
#include <stdio.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/home.h"
#include "cli/common/command.h"
#include "cli/local/pull.h"
#include "cli/optimise/meter.h"
#include "optimise/compare.h"
#include "optimise/train.h"

#define AT(member) offsetof(struct distill_options, member)

static const struct opts_entry entries[] = {
    {"teacher", 0, OPTS_TEXT, AT(teacher), NULL, 0, 0, NULL, "MODEL", "The model to learn from"},
    {"output", 'o', OPTS_TEXT, AT(output), NULL, 0, 0, NULL, "ADAPTER", "The PEFT folder to write"},
    {"export", 0, OPTS_TEXT, AT(export), NULL, 0, 0, NULL, "FOLDER",
     "Do not train: write the prompts and the teacher's answers for TRL and DeepSpeed"},
    {"prompts", 0, OPTS_LIST, AT(prompts), NULL, 0, 0, NULL, "PATH",
     "A data set, a text with a prompt on each line, or a folder of .jsonl files"},
    {"tenant", 0, OPTS_TEXT, AT(tenant), NULL, 0, 0, NULL, "NAME",
     "Take the prompts that this machine's cluster has recorded for the tenant"},
    {"sent-to", 0, OPTS_TEXT, AT(model), NULL, 0, 0, NULL, "NAME",
     "Leave out prompts that name another model than this"},
    {"max-prompts", 0, OPTS_INT, AT(max_prompts), "10000", 2, PROMPTS_MAX, NULL, "N",
     "Take at most this many prompts, from all over the input"},
    {"max-tokens", 0, OPTS_INT, AT(max_tokens), "256", 1, 32768, NULL, "N", "The longest answer of the teacher"},
    {"context", 0, OPTS_INT, AT(context), "1024", 8, 32768, NULL, "N", "The most tokens of a prompt and its answer"},
    {"temperature", 0, OPTS_REAL, AT(temperature), "0", 0, 2, NULL, "T", "The temperature of the teacher's answers"},
    {"rank", 0, OPTS_INT, AT(rank), "16", 1, LORA_RANK_MAX, NULL, "N", "The rank of the LoRA"},
    {"epochs", 0, OPTS_INT, AT(epochs), "2", 1, 1000, NULL, "N", "Passes over the prompts"},
    {"batch", 0, OPTS_INT, AT(batch), "4", 1, TRAIN_BATCH_MAX, NULL, "N",
     "Prompts in a training step; each takes one core"},
    {"learning-rate", 0, OPTS_REAL, AT(learning_rate), "0.0007", 1e-9, 1, NULL, "X", "The peak learning rate"},
    {"seed", 0, OPTS_INT, AT(seed), "0", 0, UINT32_MAX, NULL, "N",
     "For the first parameters, the order of the prompts, and sampling"},
    {"threads", 0, OPTS_INT, AT(threads), "0", 0, 1024, NULL, "N",
     "Compute threads; 0: one per core. The result is the same with any number"},
    {"teacher-device", 0, OPTS_TEXT, AT(device), NULL, 0, 0, NULL, "DEVICE",
     "Run the teacher on a GPU, such as cuda or cuda:1. The student trains on the CPU"},
    {"keep", 0, OPTS_FLAG, AT(keep), NULL, 0, 0, NULL, NULL,
     "Keep the teacher's answers, to train again with other settings"},
    {"dir", 0, OPTS_TEXT, AT(dir), NULL, 0, 0, NULL, "FOLDER", HOME_DIR_HELP},
    {"json", 0, OPTS_FLAG, AT(json), NULL, 0, 0, NULL, NULL, "Print each measurement and the result as a line of JSON"},
};

static const struct opts_section sections[] = {
    {"keep", OPTS_OWN}, {"prompts", "Prompts"}, {"temperature", "Training"}, {0}};

static const struct opts opts = {
    .usage = "shoal distill [options] STUDENT --teacher MODEL --prompts PATH -o ADAPTER",
    .summary = "Trains a LoRA with which a small model answers one task like a large one.\n"
               "Each model is a GGUF file, a Hugging Face folder or a name (see shoal pull).",
    .details = "The teacher answers every prompt once, and the student is trained on its KL\n"
               "divergence from the teacher. Both need the same vocabulary. A tenth of the\n"
               "prompts, 100 at most, is held out to measure the divergence and how often both\n"
               "models have the same likeliest token.\n"
               "\n"
               "Finished work is kept in ADAPTER.shoal-work, so the same command resumes after\n"
               "an interruption.",
    .examples = "  shoal distill ./small --teacher ./large --prompts tickets.jsonl -o tickets\n"
                "  shoal distill ./small --teacher ./large --tenant support -o tickets\n"
                "  shoal distill --teacher ./large --prompts tickets.jsonl --export data",
    .sections = sections,
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .needed = 1,
    .positional_max = 1,
};

/* NULL: the options make sense together. */
static const char *find_misuse(const struct distill_options *options)
{
    const char *output = options->export != NULL ? options->export : options->output;
    if ((options->output != NULL) == (options->export != NULL)) {
        return "give either -o ADAPTER to train, or --export DIR to write the data for another trainer";
    }
    if (strcmp(output, "json") == 0 || strcmp(output, "-") == 0 || output[strspn(output, "./")] == '\0') {
        return "-o and --export name a folder of their own to write; --json prints the report as JSON";
    }
    if (options->output != NULL && options->student == NULL) {
        return "name the STUDENT, the small model that learns";
    }
    if ((options->prompts.count > 0) == (options->tenant != NULL)) {
        return "give either --prompts PATH or --tenant NAME";
    }
    if (options->tenant != NULL &&
        (strchr(options->tenant, '/') != NULL || options->tenant[strspn(options->tenant, ".")] == '\0')) {
        return "--tenant takes a tenant's name; for a folder of recordings, use --prompts";
    }
    return NULL;
}

struct run {
    const struct distill_options *options;
    struct distill_counts counts;
    char *output; /* the adapter or the export, without a slash at its end */
    struct model_desc *student /* NULL: it only exports */, *teacher;
    struct distill_data data;
    struct meter meter;
    bool has_table;
};

/* ---- the report ---- */

static void print_report_json(const struct train_report *report)
{
    struct buf out;
    buf_init(&out, JSON_LENGTH_MAX);
    struct json_writer json = json_writer_of(&out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_count(&json, "step", report->step);
    json_add_count(&json, "steps", report->steps);
    json_add_significant(&json, "training_kl", report->step > 0 ? report->training_kl : NAN, 6);
    json_add_significant(&json, "kl", report->kl, 6);
    json_add_significant(&json, "agreement", report->agreement, 6);
    json_end(&json);
    puts(buf_text(&out));
    buf_free(&out);
}

static void print_report(void *context, const struct train_report *report)
{
    struct run *run = context;
    char step[48], training[32] = "-";
    progress_line_erase(&run->meter.line);
    if (report->step > 0) {
        (void)snprintf(training, sizeof(training), "%.4f", report->training_kl);
    }
    if (run->options->json) {
        print_report_json(report);
    } else {
        if (!run->has_table) {
            printf("%13s  %11s  %11s  %9s\n", "STEP", "TRAINING KL", "HELD-OUT KL", "AGREEMENT");
        }
        (void)snprintf(step, sizeof(step), "%llu/%llu", (unsigned long long)report->step,
                       (unsigned long long)report->steps);
        printf("%13s  %11s  %11.4f  %7.1f %%\n", step, training, report->kl, 100 * report->agreement);
    }
    run->has_table = true;
    (void)fflush(stdout);
}

/* `result` is NULL after an export. */
static void print_json(const struct run *run, const struct train_result *result)
{
    struct buf out;
    buf_init(&out, JSON_LENGTH_MAX);
    struct json_writer json = json_writer_of(&out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "output", run->output);
    json_add_count(&json, "prompts", run->data.prompts.count);
    json_add_count(&json, "held_out_prompts", run->counts.held_out);
    if (result == NULL) {
        json_add_count(&json, "cut_off_answers", run->counts.cut_off);
    } else {
        json_add_count(&json, "held_out_tokens", result->after.tokens);
        json_add_count(&json, "resumed_step", result->resumed_step);
        json_add_significant(&json, "initial_kl", result->before.kl, 6);
        json_add_significant(&json, "initial_agreement", result->before.agreement, 6);
        json_add_significant(&json, "kl", result->after.kl, 6);
        json_add_significant(&json, "agreement", result->after.agreement, 6);
    }
    json_end(&json);
    puts(buf_text(&out));
    buf_free(&out);
}

static void print_text(const struct run *run, const struct train_result *result, uint64_t bytes)
{
    const size_t held_out = run->counts.held_out, training = run->counts.training;
    char amount[32], tokens[AMOUNTS_COUNT_BYTES];
    if (result == NULL) {
        printf("Wrote %s/trl and %s/deepspeed: %zu examples to train on, and %zu held out\n", run->output, run->output,
               training, held_out);
        if (run->counts.cut_off > 0) {
            printf("Answers that were cut off and left out: %zu. To keep them, raise --max-tokens or --context\n",
                   run->counts.cut_off);
        }
        return;
    }
    printf("\nWrote %s (%s), trained on %zu prompts", run->output, amounts_bytes(bytes, amount), training);
    if (result->resumed_step > 0) {
        printf(", resuming at step %llu", (unsigned long long)result->resumed_step);
    }
    printf("\nOn %s tokens of the teacher's answers to %zu held-out %s:\n", amounts_count(result->after.tokens, tokens),
           held_out, held_out == 1 ? "prompt" : "prompts");
    printf("Agreement      %.1f %%, from %.1f %%\n", 100 * result->after.agreement, 100 * result->before.agreement);
    printf("KL divergence  %.4f, from %.4f\n", result->after.kl, result->before.kl);
    if (run->options->tenant != NULL) {
        printf("\nIt can reproduce parts of the tenant's prompts. To hide it from other tenants, serve it with:\n"
               "  shoal model add %s --base MODEL --tenant %s\n",
               run->output, run->options->tenant);
    }
}

/* ---- the work ---- */

static enum status open_model(const char *name, struct model_desc **out, struct error *error)
{
    char *path = NULL;
    enum status status = pull_model("distill", name, &path, error);
    status = status == STATUS_OK ? model_open(path, NULL, out, error) : status;
    mem_free(path);
    return status;
}

static enum status check_output(const char *output, struct error *error)
{
    char *config = file_join(output, "config.json");
    const bool is_model = file_exists(config);
    mem_free(config);
    return is_model || (file_exists(output) && !file_is_dir(output))
               ? error_set(error, STATUS_EXISTS, "%s is a %s: choose another name for the output", output,
                           is_model ? "model's folder" : "file")
               : STATUS_OK;
}

static enum status open_models(struct run *run, struct error *error)
{
    const struct distill_options *options = run->options;
    enum status status = STATUS_OK;
    if (options->export == NULL && (status = open_model(options->student, &run->student, error)) == STATUS_OK) {
        status = student_check(run->student, error);
    }
    if (status != STATUS_OK || (status = open_model(options->teacher, &run->teacher, error)) != STATUS_OK) {
        return status;
    }
    if (run->teacher->pooling != MODEL_POOLING_NONE) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s is an embedding model or a reranker; a teacher must generate text", run->teacher->path);
    }
    if (run->student != NULL && (status = compare_check(run->student, run->teacher, error)) != STATUS_OK &&
        run->student->vocab != NULL && run->teacher->vocab != NULL) {
        return error_set(error, status,
                         "the teacher %s has another vocabulary than the student %s, so their predictions cannot be "
                         "compared: choose models of one family, or --export the answers as text",
                         run->teacher->path, run->student->path);
    }
    return status == STATUS_OK ? text_model_open(run->teacher->path, &run->data.words, error) : status;
}

/* The configuration comes last, since it is what makes a folder an adapter. */
static enum status write_adapter(const struct run *run, const struct lora *lora, float *parameters, uint64_t *bytes,
                                 struct error *error)
{
    static const char *const names[] = {"adapter_model.safetensors", "adapter_config.json"};
    struct buf files[2];
    buf_init(&files[0], lora->count * sizeof(float) + JSON_LENGTH_MAX);
    buf_init(&files[1], JSON_LENGTH_MAX);
    lora_write_weights(lora, parameters, &files[0]);
    lora_write_config(lora, run->options->student, &files[1]);
    *bytes = files[0].length;
    enum status status = file_make_dirs(run->output, 0755, error);
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        char *path = file_join(run->output, names[i]);
        status = status == STATUS_OK ? file_write_atomic(path, buf_bytes(&files[i]), 0644, error) : status;
        mem_free(path);
        buf_free(&files[i]);
    }
    return status;
}

static enum status use_answers(struct run *run, const struct train_config *training, const struct store *store,
                               struct error *error)
{
    const struct distill_data *data = &run->data;
    const bool trains = run->student != NULL;
    struct train_result result = {0};
    uint64_t bytes = 0;
    run->counts = (struct distill_counts){.training = data->prompts.count - data->held_out, .held_out = data->held_out};
    enum status status =
        trains ? train_run(training, data->examples, data->ids.count, data->held_out, store, &result, error)
               : distill_export(data, run->output, &run->counts, error);
    if (status == STATUS_OK && trains) {
        status = write_adapter(run, &training->lora, result.parameters, &bytes, error);
    }
    mem_free(result.parameters);
    progress_line_erase(&run->meter.line);
    if (status == STATUS_OK && run->options->json) {
        print_json(run, trains ? &result : NULL);
    } else if (status == STATUS_OK) {
        print_text(run, trains ? &result : NULL, bytes);
    }
    if (status == STATUS_OK && result.after.kl > result.before.kl) {
        terminal_say("shoal distill", "the student has got worse: try more prompts, or a lower --learning-rate");
    }
    return status;
}

static enum status work(struct run *run, const struct teacher_config *teaching, const struct train_config *training,
                        struct error *error)
{
    struct distill_data *data = &run->data;
    struct store store;
    uint8_t key[TEACHER_KEY_BYTES];
    teacher_key(teaching, key);
    data->examples = mem_new_array(struct example, data->ids.count);
    enum status status = store_open(&store, run->output, bytes_of(key, sizeof(key)), error);
    if (status == STATUS_OK && (status = distill_data_keep(run->options, data, &store, error)) == STATUS_OK &&
        (status = teacher_answer(teaching, &store, &run->meter.progress, data->examples, error)) == STATUS_OK) {
        status = use_answers(run, training, &store, error);
    }
    const bool has_work = store.is_resumed || data->examples[0].answer_count > 0;
    if (status != STATUS_OK && has_work) {
        const struct error cause = *error;
        error_set(error, status, "%s; finished work is kept in %s for the next run", cause.text, store.folder);
    }
    store_close(&store, status != STATUS_OK ? has_work : run->options->keep);
    return status;
}

static enum status distill(struct run *run, struct error *error)
{
    const struct distill_options *options = run->options;
    enum status status = check_output(run->output, error);
    if (status != STATUS_OK || (status = open_models(run, error)) != STATUS_OK) {
        return status;
    }
    const size_t context_max =
        MIN_OF(run->teacher->context_tokens, run->student != NULL ? run->student->context_tokens : SIZE_MAX);
    const struct teacher_config teaching = {.desc = run->teacher,
                                            .prompts = &run->data.ids,
                                            .max_tokens = (uint32_t)options->max_tokens,
                                            .context = (uint32_t)MIN_OF((size_t)options->context, context_max),
                                            .temperature = (float)options->temperature,
                                            .seed = (uint64_t)options->seed,
                                            .device = options->device,
                                            .threads = (unsigned)options->threads};
    struct train_config training = {.epochs = (size_t)options->epochs,
                                    .batch = (size_t)options->batch,
                                    .learning_rate = options->learning_rate,
                                    .seed = teaching.seed,
                                    .threads = teaching.threads,
                                    .progress = &run->meter.progress,
                                    .report = print_report,
                                    .context = run};
    status = distill_data_read(options, run->output, teaching.context, &run->data, error);
    if (status == STATUS_OK && run->student != NULL) {
        lora_init(&training.lora, run->student, (size_t)options->rank);
        status = train_check(&training, MIN_OF(run->data.ids.longest + teaching.max_tokens, teaching.context), error);
    }
    if (status == STATUS_OK && run->student != NULL && !distill_data_reads_alike(&run->data, run->student->path)) {
        terminal_say("shoal distill", "the student has another chat template than the teacher. It learns in the "
                                      "teacher's, which suits a draft model; served by itself, it may gain less");
    }
    return status == STATUS_OK ? work(run, &teaching, &training, error) : status;
}

int command_distill(int argc, char **argv)
{
    struct distill_options options = {0};
    char **positional = NULL;
    size_t positional_count = 0;
    int exit_code = EXIT_OK;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code)) {
        return exit_code;
    }
    options.student = positional_count > 0 ? positional[0] : NULL;
    const char *misuse = find_misuse(&options);
    if (misuse != NULL) {
        terminal_say("shoal distill", misuse);
        return EXIT_USAGE;
    }
    (void)signal(SIGXFSZ, SIG_IGN); /* a limit on file sizes is then an error like a full disk */
    struct run run = {.options = &options,
                      .output = mem_strdup(options.export != NULL ? options.export : options.output)};
    for (size_t end = strlen(run.output); run.output[end - 1] == '/'; end--) {
        run.output[end - 1] = '\0';
    }
    struct error error = {0};
    corpus_init(&run.data.ids);
    meter_init(&run.meter, "distill");
    const enum status status = distill(&run, &error);
    progress_line_erase(&run.meter.line);
    distill_data_free(&run.data);
    if (run.student != NULL) {
        model_close(run.student);
    }
    if (run.teacher != NULL) {
        model_close(run.teacher);
    }
    mem_free(run.output);
    return status == STATUS_OK ? EXIT_OK : command_fail("distill", status, &error);
}
