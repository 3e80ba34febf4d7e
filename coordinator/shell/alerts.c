/* coordinator/shell/alerts.c: tells the journal, and whoever operators named, how much of a budget is used up. A POST has a
 * thread of its own, one at a time, that knows nothing of the shell: an address that hangs delays other alerts and nothing
 * else. Where it goes may be a secret, so that logs have its host only. */
#include "coordinator/accounting/alerts.h"

#include <pthread.h>
#include <stdatomic.h>
#include <time.h>

#include "base/check.h"
#include "base/input/url.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"
#include "hub/http.h"

enum { BODY_BYTES_MAX = 16 << 10, COMMAND_BYTES_MAX = 1 << 10, POST_S = 30, SILENCE_S = 10, CLOSE_S = 3 };

struct shell_post {
    struct alerts_event event;
    struct buf body;
    pthread_t thread;
    atomic_bool cancelled, done; /* the thread's last word; what follows is its own before */
    bool taken;
    struct error error; /* unless it was */
};

static bool is_cancelled(void *context)
{
    struct shell_post *post = context;
    return atomic_load(&post->cancelled);
}

static bool pass_over(void *context, struct bytes answer)
{
    (void)context;
    (void)answer;
    return true;
}

static void *run(void *context)
{
    struct shell_post *post = context;
    const struct hub_http_config config = {
        .silence_s = SILENCE_S, .head_silence_s = SILENCE_S, .context = post, .cancelled = is_cancelled};
    const struct hub_ask ask = {.url = post->event.url,
                                .posted = buf_bytes(&post->body),
                                .whole_s = POST_S,
                                .stay = true,
                                .received = pass_over};
    struct hub_http *http = NULL;
    struct hub_head head;
    enum status status = hub_http_new(&config, &http, &post->error);
    if (status == STATUS_OK) {
        status = hub_http_ask(http, &ask, &head, &post->error);
    }
    post->taken = status == STATUS_OK && head.code / 100 == 2;
    if (status == STATUS_INVALID) {
        (void)error_set(&post->error, status, "not a valid URL");
    } else if (status == STATUS_OK && !post->taken) {
        (void)error_set(&post->error, STATUS_DENIED, "it returned %u", head.code);
    }
    hub_http_free(http);
    atomic_store(&post->done, true);
    return NULL;
}

static void free_post(struct shell_post *post)
{
    buf_free(&post->body);
    mem_free(post);
}

static void begin(struct shell *shell, const struct alerts_event *event)
{
    struct shell_post *post = mem_new(struct shell_post);
    post->event = *event;
    buf_init(&post->body, BODY_BYTES_MAX);
    alerts_write(event, &post->body);
    if (pthread_create(&post->thread, NULL, run, post) != 0) {
        free_post(post); /* its time comes again */
        return;
    }
    shell->post = post;
}

static void log_alert(enum log_level level, const char *what, const struct alerts_event *event, const char *detail)
{
    log_event(level, "budgets", what, "owner=%s budget=%s percent=%u to=\"%.*s\"%s%s", log_quoted(event->owner),
              purse_kind_name(event->kind), purse_mark_percent(event->mark), (int)url_host_length(event->url),
              event->url, detail != NULL ? " reason=" : "", detail != NULL ? log_quoted(detail) : "");
}

static void settle(struct shell *shell, const struct alerts_event *event)
{
    struct buf command;
    buf_init(&command, COMMAND_BYTES_MAX);
    alerts_told(event, &command);
    if (shell_propose_own(shell, buf_bytes(&command)) != STATUS_OK) {
        LOG_D("budgets", "not_proposed", "owner=%s", log_quoted(event->owner)); /* it comes again */
    }
    buf_free(&command);
}

/* The thread has ended. */
static void end(struct shell *shell)
{
    struct shell_post *post = shell->post;
    CHECK(pthread_join(post->thread, NULL) == 0);
    shell->post = NULL;
    const bool settled = alerts_posted(&shell->alerts, &post->event, post->taken, loop_now_us(&shell->loop));
    if (post->taken) {
        log_alert(LOG_INFO, "alert_sent", &post->event, NULL);
    } else {
        log_alert(settled ? LOG_ERROR : LOG_WARN, settled ? "alert_given_up" : "alert_unsent", &post->event,
                  post->error.text);
    }
    if (settled && shell->leading) {
        settle(shell, &post->event);
    }
    free_post(post);
}

void shell_step_alerts(struct shell *shell)
{
    struct alerts_event event;
    if (shell->post != NULL && atomic_load(&shell->post->done)) {
        end(shell);
    }
    if (!shell->leading || shell->post != NULL ||
        !alerts_next(&shell->alerts, &shell->fsm, loop_now_us(&shell->loop), &event)) {
        return;
    }
    if (event.is_first) {
        LOG_W("budgets", "budget_reached", "owner=%s budget=%s percent=%u spent=%llu limit=%llu",
              log_quoted(event.owner), purse_kind_name(event.kind), purse_mark_percent(event.mark),
              (unsigned long long)event.spent, (unsigned long long)event.limit);
    }
    if (event.url[0] != '\0') {
        begin(shell, &event);
    } else {
        settle(shell, &event);
    }
}

void shell_close_alerts(struct shell *shell)
{
    struct timespec until;
    if (shell->post != NULL) {
        atomic_store(&shell->post->cancelled, true);
        (void)clock_gettime(CLOCK_REALTIME, &until);
        until.tv_sec += CLOSE_S;
        if (pthread_timedjoin_np(shell->post->thread, NULL, &until) == 0) {
            free_post(shell->post);
        } /* else it waits for a name server, and ends with the process */
    }
    alerts_free(&shell->alerts);
}
