/* router/openai/openai_servers.c: the request fields of other servers and APIs that openai_request's own table lacks.
 *
 * Clients send their neighbours' dialects, and every dialect's fields end up here. A field that would change the answer is honoured,
 * by a reader or as a synonym; or it is refused unless its value is neutral. Only a harmless one is listed among the ignored, as one
 * without a row is. tests/engines/test_interfaces.py compares the tables with the installed servers, and tests/e2e/test_fields.py
 * with the vendors' SDKs. Pure. */
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_translate.h"
#include "router/openai/openai_values.h"
#include "text/chat/message.h"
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

static bool refused_unless_1(const struct reading *it)
{
    return json_number(it->value, 0) == 1 || refused(it);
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

/* openai_context_build takes its type. The rest has synonyms. */
static bool read_thinking(const struct reading *it)
{
    static const char *const known[] = {"type", "budget_tokens"};
    openai_ignore_others(&it->request->ignored, it->name, it->value, known, COUNT_OF(known));
    return json_kind(it->value) == JSON_OBJECT ||
           openai_wrong_type(it->error, it->name, "an object", openai_kind_name(it->value));
}

/* Of Responses and OpenRouter; most of it has synonyms. Summaries are another model's work: the thoughts themselves come. */
static bool read_reasoning(const struct reading *it)
{
    static const char *const known[] = {"effort", "max_tokens", "enabled", "exclude", "summary", "generate_summary"};
    openai_ignore_others(&it->request->ignored, it->name, it->value, known, COUNT_OF(known));
    if (json_bool(json_get(it->value, "exclude"), false)) {
        it->request->thoughts = OPENAI_THOUGHTS_HIDDEN;
    }
    return json_kind(it->value) == JSON_OBJECT ||
           openai_wrong_type(it->error, it->name, "an object", openai_kind_name(it->value));
}

/* Only the vendor's models know it, and Codex sends it unasked. */
static bool read_verbosity(const struct reading *it)
{
    if (!json_is_string(it->value, "medium")) {
        openai_tolerate(&it->request->ignored, "", bytes_of_text(it->name));
    }
    return true;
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
    {"reasoning ", FOR_CHAT, read_reasoning, NULL},
    {"verbosity ", FOR_BOTH, read_verbosity, NULL},
    {"return_tokens_as_token_ids ", FOR_BOTH, read_names_by_id, NULL},
    {"no_stop_trim ", FOR_BOTH, read_no_stop_trim, NULL},
    {"regex ebnf ", FOR_BOTH, read_constraint, NULL},
    {"embed_dtype ", FOR_EMBEDDING, read_number_type, "is only supported with float32, float16 or bfloat16"},
    {"endianness ", FOR_EMBEDDING, read_endianness, NULL},
    {"use_activation input_type task ", FOR_EMBEDDING, read_later, NULL}, /* by openai_pipeline_settle */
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
    {"embed_overrides doc_split_options ", FOR_EMBEDDING | FOR_RERANK, refused, "is not supported"},
    {"mm_processor_kwargs media_io_kwargs images_config video_config use_audio_in_video max_dynamic_patch min_dynamic_patch ",
     FOR_CHAT, refused, "is not supported: an operator can set the server's own options for media"},
    {"task ", FOR_CHAT, refused, "is not supported"},
    {"system instructions ", FOR_COMPLETION, refused, "is not supported here: put it into the 'prompt', or use /v1/chat/completions"},
    {"text output_config output_format format ", FOR_BOTH, refused, "is not supported here: use this endpoint's own fields for formats and efforts"},
    {"previous_response_id conversation ", FOR_BOTH, refused, "is not supported here: send the whole conversation"},
    {"mcp_servers container moderation ", FOR_BOTH, refused, "is not supported: it needs the vendor's machines"},
    {"mirostat mirostat_mode dry_multiplier xtc_probability top_a dynatemp_range no_repeat_ngram_size ", FOR_BOTH, refused, "is not supported"},
    {"typical_p tfs_z num_beams num_return_sequences ", FOR_BOTH, refused_unless_1, "is only supported with the value 1"},

    /* Labels, and hints for routing and transport. */
    {"request_id rid session_id extra_key custom_labels betas kv_transfer_params ec_transfer_params bootstrap_host bootstrap_port "
     "bootstrap_room routed_dp_rank disagg_prefill_dp_rank stream_interval stream_reasoning mm_payload ", FOR_ALL, harmless, NULL},
    {"access_programs billing_policy diagnostics fallback_credit_token inference_geo server_timeout_minutes speed user_profile_id "
     "workspace_id storage_routing ", FOR_ALL, harmless, NULL},
    /* They shorten what a model reads, which gets all of it here, or a 400. Claude Code sends the first unasked. */
    {"context_management image ", FOR_ALL, harmless, NULL},
    /* They matter only beside something that is refused, or that no model here does. */
    {"length_penalty custom_params embed_override_token_id spaces_between_special_tokens padding background_options fallbacks ",
     FOR_ALL, harmless, NULL},
    /* They ask for more members in the response, and change none of the others. */
    {"prompt_logprobs enable_response_messages return_weight_versions return_token_offsets return_prompt_text return_mm_kwargs "
     "return_hidden_states return_routed_experts routed_experts_prompt_start routed_experts_start_len return_cached_tokens_details "
     "return_spec_tokens_details return_prompt_token_ids return_meta_info return_input_ids_in_sglext return_output_ids_in_sglext "
     "return_sampling_mask sampling_logprobs_mode return_flat_raw_output_top_logprobs return_flat_raw_top_logprobs_b64 "
     "return_flat_raw_sampling_mask return_flat_raw_sampling_mask_b64 ", FOR_ALL, harmless, NULL},
};

/* Other names of our own fields. A dot leads into an object. The value must suit our field, and agree with it if both are given. */
static const struct synonym {
    const char *name, *own;
    int where;
    enum {
        SYNONYM_ANY,
        SYNONYM_SWITCH,
        SYNONYM_LIMIT,   /* -1: none */
        SYNONYM_SAMPLES, /* false overrules any temperature, as in transformers */
        SYNONYM_SYSTEM   /* a message before the others */
    } kind;
} synonyms[] = {
    {"max_output_tokens", "max_tokens", FOR_BOTH, SYNONYM_LIMIT},
    {"max_new_tokens", "max_tokens", FOR_BOTH, SYNONYM_LIMIT},
    {"n_predict", "max_tokens", FOR_BOTH, SYNONYM_LIMIT},
    {"num_predict", "max_tokens", FOR_BOTH, SYNONYM_LIMIT},
    {"min_new_tokens", "min_tokens", FOR_BOTH, SYNONYM_ANY},
    {"stop_sequences", "stop", FOR_BOTH, SYNONYM_ANY},
    {"stop_strings", "stop", FOR_BOTH, SYNONYM_ANY},
    {"repeat_penalty", "repetition_penalty", FOR_BOTH, SYNONYM_ANY},
    {"do_sample", "temperature", FOR_BOTH, SYNONYM_SAMPLES},
    {"random_seed", "seed", FOR_BOTH, SYNONYM_ANY},
    {"instructions", "messages", FOR_CHAT, SYNONYM_SYSTEM},
    {"system", "messages", FOR_CHAT, SYNONYM_SYSTEM},
    {"reasoning.effort", "reasoning_effort", FOR_CHAT, SYNONYM_ANY},
    {"reasoning.max_tokens", "thinking_token_budget", FOR_CHAT, SYNONYM_ANY},
    {"thinking.budget_tokens", "thinking_token_budget", FOR_CHAT, SYNONYM_ANY},
    {"thinking_budget", "thinking_token_budget", FOR_CHAT, SYNONYM_ANY},
    {"reasoning.enabled", "chat_template_kwargs.enable_thinking", FOR_CHAT, SYNONYM_SWITCH},
    {"enable_thinking", "chat_template_kwargs.enable_thinking", FOR_CHAT, SYNONYM_SWITCH},
    {"think", "chat_template_kwargs.enable_thinking", FOR_CHAT, SYNONYM_SWITCH},
    {"output_dimension", "dimensions", FOR_EMBEDDING, SYNONYM_ANY},
};
/* clang-format on */

/* ---- synonyms */

/* Copies the part before the dot into `outer`, and returns the part after it; NULL: there is no dot. */
static const char *split(const char *path, char outer[OPENAI_PARAM_MAX])
{
    const char *dot = strchr(path, '.');
    (void)bytes_to_text(outer, OPENAI_PARAM_MAX, bytes_of(path, strcspn(path, ".")));
    return dot != NULL ? dot + 1 : NULL;
}

/* NULL: it is absent, null or an empty list. */
static const struct json *get_path(const struct json *root, const char *path)
{
    char outer[OPENAI_PARAM_MAX];
    const char *inner = strchr(path, '.') != NULL ? split(path, outer) : NULL;
    const struct json *value = inner != NULL ? json_get(json_get(root, outer), inner) : json_get(root, path);
    const bool is_empty = json_kind(value) == JSON_ARRAY && json_count(value) == 0;
    return is_empty || json_kind(value) == JSON_NULL ? NULL : value;
}

/* What is not an object stays, for its own reader to refuse. */
static void put_path(struct json *root, const char *path, const struct json *value)
{
    char outer[OPENAI_PARAM_MAX];
    const char *inner = split(path, outer);
    const struct json *before = json_get(root, outer);
    if (inner == NULL) {
        openai_put(root, outer, json_share(value));
    } else if (json_kind(before) == JSON_NULL || json_kind(before) == JSON_OBJECT) {
        struct json *object = message_copy(before, NULL);
        openai_put(object, inner, json_share(value));
        openai_put(root, outer, object);
    }
}

static bool are_equal(const struct json *one, const struct json *other)
{
    struct buf texts[2];
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        buf_init(&texts[i], JSON_LENGTH_MAX);
        json_write_value(&texts[i], i == 0 ? one : other);
    }
    const bool are = bytes_equal(buf_bytes(&texts[0]), buf_bytes(&texts[1]));
    buf_free(&texts[0]);
    buf_free(&texts[1]);
    return are || (json_is_number(one) && json_is_number(other) && json_number(one, 0) == json_number(other, 0));
}

/* The field is removed, because a shadow reads the body again. */
static bool put_system(struct json *root, const char *name, const struct json *content, struct openai_error *error)
{
    if (json_kind(content) != JSON_STRING && json_kind(content) != JSON_ARRAY) {
        return openai_wrong_type(error, name, "a string or an array of text parts", openai_kind_name(content));
    }
    if (json_kind(json_get(root, "messages")) == JSON_ARRAY && !is_neutral(content)) {
        struct json *others = json_share(json_get(root, "messages")), *messages = json_new_array();
        struct json *message = message_new("system", BYTES_LITERAL(""));
        openai_put(message, "content", json_share(content));
        json_push(messages, message);
        openai_put(root, "messages", messages);
        (void)json_extend(root, "messages", others);
        json_free(others);
    }
    openai_put(root, name, json_share(NULL));
    return true;
}

static bool apply_synonym(struct json *root, const struct synonym *synonym, struct openai_error *error)
{
    const struct json *value = get_path(root, synonym->name);
    if (value == NULL || (synonym->kind == SYNONYM_LIMIT && json_integer(value, 0) == -1)) {
        return true;
    }
    if (synonym->kind == SYNONYM_SYSTEM) {
        return put_system(root, synonym->name, value, error);
    }
    const bool is_switch = synonym->kind == SYNONYM_SWITCH || synonym->kind == SYNONYM_SAMPLES;
    bool is_on = false;
    if (is_switch && !openai_read_bool(&is_on, synonym->name, value, error)) {
        return false;
    }
    if (synonym->kind == SYNONYM_SAMPLES) {
        struct json *zero = NULL;
        if (!is_on && json_parse(BYTES_LITERAL("0"), &zero, &(struct error){0}) == STATUS_OK) {
            openai_put(root, synonym->own, zero);
        }
        return true;
    }
    const struct json *own = get_path(root, synonym->own);
    if (own != NULL && !are_equal(own, value)) {
        return openai_fail(error, 400, "invalid_value", synonym->name,
                           "Invalid '%s': it means '%s', which has another value; use only one of them.", synonym->name,
                           synonym->own);
    }
    put_path(root, synonym->own, value);
    return true;
}

/* Most requests have a few members and no synonym. Reading those is quicker than looking for each synonym. */
static bool may_have_synonym(const struct json *root)
{
    void *at = NULL;
    struct bytes name;
    const struct json *value;
    while (json_next(root, &at, &name, &value)) {
        for (size_t i = 0; name.length > 0 && i < COUNT_OF(synonyms); i++) {
            const char *path = synonyms[i].name;
            if (path[0] == (char)name.data[0] && bytes_equal(name, bytes_of(path, strcspn(path, ".")))) {
                return true;
            }
        }
    }
    return false;
}

bool openai_synonyms_apply(struct openai_request *request, int where, struct openai_error *error)
{
    if (!may_have_synonym(request->root)) {
        return true;
    }
    for (size_t i = 0; i < COUNT_OF(synonyms); i++) {
        if ((synonyms[i].where & where) != 0 && !apply_synonym(request->root, &synonyms[i], error)) {
            return false;
        }
    }
    return true;
}

static bool is_synonym(struct bytes name, int where)
{
    bool is = false;
    for (size_t i = 0; i < COUNT_OF(synonyms); i++) {
        is |= (synonyms[i].where & where) != 0 && bytes_is(name, synonyms[i].name) && !bytes_contains(name, ".");
    }
    return is;
}

/* Another dialect puts errors into its own words. */
void openai_synonyms_name(const struct openai_request *request, int where, struct openai_error *error)
{
    for (size_t i = 0; request->original == NULL && i < COUNT_OF(synonyms); i++) {
        const struct synonym *synonym = &synonyms[i];
        const bool is_about = bytes_is(bytes_of(error->param, strcspn(error->param, "[")), synonym->own);
        const struct json *value = get_path(request->root, synonym->name);
        if (is_about && value != NULL && (synonym->where & where) != 0 &&
            value == get_path(request->root, synonym->own)) {
            const size_t used = strlen(error->message);
            (void)format_into(error->message + used, sizeof(error->message) - used, " The request has it as '%s'.",
                              synonym->name);
            (void)format_into(error->param, sizeof(error->param), "%s", synonym->name);
        }
    }
}

/* ---- rows */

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
    if (!is_synonym(name, where)) {
        openai_ignore(&request->ignored, "", name);
    }
    return true;
}

bool openai_servers_fit_token_path(const struct openai_request *request, struct openai_error *error)
{
    struct bytes name;
    const struct json *value;
    return !json_next(request->passed.fields, &(void *){NULL}, &name, &value) ||
           openai_unsupported(error, (const char *)name.data, "is not supported, except by vLLM with --pass chat");
}
