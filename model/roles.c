/* roles: see roles.h. */
#include "model/roles.h"

#include "base/check.h"
#include "model/family.h"

static const struct model_role_row rows[ROLE_COUNT] = {
    [ROLE_ATTN_NORM] = {"attn_norm.weight", "input_layernorm.weight", .rows = DIM_ONE, .columns = DIM_HIDDEN,
                        .norm = true},
    [ROLE_Q] = {"attn_q.weight", "self_attn.q_proj.weight", .rows = DIM_Q, .columns = DIM_HIDDEN, .rotated = true},
    [ROLE_K] = {"attn_k.weight", "self_attn.k_proj.weight", .rows = DIM_KV, .columns = DIM_HIDDEN, .rotated = true},
    [ROLE_V] = {"attn_v.weight", "self_attn.v_proj.weight", .rows = DIM_KV, .columns = DIM_HIDDEN},
    [ROLE_O] = {"attn_output.weight", "self_attn.o_proj.weight", .rows = DIM_HIDDEN, .columns = DIM_ATTENDED},
    [ROLE_Q_BIAS] = {"attn_q.bias", "self_attn.q_proj.bias", .rows = DIM_ONE, .columns = DIM_Q, .optional = true,
                     .rotated = true},
    [ROLE_K_BIAS] = {"attn_k.bias", "self_attn.k_proj.bias", .rows = DIM_ONE, .columns = DIM_KV, .optional = true,
                     .rotated = true},
    [ROLE_V_BIAS] = {"attn_v.bias", "self_attn.v_proj.bias", .rows = DIM_ONE, .columns = DIM_KV, .optional = true},
    [ROLE_Q_NORM] = {"attn_q_norm.weight", "self_attn.q_norm.weight", .rows = DIM_ONE, .columns = DIM_HEAD,
                     .norm = true, .trait = FAMILY_QK_NORM, .rotated = true},
    [ROLE_K_NORM] = {"attn_k_norm.weight", "self_attn.k_norm.weight", .rows = DIM_ONE, .columns = DIM_HEAD,
                     .norm = true, .trait = FAMILY_QK_NORM, .rotated = true},
    [ROLE_O_BIAS] = {"attn_output.bias", "self_attn.o_proj.bias", .rows = DIM_ONE, .columns = DIM_HIDDEN,
                     .optional = true},
    [ROLE_ATTN_POST_NORM] = {"post_attention_norm.weight", "post_attention_layernorm.weight", .rows = DIM_ONE,
                             .columns = DIM_HIDDEN, .norm = true, .trait = FAMILY_POST_NORMS},
    [ROLE_FFN_NORM] = {"ffn_norm.weight", "post_attention_layernorm.weight", "pre_feedforward_layernorm.weight",
                       .rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_GATE] = {"ffn_gate.weight", "mlp.gate_proj.weight", .rows = DIM_FFN, .columns = DIM_HIDDEN},
    [ROLE_UP] = {"ffn_up.weight", "mlp.up_proj.weight", .rows = DIM_FFN, .columns = DIM_HIDDEN},
    [ROLE_DOWN] = {"ffn_down.weight", "mlp.down_proj.weight", .rows = DIM_HIDDEN, .columns = DIM_FFN},
    [ROLE_FFN_POST_NORM] = {"post_ffw_norm.weight", "post_feedforward_layernorm.weight", .rows = DIM_ONE,
                            .columns = DIM_HIDDEN, .norm = true, .trait = FAMILY_POST_NORMS},
    [ROLE_ATTN_GATE] = {.rows = DIM_Q, .columns = DIM_HIDDEN},
    [ROLE_SINKS] = {.rows = DIM_ONE, .columns = DIM_Q_HEADS},
    [ROLE_ROUTER] = {.rows = DIM_EXPERTS, .columns = DIM_HIDDEN},
    [ROLE_ROUTER_BIAS] = {.rows = DIM_ONE, .columns = DIM_EXPERTS},
    [ROLE_ROUTER_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_CHOICE_BIAS] = {.rows = DIM_ONE, .columns = DIM_EXPERTS},
    [ROLE_EXPERT_SCALE] = {.rows = DIM_ONE, .columns = DIM_EXPERTS},
    [ROLE_EXPERTS_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_EXPERT_GATE] = {.rows = DIM_EXPERT_FFN, .columns = DIM_HIDDEN, .stack = DIM_EXPERTS},
    [ROLE_EXPERT_UP] = {.rows = DIM_EXPERT_FFN, .columns = DIM_HIDDEN, .stack = DIM_EXPERTS},
    [ROLE_EXPERT_DOWN] = {.rows = DIM_HIDDEN, .columns = DIM_EXPERT_FFN, .stack = DIM_EXPERTS},
    [ROLE_EXPERT_GATE_BIAS] = {.rows = DIM_ONE, .columns = DIM_EXPERT_FFN, .stack = DIM_EXPERTS},
    [ROLE_EXPERT_UP_BIAS] = {.rows = DIM_ONE, .columns = DIM_EXPERT_FFN, .stack = DIM_EXPERTS},
    [ROLE_EXPERT_DOWN_BIAS] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .stack = DIM_EXPERTS},
    [ROLE_EXPERTS_POST_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_DENSE_POST_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_DENSE_WEIGHT] = {.rows = DIM_ONE, .columns = DIM_HIDDEN},
    [ROLE_DELTA_Q] = {.rows = DIM_DELTA_KEYS, .columns = DIM_HIDDEN},
    [ROLE_DELTA_K] = {.rows = DIM_DELTA_KEYS, .columns = DIM_HIDDEN},
    [ROLE_DELTA_V] = {.rows = DIM_DELTA_VALUES, .columns = DIM_HIDDEN},
    [ROLE_DELTA_Z] = {.rows = DIM_DELTA_VALUES, .columns = DIM_HIDDEN},
    [ROLE_DELTA_ALPHA] = {.rows = DIM_DELTA_HEADS, .columns = DIM_HIDDEN},
    [ROLE_DELTA_BETA] = {.rows = DIM_DELTA_HEADS, .columns = DIM_HIDDEN},
    [ROLE_DELTA_Q_CONV] = {.rows = DIM_ONE, .columns = DIM_DELTA_KEY_TAPS},
    [ROLE_DELTA_K_CONV] = {.rows = DIM_ONE, .columns = DIM_DELTA_KEY_TAPS},
    [ROLE_DELTA_V_CONV] = {.rows = DIM_ONE, .columns = DIM_DELTA_VALUE_TAPS},
    [ROLE_DELTA_DECAY] = {.rows = DIM_ONE, .columns = DIM_DELTA_HEADS},
    [ROLE_DELTA_STEP_BIAS] = {.rows = DIM_ONE, .columns = DIM_DELTA_HEADS},
    [ROLE_DELTA_NORM] = {.rows = DIM_ONE, .columns = DIM_DELTA_HEAD},
    [ROLE_LATENT_Q_DOWN] = {.rows = DIM_Q_RANK, .columns = DIM_HIDDEN},
    [ROLE_LATENT_Q_NORM] = {.rows = DIM_ONE, .columns = DIM_Q_RANK, .norm = true},
    [ROLE_LATENT_Q] = {.rows = DIM_Q_STILL, .columns = DIM_Q_RANK},
    [ROLE_LATENT_Q_ROT] = {.rows = DIM_Q_ROT, .columns = DIM_Q_RANK, .rotated = true},
    [ROLE_LATENT_KV] = {.rows = DIM_RANK, .columns = DIM_HIDDEN},
    [ROLE_LATENT_KV_NORM] = {.rows = DIM_ONE, .columns = DIM_RANK, .norm = true},
    [ROLE_LATENT_K_ROT] = {.rows = DIM_ROT, .columns = DIM_HIDDEN, .rotated = true},
    [ROLE_LATENT_K_UP] = {.rows = DIM_RANK, .columns = DIM_KEY_HEAD, .stack = DIM_Q_HEADS},
    [ROLE_LATENT_V_UP] = {.rows = DIM_VALUE_HEAD, .columns = DIM_RANK, .stack = DIM_Q_HEADS},
    [ROLE_PLE_TABLE] = {.rows = DIM_VOCAB, .columns = DIM_PLE},
    [ROLE_PLE_PROJECT] = {.rows = DIM_PLE, .columns = DIM_HIDDEN},
    [ROLE_PLE_NORM] = {.rows = DIM_ONE, .columns = DIM_PLE, .norm = true},
    [ROLE_PLE_GATE] = {.rows = DIM_PLE, .columns = DIM_HIDDEN},
    [ROLE_PLE_OUT] = {.rows = DIM_HIDDEN, .columns = DIM_PLE},
    [ROLE_PLE_POST_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_PREDICT_EMBEDDING_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_PREDICT_HIDDEN_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
    [ROLE_PREDICT_JOIN] = {.rows = DIM_HIDDEN, .columns = DIM_JOINED},
    [ROLE_PREDICT_OUTPUT_NORM] = {.rows = DIM_ONE, .columns = DIM_HIDDEN, .norm = true},
};

const struct model_role_row *model_role(enum model_role role)
{
    CHECK(role < ROLE_COUNT);
    return &rows[role];
}

size_t model_layer_dim(const struct model_desc *desc, const struct model_layer *layer, enum model_dim dim)
{
    const struct model_sizes own = model_layer_sizes(desc, layer);
    const struct model_recurrent *delta = &desc->recurrent;
    const struct model_latent *latent = &desc->latent;
    const size_t keys = delta->key_heads * delta->key_dim, values = delta->value_heads * delta->value_dim;
    const size_t attended[] = {[MODEL_ATTENTION] = desc->q_heads * own.head_dim,
                               [MODEL_RECURRENT] = values,
                               [MODEL_LATENT] = desc->q_heads * latent->value_dim};
    const size_t sizes[DIM_ANY] = {
        [DIM_ONE] = 1,
        [DIM_HIDDEN] = desc->hidden,
        [DIM_FFN] = own.ffn,
        [DIM_Q] = desc->q_heads * own.head_dim,
        [DIM_KV] = own.kv_heads * own.head_dim,
        [DIM_HEAD] = own.head_dim,
        [DIM_VOCAB] = desc->vocab_size,
        [DIM_ATTENDED] = attended[layer->mixer],
        [DIM_Q_HEADS] = desc->q_heads,
        [DIM_EXPERTS] = desc->experts.count,
        [DIM_EXPERT_FFN] = desc->experts.ffn,
        [DIM_DELTA_KEYS] = keys,
        [DIM_DELTA_VALUES] = values,
        [DIM_DELTA_KEY_TAPS] = keys * delta->taps,
        [DIM_DELTA_VALUE_TAPS] = values * delta->taps,
        [DIM_DELTA_HEADS] = delta->value_heads,
        [DIM_DELTA_HEAD] = delta->value_dim,
        [DIM_RANK] = latent->rank,
        [DIM_Q_RANK] = latent->q_rank != 0 ? latent->q_rank : desc->hidden,
        [DIM_Q_STILL] = desc->q_heads * latent->key_dim,
        [DIM_Q_ROT] = desc->q_heads * desc->rope_dim,
        [DIM_ROT] = desc->rope_dim,
        [DIM_KEY_HEAD] = latent->key_dim,
        [DIM_VALUE_HEAD] = latent->value_dim,
        [DIM_PLE] = desc->ple_dim,
        [DIM_JOINED] = 2 * desc->hidden,
    };
    CHECK(dim < DIM_ANY);
    return sizes[dim];
}

size_t model_dim(const struct model_desc *desc, enum model_dim dim)
{
    static const struct model_layer plain;
    return model_layer_dim(desc, &plain, dim);
}
