/* router_tokenizers: see router_tokenizers.h. */
#include "router/calls/router_tokenizers.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "router/calls/router_gates.h"
#include "router/core/router_counts.h"
#include "router/streams/router_answers.h"
#include "router/streams/router_passed.h"

enum { WORDS_AGAIN_US = 10000000 };

static void drop_model(struct router *router, struct router_model *model)
{
    router_count_chats(router, model);
    if (router_model(router, model->name) == model) {
        (void)map_remove(&router->models_by_name, bytes_of_text(model->name));
    }
    list_remove(&model->node);
    text_model_drop(model->texts.words);
    mem_free(model->texts.why);
    mem_free(model->texts.path);
    mem_free(model->texts.chat_template);
    mem_free(model);
}

void tokenizers_close(struct router *router)
{
    LIST_FOR_EACH (node, &router->models) {
        drop_model(router, LIST_ENTRY(node, struct router_model, node));
    }
}

static void set_words(struct model_texts *texts, struct text_model *words)
{
    texts->words = words;
    texts->state = words != NULL ? WORDS_READY : WORDS_FAILED;
    texts->request_path = words != NULL && words->task != PASSED_NONE ? &router_passed_path : &router_tokens_path;
}

static void load_words(struct router *router, struct router_model *model)
{
    model->texts.number = ++router->model_last;
    struct text_model *blank = passed_body_model(model->texts.pass);
    if (blank != NULL) {
        text_model_drop(model->texts.words);
        set_words(&model->texts, blank);
        return;
    }
    model->texts.state = WORDS_LOADING;
    actions_open(router->actions, ROUTER_LOAD_TEXT, model->texts.number);
    buf_append_text(&router->actions->payload, model->texts.path);
    buf_append_u8(&router->actions->payload, 0);
    buf_append_text(&router->actions->payload, model->texts.files);
    buf_append_u8(&router->actions->payload, 0);
    buf_append_text(&router->actions->payload, model->texts.chat_template);
    buf_append_u8(&router->actions->payload, 0);
    buf_append_u8(&router->actions->payload, model->texts.pass[0] != '\0');
    actions_close(router->actions);
}

/* Current versions come first: a former one with the same weights has nothing to add. */
static void take_model(struct router *router, const struct proto_view_model *seen, bool is_former)
{
    char name[sizeof(((struct router_model *)NULL)->name)], files[PROTO_FILES_ID_BYTES];
    (void)format_into(name, sizeof(name), "%.*s", (int)seen->name.length, seen->name.data);
    struct router_model *model = router_words(router, name, seen->weights);
    if (model != NULL && model->in_view) {
        return;
    }
    const struct router_model *before = router_model(router, name);
    struct wait_series waits[COUNT_OF(before->waits)] = {0}; /* the series belong to the name, and go on */
    if (before != NULL) {
        memcpy(waits, before->waits, sizeof(waits));
    }
    proto_files_id(seen->files, files);
    const bool has_others =
        model != NULL && model->texts.files[0] != '\0' && files[0] != '\0' && strcmp(model->texts.files, files) != 0;
    if (model != NULL && (has_others || strcmp(passed_setting(seen), model->texts.pass) != 0 ||
                          !bytes_is(seen->chat_template, model->texts.chat_template) ||
                          !bytes_equal(seen->path, bytes_of_text(model->texts.path)))) {
        drop_model(router, model);
        model = NULL;
    }
    const bool is_new = model == NULL;
    if (is_new) {
        model = mem_new(struct router_model);
        memcpy(model->name, name, sizeof(name));
        model->weights = seen->weights;
        model->texts.pass = passed_setting(seen);
        model->texts.path = mem_strndup((const char *)seen->path.data, seen->path.length);
        model->texts.chat_template = mem_alloc(seen->chat_template.length + 1);
        (void)bytes_to_text(model->texts.chat_template, seen->chat_template.length + 1, seen->chat_template);
        list_push_back(&router->models, &model->node);
    }
    memcpy(model->texts.files, files, sizeof(model->texts.files));
    model->in_view = true;
    if (!is_former) {
        const struct router_model *last = router_model(router, name);
        model->traffic = last != NULL ? last->traffic : model->traffic; /* the counts go on with other weights */
        memcpy(model->waits, waits, sizeof(waits));
        CHECK(map_put(&router->models_by_name, seen->name, model) == STATUS_OK);
    }
    if (seen->base.length > 0) {
        model->texts.state = WORDS_OF_BASE;
    } else if (is_new || model->texts.state == WORDS_OF_BASE) {
        load_words(router, model);
    }
}

void tokenizers_follow_view(struct router *router)
{
    LIST_FOR_EACH (node, &router->models) {
        LIST_ENTRY(node, struct router_model, node)->in_view = false;
    }
    for (size_t i = 0; i < router->view.now.models_count; i++) {
        take_model(router, &router->view.now.models[i], false);
    }
    for (size_t i = 0; i < router->view.now.formers_count; i++) {
        take_model(router, &router->view.now.formers[i], true);
    }
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (!model->in_view) {
            if (model->texts.state == WORDS_LOADING) { /* requests that wait for it are refused */
                model->texts.state = WORDS_FAILED;
                mem_free(model->texts.why);
                model->texts.why = mem_strdup("the model was removed");
                gates_retry_tokenizer(router, model->name);
            }
            if (router_model(router, model->name) == model) {
                counts_model_gone(router, model->name);
            }
            drop_model(router, model);
        }
    }
    counts_sweep(router);
    LIST_FOR_EACH (node, &router->models) { /* last: a series that several share may have gone with one of them */
        counts_model(router, LIST_ENTRY(node, struct router_model, node));
    }
}

void tokenizers_loaded(struct router *router, const struct router_event *event)
{
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (model->texts.number != event->target) {
            continue;
        }
        mem_free(model->texts.why);
        model->texts.why = event->words == NULL ? mem_strdup(event->why) : NULL;
        set_words(&model->texts, event->words);
        model->texts.counted = (struct text_reuse_stats){0};
        model->texts.failed_us = event->now_us;
        if (model->texts.why != NULL) {
            LOG_E("router", "text_failed", "model=%s error=%s", model->name, log_quoted(model->texts.why));
        }
        gates_retry_tokenizer(router, model->name);
        return;
    }
    text_model_drop(event->words); /* the view has moved on */
}

void tokenizers_tick(struct router *router)
{
    LIST_FOR_EACH (node, &router->models) {
        struct router_model *model = LIST_ENTRY(node, struct router_model, node);
        if (model->texts.state == WORDS_FAILED && router->now_us - model->texts.failed_us >= WORDS_AGAIN_US) {
            load_words(router, model);
        }
    }
}
