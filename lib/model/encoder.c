/* encoder: see encoder.h. */
#include "model/encoder.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "model/family.h"
#include "model/owner.h"
#include "model/roles.h"

enum { LAYER_ROLES = ENCODER_ROLES - ENCODER_LAYER };

#define VECTOR .rows = DIM_ONE

static const struct model_role_row rows[ENCODER_ROLES] = {
    [ENCODER_POSITIONS] = {"position_embd.weight", "embeddings.position_embeddings.weight", .rows = DIM_ANY,
                           .columns = DIM_HIDDEN},
    [ENCODER_TYPES] = {"token_types.weight", "embeddings.token_type_embeddings.weight", .rows = DIM_ANY,
                       .columns = DIM_HIDDEN},
    [ENCODER_NORM] = {"token_embd_norm.weight", "embeddings.LayerNorm.weight", VECTOR, .columns = DIM_HIDDEN},
    [ENCODER_NORM_BIAS] = {"token_embd_norm.bias", "embeddings.LayerNorm.bias", VECTOR, .columns = DIM_HIDDEN},
    [ENCODER_Q] = {"attn_q.weight", "attention.self.query.weight", .rows = DIM_Q, .columns = DIM_HIDDEN},
    [ENCODER_K] = {"attn_k.weight", "attention.self.key.weight", .rows = DIM_Q, .columns = DIM_HIDDEN},
    [ENCODER_V] = {"attn_v.weight", "attention.self.value.weight", .rows = DIM_Q, .columns = DIM_HIDDEN},
    [ENCODER_O] = {"attn_output.weight", "attention.output.dense.weight", .rows = DIM_HIDDEN, .columns = DIM_Q},
    [ENCODER_GATE] = {"ffn_gate.weight", .rows = DIM_FFN, .columns = DIM_HIDDEN},
    [ENCODER_UP] = {"ffn_up.weight", "intermediate.dense.weight", .rows = DIM_FFN, .columns = DIM_HIDDEN},
    [ENCODER_DOWN] = {"ffn_down.weight", "output.dense.weight", .rows = DIM_HIDDEN, .columns = DIM_FFN},
    [ENCODER_Q_BIAS] = {"attn_q.bias", "attention.self.query.bias", VECTOR, .columns = DIM_Q},
    [ENCODER_K_BIAS] = {"attn_k.bias", "attention.self.key.bias", VECTOR, .columns = DIM_Q},
    [ENCODER_V_BIAS] = {"attn_v.bias", "attention.self.value.bias", VECTOR, .columns = DIM_Q},
    [ENCODER_O_BIAS] = {"attn_output.bias", "attention.output.dense.bias", VECTOR, .columns = DIM_HIDDEN},
    [ENCODER_UP_BIAS] = {"ffn_up.bias", "intermediate.dense.bias", VECTOR, .columns = DIM_FFN},
    [ENCODER_DOWN_BIAS] = {"ffn_down.bias", "output.dense.bias", VECTOR, .columns = DIM_HIDDEN},
    [ENCODER_ATTN_NORM] = {"attn_output_norm.weight", "attention.output.LayerNorm.weight", VECTOR,
                           .columns = DIM_HIDDEN},
    [ENCODER_ATTN_NORM_BIAS] = {"attn_output_norm.bias", "attention.output.LayerNorm.bias", VECTOR,
                                .columns = DIM_HIDDEN},
    [ENCODER_FFN_NORM] = {"layer_output_norm.weight", "output.LayerNorm.weight", VECTOR, .columns = DIM_HIDDEN},
    [ENCODER_FFN_NORM_BIAS] = {"layer_output_norm.bias", "output.LayerNorm.bias", VECTOR, .columns = DIM_HIDDEN},
};

/* What a folder of NomicBERT calls them; NULL: the family has none. Its queries, keys and values are one matrix. */
static const char *const gated_names[ENCODER_ROLES] = {
    [ENCODER_TYPES] = "embeddings.token_type_embeddings.weight",
    [ENCODER_NORM] = "emb_ln.weight",
    [ENCODER_NORM_BIAS] = "emb_ln.bias",
    [ENCODER_Q] = "attn.Wqkv.weight",
    [ENCODER_O] = "attn.out_proj.weight",
    [ENCODER_GATE] = "mlp.fc12.weight",
    [ENCODER_UP] = "mlp.fc11.weight",
    [ENCODER_DOWN] = "mlp.fc2.weight",
    [ENCODER_ATTN_NORM] = "norm1.weight",
    [ENCODER_ATTN_NORM_BIAS] = "norm1.bias",
    [ENCODER_FFN_NORM] = "norm2.weight",
    [ENCODER_FFN_NORM_BIAS] = "norm2.bias",
};

static bool is_gated(const struct model_desc *desc)
{
    return desc->family->traits & FAMILY_GATED_ENCODER;
}

const struct model_tensor *encoder_tensor(const struct model_desc *desc, size_t layer, enum encoder_role role)
{
    const size_t at = role < ENCODER_LAYER ? role : role + layer * LAYER_ROLES;
    CHECK(at < desc->encoder_tensors_count);
    return &desc->encoder_tensors[at];
}

const struct model_tensor *encoder_head_tensor(const struct model_desc *desc, enum encoder_head_role role)
{
    CHECK(desc->pooling == MODEL_POOLING_SCORE && desc->encoder_tensors_count > 0);
    return &desc->encoder_tensors[desc->encoder_tensors_count - ENCODER_HEAD_ROLES + role];
}

/* ---- config.json -------------------------------------------------------------------------------------------- */

static enum status read_first_position(const struct json *config, struct model_desc *desc, struct error *error)
{
    const int64_t padding = json_integer(json_get(config, "pad_token_id"), 1);
    if (padding < 0 || (uint64_t)padding + 1 >= desc->context_tokens)
        return error_set(error, STATUS_INVALID, "pad_token_id %lld leaves none of %zu positions for text",
                         (long long)padding, desc->context_tokens);
    desc->first_position = (size_t)padding + 1;
    desc->context_tokens -= desc->first_position;
    return STATUS_OK;
}

/* What BERT's configuration may ask for besides what shoal runs. */
static enum status read_plain(const struct json *config, struct model_desc *desc, struct error *error)
{
    const struct json *act = json_get(config, "hidden_act"), *kind = json_get(config, "position_embedding_type");
    desc->act = MODEL_ACT_GELU_ERF;
    if (json_kind(act) != JSON_NULL && !json_is_string(act, "gelu"))
        return error_set(error, STATUS_UNSUPPORTED, "hidden_act %.64s isn't supported; shoal runs encoders with gelu",
                         json_kind(act) == JSON_STRING ? json_text(act) : "without a type");
    if (json_kind(kind) != JSON_NULL && !json_is_string(kind, "absolute"))
        return error_set(error, STATUS_UNSUPPORTED, "position_embedding_type isn't absolute");
    if (json_bool(json_get(config, "is_decoder"), false))
        return error_set(error, STATUS_UNSUPPORTED, "is_decoder: shoal runs models of this family as encoders");
    return desc->family->traits & FAMILY_PADDED_POSITIONS ? read_first_position(config, desc, error) : STATUS_OK;
}

/* The same of NomicBERT's. */
static enum status read_gated(const struct json *config, struct model_desc *desc, struct error *error)
{
    static const char *const flags[] = {"prenorm",      "qkv_proj_bias",          "mlp_fc1_bias", "mlp_fc2_bias",
                                        "use_rms_norm", "rotary_emb_interleaved", "causal"};
    const struct json *act = json_get(config, "activation_function");
    desc->act = MODEL_ACT_SILU;
    if (json_kind(act) != JSON_NULL && !json_is_string(act, "swiglu"))
        return error_set(error, STATUS_UNSUPPORTED, "activation_function isn't swiglu");
    for (size_t i = 0; i < COUNT_OF(flags); i++) {
        if (json_bool(json_get(config, flags[i]), false))
            return error_set(error, STATUS_UNSUPPORTED, "%s isn't supported", flags[i]);
    }
    if (json_number(json_get(config, "rotary_emb_fraction"), 1) != 1 ||
        json_kind(json_get(config, "rotary_scaling_factor")) != JSON_NULL)
        return error_set(error, STATUS_UNSUPPORTED, "rotary_emb_fraction and rotary_scaling_factor aren't supported");
    return STATUS_OK;
}

/* transformers leaves the labels out where there are two. */
enum status encoder_read_reranker(const struct json *config, const char *class, struct model_desc *desc,
                                  struct error *error)
{
    const struct json *names = json_get(config, "id2label");
    const int64_t labels =
        json_kind(names) == JSON_OBJECT ? (int64_t)json_count(names) : json_integer(json_get(config, "num_labels"), 2);
    if (labels != 1)
        return error_set(error, STATUS_UNSUPPORTED,
                         "a %.64s with %lld labels isn't supported; shoal runs those with one label, as rerankers",
                         class, (long long)labels);
    desc->pooling = MODEL_POOLING_SCORE;
    return STATUS_OK;
}

enum status encoder_config(const struct json *config, struct model_desc *desc, struct error *error)
{
    const char *epsilon = is_gated(desc) ? "layer_norm_epsilon" : "layer_norm_eps";
    desc->rms_epsilon = (float)json_number(json_get(config, epsilon), 1e-12);
    desc->pooling = MODEL_POOLING_MEAN; /* where the folder doesn't say it */
    const enum status status = is_gated(desc) ? read_gated(config, desc, error) : read_plain(config, desc, error);
    const char *class = desc->family->hf_reranker;
    if (status != STATUS_OK || class == NULL || !json_is_string(json_at(json_get(config, "architectures"), 0), class))
        return status;
    return encoder_read_reranker(config, class, desc, error);
}

/* ---- tensors ------------------------------------------------------------------------------------------------ */

/* What the checkpoint of a model with a head has in front of the encoder's names. */
static const char *find_prefix(const struct tensors *tensors, enum tensors_dialect dialect)
{
    static const char *const prefixes[] = {"bert.", "roberta."};
    char name[128];
    for (size_t i = 0; i < COUNT_OF(prefixes) && dialect == TENSORS_HF; i++) {
        snprintf(name, sizeof name, "%s%s", prefixes[i], rows[ENCODER_POSITIONS].hf);
        if (tensors_find(tensors, name) != NULL)
            return prefixes[i];
    }
    return "";
}

/* Tables have the rows that they have: one at least. */
static enum status take_table(struct tensors *tensors, enum encoder_role role, const char *name, size_t rows_min,
                              struct model_desc *desc, struct error *error)
{
    const struct tensors_entry *entry = tensors_find(tensors, name);
    if (entry != NULL && (entry->tensor.rows < rows_min || entry->tensor.columns != desc->hidden))
        return error_set(
            error, STATUS_INVALID,
            "tensor %s is [%zu, %zu], but the hyper-parameters require [%zu, %zu]: file and configuration don't match",
            name, entry->tensor.rows, entry->tensor.columns, rows_min, desc->hidden);
    return tensors_take(tensors, &rows[role], name, desc, &desc->encoder_tensors[role], error);
}

/* NULL: the family has none, or it is part of another. */
static const char *own_name(const struct model_desc *desc, enum tensors_dialect dialect, enum encoder_role role)
{
    const bool gated = is_gated(desc);
    if (gated ? gated_names[role] == NULL : role == ENCODER_GATE)
        return NULL;
    if (dialect == TENSORS_HF)
        return gated ? gated_names[role] : rows[role].hf;
    return gated && role == ENCODER_Q ? "attn_qkv.weight" : rows[role].gguf;
}

/* Queries, keys and values in one matrix, in this order. */
static enum status take_fused(struct tensors *tensors, size_t layer, const char *name, struct model_desc *desc,
                              struct error *error)
{
    static const struct model_role_row row = {.rows = DIM_ANY, .columns = DIM_HIDDEN};
    struct model_tensor whole = {0};
    enum status status = tensors_take(tensors, &row, name, desc, &whole, error);
    if (status != STATUS_OK)
        return status;
    const size_t width = model_dim(desc, DIM_Q);
    if (whole.rows != 3 * width)
        return error_set(error, STATUS_INVALID, "tensor %s has %zu rows, expected three times %zu", name, whole.rows,
                         width);
    const size_t row_bytes = whole.columns / model_type_block(whole.type) * model_type_block_bytes(whole.type);
    for (enum encoder_role role = ENCODER_Q; role <= ENCODER_V; role++) {
        struct model_tensor *part = (struct model_tensor *)encoder_tensor(desc, layer, role);
        *part = whole;
        part->rows = width;
        part->data += (role - ENCODER_Q) * width * row_bytes;
    }
    return STATUS_OK;
}

static enum status take_role(struct tensors *tensors, enum encoder_role role, size_t layer,
                             enum tensors_dialect dialect, const char *prefix, struct model_desc *desc,
                             struct error *error)
{
    const char *own = own_name(desc, dialect, role);
    const char *layers = dialect == TENSORS_GGUF ? "blk" : is_gated(desc) ? "encoder.layers" : "encoder.layer";
    char name[128];
    if (own == NULL)
        return STATUS_OK;
    if (role >= ENCODER_LAYER)
        snprintf(name, sizeof name, "%s%s.%zu.%s", prefix, layers, layer, own);
    else
        snprintf(name, sizeof name, "%s%s", prefix, own);
    if (role == ENCODER_POSITIONS)
        return take_table(tensors, role, name, desc->first_position + desc->context_tokens, desc, error);
    if (role == ENCODER_TYPES)
        return take_table(tensors, role, name, 1, desc, error);
    if (role == ENCODER_Q && is_gated(desc))
        return take_fused(tensors, layer, name, desc, error);
    return tensors_take(tensors, &rows[role], name, desc, (struct model_tensor *)encoder_tensor(desc, layer, role),
                        error);
}

/* BERT's head begins with its pooler; RoBERTa's has a matrix of its own. */
static enum status take_head(struct tensors *tensors, struct model_desc *desc, struct error *error)
{
    static const struct {
        const char *bert, *roberta;
        struct model_role_row row;
    } parts[ENCODER_HEAD_ROLES] = {
        [ENCODER_DENSE] = {"bert.pooler.dense.weight",
                           "classifier.dense.weight",
                           {.rows = DIM_HIDDEN, .columns = DIM_HIDDEN}},
        [ENCODER_DENSE_BIAS] = {"bert.pooler.dense.bias", "classifier.dense.bias", {VECTOR, .columns = DIM_HIDDEN}},
        [ENCODER_OUT] = {"classifier.weight", "classifier.out_proj.weight", {.rows = DIM_ANY, .columns = DIM_HIDDEN}},
        [ENCODER_OUT_BIAS] = {"classifier.bias", "classifier.out_proj.bias", {VECTOR, .columns = DIM_ONE}},
    };
    const bool is_roberta = desc->family->traits & FAMILY_PADDED_POSITIONS;
    enum status status = STATUS_OK;
    for (enum encoder_head_role role = 0; role < ENCODER_HEAD_ROLES && status == STATUS_OK; role++)
        status = tensors_take(tensors, &parts[role].row, is_roberta ? parts[role].roberta : parts[role].bert, desc,
                              (struct model_tensor *)encoder_head_tensor(desc, role), error);
    if (status == STATUS_OK && encoder_head_tensor(desc, ENCODER_OUT)->rows != 1)
        return error_set(error, STATUS_INVALID, "the classifier has %zu outputs, but config.json names one label",
                         encoder_head_tensor(desc, ENCODER_OUT)->rows);
    return status;
}

/* What other tasks than embeddings do with the last layer's rows. */
static void pass_over_heads(struct tensors *tensors, const char *prefix)
{
    static const char *const heads[] = {"pooler.", "cls.", "lm_head."};
    for (struct tensors_entry *entry = tensors->first; entry != NULL; entry = entry->next) {
        const char *name = entry->name;
        if (strncmp(name, prefix, strlen(prefix)) == 0)
            name += strlen(prefix);
        for (size_t i = 0; i < COUNT_OF(heads); i++)
            entry->used = entry->used || strncmp(name, heads[i], strlen(heads[i])) == 0;
    }
}

enum status encoder_bind(struct tensors *tensors, enum tensors_dialect dialect, struct model_desc *desc,
                         struct error *error)
{
    static const struct model_role_row embedding = {"token_embd.weight", "embeddings.word_embeddings.weight",
                                                    .rows = DIM_VOCAB, .columns = DIM_HIDDEN};
    const char *prefix = find_prefix(tensors, dialect);
    char name[128];
    const bool has_head = desc->pooling == MODEL_POOLING_SCORE;
    desc->encoder_tensors_count = ENCODER_LAYER + desc->layers * LAYER_ROLES + (has_head ? ENCODER_HEAD_ROLES : 0);
    desc->encoder_tensors =
        arena_alloc_array(desc_arena(desc), desc->encoder_tensors_count, sizeof *desc->encoder_tensors);
    if (desc->encoder_tensors == NULL)
        return desc_no_memory(error);
    snprintf(name, sizeof name, "%s%s", prefix, dialect == TENSORS_GGUF ? embedding.gguf : embedding.hf);
    enum status status = tensors_take(tensors, &embedding, name, desc, &desc->embedding, error);
    for (enum encoder_role role = 0; role < ENCODER_LAYER && status == STATUS_OK; role++)
        status = take_role(tensors, role, 0, dialect, prefix, desc, error);
    for (size_t l = 0; l < desc->layers; l++) {
        for (enum encoder_role role = ENCODER_LAYER; role < ENCODER_ROLES && status == STATUS_OK; role++)
            status = take_role(tensors, role, l, dialect, prefix, desc, error);
    }
    if (status == STATUS_OK && has_head)
        status = take_head(tensors, desc, error);
    desc->output = desc->embedding;
    desc->tied = true;
    pass_over_heads(tensors, prefix);
    return status;
}
