/* router/openai/openai_servers.c: the request fields of vLLM and SGLang that openai_request's own table lacks.
 *
 * Each has a row. It is honoured; or harmless, and then listed among the ignored; or refused unless its value is neutral, because the
 * answer would be another one. At an endpoint where those servers don't have it, it stays an unknown field.
 * tests/engines/test_interfaces.py compares the tables with the installed servers. Pure. */
#include <string.h>

#include "base/check.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_values.h"
#include "text/chat/reasoning.h"

struct reading {
    struct openai_request *request;
    const char *name;
    const struct json *value;
    const char *why; /* of a refusal */
    struct openai_error *error;
};

static bool is_neutral(const struct json *value)
{
    return json_count(value) + json_string(value).length == 0 && !json_bool(value, false) && json_number(value, 0) == 0;
}

static bool harmless(const struct reading *it)
{
    openai_ignore(&it->request->ignored, "", bytes_of_text(it->name));
    return true;
}

static bool refused(const struct reading *it)
{
    return is_neutral(it->value) || openai_unsupported(it->error, it->name, it->why);
}

/* A chat keeps it for a model that is served with --pass, and the token path refuses it later. */
static bool only_passed(const struct reading *it)
{
    struct openai_passed *passed = &it->request->passed;
    if (it->request->kind != OPENAI_CHAT || is_neutral(it->value)) {
        return refused(it);
    }
    passed->fields = passed->fields != NULL ? passed->fields : json_new_object();
    json_put(passed->fields, bytes_of_text(it->name), json_share(it->value));
    return true;
}

static bool read_later(const struct reading *it)
{
    (void)it;
    return true;
}

static bool read_include_reasoning(const struct reading *it)
{
    it->request->thoughts = json_bool(it->value, true) ? it->request->thoughts : OPENAI_THOUGHTS_HIDDEN;
    return true;
}

static bool read_separate_reasoning(const struct reading *it)
{
    it->request->reasoning_format = json_bool(it->value, true) ? it->request->reasoning_format : REASONING_NONE;
    return true;
}

/* openai_context_build takes its type. */
static bool read_thinking(const struct reading *it)
{
    openai_ignore_others(&it->request->ignored, it->name, it->value, &(const char *){"type"}, 1);
    return json_kind(it->value) == JSON_OBJECT || harmless(it);
}

static bool read_names_by_id(const struct reading *it)
{
    it->request->names_by_id = json_bool(it->value, false);
    return true;
}

static bool read_no_stop_trim(const struct reading *it)
{
    it->request->shows_stop |= json_bool(it->value, false);
    return true;
}

static bool read_constraint(const struct reading *it)
{
    return is_neutral(it->value) ||
           openai_format_read(&it->request->format, it->name, it->value, &it->request->ignored, it->error);
}

static bool read_adapter(const struct reading *it)
{
    return (json_text(it->value) != NULL &&
            json_is_string(json_get(it->request->root, "model"), json_text(it->value))) ||
           refused(it);
}

static bool read_number_type(const struct reading *it)
{
    static const char *const names[] = {
        [OPENAI_FLOAT32] = "float32", [OPENAI_FLOAT16] = "float16", [OPENAI_BFLOAT16] = "bfloat16"};
    if (!json_is_string(json_get(it->request->root, "encoding_format"), "base64")) {
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (json_is_string(it->value, names[i])) {
            it->request->number = (enum openai_number)i;
            return true;
        }
    }
    return refused(it);
}

static bool read_endianness(const struct reading *it)
{
    it->request->is_big_endian =
        json_is_string(it->value, "big") && json_is_string(json_get(it->request->root, "encoding_format"), "base64");
    return true;
}

static bool read_query_tokens(const struct reading *it)
{
    int64_t number = 0;
    const bool is_read = openai_read_integer(&number, 0, UINT32_MAX, it->name, it->value, it->error);
    it->request->rerank.query_tokens = (uint32_t)number;
    return is_read;
}

/* clang-format off */
static const struct row {
    const char *names; /* with a space after each */
    int where;
    bool (*read)(const struct reading *it);
    const char *why;
} rows[] = {
    {"include_reasoning ", FOR_CHAT, read_include_reasoning, NULL},
    {"separate_reasoning ", FOR_CHAT, read_separate_reasoning, NULL},
    {"thinking ", FOR_CHAT, read_thinking, NULL},
    {"return_tokens_as_token_ids ", FOR_BOTH, read_names_by_id, NULL},
    {"no_stop_trim ", FOR_BOTH, read_no_stop_trim, NULL},
    {"regex ebnf ", FOR_BOTH, read_constraint, NULL},
    {"embed_dtype ", FOR_EMBEDDING, read_number_type, "is only supported with float32, float16 or bfloat16"},
    {"endianness ", FOR_EMBEDDING, read_endianness, NULL},
    {"use_activation ", FOR_EMBEDDING, read_later, NULL}, /* by openai_pipeline_settle */
    {"max_tokens_per_query ", FOR_RERANK, read_query_tokens, NULL},

    {"lora_path ", FOR_BOTH | FOR_EMBEDDING, read_adapter, "is not supported: name the adapter in 'model'"},
    {"chat_template ", FOR_CHAT, refused, "is not supported: an operator can set the model's --chat-template"},
    {"input_ids ", FOR_CHAT, refused, "is not supported: send token IDs as the 'prompt' of /v1/completions"},
    {"allowed_token_ids bad_words watermarking ", FOR_BOTH, only_passed, "is not supported"},
    {"logprob_token_ids ", FOR_BOTH, only_passed, "is not supported: ask for the likeliest tokens with 'logprobs'"},
    {"stop_regex ", FOR_BOTH, refused, "is not supported: use 'stop'"},
    {"instruction instruct ", FOR_RERANK, refused, "is not supported: use 'prompt_name', or put it into the query"},
    {"repetition_detection vllm_xargs watermark prompt_embeds custom_logit_processor session_params "
     "previous_input_messages ", FOR_BOTH, refused, "is not supported"},
    {"embed_overrides ", FOR_EMBEDDING, refused, "is not supported"},

    /* Labels, and hints for routing and transport. */
    {"request_id rid session_id extra_key custom_labels betas kv_transfer_params ec_transfer_params bootstrap_host bootstrap_port "
     "bootstrap_room routed_dp_rank disagg_prefill_dp_rank stream_interval stream_reasoning mm_payload ", FOR_ALL, harmless, NULL},
    /* They matter only beside a field that is refused, or to models and media that shoal prepares in its own way. */
    {"length_penalty custom_params embed_override_token_id spaces_between_special_tokens padding task media_io_kwargs "
     "mm_processor_kwargs images_config video_config use_audio_in_video max_dynamic_patch min_dynamic_patch doc_split_options ",
     FOR_ALL, harmless, NULL},
    /* They ask for more members in the response, and change none of the others. */
    {"prompt_logprobs enable_response_messages return_weight_versions return_token_offsets return_prompt_text return_mm_kwargs "
     "return_hidden_states return_routed_experts routed_experts_prompt_start routed_experts_start_len return_cached_tokens_details "
     "return_spec_tokens_details return_prompt_token_ids return_meta_info return_input_ids_in_sglext return_output_ids_in_sglext "
     "return_sampling_mask sampling_logprobs_mode return_flat_raw_output_top_logprobs return_flat_raw_top_logprobs_b64 "
     "return_flat_raw_sampling_mask return_flat_raw_sampling_mask_b64 ", FOR_ALL, harmless, NULL},
};
/* clang-format on */

static bool has_name(const struct row *row, struct bytes name)
{
    for (const char *at = row->names; name.length > 0 && (at = strstr(at, (const char *)name.data)) != NULL; at++) {
        if ((at == row->names || at[-1] == ' ') && strcspn(at, " ") == name.length) {
            return true;
        }
    }
    return false;
}

bool openai_servers_read(struct openai_request *request, int where, struct bytes name, const struct json *value,
                         struct openai_error *error)
{
    for (const struct row *row = rows; row < rows + COUNT_OF(rows); row++) {
        if ((row->where & where) != 0 && has_name(row, name)) {
            return row->read(&(struct reading){request, (const char *)name.data, value, row->why, error});
        }
    }
    openai_ignore(&request->ignored, "", name);
    return true;
}

bool openai_servers_fit_token_path(const struct openai_request *request, struct openai_error *error)
{
    struct bytes name;
    const struct json *value;
    return !json_next(request->passed.fields, &(void *){NULL}, &name, &value) ||
           openai_unsupported(error, (const char *)name.data, "is not supported, except by vLLM with --pass chat");
}
