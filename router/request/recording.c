/* recording: see recording.h. */
#include "router/request/recording.h"

#include "base/check.h"
#include "base/json/writer.h"

/* Of a chat's body, which other dialects are translated into. */
static const char *const CHAT_MEMBERS[] = {"messages", "tools", "chat_template_kwargs", "reasoning_effort"};

static struct json_writer open_record(struct router_actions *actions, const struct request *request)
{
    struct buf *out = &actions->payload;
    actions_open(actions, ROUTER_RECORD, 0);
    buf_append(out, request->access.tenant, strlen(request->access.tenant) + 1);
    struct json_writer json = json_writer_of(out, JSON_COMPACT); /* only members: the recorder adds the braces */
    json_add_text(&json, "model",
                  request->admission.instead_of[0] != '\0' ? request->admission.instead_of : request->model);
    return json;
}

/* A chat that ends in the middle of an answer is not a prompt to learn from. */
static bool awaits_answer(const struct openai_request *asked)
{
    const struct json *messages = json_get(asked->root, "messages");
    return asked->kind == OPENAI_CHAT && asked->add_generation_prompt &&
           !json_is_string(json_get(json_at(messages, json_count(messages) - 1), "role"), "assistant");
}

void recording_take(const struct request *request, const struct view *view, struct router_actions *actions)
{
    const struct openai_request *asked = &request->asked;
    const struct proto_view_tenant *tenant = map_get(&view->tenants, bytes_of_text(request->access.tenant));
    if (tenant == NULL || tenant->record_s == 0 || request->is_internal || request->shared.wants_no_copy ||
        asked->only_scores || asked->questions != NULL || request->has_media ||
        request->body_bytes > RECORDING_BODY_BYTES_MAX) {
        return;
    }
    if (awaits_answer(asked)) {
        struct json_writer json = open_record(actions, request);
        for (size_t i = 0; i < COUNT_OF(CHAT_MEMBERS); i++) {
            if (json_kind(json_get(asked->root, CHAT_MEMBERS[i])) != JSON_NULL) {
                json_write_value(json_add_raw(&json, CHAT_MEMBERS[i]), json_get(asked->root, CHAT_MEMBERS[i]));
            }
        }
        actions_close(actions);
    }
    for (size_t i = 0; asked->kind == OPENAI_COMPLETION && asked->suffix.length == 0 && i < asked->prompts_count; i++) {
        if (asked->prompts[i].text.length > 0) {
            struct json_writer json = open_record(actions, request);
            json_add_bytes(&json, "text", asked->prompts[i].text);
            actions_close(actions);
        }
    }
}
