/* worker/proxy/shell/foreign_child.c: the server's process: its start, its output, and why it has ended. */
#include <ctype.h>
#include <string.h>
#include <unistd.h>

#include "base/log.h"
#include "base/mem.h"
#include "base/os/log_queue.h"
#include "net/child.h"
#include "proto/foreign/quotation.h"
#include "worker/kinds/allowed.h"
#include "worker/proxy/shell/foreign_state.h"

enum { WATCH_DESCENDANTS_TICKS = 20, LIST_DESCENDANTS_TICKS = 600 /* and when it has become ready */ };
enum { COMMAND_BYTES_MAX = 4096 };

static void on_line(void *context, struct bytes line)
{
    struct foreign *foreign = context;
    last_line_hear(&foreign->last_line, line, foreign_now_us(foreign));
    struct bytes address;
    struct bytes why;
    if (foreign->config.peers != NULL && foreign->target.kind->read_lost_peer(line, &address, &why)) {
        peers_lose(foreign->config.peers, address, why, foreign_now_us(foreign));
    }
    struct buf quoted;
    buf_init(&quoted, LOG_QUEUE_BYTES);
    buf_printf(&quoted, QUOTATION_OF_ENGINE "%.*s\n", foreign->target.kind->name, (int)line.length,
               (const char *)line.data);
    log_queue_write(buf_text(&quoted), quoted.length);
    buf_free(&quoted);
}

/* Only the server knows whether shoal's store fits its version and the model. So one that exits while it loads gets a second start without. */
static bool gives_up_transfer(struct foreign *foreign)
{
    const bool has_store = foreign->target.kind->store != NULL && foreign->launch.transfer.wanted.port != 0;
    const bool is_loading = foreign->proxy != NULL && foreign->proxy->phase == PROXY_ASKING;
    if (!has_store || foreign->phase != RUNNING || !is_loading) {
        return false;
    }
    (void)format_into(foreign->config.peers->why_off, PEERS_TROUBLE_BYTES,
                      "off, since %s did not start with it; " QUOTATION_OF_LOG "%s", foreign->target.kind->name,
                      last_line_text(&foreign->last_line, foreign_now_us(foreign)));
    LOG_W("engine", "transfer_off", "detail=%s", log_quoted(foreign->config.peers->why_off));
    return true;
}

/* Not from the child's own callback, which may not close it. */
void foreign_start_without_transfer(struct foreign *foreign)
{
    struct error error = {0};
    child_close(foreign->child);
    foreign->child = NULL;
    foreign->owes_start = false;
    foreign_launch_free(&foreign->launch);
    foreign->launch = (struct foreign_launch){.lacks_transfer = true};
    foreign->last_line = (struct last_line){0};
    if (foreign_start_child(foreign, &error) != STATUS_OK) {
        foreign_end(foreign, &error);
    }
}

static void on_exited(void *context, int exit_status, int signal_number)
{
    struct foreign *foreign = context;
    const char *name = foreign->target.kind->name;
    struct error error = {0};
    const struct foreign_config *config = &foreign->config;
    if (foreign->phase == STOPPING || (foreign->proxy == NULL && *config->phase == PROTO_ENGINE_DRAINING)) {
        foreign_end(foreign, NULL);
        return;
    }
    if (gives_up_transfer(foreign)) {
        foreign->owes_start = true;
        return;
    }
    if (signal_number != 0) {
        (void)error_set(&error, STATUS_CLOSED, "%s was killed by signal %d (%s)", name, signal_number,
                        strsignal(signal_number));
    } else {
        (void)error_set(&error, STATUS_CLOSED, "%s exited with status %d", name, exit_status);
    }
    if (config->options->device == NULL && *config->phase == PROTO_ENGINE_LOADING &&
        access("/dev/nvidiactl", F_OK) == 0) {
        error_prefix(&error, "this node's GPUs are hidden, as its agent has no --device cuda");
    }
    foreign_fail_quoting(foreign, &error);
}

/* SGLang does not notice that a data-parallel rank was killed, as by the kernel when memory runs out. */
void foreign_watch_descendants(struct foreign *foreign)
{
    struct error error = {0};
    if (foreign->ticks++ % LIST_DESCENDANTS_TICKS == 0) {
        child_list_descendants(foreign->child);
    }
    const int signal_number = foreign->ticks % WATCH_DESCENDANTS_TICKS == 0 ? child_find_killed(foreign->child) : 0;
    if (signal_number != 0) {
        (void)error_set(&error, STATUS_CLOSED, "a process of %s was killed by signal %d (%s)",
                        foreign->target.kind->name, signal_number, strsignal(signal_number));
        foreign_fail_quoting(foreign, &error);
    }
}

/* Listing the descendants reads a file for each of their threads, so that waits until the server stands still. */
void foreign_watch_compilers(struct foreign *foreign)
{
    const bool is_due = foreign->proxy != NULL && foreign->ticks % WATCH_DESCENDANTS_TICKS == 0;
    if (is_due && proxy_stands_still(foreign->proxy) && child_has_compiled(foreign->child)) {
        proxy_note_compiler(foreign->proxy, foreign_now_us(foreign));
    }
}

/* The words are one flag and its values. A flag that nodes don't allow by default may hold a secret, so only its name is logged. */
static void log_flag(const struct kind *kind, const char *const *words, size_t count)
{
    const struct proto_view_model model = {.engine = bytes_of_text(kind->name),
                                           .engine_args = mem_new_array(struct proto_argument, count),
                                           .engine_args_count = count};
    struct buf text;
    buf_init(&text, COMMAND_BYTES_MAX);
    for (size_t i = 0; i < count; i++) {
        model.engine_args[i].name = bytes_of_text(words[i]);
        buf_printf(&text, "%s%s", i > 0 ? " " : "", words[i]);
    }
    const size_t name_length = words[0][0] == '-' ? strcspn(words[0], "= ") : 0;
    if (text.length > name_length && allowed_check(&(struct opts_list){0}, &model, &(struct error){0}) != STATUS_OK) {
        buf_clear(&text);
        buf_printf(&text, "%.*s (redacted)", (int)name_length, words[0]);
    }
    LOG_I("engine", "server_flag", "command=%s",
          log_quoted(buf_text(&text))); /* bug reports hide a field of that name */
    buf_free(&text);
    mem_free(model.engine_args);
}

/* The log cuts a long command line, and the model's own flags come last. So each of them also gets a line. */
static void log_flags(const struct kind *kind, const struct opts_list *words)
{
    for (size_t first = 0, next = 1; next <= words->count; next++) {
        if (next == words->count || (words->items[next][0] == '-' && !isdigit((unsigned char)words->items[next][1]))) {
            log_flag(kind, words->items + first, next - first);
            first = next;
        }
    }
}

static void log_start(const struct foreign *foreign)
{
    struct buf command;
    buf_init(&command, COMMAND_BYTES_MAX);
    for (size_t i = 0; i < foreign->launch.arguments.count; i++) {
        buf_printf(&command, "%s%s", i > 0 ? " " : "", foreign->launch.arguments.list[i]);
    }
    LOG_I("engine", "server_started", "engine=%s server_pid=%d command=%s", foreign->target.kind->name,
          child_pid(foreign->child), log_quoted(buf_text(&command)));
    buf_free(&command);
}

enum status foreign_start_child(struct foreign *foreign, struct error *error)
{
    const struct shell_options *options = foreign->config.options;
    enum status status = foreign_launch_make(&foreign->launch, options, &foreign->target, error);
    const struct child_config child = {.argv = foreign->launch.arguments.list,
                                       .env = foreign->launch.environment.list,
                                       .nice = (int)options->nice,
                                       .folder = foreign->launch.folder,
                                       .context = foreign,
                                       .line = on_line,
                                       .exited = on_exited};
    if (status == STATUS_OK) {
        status = child_start(foreign->config.loop, &child, &foreign->child, error);
    }
    if (status == STATUS_OK) {
        log_start(foreign);
        log_flags(foreign->target.kind, &options->engine_args);
    }
    return status;
}
