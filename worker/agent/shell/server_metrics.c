/* worker/agent/shell/server_metrics.c: the supervised servers' own series, for the page of --metrics.
 *
 * Servers are asked when somebody asks for the page, so that a sample is as fresh as its timestamp says. Those who ask meanwhile get
 * the same answers, and nothing is kept afterwards. A job whose server has such series has the file `metrics.json`, in which its
 * engine names the server's socket or its port of 127.0.0.1. */
#include <stdio.h>

#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "base/metrics/relabel.h"
#include "net/http/http1_client.h"
#include "worker/agent/shell/shell.h"

enum {
    SERVER_METRICS_BYTES_MAX = 4 << 20,
    NODE_SERVER_METRICS_BYTES_MAX = 16 << 20,
    ANSWER_MS = 5000, /* half of what Prometheus gives a scrape by default */
    ADDRESS_FILE_MAX = 4096
};

struct asked {
    struct server_metrics *servers;
    char replica[AGENT_JOB_NAME_MAX], model[AGENT_JOB_NAME_MAX];
    struct http1_call *call; /* NULL: it has ended */
    struct buf page;
    unsigned status; /* 0: there was no whole answer */
};

struct server_metrics {
    struct shell *shell;
    struct loop_timer deadline;
    struct asked asked[AGENT_ENGINES_MAX];
    size_t asked_count, open_count;
};

static void forget(struct server_metrics *servers)
{
    for (size_t i = 0; i < servers->asked_count; i++) {
        if (servers->asked[i].call != NULL) {
            http1_call_close(servers->asked[i].call);
        }
        buf_free(&servers->asked[i].page);
    }
    servers->asked_count = servers->open_count = 0;
}

static void finish(struct loop_timer *deadline)
{
    struct server_metrics *servers = deadline->context;
    loop_timer_stop(deadline);
    scrape_gathered(servers->shell->scrape);
    forget(servers);
}

static void on_ended(void *context, unsigned status, const struct error *error)
{
    struct asked *asked = context;
    asked->status = error == NULL && !asked->page.overflow ? status : 0;
    http1_call_close(asked->call);
    asked->call = NULL;
    if (--asked->servers->open_count == 0) {
        finish(&asked->servers->deadline);
    }
}

static void on_received(void *context, unsigned status, struct bytes data)
{
    struct asked *asked = context;
    buf_append_bytes(&asked->page, data);
    if (asked->page.overflow) {
        on_ended(asked, status, NULL);
    }
}

/* NULL: the job has no such file. */
static struct json *read_address(const struct shell *shell, const struct agent_job *job)
{
    char *folder = shell_job_folder(shell, job->name), *path = file_join(folder, "metrics.json");
    struct json *address = NULL;
    struct buf text;
    buf_init(&text, ADDRESS_FILE_MAX);
    const bool is_read = file_read(path, ADDRESS_FILE_MAX, &text, NULL) == STATUS_OK &&
                         json_parse(buf_bytes(&text), &address, &(struct error){0}) == STATUS_OK;
    buf_free(&text);
    mem_free(path);
    mem_free(folder);
    return is_read ? address : NULL;
}

static void ask(struct server_metrics *servers, const struct agent_job *job)
{
    struct json *address = read_address(servers->shell, job);
    const uint16_t port = (uint16_t)json_integer(json_get(address, "port"), 0);
    struct asked *asked = &servers->asked[servers->asked_count];
    const struct http1_call_config config = {.address =
                                                 port != 0 ? "127.0.0.1" : json_text(json_get(address, "socket")),
                                             .port = port,
                                             .path = "/metrics",
                                             .context = asked,
                                             .received = on_received,
                                             .ended = on_ended};
    if (config.address != NULL) {
        *asked = (struct asked){.servers = servers, .call = http1_call_open(&servers->shell->loop, &config)};
        (void)snprintf(asked->replica, sizeof(asked->replica), "%s", job->replica);
        (void)snprintf(asked->model, sizeof(asked->model), "%s", job->model);
        buf_init(&asked->page, SERVER_METRICS_BYTES_MAX);
        servers->asked_count++;
        servers->open_count++;
    }
    json_free(address);
}

/* Of a server that spans nodes, only the first stage answers requests. */
static bool serves(const struct agent_engine *engine)
{
    const struct agent_job *job = &engine->running;
    return engine->phase == AGENT_LIVE && engine->ready_us != 0 && !engine->warm.is_sleeper && job->kind[0] != '\0' &&
           job->url[0] == '\0' && job->stage == 0;
}

bool server_metrics_gather(struct server_metrics *servers)
{
    const struct agent *agent = &servers->shell->agent;
    if (servers->open_count > 0) {
        return true;
    }
    for (size_t i = 0; i < agent->engines_count; i++) {
        if (serves(agent->engines[i])) {
            ask(servers, &agent->engines[i]->running);
        }
    }
    if (servers->open_count > 0) {
        loop_timer_start(&servers->deadline, ANSWER_MS, 0);
    }
    return servers->open_count > 0;
}

void server_metrics_print(const struct server_metrics *servers, struct metrics *own, struct buf *out)
{
    struct relabel *relabel = relabel_new(NODE_SERVER_METRICS_BYTES_MAX);
    for (size_t i = 0; i < servers->asked_count; i++) {
        const struct asked *asked = &servers->asked[i];
        const struct metrics_label labels[] = {{"replica", asked->replica}, {"model_name", asked->model}};
        const bool is_up =
            asked->status == 200 && relabel_add(relabel, buf_bytes(&asked->page), labels, COUNT_OF(labels));
        metric_set(
            metrics_gauge(own, "shoal_server_metrics_up",
                          "1 if this page has the server's own series; 0 if it has none, was late, or sent too many",
                          "replica", asked->replica),
            is_up);
    }
    relabel_print(relabel, out);
    relabel_free(relabel);
}

struct server_metrics *server_metrics_open(struct shell *shell)
{
    struct server_metrics *servers = mem_new(struct server_metrics);
    servers->shell = shell;
    loop_timer_init(&shell->loop, &servers->deadline, servers, finish);
    return servers;
}

void server_metrics_close(struct server_metrics *servers)
{
    if (servers != NULL) {
        forget(servers);
        loop_timer_close(&servers->deadline);
        loop_release(&servers->shell->loop, servers, mem_free);
    }
}
