/* draft: see draft.h. Times are in plain steps: the step that is being planned takes 1 without drafts. */
#include "sched/engine/draft.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "sched/engine/lookup.h"

enum source { SOURCE_PREDICTION, SOURCE_OWN, SOURCE_HISTORY, SOURCES };

enum {
    LENGTHS = 9,       /* classes of a match's length */
    CONFIDENCES = 8,   /* classes of a model's probability for its token */
    ANCHOR_TOKENS = 4, /* of the prompt's end precede a prediction or a kept answer, so that its first token is found */
    PRIOR_GUESSES = 4, /* the weight of a chance's prior */
    MEMORY_GUESSES = 256,
    HORIZON_STEPS = 64 /* a model's catching up must pay within so many */
};

#define PROBING_SHARE 0.015 /* of the time, for trying a model that does not seem to pay */

/* How often one kind of guess was right lately. */
struct chance {
    float hits, guesses;
};

/* Greedy streams repeat text more often than sampled ones, so each kind has its own. */
struct chances {
    struct chance matches[SOURCES][LENGTHS][LOOKUP_VOTES];
    struct chance confidences[CONFIDENCES];
    struct chance model; /* before its confidence is known */
};

struct tenant {
    uint8_t key[32];
    struct lookup answers;
    uint64_t used; /* by draft->answers; 0: never */
};

struct proposal {
    uint32_t id;
    struct chance *chance; /* NULL: the model proposed nothing here */
};

struct stream {
    struct lookup text; /* with the chain beyond its count */
    struct lookup prediction;
    uint32_t prompt_tokens;
    uint8_t key[32];
    struct chances *chances;
    /* Since the last draft_choose: the tokens from `chosen_at` to `chosen_end` can be compared with guesses. */
    uint32_t chosen_at, chosen_end;
    struct proposal proposals[BATCH_DRAFTS_MAX + 1];
};

struct draft {
    struct stream *streams;
    uint32_t streams_max;
    struct tenant tenants[DRAFT_TENANTS_MAX];
    uint64_t answers; /* kept so far */
    struct chances chances[2];
    struct draft_cost cost;
    struct draft_model model;
    double probing_s; /* saved up */
};

/* ── chances ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static double chance_of(const struct chance *chance, double prior)
{
    return ((double)chance->hits + prior * PRIOR_GUESSES) / ((double)chance->guesses + PRIOR_GUESSES);
}

static void chance_learn(struct chance *chance, bool is_hit)
{
    const float keep = 1 - 1.0F / MEMORY_GUESSES;
    chance->hits = keep * chance->hits + (is_hit ? 1.0F : 0.0F);
    chance->guesses = keep * chance->guesses + 1;
}

static struct chance *match_chance(struct chances *chances, enum source source, struct lookup_match match)
{
    static const uint32_t ends[LENGTHS] = {1, 2, 3, 5, 7, 11, 19, LOOKUP_LENGTH_MAX - 1, LOOKUP_LENGTH_MAX};
    size_t length = 0;
    while (match.length > ends[length])
        length++;
    return &chances->matches[source][length][match.vote];
}

static double match_prior(struct lookup_match match)
{
    return (match.vote == LOOKUP_DISPUTED ? 0.6 : 1) * match.length / (match.length + 4.0);
}

/* ── streams and tenants ─────────────────────────────────────────────────────────────────────────────────────── */

struct draft *draft_new(uint32_t streams_max, const struct draft_model *model)
{
    struct draft *draft = mem_new(struct draft);
    draft->streams = mem_new_array(struct stream, streams_max);
    draft->streams_max = streams_max;
    draft->model = model != NULL ? *model : (struct draft_model){0};
    draft_cost_init(&draft->cost);
    return draft;
}

static void free_stream(struct stream *stream)
{
    lookup_free(&stream->text);
    lookup_free(&stream->prediction);
}

void draft_free(struct draft *draft)
{
    if (draft == NULL)
        return;
    for (uint32_t i = 0; i < draft->streams_max; i++)
        free_stream(&draft->streams[i]);
    for (size_t i = 0; i < DRAFT_TENANTS_MAX; i++)
        lookup_free(&draft->tenants[i].answers);
    mem_free(draft->streams);
    mem_free(draft);
}

static struct tenant *find_tenant(struct draft *draft, const uint8_t key[32])
{
    for (struct tenant *tenant = draft->tenants; tenant < draft->tenants + DRAFT_TENANTS_MAX; tenant++) {
        if (tenant->used != 0 && memcmp(tenant->key, key, sizeof(tenant->key)) == 0)
            return tenant;
    }
    return NULL;
}

/* In the place of the one whose last answer is the oldest. */
static struct tenant *add_tenant(struct draft *draft, const uint8_t key[32])
{
    struct tenant *tenant = draft->tenants;
    for (size_t i = 1; i < DRAFT_TENANTS_MAX; i++)
        tenant = draft->tenants[i].used < tenant->used ? &draft->tenants[i] : tenant;
    lookup_free(&tenant->answers);
    lookup_init(&tenant->answers, DRAFT_HISTORY_TOKENS);
    memcpy(tenant->key, key, sizeof(tenant->key));
    return tenant;
}

void draft_begin(struct draft *draft, uint32_t index, const struct batch_request *request, bool is_greedy,
                 const uint32_t *prediction, uint32_t prediction_count)
{
    struct stream *stream = &draft->streams[index];
    CHECK(index < draft->streams_max && stream->text.ids == NULL);
    *stream = (struct stream){.prompt_tokens = request->prompt_tokens, .chances = &draft->chances[is_greedy]};
    memcpy(stream->key, request->cache_key, sizeof(stream->key));
    lookup_init(&stream->text, request->prompt_tokens + request->max_tokens);
    lookup_append(&stream->text, request->ids, request->ids_count);
    if (prediction_count > 0) {
        const uint32_t anchor = MIN_OF(request->prompt_tokens, (uint32_t)ANCHOR_TOKENS);
        lookup_init(&stream->prediction, anchor + prediction_count);
        lookup_append(&stream->prediction, request->ids + request->prompt_tokens - anchor, anchor);
        lookup_append(&stream->prediction, prediction, prediction_count);
    }
}

void draft_end(struct draft *draft, uint32_t index)
{
    struct stream *stream = &draft->streams[index];
    const uint32_t from = stream->prompt_tokens - MIN_OF(stream->prompt_tokens, (uint32_t)ANCHOR_TOKENS);
    if (stream->text.count > stream->prompt_tokens + 1) {
        struct tenant *tenant = find_tenant(draft, stream->key);
        tenant = tenant != NULL ? tenant : add_tenant(draft, stream->key);
        tenant->used = ++draft->answers;
        lookup_append(&tenant->answers, stream->text.ids + from,
                      MIN_OF(stream->text.count - from, (uint32_t)DRAFT_HISTORY_TOKENS / 2));
        lookup_append(&tenant->answers, &(uint32_t){LOOKUP_BREAK}, 1);
    }
    free_stream(stream);
}

/* What each source says follows the stream's first `count` ids. */
static void find_matches(struct draft *draft, struct stream *stream, uint32_t count, struct lookup_match out[SOURCES])
{
    struct tenant *tenant = find_tenant(draft, stream->key);
    const uint32_t *context = stream->text.ids;
    out[SOURCE_PREDICTION] = lookup_find(&stream->prediction, context, count);
    out[SOURCE_OWN] = lookup_find(&stream->text, context, count);
    out[SOURCE_HISTORY] = tenant != NULL ? lookup_find(&tenant->answers, context, count) : (struct lookup_match){0};
}

static void learn(struct draft *draft, struct stream *stream, uint32_t id)
{
    const uint32_t at = stream->text.count;
    const struct proposal *proposal = &stream->proposals[at - stream->chosen_at];
    struct lookup_match matches[SOURCES];
    find_matches(draft, stream, at, matches);
    for (enum source source = 0; source < SOURCES; source++) {
        if (matches[source].length > 0)
            chance_learn(match_chance(stream->chances, source, matches[source]), matches[source].id == id);
    }
    if (proposal->chance != NULL) {
        chance_learn(proposal->chance, proposal->id == id);
        chance_learn(&stream->chances->model, proposal->id == id);
    }
    if (at + 1 < stream->chosen_end && stream->text.ids[at] != id) /* later guesses followed another token */
        stream->chosen_end = 0;
}

void draft_token(struct draft *draft, uint32_t index, uint32_t id)
{
    struct stream *stream = &draft->streams[index];
    CHECK(stream->text.count < stream->text.capacity);
    if (stream->text.count < stream->chosen_end) /* a batch that has no room for drafts spends no time on them */
        learn(draft, stream, id);
    lookup_append(&stream->text, &id, 1);
}

/* ── a step's chains ─────────────────────────────────────────────────────────────────────────────────────────── */

/* A chain that is growing, and the best guess for its next token. */
struct candidate {
    uint32_t index;
    struct stream *stream;
    struct batch_drafts *chain;
    double reach; /* the chance that all of the chain is accepted */
    uint32_t id;
    double chance;      /* that `id` follows it; 0: there is no guess */
    uint32_t predicted; /* what the client's prediction says; LOOKUP_BREAK: nothing */
    double model_time;  /* what asking the model counts as; INFINITY: it has been asked, or cannot be */
};

struct step {
    struct candidate candidates[DRAFT_STREAMS_MAX];
    uint32_t streams, drafts;
    double tokens, time; /* expected */
};

static uint32_t length_of(const struct candidate *candidate)
{
    return candidate->stream->text.count + candidate->chain->count;
}

static double model_seconds(const struct draft *draft, const struct candidate *candidate, double *token_s)
{
    return draft->model.seconds(draft->model.context, candidate->index, candidate->stream->text.ids,
                                length_of(candidate), token_s);
}

/* Catching up is charged to all the steps that will gain from it. */
static double model_time(const struct draft *draft, const struct candidate *candidate)
{
    if (draft->model.propose == NULL || draft->cost.plain_s == 0)
        return INFINITY;
    double token_s;
    const double all_s = model_seconds(draft, candidate, &token_s);
    const double steps = fmin((candidate->stream->text.capacity - length_of(candidate)) / 2.0, HORIZON_STEPS);
    return (token_s + (all_s - token_s) / steps) / draft->cost.plain_s;
}

static void guess_next(struct draft *draft, struct candidate *candidate)
{
    struct stream *stream = candidate->stream;
    struct lookup_match matches[SOURCES];
    candidate->chance = 0;
    candidate->model_time = INFINITY;
    stream->proposals[candidate->chain->count].chance = NULL;
    stream->chosen_end = length_of(candidate) + 1;
    if (candidate->chain->count == BATCH_DRAFTS_MAX || length_of(candidate) + 1 >= stream->text.capacity)
        return;
    find_matches(draft, stream, length_of(candidate), matches);
    for (enum source source = 0; source < SOURCES; source++) {
        const struct lookup_match match = matches[source];
        const double chance =
            match.length > 0 ? chance_of(match_chance(stream->chances, source, match), match_prior(match)) : 0;
        if (chance > candidate->chance) {
            candidate->chance = chance;
            candidate->id = match.id;
        }
    }
    candidate->predicted = matches[SOURCE_PREDICTION].length > 0 ? matches[SOURCE_PREDICTION].id : LOOKUP_BREAK;
    candidate->model_time = model_time(draft, candidate);
}

static void ask_model(struct draft *draft, struct candidate *candidate)
{
    struct stream *stream = candidate->stream;
    struct proposal *proposal = &stream->proposals[candidate->chain->count];
    float probability;
    candidate->model_time = INFINITY;
    if (!draft->model.propose(draft->model.context, candidate->index, stream->text.ids, length_of(candidate),
                              &proposal->id, &probability))
        return;
    const double confidence = fmin(fmax(probability, 0), 0.99);
    proposal->chance = &stream->chances->confidences[(size_t)(confidence * CONFIDENCES)];
    const double chance = chance_of(proposal->chance, confidence);
    if (chance > candidate->chance) {
        candidate->chance = chance;
        candidate->id = proposal->id;
    }
}

static void extend(struct draft *draft, struct step *step, struct candidate *candidate)
{
    struct batch_drafts *chain = candidate->chain;
    candidate->stream->text.ids[length_of(candidate)] = candidate->id;
    chain->predicted |= (candidate->id == candidate->predicted ? 1U : 0U) << chain->count;
    chain->ids[chain->count++] = candidate->id;
    candidate->reach *= candidate->chance;
    step->tokens += candidate->reach;
    step->time += draft_cost_next(&draft->cost, step->streams, step->drafts++);
    guess_next(draft, candidate);
}

/* Takes the action that gains the most tokens over what its time would yield otherwise. False: none gains any. */
static bool improve(struct draft *draft, struct step *step)
{
    const double rate = step->tokens / step->time, verify = draft_cost_next(&draft->cost, step->streams, step->drafts);
    struct candidate *best = NULL;
    double best_gain = 0;
    bool asks = false;
    for (struct candidate *it = step->candidates; it < step->candidates + step->streams; it++) {
        const double drafted = it->reach * it->chance - rate * verify;
        const double asked = it->reach * chance_of(&it->stream->chances->model, 0.7) - rate * (verify + it->model_time);
        if (fmax(drafted, asked) > best_gain) {
            best = it;
            best_gain = fmax(drafted, asked);
            asks = asked > drafted;
        }
    }
    if (best != NULL && asks) {
        step->time += best->model_time;
        ask_model(draft, best);
    } else if (best != NULL) {
        extend(draft, step, best);
    }
    return best != NULL;
}

/* A model that is never asked could never show that it pays. */
static void probe_model(struct draft *draft, struct candidate *candidate)
{
    double token_s;
    const double before_s = model_seconds(draft, candidate, &token_s);
    if (draft->probing_s < before_s) {
        draft->probing_s += PROBING_SHARE * draft->cost.plain_s;
        return;
    }
    ask_model(draft, candidate);
    const double left_s =
        candidate->stream->proposals[0].chance == NULL ? model_seconds(draft, candidate, &token_s) : 0;
    draft->probing_s -= before_s - fmin(left_s, before_s);
}

void draft_choose(struct draft *draft, const uint32_t *streams, uint32_t count, uint32_t room,
                  struct batch_drafts *chains)
{
    CHECK(count >= 1 && count <= DRAFT_STREAMS_MAX);
    struct step step = {.streams = count, .tokens = count, .time = 1};
    for (uint32_t i = 0; i < count; i++) {
        struct stream *stream = &draft->streams[streams[i]];
        chains[i] = (struct batch_drafts){0};
        stream->chosen_at = stream->text.count;
        step.candidates[i] = (struct candidate){.index = streams[i], .stream = stream, .chain = &chains[i], .reach = 1};
        guess_next(draft, &step.candidates[i]);
    }
    while (step.drafts < room && improve(draft, &step))
        continue;
    if (step.time == 1 && isfinite(step.candidates[0].model_time))
        probe_model(draft, &step.candidates[0]);
}

void draft_observe(struct draft *draft, uint32_t streams, uint32_t drafts, double seconds)
{
    draft_cost_observe(&draft->cost, streams, drafts, seconds);
}
