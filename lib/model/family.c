/* family: see family.h. */
#include "model/family.h"

#include <math.h>
#include <string.h>

#include "base/check.h"

/* GGUF has no key for the scale of the queries, which differs in the largest model alone. Files with a tower leave out
 * the rotation's scaling, which all models that see have. */
static void finish_gemma3(struct model_desc *desc, bool sees)
{
    struct model_rope *rope = &desc->rope[MODEL_ROPE_GLOBAL];
    if (sees && rope->scaling == MODEL_ROPE_NONE) {
        rope->scaling = MODEL_ROPE_LINEAR;
        rope->factor = 8;
    }
    if (desc->layers == 62)
        desc->query_scale = 1.0F / sqrtf((float)desc->hidden / (float)desc->q_heads);
}

enum {
    QWEN35_TRAITS = FAMILY_QK_NORM | FAMILY_NORMS_LESS_ONE | FAMILY_GATED_ATTENTION | FAMILY_RECURRENT |
                    FAMILY_PREDICTS | FAMILY_THREE_AXES,
    GEMMA4_TRAITS = FAMILY_WINDOWED | FAMILY_QK_NORM | FAMILY_POST_NORMS | FAMILY_EMBEDDING_SCALED | FAMILY_TIED |
                    FAMILY_UNSCALED | FAMILY_NAMES_ROPE | FAMILY_VARIED_LAYERS | FAMILY_EXPERTS | FAMILY_BESIDE
};

/* Of rows with the same GGUF name, the first reads those files. */
static const struct family families[] = {
    {.gguf = "llama",
     .hf_type = "llama",
     .hf_class = "LlamaForCausalLM",
     .hf_other = "LlamaModel",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .sizes = {[SIZE_CONTEXT] = 2048}},
    {.hf_type = "mistral",
     .hf_class = "MistralForCausalLM",
     .hf_other = "MistralModel",
     .traits = FAMILY_WINDOWED,
     .sizes = {[SIZE_KV_HEADS] = 8, [SIZE_CONTEXT] = 131072, [SIZE_WINDOW] = 4096}},
    {.gguf = "qwen2",
     .hf_type = "qwen2",
     .hf_class = "Qwen2ForCausalLM",
     .hf_other = "Qwen2Model",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_WINDOWED | FAMILY_SWITCHED,
     .sizes = {[SIZE_KV_HEADS] = 32, [SIZE_CONTEXT] = 32768, [SIZE_WINDOW] = 4096}},
    {.gguf = "qwen3",
     .hf_type = "qwen3",
     .hf_class = "Qwen3ForCausalLM",
     .hf_other = "Qwen3Model",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_WINDOWED | FAMILY_SWITCHED | FAMILY_QK_NORM,
     .sizes = {[SIZE_KV_HEADS] = 32, [SIZE_HEAD_DIM] = 128, [SIZE_CONTEXT] = 32768, [SIZE_WINDOW] = 4096}},
    {.gguf = "smollm3",
     .hf_type = "smollm3",
     .hf_class = "SmolLM3ForCausalLM",
     .hf_other = "SmolLM3Model",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_TIED,
     .still_period = 4,
     .rope_base = 2e6,
     .sizes = {[SIZE_KV_HEADS] = 4, [SIZE_CONTEXT] = 32768}},
    {.gguf = "gemma3",
     .hf_type = "gemma3_text",
     .hf_class = "Gemma3ForCausalLM",
     .hf_other = "Gemma3TextModel",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_WINDOWED | FAMILY_QK_NORM | FAMILY_POST_NORMS | FAMILY_NORMS_LESS_ONE | FAMILY_EMBEDDING_SCALED |
               FAMILY_TIED,
     .act = MODEL_ACT_GELU,
     .window_period = 6,
     .rope_base = 1e6,
     .local_rope_base = 1e4,
     .query_scalar = 256,
     .sizes = {[SIZE_LAYERS] = 26,
               [SIZE_HIDDEN] = 2304,
               [SIZE_FFN] = 9216,
               [SIZE_Q_HEADS] = 8,
               [SIZE_KV_HEADS] = 4,
               [SIZE_HEAD_DIM] = 256,
               [SIZE_VOCAB] = 262208,
               [SIZE_CONTEXT] = 131072,
               [SIZE_WINDOW] = 4096},
     .finish_gguf = finish_gemma3},
    {.gguf = "qwen3vl",
     .hf_type = "qwen3_vl_text",
     .hf_class = "Qwen3VLTextModel",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_THREE_AXES | FAMILY_QK_NORM,
     .rope_base = 5e5,
     .sizes = {[SIZE_KV_HEADS] = 32, [SIZE_HEAD_DIM] = 128}},
    {.gguf = "mistral3",
     .hf_type = "ministral3",
     .hf_class = "Ministral3ForCausalLM",
     .hf_other = "Ministral3Model",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_WINDOWED | FAMILY_QUERY_GROWTH | FAMILY_NAMES_ROPE,
     .epsilon = 1e-5,
     .sizes = {[SIZE_KV_HEADS] = 8, [SIZE_HEAD_DIM] = 128}},
    {.gguf = "granite",
     .hf_type = "granite",
     .hf_class = "GraniteForCausalLM",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_SCALES | FAMILY_UNSCALED},
    {.gguf = "phi3",
     .hf_type = "phi3",
     .hf_class = "Phi3ForCausalLM",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_WINDOWED | FAMILY_FUSED_UP,
     .epsilon = 1e-5},
    {.gguf = "llama",
     .hf_type = "mixtral",
     .hf_class = "MixtralForCausalLM",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_WINDOWED | FAMILY_EXPERTS,
     .rope_base = 1e6,
     .epsilon = 1e-5,
     .experts = {.normalised = true},
     .sizes = {[SIZE_KV_HEADS] = 8}},
    {.gguf = "granitemoe",
     .hf_type = "granitemoe",
     .hf_class = "GraniteMoeForCausalLM",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_SCALES | FAMILY_UNSCALED | FAMILY_EXPERTS,
     .experts = {.normalised = true}},
    {.gguf = "qwen3moe",
     .hf_type = "qwen3_moe",
     .hf_class = "Qwen3MoeForCausalLM",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_WINDOWED | FAMILY_SWITCHED | FAMILY_QK_NORM | FAMILY_EXPERTS,
     .sizes = {[SIZE_KV_HEADS] = 4, [SIZE_WINDOW] = 4096}},
    {.gguf = "qwen3vlmoe",
     .hf_type = "qwen3_vl_moe_text",
     .hf_class = "Qwen3VLMoeTextModel",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_THREE_AXES | FAMILY_QK_NORM | FAMILY_EXPERTS,
     .rope_base = 5e5,
     .experts = {.normalised = true},
     .sizes = {[SIZE_KV_HEADS] = 16}},
    {.gguf = "qwen35",
     .hf_type = "qwen3_5_text",
     .hf_class = "Qwen3_5ForCausalLM",
     .hf_other = "Qwen3_5TextModel",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = QWEN35_TRAITS,
     .rotated = 0.25,
     .sizes = {[SIZE_KV_HEADS] = 4, [SIZE_HEAD_DIM] = 256}},
    {.gguf = "qwen35moe",
     .hf_type = "qwen3_5_moe_text",
     .hf_class = "Qwen3_5MoeForCausalLM",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = QWEN35_TRAITS | FAMILY_EXPERTS | FAMILY_WEIGHTED_SHARED,
     .rotated = 0.25,
     .experts = {.normalised = true},
     .sizes = {[SIZE_KV_HEADS] = 2, [SIZE_HEAD_DIM] = 256}},
    {.gguf = "gemma4",
     .hf_type = "gemma4_text",
     .hf_class = "Gemma4ForCausalLM",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = GEMMA4_TRAITS,
     .act = MODEL_ACT_GELU,
     .window_period = 6,
     .rope_base = 1e6,
     .local_rope_base = 1e4,
     .experts = {.normalised = true},
     .sizes = {[SIZE_KV_HEADS] = 4, [SIZE_HEAD_DIM] = 256, [SIZE_WINDOW] = 512}},
    {.gguf = "gemma4",
     .hf_type = "gemma4_unified_text",
     .hf_class = "Gemma4UnifiedForCausalLM",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = GEMMA4_TRAITS,
     .act = MODEL_ACT_GELU,
     .window_period = 6,
     .rope_base = 1e6,
     .local_rope_base = 1e4,
     .experts = {.normalised = true},
     .sizes = {[SIZE_KV_HEADS] = 4, [SIZE_HEAD_DIM] = 256, [SIZE_WINDOW] = 512}},
    {.gguf = "gpt-oss",
     .hf_type = "gpt_oss",
     .hf_class = "GptOssForCausalLM",
     .gguf_rows = MODEL_ROPE_HALVES,
     .traits = FAMILY_WINDOWED | FAMILY_NAMES_ROPE | FAMILY_SINKS | FAMILY_EXPERTS | FAMILY_CLAMPED_EXPERTS,
     .act = MODEL_ACT_CLAMPED,
     .window_period = 2,
     .rope_base = 1.5e5,
     .epsilon = 1e-5,
     .experts = {.normalised = true},
     .sizes = {[SIZE_KV_HEADS] = 8, [SIZE_HEAD_DIM] = 64, [SIZE_WINDOW] = 128}},
    {.gguf = "deepseek2",
     .hf_type = "deepseek_v3",
     .hf_class = "DeepseekV3ForCausalLM",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_LATENT | FAMILY_EXPERTS,
     .experts = {.sigmoid = true, .normalised = true, .scale = 2.5F, .groups = 8, .groups_used = 4}},
    {.gguf = "deepseek2",
     .hf_type = "kimi_k2",
     .hf_class = "DeepseekV3ForCausalLM",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_LATENT | FAMILY_EXPERTS,
     .experts = {.sigmoid = true, .normalised = true, .scale = 2.5F, .groups = 8, .groups_used = 4}},
    {.gguf = "deepseek2",
     .hf_type = "glm4_moe_lite",
     .hf_class = "Glm4MoeLiteForCausalLM",
     .gguf_rows = MODEL_ROPE_PAIRS,
     .traits = FAMILY_LATENT | FAMILY_EXPERTS,
     .epsilon = 1e-5,
     .experts = {.sigmoid = true, .normalised = true, .scale = 1.8F}},
    {.gguf = "bert",
     .hf_type = "bert",
     .hf_class = "BertModel",
     .hf_other = "BertForMaskedLM",
     .hf_reranker = "BertForSequenceClassification",
     .traits = FAMILY_ENCODER},
    {.gguf = "nomic-bert",
     .hf_type = "nomic_bert",
     .hf_class = "NomicBertModel",
     .traits = FAMILY_ENCODER | FAMILY_GATED_ENCODER,
     .rope_base = 1000},
    {.hf_type = "roberta",
     .hf_class = "RobertaModel",
     .hf_other = "RobertaForMaskedLM",
     .hf_reranker = "RobertaForSequenceClassification",
     .traits = FAMILY_ENCODER | FAMILY_PADDED_POSITIONS},
    {.hf_type = "xlm-roberta",
     .hf_class = "XLMRobertaModel",
     .hf_other = "XLMRobertaForMaskedLM",
     .hf_reranker = "XLMRobertaForSequenceClassification",
     .traits = FAMILY_ENCODER | FAMILY_PADDED_POSITIONS},
};

static bool same(const char *a, const char *b)
{
    return a != NULL && strcmp(a, b) == 0;
}

double family_rope_base(const struct family *family)
{
    return family == NULL || family->rope_base == 0 ? 10000 : family->rope_base;
}

const struct family *family_of_gguf(const char *architecture)
{
    for (size_t i = 0; i < COUNT_OF(families); i++) {
        if (same(families[i].gguf, architecture))
            return &families[i];
    }
    return NULL;
}

const struct family *family_of_folder(const char *model_type)
{
    for (size_t i = 0; i < COUNT_OF(families); i++) {
        if (same(families[i].hf_type, model_type))
            return &families[i];
    }
    return NULL;
}

const struct family *family_with_experts(const struct family *family)
{
    for (size_t i = 0; i < COUNT_OF(families); i++) {
        if (same(families[i].gguf, family->gguf) && family_has(&families[i], FAMILY_EXPERTS))
            return &families[i];
    }
    return family;
}
