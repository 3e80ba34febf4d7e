/* onnx_encoder: see onnx_encoder.h. Inputs and outputs have the names that Hugging Face's exporters give them. */
#include "worker/engine/compute/encoder/onnx_encoder.h"

#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/compute/encoder/encoder_pooling.h"
#include "worker/engine/compute/encoder/onnx_session.h"
#include "worker/engine/compute/types/half.h"

enum {
    PADDING_SHARE = 8, /* a text is padded by an eighth of the longest one's length, */
    PADDING_FREE = 2,  /* and so many tokens more */
    TRIED_TOKENS = 512 /* a CPU would take too long to try a longer text */
};

enum input { INPUT_IDS, INPUT_MASK, INPUT_TYPES, INPUT_POSITIONS, INPUT_KINDS };
static const char *const input_names[INPUT_KINDS] = {"input_ids", "attention_mask", "token_type_ids", "position_ids"};

struct onnx_encoder {
    struct onnx_session *session;
    enum onnx_provider provider;
    enum model_pooling pooling;
    size_t hidden, tokens_max;
    uint32_t separator, second_type; /* of a reranker's pair: what follows the separators has that type */
    size_t separators;
    struct onnx_tensor inputs[INPUT_KINDS]; /* each with room for tokens_max */
    enum input kinds[INPUT_KINDS];
    size_t inputs_count;
    struct onnx_tensor output;
    uint64_t class_id;
    bool mixes_texts; /* a vector would depend on the texts beside it, which may be another tenant's */
};

/* Texts that are computed together, the longest first. */
struct rectangle {
    const struct encoder_text *const *texts;
    size_t count, width;
};

/* ── computing ───────────────────────────────────────────────────────────────────────────────────────────────── */

static void fill_row(struct onnx_encoder *encoder, const struct encoder_text *text, size_t first, size_t width)
{
    size_t second = 0;
    while (second < text->count && text->ids[second] != encoder->separator)
        second++;
    second += encoder->separators;
    for (size_t at = 0; at < width; at++) {
        const bool is_real = at < text->count;
        const int64_t values[INPUT_KINDS] = {[INPUT_IDS] = is_real ? text->ids[at] : 0,
                                             [INPUT_MASK] = is_real,
                                             [INPUT_TYPES] = is_real && at >= second ? encoder->second_type : 0,
                                             [INPUT_POSITIONS] = (int64_t)at};
        for (size_t i = 0; i < encoder->inputs_count; i++) {
            const struct onnx_tensor *input = &encoder->inputs[i];
            if (input->type == ONNX_I64)
                ((int64_t *)input->data)[first + at] = values[encoder->kinds[i]];
            else
                ((int32_t *)input->data)[first + at] = (int32_t)values[encoder->kinds[i]];
        }
    }
}

static enum status check_output(const struct onnx_encoder *encoder, const struct rectangle *rectangle,
                                struct error *error)
{
    const struct onnx_tensor *output = &encoder->output;
    const int64_t *sizes = output->sizes, hidden = (int64_t)encoder->hidden;
    const bool ranks = encoder->pooling == MODEL_POOLING_SCORE;
    const bool fits = ranks ? output->rank == 1 || (output->rank == 2 && sizes[1] == 1)
                            : (output->rank == 2 && sizes[1] == hidden) ||
                                  (output->rank == 3 && sizes[1] == (int64_t)rectangle->width && sizes[2] == hidden);
    if (output->type != ONNX_F32 && output->type != ONNX_F16)
        return error_set(error, STATUS_UNSUPPORTED,
                         "the graph's output %s is neither float32 nor float16; name another with "
                         "--engine-arg=--output=NAME",
                         output->name);
    if (fits && sizes[0] == (int64_t)rectangle->count)
        return STATUS_OK;
    return error_set(error, STATUS_UNSUPPORTED,
                     "the graph's output %s has %zu axes and rows of %" PRId64 ", but config.json describes %s of %zu; "
                     "name another with --engine-arg=--output=NAME, or export the model for %s",
                     output->name, output->rank,
                     output->rank > 0 ? sizes[MIN_OF(output->rank, (size_t)ONNX_RANK_MAX) - 1] : 1,
                     ranks ? "a reranker, with rows" : "vectors", ranks ? 1 : encoder->hidden,
                     ranks ? "text-classification" : "feature-extraction");
}

static float number_at(const void *numbers, size_t index)
{
    const struct onnx_tensor *tensor = numbers;
    return tensor->type == ONNX_F16 ? half_to_float(((const uint16_t *)tensor->data)[index])
                                    : ((const float *)tensor->data)[index];
}

/* The vector of the rectangle's text at `row`. A graph with two axes has pooled by itself. */
static void pool_row(const struct onnx_encoder *encoder, const struct rectangle *rectangle, size_t row, float *out)
{
    const size_t hidden = encoder->hidden;
    const bool has_tokens = encoder->output.rank == 3;
    struct encoder_text text = *rectangle->texts[row];
    text.count = has_tokens ? text.count : 1;
    encoder_pool(encoder->pooling, &text, hidden, number_at, &encoder->output,
                 row * (has_tokens ? rectangle->width : 1) * hidden, out);
    if (text.keeps_norm)
        return;
    double squares = 0;
    for (size_t i = 0; i < hidden; i++)
        squares += (double)out[i] * (double)out[i];
    for (size_t i = 0; i < hidden && squares > 0; i++)
        out[i] = (float)((double)out[i] / sqrt(squares));
}

static enum status run_rectangle(struct onnx_encoder *encoder, const struct rectangle *rectangle, struct error *error)
{
    CHECK(rectangle->count * rectangle->width <= encoder->tokens_max);
    for (size_t row = 0; row < rectangle->count; row++)
        fill_row(encoder, rectangle->texts[row], row * rectangle->width, rectangle->width);
    for (size_t i = 0; i < encoder->inputs_count; i++) {
        encoder->inputs[i].sizes[0] = (int64_t)rectangle->count;
        encoder->inputs[i].sizes[1] = (int64_t)rectangle->width;
    }
    const enum status status =
        onnx_session_run(encoder->session, encoder->inputs, encoder->inputs_count, &encoder->output, error);
    if (status != STATUS_OK)
        error_prefix(error, "the graph fails on %zu × %zu tokens; if that is too long for it, lower --context",
                     rectangle->count, rectangle->width);
    return status == STATUS_OK ? check_output(encoder, rectangle, error) : status;
}

static int longer_first(const void *a, const void *b)
{
    const size_t x = (*(const struct encoder_text *const *)a)->count,
                 y = (*(const struct encoder_text *const *)b)->count;
    return (x < y) - (x > y);
}

/* As many of the sorted texts as fit. A CPU pays for each cell of padding; a GPU pays more for each call. */
static struct rectangle next_rectangle(const struct onnx_encoder *encoder, const struct encoder_text *const *texts,
                                       size_t count)
{
    struct rectangle rectangle = {.texts = texts, .count = 1, .width = texts[0]->count};
    const size_t padding_max =
        encoder->provider == ONNX_CPU ? rectangle.width / PADDING_SHARE + PADDING_FREE : rectangle.width;
    while (!encoder->mixes_texts && rectangle.count < count &&
           (rectangle.count + 1) * rectangle.width <= encoder->tokens_max &&
           rectangle.width - texts[rectangle.count]->count <= padding_max)
        rectangle.count++;
    return rectangle;
}

enum status onnx_encoder_run(struct onnx_encoder *encoder, const struct encoder_text *texts, size_t count,
                             float *vectors, struct error *error)
{
    const struct encoder_text *sorted[ENCODER_TEXTS_MAX];
    CHECK(count <= ENCODER_TEXTS_MAX);
    for (size_t i = 0; i < count; i++)
        sorted[i] = &texts[i];
    qsort((void *)sorted, count, sizeof(void *), longer_first);
    for (size_t done = 0; done < count;) {
        const struct rectangle rectangle = next_rectangle(encoder, sorted + done, count - done);
        const enum status status = run_rectangle(encoder, &rectangle, error);
        if (status != STATUS_OK)
            return status;
        for (size_t row = 0; row < rectangle.count; row++) {
            float *out = vectors + (size_t)(rectangle.texts[row] - texts) * encoder->hidden;
            if (encoder->pooling == MODEL_POOLING_SCORE)
                out[0] = number_at(&encoder->output, row);
            else
                pool_row(encoder, &rectangle, row, out);
        }
        done += rectangle.count;
    }
    return STATUS_OK;
}

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

/* The choices are -1 where none was given. */
struct arguments {
    int provider, pooling;
    const char *output;
};

static enum status read_arguments(const struct opts_list *list, struct arguments *out, struct error *error)
{
    static const struct opts_entry entries[] = {
        {"provider", 0, OPTS_CHOICE, offsetof(struct arguments, provider), NULL, 0, 0, "cpu|cuda|tensorrt", NULL, ""},
        {"pooling", 0, OPTS_CHOICE, offsetof(struct arguments, pooling), NULL, 0, 0, "last|mean|cls", NULL, ""},
        {"output", 0, OPTS_TEXT, offsetof(struct arguments, output), NULL, 0, 0, NULL, "NAME", ""},
    };
    static const struct opts opts = {.usage = "onnx", .entries = entries, .entries_count = COUNT_OF(entries)};
    char *argv[1 + OPTS_LIST_MAX + 1] = {(char *)"onnx"}, **positional;
    size_t positional_count;
    for (size_t i = 0; i < list->count; i++)
        argv[1 + i] = (char *)list->items[i];
    *out = (struct arguments){.provider = -1, .pooling = -1};
    if (opts_parse(&opts, (int)list->count + 1, argv, out, &positional, &positional_count, error) == STATUS_OK)
        return STATUS_OK;
    error_prefix(error, "--engine-arg of engine onnx, which has --provider, --pooling and --output");
    return STATUS_INVALID;
}

static enum status take_input(struct onnx_encoder *encoder, const struct onnx_tensor *declared, struct error *error)
{
    enum input kind = 0;
    while (kind < INPUT_KINDS && strcmp(declared->name, input_names[kind]) != 0)
        kind++;
    if (strncmp(declared->name, "past", 4) == 0 || strncmp(declared->name, "decoder_", 8) == 0)
        return error_set(error, STATUS_UNSUPPORTED,
                         "the graph takes %s, so it was exported to generate text; export an embedding model for "
                         "feature-extraction, and serve a generative one with another engine",
                         declared->name);
    if (kind == INPUT_KINDS || encoder->inputs_count == INPUT_KINDS)
        return error_set(error, STATUS_UNSUPPORTED,
                         "the graph takes %s, but shoal gives only input_ids, attention_mask, token_type_ids and "
                         "position_ids; export the model's text encoder alone",
                         declared->name);
    if ((declared->type != ONNX_I64 && declared->type != ONNX_I32) || declared->rank != 2 || declared->sizes[0] >= 0 ||
        declared->sizes[1] >= 0)
        return error_set(error, STATUS_UNSUPPORTED,
                         "the graph's input %s is not integers of any batch size and length; export it with both "
                         "axes dynamic",
                         declared->name);
    encoder->kinds[encoder->inputs_count] = kind;
    encoder->inputs[encoder->inputs_count] = *declared;
    encoder->inputs[encoder->inputs_count++].data = mem_new_array(int64_t, encoder->tokens_max);
    return STATUS_OK;
}

static enum status take_inputs(struct onnx_encoder *encoder, struct error *error)
{
    size_t count, needed = 0;
    const struct onnx_tensor *declared = onnx_session_inputs(encoder->session, &count);
    for (size_t i = 0; i < count; i++) {
        const enum status status = take_input(encoder, &declared[i], error);
        if (status != STATUS_OK)
            return status;
        needed += encoder->kinds[i] <= INPUT_MASK;
    }
    return needed == 2 ? STATUS_OK
                       : error_set(error, STATUS_UNSUPPORTED,
                                   "the graph must take input_ids and attention_mask; export it with both");
}

/* The one that was asked for, or the first of the usual ones. A graph's own pooling counts unless another is asked for. */
static enum status take_output(struct onnx_encoder *encoder, const struct arguments *arguments, struct error *error)
{
    static const char *const vectors[] = {"sentence_embedding", "last_hidden_state", "token_embeddings", NULL};
    static const char *const scores[] = {"logits", NULL};
    const char *const asked[] = {arguments->output, NULL};
    const char *const *wanted = arguments->output != NULL                 ? asked
                                : encoder->pooling == MODEL_POOLING_SCORE ? scores
                                                                          : vectors + (arguments->pooling >= 0);
    size_t count;
    const struct onnx_tensor *declared = onnx_session_outputs(encoder->session, &count);
    for (const char *const *name = wanted; *name != NULL; name++) {
        for (size_t i = 0; i < count; i++) {
            if (strcmp(declared[i].name, *name) == 0) {
                encoder->output = declared[i];
                return STATUS_OK;
            }
        }
    }
    struct buf names;
    buf_init(&names, 200);
    for (size_t i = 0; i < count; i++)
        buf_printf(&names, "%s%s", i > 0 ? ", " : "", declared[i].name);
    (void)error_set(error, STATUS_UNSUPPORTED,
                    "the graph has no output %.96s, only %s; name one with --engine-arg=--output=NAME",
                    wanted == vectors ? vectors[1] : wanted[0], buf_text(&names));
    buf_free(&names);
    return STATUS_UNSUPPORTED;
}

/* The smallest, the tallest and the widest rectangle. TensorRT builds its plan again whenever it meets a larger one. */
static enum status try_graph(struct onnx_encoder *encoder, size_t context_tokens, struct error *error)
{
    const bool is_cpu = encoder->provider == ONNX_CPU;
    const size_t tallest = MIN_OF(is_cpu ? 2 : (size_t)ENCODER_TEXTS_MAX, encoder->tokens_max);
    const size_t widest = is_cpu ? MIN_OF(context_tokens, (size_t)TRIED_TOKENS) : context_tokens;
    const size_t sizes[][2] = {{1, 1}, {tallest, 1}, {1, widest}};
    uint32_t *ids = mem_new_array(uint32_t, widest);
    struct encoder_text text = {.ids = ids};
    const struct encoder_text *texts[ENCODER_TEXTS_MAX];
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        texts[i] = &text;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < COUNT_OF(sizes) && status == STATUS_OK; i++) {
        text.count = sizes[i][1];
        status = run_rectangle(encoder, &(struct rectangle){texts, sizes[i][0], sizes[i][1]}, error);
    }
    mem_free(ids);
    return status;
}

static enum status take_settings(struct onnx_encoder *encoder, const struct onnx_encoder_config *config,
                                 const struct arguments *arguments, struct error *error)
{
    const struct model_desc *desc = config->desc;
    const bool ranks = desc->pooling == MODEL_POOLING_SCORE, has_gpu = config->settings->device != NULL;
    encoder->provider = arguments->provider >= 0 ? (enum onnx_provider)arguments->provider
                        : has_gpu                ? ONNX_CUDA
                                                 : ONNX_CPU;
    encoder->pooling =
        arguments->pooling >= 0 ? (enum model_pooling)(MODEL_POOLING_LAST + arguments->pooling) : desc->pooling;
    encoder->hidden = desc->hidden;
    encoder->tokens_max = config->tokens_max;
    encoder->separator = desc->tokenizer.between[0];
    encoder->separators = desc->tokenizer.between_count;
    encoder->second_type = ranks ? desc->tokenizer.second_type : 0;
    if (ranks && arguments->pooling >= 0)
        return error_set(error, STATUS_INVALID,
                         "the model is a reranker, which has no --pooling; remove that argument");
    if (encoder->provider != ONNX_CPU && !has_gpu)
        return error_set(
            error, STATUS_INVALID,
            "this --provider needs a GPU; start the node with --device cuda, or place the model with --on");
    return STATUS_OK;
}

/* DynamicQuantizeLinear and its fused forms take one scale for the whole batch. The names of operators stand in the file as text. */
static enum status look_for_scales(struct onnx_encoder *encoder, const char *graph, struct error *error)
{
    struct file_map map;
    const enum status status = file_map(graph, &map, error);
    if (status == STATUS_OK) {
        encoder->mixes_texts = bytes_contains(bytes_of(map.data, map.length), "DynamicQuantize");
        file_unmap(&map);
    }
    return status;
}

static void note_ready(struct onnx_encoder *encoder)
{
    static const char *const poolings[] = {[MODEL_POOLING_LAST] = "last",
                                           [MODEL_POOLING_MEAN] = "mean",
                                           [MODEL_POOLING_FIRST] = "cls",
                                           [MODEL_POOLING_SCORE] = "none",
                                           [MODEL_POOLING_MAX] = "max",
                                           [MODEL_POOLING_ROOT] = "mean_sqrt_len",
                                           [MODEL_POOLING_WEIGHTED] = "weightedmean"};
    char facts[256];
    (void)snprintf(facts, sizeof facts, "version=%.32s provider=%s output=%s pooling=%s",
                   onnx_session_version(encoder->session), onnx_encoder_name(encoder) + strlen("onnx-"),
                   encoder->output.name, encoder->output.rank == 3 ? poolings[encoder->pooling] : "none");
    encoder->class_id = hash_xx64(facts, strlen(facts), 0);
    LOG_I("engine", "onnx", "%s", facts);
}

enum status onnx_encoder_open(const struct onnx_encoder_config *config, struct onnx_encoder **out, struct error *error)
{
    const char *gpu = config->settings->device != NULL ? strchr(config->settings->device, ':') : NULL;
    struct onnx_encoder *encoder = mem_new(struct onnx_encoder);
    struct arguments arguments;
    enum status status = read_arguments(&config->settings->arguments, &arguments, error);
    if (status == STATUS_OK)
        status = take_settings(encoder, config, &arguments, error);
    const struct onnx_session_config session = {.library = config->settings->library,
                                                .graph = config->desc->path,
                                                .provider = encoder->provider,
                                                .gpu = gpu != NULL ? (unsigned)strtoul(gpu + 1, NULL, 10) : 0,
                                                .threads = config->threads};
    if (status == STATUS_OK)
        status = onnx_session_open(&session, &encoder->session, error);
    if (status == STATUS_OK)
        status = look_for_scales(encoder, config->desc->path, error);
    if (status == STATUS_OK)
        status = take_inputs(encoder, error);
    if (status == STATUS_OK)
        status = take_output(encoder, &arguments, error);
    if (status == STATUS_OK)
        status = try_graph(encoder, config->context_tokens, error);
    if (status != STATUS_OK) {
        onnx_encoder_close(encoder);
        return status;
    }
    note_ready(encoder);
    *out = encoder;
    return STATUS_OK;
}

void onnx_encoder_close(struct onnx_encoder *encoder)
{
    if (encoder == NULL)
        return;
    onnx_session_close(encoder->session);
    for (size_t i = 0; i < encoder->inputs_count; i++)
        mem_free(encoder->inputs[i].data);
    mem_free(encoder);
}

const char *onnx_encoder_name(const struct onnx_encoder *encoder)
{
    static const char *const names[] = {
        [ONNX_CPU] = "onnx-cpu", [ONNX_CUDA] = "onnx-cuda", [ONNX_TENSORRT] = "onnx-tensorrt"};
    return names[encoder->provider];
}

uint64_t onnx_encoder_class(const struct onnx_encoder *encoder)
{
    return encoder->class_id;
}
