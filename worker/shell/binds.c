/* worker/shell/binds.c: streams that wait for their grammar: compiled on libuv's threads, since that takes up to
 * tens of milliseconds, while neither the loop nor the engine's thread waits. */
#include <string.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/shell/shell.h"

enum { TENANT_BINDS_MAX = 4 }; /* as many as libuv has threads */

/* One stream's grammar on its way. */
struct bind {
    uv_work_t work;
    struct list node;
    uint64_t tenant;
    struct shell *shell;
    struct grammar_maker *grammars;
    const struct model_desc *desc;
    struct command *command; /* NULL: only the vocabulary's tables are made */
    struct binding_request request;
    enum status status;
    struct error error;
    uint8_t bytes[]; /* of the request: source, trigger */
};

static void run(uv_work_t *work)
{
    struct bind *bind = work->data;
    bind->status = bind->command == NULL ? grammar_maker_prepare(bind->grammars, &bind->error)
                                         : binding_new(bind->grammars, bind->desc, &bind->request,
                                                       &bind->command->request.binding, &bind->error);
}

static void over(uv_work_t *work, int uv_status)
{
    struct bind *bind = work->data;
    struct shell *shell = bind->shell;
    CHECK(uv_status == 0); /* nobody cancels work */
    struct list *next = inflight_done(&shell->compiling, bind->tenant);
    if (next != NULL)
        CHECK(uv_queue_work(&shell->loop.uv, &LIST_ENTRY(next, struct bind, node)->work, run, over) == 0);
    if (--shell->binds == 0)
        inflight_free(&shell->compiling, NULL);
    if (bind->command != NULL)
        shell_take_bound(shell, bind->command, bind->status, &bind->error);
    else if (bind->status != STATUS_OK)
        LOG_I("engine", "unbindable", "detail=%s", log_quoted(bind->error.text));
    mem_free(bind);
}

static void start(struct shell *shell, struct bind *bind)
{
    bind->work.data = bind;
    bind->shell = shell;
    bind->grammars = shell->grammars;
    bind->desc = shell->desc;
    if (shell->binds++ == 0)
        inflight_init(&shell->compiling, TENANT_BINDS_MAX);
    if (inflight_add(&shell->compiling, bind->tenant, &bind->node))
        CHECK(uv_queue_work(&shell->loop.uv, &bind->work, run, over) == 0); /* fails on a NULL function only */
}

void shell_prepare_binds(struct shell *shell)
{
    start(shell, mem_new(struct bind));
}

void shell_bind(struct shell *shell, const struct proto_submit *submit, struct command *command)
{
    const struct bytes source = submit->grammar_source, trigger = submit->grammar_trigger;
    struct bind *bind = mem_alloc(sizeof(*bind) + source.length + trigger.length);
    if (source.length > 0)
        memcpy(bind->bytes, source.data, source.length);
    if (trigger.length > 0)
        memcpy(bind->bytes + source.length, trigger.data, trigger.length);
    bind->command = command;
    bind->tenant = load_u64le(command->request.stream.cache_key);
    bind->request = (struct binding_request){.kind = (enum grammar_kind)(submit->grammar - 1),
                                             .source = bytes_of(bind->bytes, source.length),
                                             .options = {.space = (enum grammar_space)submit->grammar_space},
                                             .leads = submit->grammar_trigger_leads,
                                             .trigger = bytes_of(bind->bytes + source.length, trigger.length),
                                             .ids = command->ids,
                                             .ids_count = command->request.stream.ids_count,
                                             .from = (uint32_t)submit->grammar_from};
    start(shell, bind);
}

void shell_finish_binds(struct shell *shell)
{
    while (shell->binds > 0)
        (void)uv_run(&shell->loop.uv, UV_RUN_ONCE);
}
