/* worker/proxy/proxy_request.c: see proxy_request.h. */
#include "worker/proxy/proxy_request.h"

#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"

enum { GRAMMAR_TEXT_MAX = 1 << 20, PROMPT_TEXT_MAX = 8 << 20, BIASES_MAX = 1024, ENDS_MAX = BATCH_STOP_IDS_MAX + 16 };

/* Servers limit biases to this. Unlike −infinity it leaves an id possible where a grammar allows no other. */
static const float BIAS_MAX = 100;
/* Dividing logits by less overflows them. */
static const float TEMPERATURE_MIN = 1e-5F;
static const float REPETITION_MIN = 0.01F;

/* How many of the first ids are surely below `end`. The compiler checks a run of fixed length with vector instructions. */
static uint32_t skip_below(const uint32_t *ids, uint32_t count, uint32_t end)
{
    enum { RUN = 64 };
    uint32_t at = 0;
    for (; count - at >= RUN; at += RUN) {
        uint32_t outside = 0;
        for (size_t i = 0; i < RUN; i++) {
            outside += ids[at + i] >= end;
        }
        if (outside > 0) {
            break;
        }
    }
    return at;
}

static enum status check_lengths(const struct target *target, const struct engine_request *request,
                                 const struct request_extras *extras, struct error *error)
{
    const struct batch_request *stream = &request->stream;
    const uint64_t total = (uint64_t)stream->prompt_tokens + stream->max_tokens;
    if (stream->prompt_tokens == 0 || stream->max_tokens == 0 || stream->ids_count < stream->prompt_tokens ||
        stream->ids_count > total) {
        return error_set(error, STATUS_INVALID, "%u ids don't match a prompt of %u tokens and max_tokens %u",
                         stream->ids_count, stream->prompt_tokens, stream->max_tokens);
    }
    if (total > target->facts.context_tokens) {
        return error_set(error, STATUS_LIMIT, "%u prompt tokens and max_tokens %u exceed the context of %u tokens",
                         stream->prompt_tokens, stream->max_tokens, target->facts.context_tokens);
    }
    if (request->scores_prompt && (uint64_t)stream->prompt_tokens * request->scores > PROXY_PROMPT_SCORES_MAX) {
        return error_set(error, STATUS_INVALID,
                         "with 'echo', the prompt's tokens times ('logprobs' + 1) may be at most %d with the engine %s",
                         PROXY_PROMPT_SCORES_MAX, target->kind->name);
    }
    const bool takes_images = extras->images != NULL && extras->images->placeholder < target->ids_end;
    for (uint32_t i = skip_below(stream->ids, stream->ids_count, target->ids_end); i < stream->ids_count; i++) {
        if (stream->ids[i] >= target->ids_end && !(takes_images && image_is_id(stream->ids[i]))) {
            return error_set(error, STATUS_INVALID, "id %u at position %u is outside the vocabulary of %u",
                             stream->ids[i], i, target->ids_end);
        }
    }
    return STATUS_OK;
}

static enum status check_ranges(const struct kind *kind, const struct engine_request *request, struct error *error)
{
    const struct adjust_rules *rules = &request->rules;
    const struct {
        const char *field;
        float value, min, max;
    } ranges[] = {
        {"temperature", request->sampling.temperature, 0, kind->temperature_max},
        {"presence_penalty", rules->presence, -kind->penalty_max, kind->penalty_max},
        {"frequency_penalty", rules->frequency, -kind->penalty_max, kind->penalty_max},
        {"repetition_penalty", rules->repetition != 0 ? rules->repetition : 1, REPETITION_MIN, kind->repetition_max},
    };
    for (size_t i = 0; i < COUNT_OF(ranges); i++) {
        if (ranges[i].value < ranges[i].min || ranges[i].value > ranges[i].max) {
            return error_set(error, STATUS_INVALID, "'%s' must be between %g and %g with the engine %s",
                             ranges[i].field, (double)ranges[i].min, (double)ranges[i].max, kind->name);
        }
    }
    return STATUS_OK;
}

static enum status check_features(const struct target *target, const struct engine_request *request,
                                  struct error *error)
{
    const struct kind *kind = target->kind;
    const bool has_cure = target->could_pass_chats && !request->scores_prompt && request->adapter_path == NULL;
    const bool has_biases = !(kind->features & KIND_TEXT_PROMPTS);
    const struct {
        const char *what;
        bool is_asked, is_offered;
    } needs[] = {
        {"'logprobs'", request->scores > 0, kind->features & KIND_SCORES},
        {"'echo' with 'logprobs'", request->scores > 0 && request->scores_prompt, kind->features & KIND_PROMPT_SCORES},
        {"constrained output ('response_format', a grammar, a forced or strict tool call)", request->binding != NULL,
         kind->features & KIND_GRAMMARS},
        {"'logit_bias'", request->rules.biases_count > 0, has_biases},
        {"'min_tokens'", request->rules.min_tokens > 0, has_biases},
        {"a LoRA adapter", request->adapter_path != NULL, kind->adapter_load_path != NULL},
    };
    for (size_t i = 0; i < COUNT_OF(needs); i++) {
        if (needs[i].is_asked && !needs[i].is_offered) {
            return error_set(error, STATUS_UNSUPPORTED, "%s is not supported by the engine %s%s", needs[i].what,
                             kind->name, has_cure ? "; for chats, serve the model with --pass chat" : "");
        }
    }
    return STATUS_OK;
}

static enum status check_images(const struct target *target, const struct batch_request *stream, struct error *error)
{
    if ((target->kind->features & KIND_IMAGE_MARKERS) &&
        pieces_spell_control(&target->pieces, stream->ids, stream->prompt_tokens)) {
        return error_set(error, STATUS_INVALID,
                         "a message has the text of one of the model's special tokens, which the engine %s can't keep "
                         "as text beside images; remove that text or the images",
                         target->kind->name);
    }
    return STATUS_OK;
}

enum status proxy_request_check(const struct target *target, const struct engine_request *request,
                                const struct request_extras *extras, struct error *error)
{
    const struct batch_request *stream = &request->stream;
    if (target->embeds && (stream->max_tokens != 1 || stream->ids_count != stream->prompt_tokens ||
                           request->scores > 0 || request->binding != NULL)) {
        return error_set(error, STATUS_INVALID, "the model makes embeddings; it can't generate text");
    }
    enum status status = engine_check_request(request, error);
    if (status == STATUS_OK) {
        status = check_ranges(target->kind, request, error);
    }
    if (status == STATUS_OK) {
        status = check_features(target, request, error);
    }
    if (status == STATUS_OK) {
        status = check_lengths(target, request, extras, error);
    }
    return status == STATUS_OK && extras->images != NULL ? check_images(target, stream, error) : status;
}

/* ---- biases ---- */

struct biases {
    struct kind_bias list[BIASES_MAX];
    uint32_t count;
    uint32_t ids_end; /* a server may not survive an id beyond its vocabulary */
};

static void add_bias(struct biases *biases, uint32_t id, float amount)
{
    for (uint32_t i = 0; i < biases->count; i++) {
        if (biases->list[i].id == id) {
            biases->list[i].bias += amount;
            return;
        }
    }
    if (id < biases->ids_end && biases->count < BIASES_MAX) {
        biases->list[biases->count++] = (struct kind_bias){.id = id, .bias = amount};
    }
}

/* To the server, earlier output is prompt and escapes the penalties; biases stand in for them, the latest ids first. An id
 * that comes again gets the presence penalty twice. */
static void carry_penalties(const struct proxy_stream *stream, struct biases *biases)
{
    const struct adjust_rules *rules = &stream->request.rules;
    const struct batch_request *known = &stream->request.stream;
    if ((rules->presence == 0 && rules->frequency == 0) || (stream->target->kind->features & KIND_PROMPT_PENALTIES)) {
        return;
    }
    uint32_t *times = mem_new_array(uint32_t, stream->target->ids_end);
    for (uint32_t at = known->prompt_tokens; at < known->ids_count; at++) {
        times[known->ids[at]]++;
    }
    for (uint32_t at = known->ids_count; at > known->prompt_tokens; at--) {
        const uint32_t id = known->ids[at - 1];
        if (times[id] > 0) {
            add_bias(biases, id, -rules->presence - rules->frequency * (float)times[id]);
        }
        times[id] = 0;
    }
    mem_free(times);
}

/* `asked` has the end ids. Where there are too many biases, what is added first stays. */
static void gather_biases(const struct proxy_stream *stream, const struct kind_request *asked, struct biases *biases)
{
    const struct adjust_rules *rules = &stream->request.rules;
    for (uint32_t i = 0; i < stream->bans_count; i++) {
        add_bias(biases, stream->bans[i], 0);
    }
    for (uint32_t i = 0; i < asked->stop_ids_count && stream->call.suppresses_ends; i++) {
        add_bias(biases, asked->stop_ids[i], 0);
    }
    const uint32_t banned = biases->count;
    for (uint32_t i = 0; i < rules->biases_count; i++) {
        add_bias(biases, rules->biases[i].id, rules->biases[i].bias);
    }
    carry_penalties(stream, biases);
    for (uint32_t i = 0; i < biases->count; i++) {
        float *bias = &biases->list[i].bias;
        *bias = i < banned ? -BIAS_MAX : MAX_OF(MIN_OF(*bias, BIAS_MAX), -BIAS_MAX);
    }
}

/* ---- images ---- */

/* A copy of the ids with the placeholder for each image. The caller frees it. */
static uint32_t *images_place(const struct images *images, const uint32_t *ids, uint32_t count)
{
    uint32_t *placed = mem_new_array(uint32_t, count);
    for (uint32_t i = 0; i < count; i++) {
        placed[i] = image_is_id(ids[i]) ? images->placeholder : ids[i];
    }
    return placed;
}

/* Some templates write tokens such as <|vision_start|> around the placeholder. The server adds its own. */
static bool is_bracket(const struct vocab_token *token)
{
    return token != NULL && token->kind == VOCAB_CONTROL &&
           (memmem(token->piece.data, token->piece.length, "vision", strlen("vision")) != NULL ||
            memmem(token->piece.data, token->piece.length, "image", strlen("image")) != NULL);
}

/* Appends the text of the ids, with the server's marker for each image. */
static void images_spell(const struct target *target, const uint32_t *ids, uint32_t count, struct buf *out)
{
    for (uint32_t i = 0; i < count; i++) {
        const bool is_beside = (i > 0 && image_is_id(ids[i - 1])) || (i + 1 < count && image_is_id(ids[i + 1]));
        if (image_is_id(ids[i])) {
            buf_append_text(out, target->facts.image_marker);
        } else if (!is_beside || !is_bracket(vocab_token(target->desc->vocab, ids[i]))) {
            pieces_spell(&target->pieces, &ids[i], 1, out);
        }
    }
}

/* ---- a call ---- */

static uint32_t gather_ends(const struct proxy_stream *stream, uint32_t ends[ENDS_MAX])
{
    const struct batch_request *known = &stream->request.stream;
    const struct model_desc *desc = stream->target->desc;
    const size_t all = known->stop_ids_count + (known->ignore_eos ? 0 : desc->eos_count);
    uint32_t count = 0;
    CHECK(all <= ENDS_MAX);
    for (size_t i = 0; i < all; i++) {
        ends[count] = i < known->stop_ids_count ? known->stop_ids[i] : desc->eos_ids[i - known->stop_ids_count];
        count += ends[count] < desc->vocab->count;
    }
    return count;
}

static void write_request(struct proxy_stream *stream, const char *cache_salt, struct bytes grammar, struct bytes text,
                          struct buf *body)
{
    const struct target *target = stream->target;
    const struct engine_request *request = &stream->request;
    const struct request_extras *extras = &stream->extras;
    const struct plan_sampling *sampling = &request->sampling;
    const uint32_t made = proxy_stream_made(stream);
    const uint32_t lacking = request->rules.min_tokens - MIN_OF(made, request->rules.min_tokens);
    /* A server's own min_tokens could leave no id at all where a grammar ends. */
    stream->call.suppresses_ends =
        lacking > 0 && (request->binding != NULL || !(target->kind->features & KIND_MIN_TOKENS));
    uint32_t ends[ENDS_MAX];
    struct biases biases = {.ids_end = (uint32_t)target->desc->vocab->count};
    struct kind_request asked = {
        .ids = stream->ids,
        .ids_count = request->stream.ids_count,
        .text = text,
        .source = stream->calls == 1 ? stream->source : (struct kind_source){.port = 0},
        .model = target->served_name[0] != '\0' ? target->served_name : target->facts.model,
        .adapter = request->adapter_path != NULL ? stream->adapter : NULL,
        .max_tokens = stream->call.max_tokens,
        .min_tokens = stream->call.suppresses_ends ? 0 : MIN_OF(lacking, stream->call.max_tokens),
        .temperature = sampling->temperature >= TEMPERATURE_MIN ? sampling->temperature : 0,
        .top_p = sampling->top_p,
        .min_p = sampling->min_p,
        .top_k = sampling->top_k < biases.ids_end ? sampling->top_k : 0,
        .seed = hash_xx64(&sampling->choice, sizeof(sampling->choice), sampling->seed),
        .has_seed = !request->is_unseeded,
        .presence = request->rules.presence,
        .frequency = request->rules.frequency,
        .repetition = request->rules.repetition != 0 ? request->rules.repetition : 1,
        .biases = biases.list,
        .stop_ids = ends,
        .stop_ids_count = gather_ends(stream, ends),
        .ignore_eos = request->stream.ignore_eos,
        .scores = request->scores,
        .scores_prompt = stream->call.scores_prompt,
        .priority = request->stream.priority,
        .has_rank = stream->data_rank != PROXY_ANY_RANK,
        .data_rank = (uint32_t)stream->data_rank,
        .group_tokens = stream->group_tokens,
        .grammar = grammar,
        .cache_salt = cache_salt,
        .shares_cache = target->shares_cache,
        .unstreamed = stream->call.unstreamed,
    };
    gather_biases(stream, &asked, &biases);
    asked.biases_count = biases.count;
    uint32_t *placed = NULL;
    if (extras->images != NULL) {
        asked.ids = placed = images_place(extras->images, stream->ids, asked.ids_count);
        asked.images = extras->images->list;
        asked.images_count = extras->images->count;
    }
    (target->embeds ? kind_write_embed : target->kind->write_request)(&asked, body);
    mem_free(placed);
}

/* A server that tokenizes the prompt adds the model's first id by itself. */
static void spell_prompt(const struct proxy_stream *stream, struct buf *text)
{
    const struct model_desc *desc = stream->target->desc;
    const uint32_t count = stream->request.stream.ids_count;
    const uint32_t skipped = count > 1 && desc->add_bos && (int64_t)stream->ids[0] == desc->bos_id;
    images_spell(stream->target, stream->ids + skipped, count - skipped, text);
}

enum proxy_next proxy_request_write(struct proxy_stream *stream, const char *cache_salt, struct buf *body,
                                    struct error *error)
{
    const struct kind *kind = stream->target->kind;
    struct grammar_state *state = stream->request.binding != NULL ? binding_state(stream->request.binding) : NULL;
    struct buf grammar;
    struct buf text;
    buf_init(&grammar, GRAMMAR_TEXT_MAX);
    buf_init(&text, PROMPT_TEXT_MAX);
    if ((kind->features & KIND_TEXT_PROMPTS) ||
        ((kind->features & KIND_IMAGE_MARKERS) && stream->extras.images != NULL)) {
        spell_prompt(stream, &text);
    }
    const enum status written =
        state != NULL ? grammar_write_rest(state, kind->token_open, kind->token_close, &grammar) : STATUS_AGAIN;
    const uint32_t left = stream->request.stream.max_tokens - proxy_stream_made(stream);
    stream->calls++;
    stream->call = (struct proxy_call){.path = stream->target->embeds ? KIND_EMBED_PATH : kind->generate_path,
                                       .from = stream->request.stream.ids_count,
                                       .max_tokens = stream->dropped > 0 ? MIN_OF(stream->dropped, left) : left,
                                       .unstreamed = stream->dropped > 0};
    stream->call.is_part = (kind->features & KIND_TEXT_PROMPTS) && stream->call.max_tokens > PROXY_PART_TOKENS;
    stream->call.max_tokens = stream->call.is_part ? PROXY_PART_TOKENS : stream->call.max_tokens;
    if (stream->request.scores > 0 && stream->request.scores_prompt && proxy_stream_made(stream) == 0) {
        stream->call.scores_prompt = stream->was_told_cached = true;
        stream->call.max_tokens = 1;
        stream->cached_tokens = stream->first_guess = 0; /* a cache has no scores */
    }
    stream->dropped = 0;
    const bool fits = written != STATUS_LIMIT && !text.overflow;
    if (fits) {
        write_request(stream, cache_salt, written == STATUS_OK ? buf_bytes(&grammar) : (struct bytes){0},
                      buf_bytes(&text), body);
    } else {
        (void)error_set(error, STATUS_LIMIT, "the %s is too large for the engine %s; make it smaller",
                        text.overflow ? "prompt" : "grammar", kind->name);
    }
    buf_free(&grammar);
    buf_free(&text);
    return fits ? PROXY_READ : PROXY_FAILED;
}
