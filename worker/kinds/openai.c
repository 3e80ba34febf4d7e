/* worker/kinds/openai.c: OpenAI's and Anthropic's public APIs, and the servers that imitate them.
 *
 * Written from the types of their SDKs; no real provider has been asked. All tenants share one account there, so only the options
 * below go out. Anthropic's has OpenAI's chats besides its own /v1/messages. */
#include "proto/settings.h"
#include "worker/kinds/parts.h"

#define OPTIONS                                                                                                        \
    "temperature|top_p|presence_penalty|frequency_penalty|logprobs|top_logprobs|logit_bias|stop|tool_choice|"          \
    "parallel_tool_calls"

static const char *const allowed_arguments[] = {NULL};

static void write_passed(const struct kind_request *request, struct json_writer *json)
{
    buf_append_text(json_add_raw(json, "stream_options"), "{\"include_usage\":true}");
    if (request->has_seed) {
        json_add_integer(json, "seed", (int64_t)request->seed);
    }
}

static bool write_option(const struct json *options, const char *name, struct json_writer *json)
{
    return setting_word_position(OPTIONS, bytes_of_text(name)) >= 0 &&
           parts_write_option(json, name, json_get(options, name), "");
}

const struct kind kind_openai = {
    .name = "openai",
    .allowed_arguments = allowed_arguments,
    .features = KIND_HOSTED,
    .about_path = "/v1/models",
    .write_passed = write_passed,
    .write_option = write_option,
};

const struct kind kind_anthropic = {
    .name = "anthropic",
    .allowed_arguments = allowed_arguments,
    .features = KIND_HOSTED,
    .about_path = "/v1/models",
    .write_passed = write_passed,
    .write_option = write_option,
    .key_headers = "anthropic-version: 2023-06-01\r\nx-api-key",
};
