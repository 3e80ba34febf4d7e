/* cli/local/show_model: `shoal show`: what a model is, which memory it needs, and whether this machine runs it. */
#include <inttypes.h>
#include <stdio.h>

#include "base/amounts.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/os/host_memory.h"
#include "cli/common/command.h"
#include "cli/common/table.h"
#include "cli/local/model_facts.h"
#include "cli/local/pull.h"
#include "cli/local/reviewing.h"
#include "model/sentence.h"
#include "text/chat/toolcall_detect.h"
#include "worker/engine/compute/weights.h"

struct show_options {
    int output;
};

/* What was found, whether the model runs or not. */
struct shown {
    const struct model_desc *desc;
    struct model_facts facts; /* only of a model that runs */
    struct error refusal;     /* why shoal doesn't run it; "": it does */
    struct review review;
    struct host_memory memory;
    uint64_t contexts[3]; /* for which memory is told */
    size_t contexts_count;
};

static const struct opts_entry entries[] = {
    {"output", 'o', OPTS_CHOICE, offsetof(struct show_options, output), "text", 0, 0, "text|json", "FORMAT",
     "Output format"},
};

static const struct opts opts = {
    .usage = "shoal show [options] MODEL",
    .summary = "Shows a model's details, its memory needs, and whether it can run on this machine. MODEL is a .gguf "
               "file or a\n"
               "Hugging Face folder. The weights are not loaded.",
    .details =
        "Memory is estimated for `shoal run` with one conversation. On a server, each further conversation needs\n"
        "KV cache for its own tokens, but none for a shared prefix.",
    .examples = "  shoal show model.gguf",
    .entries = entries,
    .entries_count = COUNT_OF(entries),
    .positional_min = 1,
    .positional_max = 1,
};

static bool runs(const struct shown *shown)
{
    return shown->refusal.text[0] == '\0';
}

static void choose_contexts(struct shown *shown)
{
    static const uint64_t usual[] = {4096, 32768};
    const uint64_t whole = shown->desc->context_tokens;
    for (size_t i = 0; i < COUNT_OF(usual) && usual[i] < whole; i++)
        shown->contexts[shown->contexts_count++] = usual[i];
    shown->contexts[shown->contexts_count++] = whole;
}

/* ── for people ──────────────────────────────────────────────────────────────────────────────────────────────── */

/* 1234567 as 1,234,567. */
static const char *count_text(uint64_t number, char out[32])
{
    char digits[24];
    const size_t length = (size_t)snprintf(digits, sizeof digits, "%" PRIu64, number);
    size_t at = 0;
    for (size_t i = 0; i < length; i++) {
        if (i > 0 && (length - i) % 3 == 0)
            out[at++] = ',';
        out[at++] = digits[i];
    }
    out[at] = '\0';
    return out;
}

static void print_types(const struct model_facts *facts)
{
    uint64_t bytes = 0;
    const char *between = "";
    char size[32];
    for (size_t i = 0; i < MODEL_TYPE_COUNT; i++)
        bytes += facts->types[i].bytes;
    printf("weights       %s; tensors:", amounts_bytes(bytes, size));
    for (size_t i = 0; i < MODEL_TYPE_COUNT; i++) {
        if (facts->types[i].tensors == 0)
            continue;
        printf("%s %" PRIu64 " in %s", between, facts->types[i].tensors, model_type_name((enum model_type)i));
        between = ",";
    }
    putchar('\n');
}

static const char *pooling_text(enum model_pooling pooling)
{
    return pooling == MODEL_POOLING_MEAN       ? "mean pooling"
           : pooling == MODEL_POOLING_FIRST    ? "first-token pooling"
           : pooling == MODEL_POOLING_MAX      ? "max pooling"
           : pooling == MODEL_POOLING_ROOT     ? "mean-sqrt-length pooling"
           : pooling == MODEL_POOLING_WEIGHTED ? "weighted-mean pooling"
                                               : "last-token pooling";
}

/* What sets the model's layers apart from plain ones. */
static void print_kinds(const struct shown *shown)
{
    const struct model_desc *desc = shown->desc;
    const struct model_facts *facts = &shown->facts;
    const struct {
        size_t count;
        const char *words;
    } kinds[] = {{facts->windowed, "with a window"},
                 {facts->recurrent, "recurrent"},
                 {facts->latent, "with latent attention"},
                 {facts->sharing, "sharing keys and values"}};
    size_t printed = 0;
    char active[32];
    for (size_t i = 0; i < COUNT_OF(kinds); i++) {
        if (kinds[i].count > 0)
            printf("%s%zu %s", printed++ == 0 ? "of them       " : ", ", kinds[i].count, kinds[i].words);
    }
    if (printed > 0)
        putchar('\n');
    if (desc->experts.count > 0)
        printf("experts       %zu of %zu for each token: %s active parameters\n", desc->experts.used,
               desc->experts.count, count_text(facts->active_parameters, active));
    if (desc->predictors > 0)
        puts("prediction    it has a head that predicts a further token");
}

static void print_sizes(const struct shown *shown)
{
    const struct model_desc *desc = shown->desc;
    char text[32];
    printf("model         %s\nfamily        %s\n", desc->id, desc->architecture);
    if (runs(shown)) {
        printf("parameters    %s\n", count_text(shown->facts.parameters, text));
        print_types(&shown->facts);
        printf("layers        %zu, %zu wide; %zu heads of %zu", desc->layers, desc->hidden, desc->q_heads,
               desc->head_dim);
        if (desc->encoder)
            puts("; bidirectional attention");
        else if (desc->latent.rank > 0)
            printf(", from a latent of %zu\n", desc->latent.rank);
        else
            printf(", %zu for keys and values\n", desc->kv_heads);
        print_kinds(shown);
    }
    if (desc->context_tokens > 0)
        printf("context       %s tokens\n", count_text(desc->context_tokens, text));
    if (sentence_of(desc)->tokens_max > 0)
        printf("length limit  %s tokens\n", count_text(sentence_of(desc)->tokens_max, text));
    printf("vocabulary    %s tokens\n", count_text(desc->vocab_size, text));
    if (desc->pooling == MODEL_POOLING_SCORE) {
        printf("scores        %s\n", desc->scores_are_logits                          ? "logits"
                                     : sentence_of(desc)->activation == SENTENCE_TANH ? "from -1 to 1"
                                     : sentence_of(desc)->activation == SENTENCE_RELU ? "from 0 up"
                                                                                      : "from 0 to 1");
        puts("chat          no: it is a reranker\n");
        return;
    }
    if (desc->pooling != MODEL_POOLING_NONE) {
        printf("embeddings    %zu dimensions, %s\n", model_vector_length(desc), pooling_text(desc->pooling));
        puts("chat          no: it is an embedding model\n");
        return;
    }
    printf("chat          %s\n", desc->chat_template != NULL ? "yes, with the model's own template"
                                                             : "no: it has no template, and only completes text");
    if (toolcall_is_unreadable(desc->tool_template != NULL ? desc->tool_template : desc->chat_template))
        puts("tool calls    unknown format: try --tool-calls or --chat-template");
}

static void print_memory(const struct shown *shown)
{
    char head[3][48], cells[5][32];
    if (shown->desc->encoder) {
        printf("\nMemory for the model and one text at a time: %s\n",
               amounts_memory(model_facts_bytes(&shown->facts.kv[0], shown->desc->context_tokens), cells[0]));
        return;
    }
    struct table *table = table_new(shown->contexts_count + 2);
    const char *row[5] = {"--kv-type", "per token"};
    for (size_t i = 0; i < shown->contexts_count; i++) {
        char count[32];
        snprintf(head[i], sizeof head[i], "%s tokens", count_text(shown->contexts[i], count));
        row[i + 2] = head[i];
    }
    table_add(table, row);
    for (size_t k = 0; k < shown->facts.kv_count; k++) {
        const struct model_facts_kv *kv = &shown->facts.kv[k];
        row[0] = kv->type;
        row[1] = amounts_memory(kv->needs.token_bytes, cells[1]);
        for (size_t i = 0; i < shown->contexts_count; i++)
            row[i + 2] = amounts_memory(model_facts_bytes(kv, shown->contexts[i]), cells[i + 2]);
        table_add(table, row);
    }
    puts("\nMemory for the model and one conversation:");
    table_print(table, stdout);
    table_free(table);
}

static void print_verdict(const struct shown *shown)
{
    const struct model_facts_kv *kv = &shown->facts.kv[0];
    char total[32], available[32], context[32];
    if (shown->desc->is_onnx) {
        puts("It is an ONNX graph: serve it with --engine onnx.");
        return;
    }
    if (!runs(shown)) {
        printf("\nshoal can't run it: %s\n", shown->refusal.text);
        return;
    }
    if (shown->memory.total > 0)
        printf("\nThis machine has %s, of which %s are free.\n", amounts_memory(shown->memory.total, total),
               amounts_memory(shown->memory.available, available));
    if (kv->needs.present_bytes > 0)
        printf("Running engines already have %s of it in shared memory.\n",
               amounts_memory(kv->needs.present_bytes, total));
    if (!kv->fits)
        printf("It can't run here: %s\n", shown->facts.misfit.text);
    else if (kv->needs.context_tokens < shown->desc->context_tokens)
        printf("It runs here with a context of %s tokens.\n", count_text(kv->needs.context_tokens, context));
    else
        puts("It runs here with its full context.");
}

static void print_text(const struct shown *shown)
{
    print_sizes(shown);
    if (runs(shown))
        print_memory(shown);
    print_verdict(shown);
}

/* ── for programs ────────────────────────────────────────────────────────────────────────────────────────────── */

static void write_sizes(const struct shown *shown, struct json_writer *json)
{
    const struct model_desc *desc = shown->desc;
    json_break(json, "\n ");
    json_add_count(json, "parameters", shown->facts.parameters);
    json_add_count(json, "layers", desc->layers);
    json_add_count(json, "hidden", desc->hidden);
    json_add_count(json, "heads", desc->q_heads);
    json_add_count(json, "kv_heads", desc->kv_heads);
    json_add_count(json, "head_dim", desc->head_dim);
    if (desc->experts.count > 0) {
        json_break(json, "\n ");
        json_add_count(json, "experts", desc->experts.count);
        json_add_count(json, "experts_used", desc->experts.used);
        json_add_count(json, "active_parameters", shown->facts.active_parameters);
    }
}

static void write_types(const struct model_facts *facts, struct json_writer *json)
{
    json_break(json, "\n ");
    json_begin_array(json, "types");
    for (size_t i = 0; i < MODEL_TYPE_COUNT; i++) {
        if (facts->types[i].tensors == 0)
            continue;
        json_begin_object(json, NULL);
        json_add_text(json, "type", model_type_name((enum model_type)i));
        json_add_count(json, "tensors", facts->types[i].tensors);
        json_add_count(json, "bytes", facts->types[i].bytes);
        json_end(json);
    }
    json_end(json);
}

static void write_memory(const struct shown *shown, struct json_writer *json)
{
    json_break(json, "\n ");
    json_begin_array(json, "memory");
    for (size_t k = 0; k < shown->facts.kv_count; k++) {
        const struct model_facts_kv *kv = &shown->facts.kv[k];
        json_break(json, "\n  ");
        json_begin_object(json, NULL);
        json_add_text(json, "kv_type", kv->type);
        json_add_count(json, "token_bytes", kv->needs.token_bytes);
        json_add_count(json, "context_here", kv->fits ? kv->needs.context_tokens : 0);
        json_begin_object(json, "bytes");
        for (size_t i = 0; i < shown->contexts_count; i++) {
            char context[24];
            snprintf(context, sizeof(context), "%" PRIu64, shown->contexts[i]);
            json_add_count(json, context, model_facts_bytes(kv, shown->contexts[i]));
        }
        json_end(json);
        json_end(json);
    }
    json_end(json);
}

static void print_json(const struct shown *shown)
{
    const struct model_desc *desc = shown->desc;
    struct buf out;
    buf_init(&out, 1 << 20);
    struct json_writer json = json_writer_of(&out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "model", desc->id);
    json_add_text(&json, "family", desc->architecture);
    json_add_count(&json, "context", desc->context_tokens);
    json_add_count(&json, "vocabulary", desc->vocab_size);
    json_add_bool(&json, "chat", desc->chat_template != NULL);
    if (desc->pooling == MODEL_POOLING_SCORE)
        json_add_bool(&json, "reranker", true);
    else if (desc->pooling != MODEL_POOLING_NONE)
        json_add_count(&json, "embedding", model_vector_length(desc));
    json_break(&json, "\n ");
    json_add_text(&json, "refused", runs(shown) ? NULL : shown->refusal.text);
    json_begin_array(&json, "warnings");
    for (size_t i = 0; i < shown->review.warnings_count; i++)
        json_add_text(&json, NULL, shown->review.warnings[i].text);
    json_end(&json);
    if (runs(shown)) {
        write_sizes(shown, &json);
        write_types(&shown->facts, &json);
        write_memory(shown, &json);
    }
    json_break(&json, "\n ");
    json_begin_object(&json, "machine");
    json_add_count(&json, "memory", shown->memory.total);
    json_add_count(&json, "available", shown->memory.available);
    json_add_count(&json, "weights_shared", shown->facts.kv[0].needs.present_bytes);
    json_end(&json);
    json_end(&json);
    puts(buf_text(&out));
    buf_free(&out);
}

/* A model that shoal doesn't run still says what its files are, as far as that needs no weights. */
static enum status open_model(const char *path, struct model_desc **desc, struct shown *shown, struct error *error)
{
    static const struct model_options whole = {0}, texts = {.vocab_only = true};
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "the cryptography library failed to initialise");
    enum status status = model_open(path, &whole, desc, error);
    if (status == STATUS_OK) {
        const struct group self = group_self();
        struct weights_slices slices;
        if (sentence_fault(*desc, false) != NULL)
            (void)error_set(&shown->refusal, STATUS_UNSUPPORTED, "%s", sentence_fault(*desc, false));
        else if (weights_slices(*desc, &self, &slices, &shown->refusal) == STATUS_OK) /* the kernels can run it */
            model_facts_read(*desc, &shown->facts);
        return STATUS_OK;
    }
    shown->refusal = *error;
    return model_open(path, &texts, desc, &(struct error){0}) == STATUS_OK ? STATUS_OK : status;
}

int command_show(int argc, char **argv)
{
    struct show_options options = {0};
    char **positional;
    size_t positional_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct error error = {0};
    struct model_desc *desc = NULL;
    struct shown shown = {0};
    char *path = NULL;
    enum status status = pull_present_model(positional[0], &path, &error);
    if (status == STATUS_OK)
        status = open_model(path, &desc, &shown, &error);
    mem_free(path);
    if (status != STATUS_OK)
        return command_fail("show", status, &error);
    CHECK(desc != NULL);
    shown.desc = desc;
    review_folder(desc, NULL, desc->family == NULL || desc->is_onnx, &shown.review);
    if (runs(&shown))
        shown.refusal = shown.review.refusal;
    if (options.output != 1)
        reviewing_warn(positional[0], &shown.review);
    host_memory_read("", &shown.memory);
    choose_contexts(&shown);
    (options.output == 1 ? print_json : print_text)(&shown);
    model_close(desc);
    return EXIT_OK;
}
