/* student_pass: one example, forward and backward. The order of a layer is that of worker/engine/compute/decoder/layer.h.
 *
 * Each operation stands beside its derivative. `d_x` is the loss's gradient with respect to x. What is cheap to compute
 * again (norms, the gated product, attention's probabilities) is not kept for the backward pass. */
#include <math.h>

#include "base/check.h"
#include "base/mem.h"
#include "optimise/rounding.h"
#include "optimise/student.h"

enum { LOGITS_ROWS = 96 /* tokens whose logits are in memory at once */ };

/* What a layer keeps for its backward pass. Every matrix here and below has a row for each token. */
struct kept {
    struct matrix input, middle; /* the residual stream before attention, and before the feed-forward */
    struct matrix raw_q, raw_k;  /* before the norms of the heads; without those, they are q and k */
    struct matrix q, k, v;       /* as attention reads them */
    struct matrix attended, gate, up;
    struct matrix low[ROLE_PLAIN_COUNT]; /* LORA_SCALE · x · aᵀ */
};

struct student_pass {
    const struct student *student;
    struct matrix_scratch scratch;
    float *parameters, *gradient;
    float *slab; /* which all matrices are carved from */
    size_t carved;
    struct kept *layers;
    struct matrix stream, normed, gated, weights /* attention's */, logits;
    struct matrix d_stream, d_normed, d_gated, d_weights, d_attended, d_q, d_k, d_v, d_up, d_low;
};

/* ---- memory ---- */

static struct matrix carve(struct student_pass *pass, size_t rows, size_t columns)
{
    float *data = pass->slab != NULL ? pass->slab + pass->carved : NULL;
    pass->carved += rows * columns;
    return matrix_of(data, rows, columns);
}

/* Without a slab, it only counts. */
static void lay_out(struct student_pass *pass, const struct lora *lora, size_t tokens)
{
    const struct model_desc *desc = lora->desc;
    const size_t q_width = desc->q_heads * desc->head_dim, kv_width = desc->kv_heads * desc->head_dim;
    pass->carved = 0;
    for (size_t layer = 0; layer < desc->layers; layer++) {
        const bool has_norms = desc->layer[layer].tensor[ROLE_Q_NORM].data != NULL;
        struct kept kept = {0};
        kept.input = carve(pass, tokens, desc->hidden);
        kept.middle = carve(pass, tokens, desc->hidden);
        kept.q = carve(pass, tokens, q_width);
        kept.k = carve(pass, tokens, kv_width);
        kept.v = carve(pass, tokens, kv_width);
        kept.raw_q = has_norms ? carve(pass, tokens, q_width) : kept.q;
        kept.raw_k = has_norms ? carve(pass, tokens, kv_width) : kept.k;
        kept.attended = carve(pass, tokens, q_width);
        kept.gate = carve(pass, tokens, desc->ffn);
        kept.up = carve(pass, tokens, desc->ffn);
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            kept.low[role] = carve(pass, tokens, lora_adapts(role) ? lora->rank : 0);
        }
        if (pass->layers != NULL) {
            pass->layers[layer] = kept;
        }
    }
    const struct {
        struct matrix *matrix;
        size_t columns;
    } others[] = {{&pass->stream, desc->hidden},   {&pass->d_stream, desc->hidden}, {&pass->normed, desc->hidden},
                  {&pass->d_normed, desc->hidden}, {&pass->gated, desc->ffn},       {&pass->d_gated, desc->ffn},
                  {&pass->weights, tokens},        {&pass->d_weights, tokens},      {&pass->d_attended, q_width},
                  {&pass->d_q, q_width},           {&pass->d_k, kv_width},          {&pass->d_v, kv_width},
                  {&pass->d_up, desc->ffn},        {&pass->d_low, lora->rank}};
    for (size_t i = 0; i < COUNT_OF(others); i++) {
        *others[i].matrix = carve(pass, tokens, others[i].columns);
    }
    pass->logits = carve(pass, MIN_OF(tokens, (size_t)LOGITS_ROWS), desc->vocab_size);
}

uint64_t student_pass_bytes(const struct lora *lora, size_t tokens_max)
{
    struct student_pass counter = {0};
    lay_out(&counter, lora, tokens_max);
    return counter.carved * sizeof(float);
}

struct student_pass *student_pass_new(const struct student *student)
{
    struct student_pass *pass = mem_new(struct student_pass);
    pass->student = student;
    pass->scratch.backend = student->backend;
    pass->slab = mem_alloc(student_pass_bytes(&student->lora, student->tokens_max));
    pass->layers = mem_new_array(struct kept, student->desc->layers);
    return pass;
}

void student_pass_free(struct student_pass *pass)
{
    if (pass != NULL) {
        matrix_scratch_free(&pass->scratch);
        mem_free(pass->slab);
        mem_free(pass->layers);
        mem_free(pass);
    }
}

/* ---- whole matrices whose rows follow each other ---- */

static size_t count_of(struct matrix x)
{
    return x.rows * x.columns;
}

static void clear(struct matrix x)
{
    memset(x.data, 0, count_of(x) * sizeof(float));
}

static void copy(struct matrix to, struct matrix from)
{
    memcpy(to.data, from.data, count_of(from) * sizeof(float));
}

static void scale(float *values, size_t count, float factor)
{
    for (size_t i = 0; i < count; i++) {
        values[i] *= factor;
    }
}

static struct matrix rows_of(struct matrix x, size_t first, size_t count)
{
    return matrix_of(matrix_row(x, first), count, x.columns);
}

/* A row for each head of each token. */
static struct matrix by_heads(struct matrix x, size_t head_dim)
{
    return matrix_of(x.data, count_of(x) / head_dim, head_dim);
}

/* ---- RMS norm ---- */

static void norm(const struct student *student, struct matrix x, const float *weight, struct matrix y)
{
    for (size_t row = 0; row < x.rows; row++) {
        student->backend->norm(matrix_row(x, row), weight, student->desc->rms_epsilon, x.columns, matrix_row(y, row));
    }
}

/* With r = 1 / √(mean(x²) + ε) and g = d_y · weight: d_x = r · (g − x · r² · mean(g · x)). d_x may be d_y. */
static void norm_back(const struct student *student, struct matrix x, const float *weight, struct matrix d_y,
                      struct matrix d_x, enum matrix_mode mode)
{
    const float n = (float)x.columns;
    for (size_t row = 0; row < x.rows; row++) {
        const float *in = matrix_row(x, row), *d_out = matrix_row(d_y, row);
        float *d_in = matrix_row(d_x, row), squares = 0, along = 0;
        for (size_t i = 0; i < x.columns; i++) {
            squares += in[i] * in[i];
            along += d_out[i] * weight[i] * in[i];
        }
        const float r = 1 / sqrtf(squares / n + student->desc->rms_epsilon), share = r * r * along / n;
        for (size_t i = 0; i < x.columns; i++) {
            d_in[i] = (mode == MATRIX_ADD ? d_in[i] : 0) + r * (d_out[i] * weight[i] - in[i] * share);
        }
    }
}

/* ---- a frozen matrix with its LoRA ---- */

static void linear(struct student_pass *pass, size_t layer, enum model_role role, struct matrix x, struct matrix y,
                   enum matrix_mode mode)
{
    const struct lora_pair pair = lora_pair(&pass->student->lora, pass->parameters, layer, role);
    const struct matrix low = pass->layers[layer].low[role];
    matrix_multiply_packed(&pass->scratch, y, mode, x, &pass->student->layers[layer].matrix[role].forward);
    matrix_multiply(&pass->scratch, low, MATRIX_SET, x, matrix_transposed(pair.a));
    scale(low.data, count_of(low), LORA_SCALE);
    matrix_multiply(&pass->scratch, y, MATRIX_ADD, low, pair.b);
}

static void linear_back(struct student_pass *pass, size_t layer, enum model_role role, struct matrix x,
                        struct matrix d_y, struct matrix d_x, enum matrix_mode mode)
{
    const struct lora_pair pair = lora_pair(&pass->student->lora, pass->parameters, layer, role);
    const struct lora_pair d_pair = lora_pair(&pass->student->lora, pass->gradient, layer, role);
    struct matrix_scratch *scratch = &pass->scratch;
    matrix_multiply(scratch, d_pair.b, MATRIX_SET, matrix_transposed(pass->layers[layer].low[role]), d_y);
    matrix_multiply(scratch, pass->d_low, MATRIX_SET, d_y, matrix_transposed(pair.b));
    scale(pass->d_low.data, count_of(pass->d_low), LORA_SCALE);
    matrix_multiply(scratch, d_pair.a, MATRIX_SET, matrix_transposed(pass->d_low), x);
    matrix_multiply_packed(scratch, d_x, mode, d_y, &pass->student->layers[layer].matrix[role].backward);
    matrix_multiply(scratch, d_x, MATRIX_ADD, pass->d_low, pair.a);
}

static void add_bias(struct matrix y, const float *bias)
{
    for (size_t row = 0; bias != NULL && row < y.rows; row++) {
        for (size_t i = 0; i < y.columns; i++) {
            matrix_row(y, row)[i] += bias[i];
        }
    }
}

/* ---- attention ---- */

/* Rotates and scales q and k. The derivative is the same with the opposite angles. */
static void rotate(const struct student *student, size_t layer, struct matrix q, struct matrix k, bool is_back)
{
    const struct model_desc *desc = student->desc;
    const size_t half = desc->rope_dim / 2, d = desc->head_dim;
    const float query_scale = desc->query_scale != 0 ? desc->query_scale : 1 / sqrtf((float)d);
    for (size_t token = 0; token < q.rows; token++) {
        const float *cosines = student->angles[desc->layer[layer].rope] + token * 3 * half;
        const float *sines = cosines + (is_back ? 2 * half : half);
        for (size_t at = 0; at < q.columns; at += d) {
            student->backend->rope(matrix_row(q, token) + at, cosines, sines, half, d, query_scale);
        }
        for (size_t at = 0; at < k.columns; at += d) {
            student->backend->rope(matrix_row(k, token) + at, cosines, sines, half, d, 1);
        }
    }
}

static struct matrix q_head(const struct model_desc *desc, struct matrix x, size_t head)
{
    return matrix_columns(x, head * desc->head_dim, desc->head_dim);
}

/* The key-value head that a query head reads. */
static struct matrix kv_head(const struct model_desc *desc, struct matrix x, size_t head)
{
    return q_head(desc, x, head / (desc->q_heads / desc->kv_heads));
}

/* Sets pass->weights: how much each token attends to each other one. */
static void weigh(struct student_pass *pass, size_t layer, size_t head)
{
    const struct model_desc *desc = pass->student->desc;
    const struct backend *backend = pass->student->backend;
    const struct kept *kept = &pass->layers[layer];
    const size_t tokens = pass->weights.rows, window = desc->layer[layer].window;
    matrix_multiply(&pass->scratch, pass->weights, MATRIX_SET, q_head(desc, kept->q, head),
                    matrix_transposed(kv_head(desc, kept->k, head)));
    for (size_t token = 0; token < tokens; token++) {
        const size_t count = window != 0 ? MIN_OF(window, token + 1) : token + 1, first = token + 1 - count;
        float *row = matrix_row(pass->weights, token), *seen = row + first;
        const double total = backend->softmax_weights(seen, count, seen[backend->argmax(seen, count)], 1, seen);
        scale(seen, count, (float)(1 / total));
        memset(row, 0, first * sizeof(float));
        memset(row + token + 1, 0, (tokens - token - 1) * sizeof(float));
    }
}

static void attend(struct student_pass *pass, size_t layer)
{
    const struct model_desc *desc = pass->student->desc;
    const struct kept *kept = &pass->layers[layer];
    for (size_t head = 0; head < desc->q_heads; head++) {
        weigh(pass, layer, head);
        matrix_multiply(&pass->scratch, q_head(desc, kept->attended, head), MATRIX_SET, pass->weights,
                        kv_head(desc, kept->v, head));
    }
}

/* From d_attended to d_q, d_k and d_v. */
static void attend_back(struct student_pass *pass, size_t layer)
{
    const struct model_desc *desc = pass->student->desc;
    const struct kept *kept = &pass->layers[layer];
    struct matrix_scratch *scratch = &pass->scratch;
    clear(pass->d_k);
    clear(pass->d_v);
    for (size_t head = 0; head < desc->q_heads; head++) {
        const struct matrix d_out = q_head(desc, pass->d_attended, head);
        weigh(pass, layer, head);
        matrix_multiply(scratch, kv_head(desc, pass->d_v, head), MATRIX_ADD, matrix_transposed(pass->weights), d_out);
        matrix_multiply(scratch, pass->d_weights, MATRIX_SET, d_out, matrix_transposed(kv_head(desc, kept->v, head)));
        for (size_t token = 0; token < d_out.rows; token++) { /* through the softmax, in place */
            const float *weights = matrix_row(pass->weights, token);
            float *d = matrix_row(pass->d_weights, token), mean = 0;
            for (size_t i = 0; i <= token; i++) {
                mean += weights[i] * d[i];
            }
            for (size_t i = 0; i < d_out.rows; i++) {
                d[i] = weights[i] * (d[i] - mean);
            }
        }
        matrix_multiply(scratch, q_head(desc, pass->d_q, head), MATRIX_SET, pass->d_weights,
                        kv_head(desc, kept->k, head));
        matrix_multiply(scratch, kv_head(desc, pass->d_k, head), MATRIX_ADD, matrix_transposed(pass->d_weights),
                        q_head(desc, kept->q, head));
    }
}

static void attention(struct student_pass *pass, size_t layer)
{
    const struct student *student = pass->student;
    const struct kept *kept = &pass->layers[layer];
    float *const *vector = student->layers[layer].vector;
    const size_t d = student->desc->head_dim;
    copy(kept->input, pass->stream);
    norm(student, kept->input, vector[ROLE_ATTN_NORM], pass->normed);
    linear(pass, layer, ROLE_Q, pass->normed, kept->raw_q, MATRIX_SET);
    linear(pass, layer, ROLE_K, pass->normed, kept->raw_k, MATRIX_SET);
    linear(pass, layer, ROLE_V, pass->normed, kept->v, MATRIX_SET);
    add_bias(kept->raw_q, vector[ROLE_Q_BIAS]);
    add_bias(kept->raw_k, vector[ROLE_K_BIAS]);
    add_bias(kept->v, vector[ROLE_V_BIAS]);
    if (vector[ROLE_Q_NORM] != NULL) {
        norm(student, by_heads(kept->raw_q, d), vector[ROLE_Q_NORM], by_heads(kept->q, d));
        norm(student, by_heads(kept->raw_k, d), vector[ROLE_K_NORM], by_heads(kept->k, d));
    }
    rotate(student, layer, kept->q, kept->k, false);
    attend(pass, layer);
    linear(pass, layer, ROLE_O, kept->attended, pass->stream, MATRIX_ADD);
    add_bias(pass->stream, vector[ROLE_O_BIAS]);
}

static void attention_back(struct student_pass *pass, size_t layer)
{
    const struct student *student = pass->student;
    const struct kept *kept = &pass->layers[layer];
    float *const *vector = student->layers[layer].vector;
    const size_t d = student->desc->head_dim;
    linear_back(pass, layer, ROLE_O, kept->attended, pass->d_stream, pass->d_attended, MATRIX_SET);
    attend_back(pass, layer);
    rotate(student, layer, pass->d_q, pass->d_k, true);
    if (vector[ROLE_Q_NORM] != NULL) {
        const struct matrix d_q = by_heads(pass->d_q, d), d_k = by_heads(pass->d_k, d);
        norm_back(student, by_heads(kept->raw_q, d), vector[ROLE_Q_NORM], d_q, d_q, MATRIX_SET);
        norm_back(student, by_heads(kept->raw_k, d), vector[ROLE_K_NORM], d_k, d_k, MATRIX_SET);
    }
    norm(student, kept->input, vector[ROLE_ATTN_NORM], pass->normed);
    linear_back(pass, layer, ROLE_Q, pass->normed, pass->d_q, pass->d_normed, MATRIX_SET);
    linear_back(pass, layer, ROLE_K, pass->normed, pass->d_k, pass->d_normed, MATRIX_ADD);
    linear_back(pass, layer, ROLE_V, pass->normed, pass->d_v, pass->d_normed, MATRIX_ADD);
    norm_back(student, kept->input, vector[ROLE_ATTN_NORM], pass->d_normed, pass->d_stream, MATRIX_ADD);
}

/* ---- the feed-forward ---- */

static void gate(struct student_pass *pass, const struct kept *kept)
{
    copy(pass->gated, kept->gate);
    pass->student->backend->swiglu(pass->gated.data, kept->up.data, count_of(pass->gated));
}

/* Sets d_up, and turns d_gated into d_gate. With s = 1 / (1 + exp(−g)): silu(g) = g · s, and its slope is
 * s · (1 + g · (1 − s)). */
static void gate_back(struct student_pass *pass, const struct kept *kept)
{
    const size_t count = count_of(kept->gate);
    const float *restrict g = kept->gate.data, *restrict up = kept->up.data;
    float *restrict d_gate = pass->d_gated.data, *restrict d_up = pass->d_up.data;
    for (size_t i = 0; i < count; i++) {
        d_up[i] = g[i] > -80 ? -g[i] : 80; /* within the range of the kernel's exp */
    }
    (void)pass->student->backend->softmax_weights(d_up, count, 0, 1, d_up);
    for (size_t i = 0; i < count; i++) {
        const float s = 1 / (1 + d_up[i]);
        d_up[i] = d_gate[i] * g[i] * s;
        d_gate[i] *= up[i] * s * (1 + g[i] * (1 - s));
    }
}

static void feed_forward(struct student_pass *pass, size_t layer)
{
    const struct kept *kept = &pass->layers[layer];
    copy(kept->middle, pass->stream);
    norm(pass->student, kept->middle, pass->student->layers[layer].vector[ROLE_FFN_NORM], pass->normed);
    linear(pass, layer, ROLE_GATE, pass->normed, kept->gate, MATRIX_SET);
    linear(pass, layer, ROLE_UP, pass->normed, kept->up, MATRIX_SET);
    gate(pass, kept);
    linear(pass, layer, ROLE_DOWN, pass->gated, pass->stream, MATRIX_ADD);
}

static void feed_forward_back(struct student_pass *pass, size_t layer)
{
    const struct kept *kept = &pass->layers[layer];
    const float *weight = pass->student->layers[layer].vector[ROLE_FFN_NORM];
    gate(pass, kept);
    linear_back(pass, layer, ROLE_DOWN, pass->gated, pass->d_stream, pass->d_gated, MATRIX_SET);
    gate_back(pass, kept);
    norm(pass->student, kept->middle, weight, pass->normed);
    linear_back(pass, layer, ROLE_GATE, pass->normed, pass->d_gated, pass->d_normed, MATRIX_SET);
    linear_back(pass, layer, ROLE_UP, pass->normed, pass->d_up, pass->d_normed, MATRIX_ADD);
    norm_back(pass->student, kept->middle, weight, pass->d_normed, pass->d_stream, MATRIX_ADD);
}

/* ---- the loss ---- */

/* Scores one token's logits, and replaces them by their gradient. With the teacher's p and the student's q, that is
 * q − p for a token of the top, and q · (1 − p_rest / q_rest) for any other. */
static void score_token(const struct student *student, const struct example_token *token, float *logits,
                        struct student_score *score)
{
    const size_t vocab = student->desc->vocab_size, best = student->backend->argmax(logits, vocab);
    const float max = logits[best];
    float top_logits[EXAMPLE_TOP], top_weights[EXAMPLE_TOP];
    for (size_t i = 0; i < EXAMPLE_TOP; i++) {
        top_logits[i] = token->top[i] < vocab ? logits[token->top[i]] - max : 0;
    }
    const double total = student->backend->softmax_weights(logits, vocab, max, 1, logits);
    double p_rest = 1, q_rest = 1e-30;
    for (size_t i = 0; i < EXAMPLE_TOP; i++) {
        const double p = token->probabilities[i];
        if (token->top[i] < vocab) {
            score->kl += p > 0 ? p * (log(p) - top_logits[i] + log(total)) : 0;
            p_rest -= p;
            top_weights[i] = logits[token->top[i]];
            logits[token->top[i]] = 0;
        }
    }
    for (size_t id = 0; id < vocab; id++) { /* a subtraction from the total would lose a small rest */
        q_rest += logits[id];
    }
    q_rest /= total;
    p_rest = MAX_OF(p_rest, 0.0);
    score->kl += p_rest > 0 ? p_rest * log(p_rest / q_rest) : 0;
    score->agreed += best == token->top[0];
    score->tokens++;
    scale(logits, vocab, (float)((1 - p_rest / q_rest) / total));
    for (size_t i = 0; i < EXAMPLE_TOP; i++) {
        if (token->top[i] < vocab) {
            logits[token->top[i]] = (float)(top_weights[i] / total) - token->probabilities[i];
        }
    }
}

/* From the stream to the score and, if a gradient is wanted, back to d_stream. */
static struct student_score score_answer(struct student_pass *pass, const struct example *example)
{
    const struct student *student = pass->student;
    struct student_score score = {0};
    clear(pass->d_stream);
    for (size_t done = 0; done < example->answer_count; done += LOGITS_ROWS) {
        const size_t count = MIN_OF(example->answer_count - done, (size_t)LOGITS_ROWS);
        const size_t first = example->prompt_count - 1 + done; /* each position predicts the next token */
        const struct matrix stream = rows_of(pass->stream, first, count), normed = rows_of(pass->normed, 0, count);
        const struct matrix logits = rows_of(pass->logits, 0, count), d_normed = rows_of(pass->d_normed, 0, count);
        norm(student, stream, student->output_norm, normed);
        matrix_multiply_packed(&pass->scratch, logits, MATRIX_SET, normed, &student->output.forward);
        for (size_t i = 0; i < count; i++) {
            score_token(student, &example->answer[done + i], matrix_row(logits, i), &score);
        }
        if (pass->gradient != NULL) {
            matrix_multiply_packed(&pass->scratch, d_normed, MATRIX_SET, logits, &student->output.backward);
            norm_back(student, stream, student->output_norm, d_normed, rows_of(pass->d_stream, first, count),
                      MATRIX_SET);
        }
    }
    return score;
}

struct student_score student_pass_run(struct student_pass *pass, const struct example *example, float *parameters,
                                      float *gradient)
{
    const struct model_desc *desc = pass->student->desc;
    const size_t tokens = example_inputs(example);
    CHECK(example->prompt_count > 0 && example->answer_count > 0 && tokens <= pass->student->tokens_max);
    pass->parameters = parameters;
    pass->gradient = gradient;
    lay_out(pass, &pass->student->lora, tokens);
    clear(pass->stream);
    for (size_t i = 0; i < tokens; i++) {
        const uint32_t id =
            i < example->prompt_count ? example->prompt[i] : example->answer[i - example->prompt_count].id;
        if (id < desc->vocab_size) {
            rounding_read_row(&desc->embedding, id, matrix_row(pass->stream, i));
        }
    }
    for (size_t layer = 0; layer < desc->layers; layer++) {
        attention(pass, layer);
        feed_forward(pass, layer);
    }
    const struct student_score score = score_answer(pass, example);
    for (size_t layer = desc->layers; gradient != NULL && layer > 0; layer--) {
        feed_forward_back(pass, layer - 1);
        attention_back(pass, layer - 1);
    }
    return score;
}
