/* shape: see shape.h. */
#include "model/shape.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "model/family.h"
#include "model/owner.h"

enum { EXPERTS_MAX = 2048, PREDICTORS_MAX = 16 };

enum kind { SIZE, REAL, DIVISOR /* the field multiplies, the key divides */, FLAG };

#define AT(field)    offsetof(struct model_desc, field)
#define DRAFT(field) offsetof(struct desc_draft, field)

static const struct key {
    unsigned trait; /* read in families that have it */
    enum kind kind;
    size_t offset;
    const char *gguf, *hf[3]; /* NULL: the format says it otherwise */
} keys[] = {
    {FAMILY_SCALES, REAL, AT(embedding_scale), "embedding_scale", {"embedding_multiplier"}},
    {FAMILY_SCALES, REAL, AT(residual_scale), "residual_scale", {"residual_multiplier"}},
    {FAMILY_SCALES, DIVISOR, AT(logit_scale), "logit_scale", {"logits_scaling"}},
    {FAMILY_SCALES, REAL, AT(query_scale), NULL, {"attention_multiplier"}},
    {FAMILY_QUERY_GROWTH, REAL, AT(query_growth), "attention.temperature_scale", {NULL}},
    {FAMILY_EXPERTS, SIZE, AT(experts.count), "expert_count", {"num_local_experts", "num_experts", "n_routed_experts"}},
    {FAMILY_EXPERTS, SIZE, AT(experts.used), "expert_used_count", {"num_experts_per_tok", "top_k_experts"}},
    {FAMILY_EXPERTS,
     SIZE,
     AT(experts.ffn),
     "expert_feed_forward_length",
     {"moe_intermediate_size", "expert_intermediate_size"}},
    {FAMILY_EXPERTS, FLAG, AT(experts.normalised), "expert_weights_norm", {"norm_topk_prob"}},
    {FAMILY_WEIGHTED_SHARED,
     SIZE,
     DRAFT(shared_ffn),
     "expert_shared_feed_forward_length",
     {"shared_expert_intermediate_size"}},
    {FAMILY_CLAMPED_EXPERTS, REAL, AT(act_limit), NULL, {"swiglu_limit"}},
    {FAMILY_CLAMPED_EXPERTS, REAL, AT(act_alpha), NULL, {"swiglu_alpha"}},
    {FAMILY_RECURRENT, SIZE, AT(recurrent.key_heads), "ssm.group_count", {"linear_num_key_heads"}},
    {FAMILY_RECURRENT, SIZE, AT(recurrent.value_heads), "ssm.time_step_rank", {"linear_num_value_heads"}},
    {FAMILY_RECURRENT, SIZE, AT(recurrent.key_dim), "ssm.state_size", {"linear_key_head_dim"}},
    {FAMILY_RECURRENT, SIZE, AT(recurrent.value_dim), "ssm.inner_size" /* of all heads */, {"linear_value_head_dim"}},
    {FAMILY_RECURRENT, SIZE, AT(recurrent.taps), "ssm.conv_kernel", {"linear_conv_kernel_dim"}},
    {FAMILY_PREDICTS, SIZE, AT(predictors), "nextn_predict_layers", {NULL}},
    {FAMILY_LATENT, SIZE, AT(predictors), "nextn_predict_layers", {"num_nextn_predict_layers", "num_mtp_layers"}},
    {FAMILY_LATENT, SIZE, AT(latent.rank), "attention.kv_lora_rank", {"kv_lora_rank"}},
    {FAMILY_LATENT, SIZE, AT(latent.q_rank), "attention.q_lora_rank", {"q_lora_rank"}},
    {FAMILY_LATENT, SIZE, AT(latent.key_dim), NULL, {"qk_nope_head_dim"}},
    {FAMILY_LATENT, SIZE, AT(rope_dim), NULL, {"qk_rope_head_dim"}},
    {FAMILY_LATENT, SIZE, AT(head_dim), "attention.key_length_mla", {NULL}},
    {FAMILY_LATENT, SIZE, AT(latent.value_dim), "attention.value_length", {"v_head_dim"}},
    {FAMILY_LATENT, SIZE, AT(latent.value_dim), "attention.value_length_mla", {NULL}}, /* newer files; it wins */
    {FAMILY_LATENT, SIZE, DRAFT(shared_ffn), "expert_shared_count" /* in experts' widths */, {"n_shared_experts"}},
    {FAMILY_LATENT, REAL, AT(experts.scale), "expert_weights_scale", {"routed_scaling_factor"}},
    {FAMILY_LATENT, SIZE, AT(experts.groups), "expert_group_count", {"n_group"}},
    {FAMILY_LATENT, SIZE, AT(experts.groups_used), "expert_group_used_count", {"topk_group"}},
    {FAMILY_VARIED_LAYERS, SIZE, AT(ple_dim), "embedding_length_per_layer_input", {"hidden_size_per_layer_input"}},
    {FAMILY_VARIED_LAYERS, FLAG, DRAFT(keys_are_values), NULL, {"attention_k_eq_v"}},
};

/* ---- reading and writing ---- */

/* `number` is NAN where the value is of another kind. */
static enum status set(const struct key *key, const char *name, double number, struct model_desc *desc,
                       struct error *error)
{
    char *field = (char *)desc + key->offset;
    const bool is_real = key->kind == REAL || key->kind == DIVISOR;
    if (is_real ? !(number >= 1e-9 && number <= 1e9) && (number != 0 || key->kind == DIVISOR)
                : !(number >= 0 && number <= 1e9 && number == floor(number)))
        return error_set(error, STATUS_INVALID, "%s is not %s", name,
                         is_real             ? "a positive number"
                         : key->kind == FLAG ? "true or false"
                                             : "a valid size");
    if (is_real)
        memcpy(field, &(float){(float)(key->kind == DIVISOR ? 1 / number : number)}, sizeof(float));
    else if (key->kind == SIZE)
        memcpy(field, &(size_t){(size_t)number}, sizeof(size_t));
    else
        memcpy(field, &(bool){number != 0}, sizeof(bool));
    return STATUS_OK;
}

static void set_defaults(struct model_desc *desc)
{
    const struct family *family = desc->family;
    if (family_has(family, FAMILY_UNSCALED))
        desc->query_scale = 1;
    if (family_has(family, FAMILY_SCALES))
        desc->logit_scale = 1;
    if (family_has(family, FAMILY_CLAMPED_EXPERTS)) {
        desc->act = MODEL_ACT_CLAMPED;
        desc->act_limit = 7;
        desc->act_alpha = 1.702F;
    }
    desc->values_normed = family_has(family, FAMILY_VARIED_LAYERS);
}

enum status shape_of_folder(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct json *scoring = json_get(config, "scoring_func");
    enum status status = STATUS_OK;
    set_defaults(desc);
    desc->experts = desc->family->experts;
    desc_draft(desc)->shared_ffn = desc->predictors = family_has(desc->family, FAMILY_LATENT); /* one of each */
    for (const struct key *key = keys; key < keys + COUNT_OF(keys); key++) {
        for (size_t i = 0; i < COUNT_OF(key->hf) && key->hf[i] != NULL && status == STATUS_OK; i++) {
            const struct json *value = family_has(desc->family, key->trait) ? json_get(config, key->hf[i]) : NULL;
            const enum json_kind kind = json_kind(value);
            if (kind != JSON_NULL)
                status = set(key, key->hf[i],
                             key->kind != FLAG    ? json_number(value, NAN)
                             : kind == JSON_TRUE  ? 1
                             : kind == JSON_FALSE ? 0
                                                  : NAN,
                             desc, error);
        }
    }
    if (status != STATUS_OK || !family_has(desc->family, FAMILY_LATENT))
        return status;
    if (json_kind(scoring) != JSON_NULL && !json_is_string(scoring, "sigmoid"))
        return error_set(error, STATUS_UNSUPPORTED, "scoring_func is not sigmoid");
    desc->head_dim = desc->latent.key_dim + desc->rope_dim;
    desc->rope_layout = json_bool(json_get(config, "rope_interleave"), true) ? MODEL_ROPE_PAIRS : MODEL_ROPE_HALVES;
    return STATUS_OK;
}

static double number_of(const struct gguf_value *value)
{
    uint64_t whole;
    double real;
    if (value->type == GGUF_BOOL)
        return gguf_bool(value, false);
    return gguf_unsigned(value, &whole) ? (double)whole : gguf_real(value, &real) ? real : NAN;
}

/* Some converters leave the scoring function out. Only scores by a sigmoid have a bias for choosing. */
static enum status read_scoring(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    enum { UNSAID, SOFTMAX, SIGMOID };
    char name[128];
    uint64_t function = UNSAID;
    snprintf(name, sizeof name, "%s.expert_gating_func", desc->architecture);
    if ((gguf_get(gguf, name) != NULL && !gguf_unsigned(gguf_get(gguf, name), &function)) || function > SIGMOID)
        return error_set(error, STATUS_UNSUPPORTED, "metadata %s is neither softmax nor sigmoid", name);
    snprintf(name, sizeof name, "blk.%zu.exp_probs_b.bias", desc->layers - 1);
    desc->experts.sigmoid = function == SIGMOID || (function == UNSAID && tensors_find(&gguf->tensors, name) != NULL);
    return STATUS_OK;
}

enum status shape_of_gguf(const struct gguf *gguf, struct model_desc *desc, struct error *error)
{
    const struct family *family = desc->family;
    enum status status = STATUS_OK;
    set_defaults(desc);
    desc->experts.normalised = !family_has(family, FAMILY_LATENT); /* only those files say it */
    for (const struct key *key = keys; key < keys + COUNT_OF(keys) && status == STATUS_OK; key++) {
        char name[128];
        if (key->gguf == NULL || !family_has(family, key->trait))
            continue;
        snprintf(name, sizeof name, "%s.%s", desc->architecture, key->gguf);
        if (gguf_get(gguf, name) != NULL)
            status = set(key, name, number_of(gguf_get(gguf, name)), desc, error);
    }
    desc->layers -= MIN_OF(desc->predictors, desc->layers); /* block_count includes them */
    if (family_has(family, FAMILY_RECURRENT)) {
        desc->recurrent.value_dim /= MAX_OF(desc->recurrent.value_heads, (size_t)1);
        desc->recurrent.tiled = true;
    }
    if (family_has(family, FAMILY_LATENT))
        desc->latent.key_dim = desc->head_dim - MIN_OF(desc->rope_dim, desc->head_dim);
    return status == STATUS_OK && family_has(family, FAMILY_EXPERTS) ? read_scoring(gguf, desc, error) : status;
}

bool shape_reads(const struct family *family, struct bytes key)
{
    bool reads = family_has(family, FAMILY_EXPERTS) && bytes_equal(key, BYTES_LITERAL("expert_gating_func"));
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        reads |=
            keys[i].gguf != NULL && family_has(family, keys[i].trait) && bytes_equal(key, bytes_of_text(keys[i].gguf));
    return reads;
}

void shape_to_gguf(const struct model_desc *desc, const char *architecture, struct gguf_list *values)
{
    CHECK(!(desc->family->traits & (FAMILY_RECURRENT | FAMILY_LATENT))); /* their keys aren't plain copies of fields */
    for (const struct key *key = keys; key < keys + COUNT_OF(keys); key++) {
        const void *field = (const char *)desc + key->offset;
        if (key->gguf == NULL || !family_has(desc->family, key->trait))
            continue;
        if (key->kind == SIZE)
            gguf_put_u32(values, architecture, key->gguf, *(const size_t *)field);
        else if (key->kind == FLAG)
            gguf_put_bool(values, architecture, key->gguf, *(const bool *)field);
        else if (*(const float *)field != 0)
            gguf_put_f32(values, architecture, key->gguf,
                         key->kind == DIVISOR ? 1 / (double)*(const float *)field : *(const float *)field);
    }
}

/* ---- checking ---- */

static enum status check_experts(struct model_desc *desc, struct error *error)
{
    struct model_experts *experts = &desc->experts;
    experts->ffn = experts->ffn != 0 ? experts->ffn : desc->ffn;
    desc->ffn = desc->ffn != 0 ? desc->ffn : experts->ffn;
    experts->scale = experts->scale != 0 ? experts->scale : 1;
    experts->input_scale = family_has(desc->family, FAMILY_BESIDE) ? 1 / sqrtf((float)desc->hidden) : 1;
    if (experts->groups <= 1 || experts->groups_used == experts->groups)
        experts->groups = experts->groups_used = 1;
    if (family_has(desc->family, FAMILY_LATENT))
        desc_draft(desc)->shared_ffn *= MIN_OF(experts->ffn, (size_t)MODEL_FFN_MAX + 1);
    const size_t in_group = experts->count / experts->groups;
    const struct desc_range ranges[] = {
        {"experts", experts->count, 1, EXPERTS_MAX},
        {"an expert's feed-forward size", experts->ffn, 1, MODEL_FFN_MAX},
        {"the shared expert's feed-forward size", desc_draft(desc)->shared_ffn,
         family_has(desc->family, FAMILY_WEIGHTED_SHARED), MODEL_FFN_MAX},
        {"groups of experts", experts->groups, 1, MAX_OF(experts->count / 2, (size_t)1)},
        {"groups of experts used", experts->groups_used, 1, experts->groups},
        {"experts used for a token", experts->used, 1, experts->groups_used * in_group},
    };
    const enum status status = desc_check_ranges(ranges, COUNT_OF(ranges), error);
    if (status == STATUS_OK && experts->count % experts->groups != 0)
        return error_set(error, STATUS_INVALID, "%zu experts don't divide into %zu groups", experts->count,
                         experts->groups);
    if (status == STATUS_OK && experts->groups > 1 && !experts->sigmoid)
        return error_set(error, STATUS_UNSUPPORTED, "groups of experts are only supported with scores by a sigmoid");
    return status;
}

static enum status check_recurrent(const struct model_recurrent *recurrent, struct error *error)
{
    const struct desc_range ranges[] = {
        {"key heads of recurrent layers", recurrent->key_heads, 1, MODEL_HEADS_MAX},
        {"value heads of recurrent layers", recurrent->value_heads, 1, MODEL_HEADS_MAX},
        {"key size of recurrent layers", recurrent->key_dim, 1, MODEL_HEAD_DIM_MAX},
        {"value size of recurrent layers", recurrent->value_dim, 1, MODEL_HEAD_DIM_MAX},
        {"length of the convolution", recurrent->taps, 1, 16},
    };
    const enum status status = desc_check_ranges(ranges, COUNT_OF(ranges), error);
    if (status == STATUS_OK && recurrent->value_heads % recurrent->key_heads != 0)
        return error_set(error, STATUS_INVALID, "%zu value heads of recurrent layers don't divide into %zu key heads",
                         recurrent->value_heads, recurrent->key_heads);
    return status;
}

/* YaRN lengthens the part of a head that isn't rotated, too, which is the same as scaling the scores. */
static enum status check_latent(struct model_desc *desc, struct error *error)
{
    const struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    const struct desc_range ranges[] = {
        {"latent size of keys and values", desc->latent.rank, 1, 4096},
        {"latent size of queries", desc->latent.q_rank, 0, 65536},
        {"unrotated part of the head", desc->latent.key_dim, 1, MODEL_HEAD_DIM_MAX},
        {"value size", desc->latent.value_dim, 1, MODEL_HEAD_DIM_MAX},
    };
    const bool is_scaled = rope->scaling == MODEL_ROPE_YARN && rope->factor > 1;
    const double magnitude = is_scaled ? 1 + 0.1 * rope->magnitude_scale_all * log(rope->factor) : 1;
    const enum status status = desc_check_ranges(ranges, COUNT_OF(ranges), error);
    desc->kv_heads = 1;
    if (status == STATUS_OK && desc->query_scale == 0)
        desc->query_scale = (float)fmin(magnitude * magnitude / sqrt((double)desc->head_dim), 1e9);
    return status;
}

enum status shape_check(struct model_desc *desc, struct error *error)
{
    const struct desc_range ranges[] = {
        {"prediction heads", desc->predictors, 0, PREDICTORS_MAX},
        {"size of per-layer embeddings", desc->ple_dim, 0, 4096},
    };
    enum status status = desc_check_ranges(ranges, COUNT_OF(ranges), error);
    if (desc->experts.count == 0)
        desc->experts = (struct model_experts){0};
    else if (status == STATUS_OK)
        status = check_experts(desc, error);
    if (status == STATUS_OK && family_has(desc->family, FAMILY_RECURRENT))
        status = check_recurrent(&desc->recurrent, error);
    if (status == STATUS_OK && family_has(desc->family, FAMILY_LATENT))
        status = check_latent(desc, error);
    if (status == STATUS_OK && desc->query_growth != 0) {
        desc->query_growth_tokens = desc->rope[MODEL_ROPE_GLOBAL].original_context;
        if (desc->query_growth_tokens == 0 || !(desc->query_growth > 0 && desc->query_growth <= 100))
            return error_set(error, STATUS_INVALID, "queries grow by %g for every %zu positions",
                             (double)desc->query_growth, desc->query_growth_tokens);
    }
    return status;
}

static enum status check_layer(const struct model_desc *desc, const struct model_layer *layer, struct error *error)
{
    const struct model_sizes sizes = model_layer_sizes(desc, layer);
    const size_t rotated = model_rope_dim(desc, layer->rope);
    const struct desc_range ranges[] = {
        {"key-value heads", sizes.kv_heads, 1, desc->q_heads},
        {"head size", sizes.head_dim, 2, MODEL_HEAD_DIM_MAX},
        {"rotated part of the head", rotated, 2, sizes.head_dim},
        {"feed-forward size", sizes.ffn, 1, MODEL_FFN_MAX},
    };
    const enum status status = desc_check_ranges(ranges, COUNT_OF(ranges), error);
    if (status == STATUS_OK && (desc->q_heads % sizes.kv_heads != 0 || sizes.head_dim % 2 != 0 || rotated % 2 != 0))
        return error_set(error, STATUS_INVALID,
                         "%zu attention heads on %zu key-value heads of %zu, with %zu rotated: the heads must divide, "
                         "and the sizes be even",
                         desc->q_heads, sizes.kv_heads, sizes.head_dim, rotated);
    return status;
}

static enum status share_kv(struct model_desc *desc, size_t reader, size_t writers, struct error *error)
{
    struct model_layer *layer = &desc->layer[reader];
    const struct model_sizes own = model_layer_sizes(desc, layer);
    size_t writer = writers;
    while (writer > 0 && desc->layer[writer - 1].window != layer->window)
        writer--;
    if (writer-- == 0)
        return error_set(error, STATUS_INVALID, "it shares keys and values, but no earlier layer of its kind has any");
    const struct model_sizes other = model_layer_sizes(desc, &desc->layer[writer]);
    if (own.head_dim != other.head_dim || own.kv_heads != other.kv_heads)
        return error_set(error, STATUS_INVALID,
                         "it shares the keys and values of layer %zu, whose heads have other sizes", writer);
    layer->kv_back = reader - writer;
    return STATUS_OK;
}

enum status shape_check_layers(struct model_desc *desc, size_t shared, struct error *error)
{
    const size_t writers = desc->layers - MIN_OF(shared, desc->layers);
    for (size_t l = 0; l < desc->layers; l++) {
        if (family_has(desc->family, FAMILY_LATENT))
            desc->layer[l].mixer = MODEL_LATENT;
        enum status status = check_layer(desc, &desc->layer[l], error);
        if (status == STATUS_OK && l >= writers)
            status = share_kv(desc, l, writers, error);
        if (status != STATUS_OK) {
            error_prefix(error, "layer %zu", l);
            return status;
        }
    }
    return STATUS_OK;
}

static size_t unless(size_t own, size_t common)
{
    return own == common ? 0 : own;
}

void shape_settle(struct model_desc *desc)
{
    const size_t count = desc->layers + desc->predictors;
    struct model_sizes most = {0};
    bool is_routed = false, recurs = false;
    for (struct model_layer *layer = desc->layer; layer < desc->layer + count; layer++) {
        layer->own = model_layer_sizes(desc, layer);
        if (layer->tensor[ROLE_GATE].data == NULL)
            layer->own.ffn = 0;
        most = (struct model_sizes){MAX_OF(most.head_dim, layer->own.head_dim),
                                    MAX_OF(most.kv_heads, layer->own.kv_heads), MAX_OF(most.ffn, layer->own.ffn)};
        is_routed |= layer->routed;
        recurs |= layer->mixer == MODEL_RECURRENT;
    }
    desc->head_dim = most.head_dim;
    desc->kv_heads = most.kv_heads;
    desc->ffn = most.ffn != 0 ? most.ffn : desc->experts.ffn;
    for (struct model_layer *layer = desc->layer; layer < desc->layer + count; layer++) {
        layer->own =
            (struct model_sizes){unless(layer->own.head_dim, desc->head_dim),
                                 unless(layer->own.kv_heads, desc->kv_heads), unless(layer->own.ffn, desc->ffn)};
    }
    const size_t global = model_rope_dim(desc, MODEL_ROPE_GLOBAL), local = model_rope_dim(desc, MODEL_ROPE_LOCAL);
    desc->rope_dim = MAX_OF(global, local);
    desc->rope[MODEL_ROPE_GLOBAL].dim = unless(global, desc->rope_dim);
    desc->rope[MODEL_ROPE_LOCAL].dim = unless(local, desc->rope_dim);
    if (!is_routed)
        desc->experts = (struct model_experts){0};
    if (!recurs)
        desc->recurrent = (struct model_recurrent){0};
}
