/* proto/passed.c: see passed.h. */
#include "proto/passed.h"

#include "proto/settings.h"

const struct passed_row passed_rows[PASSED_TASKS] = {
    [PASSED_NONE] = {"", "", NULL, 0},
    [PASSED_CHAT] = {"chat", "vllm|sglang|llama.cpp|openai|anthropic", "/v1/chat/completions", 0},
    [PASSED_EMBEDDINGS] = {"embeddings", "vllm|sglang|llama.cpp|openai", "/v1/embeddings", 1U << PASSED_RERANK},
    [PASSED_RERANK] = {"rerank", "vllm", "/rerank", 1U << PASSED_SCORE},
    [PASSED_SCORE] = {"score", "vllm", "/score", 1U << PASSED_RERANK},
    [PASSED_CLASSIFY] = {"classify", "vllm", "/classify", 0},
    [PASSED_TRANSCRIPTION] = {"transcription", "vllm", "/v1/audio/transcriptions", 0},
};

enum passed_task passed_task_named(const char *name)
{
    const int position = name != NULL ? setting_word_position(PASSED_WORDS, bytes_of_text(name)) : 0;
    return position > 0 ? (enum passed_task)position : PASSED_NONE;
}

static bool has_argument(const struct proto_view_model *model, const char *part)
{
    bool has = false;
    for (size_t i = 0; i < model->engine_args_count; i++) {
        has |= bytes_contains(model->engine_args[i].name, part);
    }
    return has;
}

const char *passed_setting(const struct proto_view_model *model)
{
    const int position = setting_word_position(PASSED_WORDS, model->pass);
    if (position > 0) {
        return passed_rows[position].name;
    }
    if (settings_are_hosted(model)) {
        return passed_rows[PASSED_CHAT].name;
    }
    if (!bytes_is(model->engine, "vllm")) {
        return "";
    }
    /* That key of --hf-overrides makes a reranker of a language model. */
    return has_argument(model, "classifier_from_token") ? passed_rows[PASSED_RERANK].name : "auto";
}

bool passed_has_parser(const struct proto_view_model *model, const char *flag)
{
    const bool needs_flag = !bytes_is(model->engine, "llama.cpp") && !settings_are_attached(model);
    return passed_task_named(passed_setting(model)) == PASSED_CHAT && (!needs_flag || has_argument(model, flag));
}

bool passed_has_token_limits(const struct proto_view_model *model)
{
    return bytes_is(model->engine, "vllm");
}
