/* clients: see clients.h. Answers are streamed, but for the repeated prompt. */
#include "tests/cluster/clients.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/cluster/cluster.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { BYTES_MAX = 16 << 20, PATIENCE_S = 300, PINNED_SENTENCES = 8 };

struct request {
    struct simulated_call call; /* the first */
    struct client *client;      /* NULL: clients_call waits for it */
    const char *kind;           /* the client's, when it asked */
    struct os_process *router;
    uint64_t begin_us;
    bool is_over;
};

struct clients clients;
static size_t open_requests;

struct tenant *clients_tenant(const char *name)
{
    for (size_t i = 0; i < clients.tenants.count; i++) {
        if (strcmp(clients.tenants.items[i]->name, name) == 0) {
            return clients.tenants.items[i];
        }
    }
    const struct tenant tenant = {.name = mem_strdup(name), .key = "none"};
    return *ARRAY_PUSH(&clients.tenants) = mem_dup(&tenant, sizeof(tenant));
}

/* ---- answers ---- */

void clients_receive(struct tenant *tenant, const char *text, const struct json *usage)
{
    bool is_whole = text != NULL && strlen(text) == CLIENTS_ANSWER_TOKENS &&
                    json_integer(json_get(usage, "completion_tokens"), 0) == CLIENTS_ANSWER_TOKENS;
    for (size_t i = 2; is_whole && i < CLIENTS_ANSWER_TOKENS; i++) {
        is_whole = (text[i] - 2 * text[i - 1] + text[i - 2]) % SIMULATED_LETTERS == 0;
    }
    PROMISE("whole", is_whole, "%s got '%s', which no single model writes", tenant->name, text != NULL ? text : "");
    tenant->received_tokens += CLIENTS_ANSWER_TOKENS;
    verdict->answers++;
}

/* One object, or one in each event. False: the stream ended with an error. */
static bool read_answer(const struct request *request, const char *answer)
{
    const struct client *client = request->client;
    char text[64] = "";
    bool is_whole = false;
    for (const char *at = answer; (at = strchr(at, '{')) != NULL; at += strcspn(at, "\n")) {
        struct json *value = NULL;
        PROMISE("whole", json_parse(bytes_of(at, strcspn(at, "\n")), &value, NULL) == STATUS_OK, "no JSON: %s", answer);
        const struct json *choice = json_at(json_get(value, "choices"), 0), *usage = json_get(value, "usage");
        const char *more = json_text(json_get(json_get(choice, at == answer ? "message" : "delta"), "content"));
        snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s", more != NULL ? more : "");
        const bool is_cut = json_integer(json_get(usage, "completion_tokens"), 0) < CLIENTS_ANSWER_TOKENS &&
                            client->tenant->was_limited;
        if (json_count(usage) > 0 && !is_cut) {
            clients_receive(client->tenant, text, usage);
            is_whole = true;
        }
        if (json_count(usage) > 0 && strcmp(request->kind, "pinned") == 0) {
            client->tenant->pinned_tokens =
                MAX_OF(client->tenant->pinned_tokens, (uint64_t)json_integer(json_get(usage, "prompt_tokens"), 0));
        }
        json_free(value);
    }
    return is_whole;
}

static void ended(void *subject, uint64_t value)
{
    struct request *request = subject;
    struct simulated_call *call = &request->call;
    struct client *client = request->client;
    (void)value;
    if (request->is_over) {
        return;
    }
    request->is_over = true;
    open_requests--;
    if (client == NULL) {
        return;
    }
    PROMISE("contained", strstr(buf_text(&call->answer), "request_quarantined") == NULL,
            "a harmless request of %s was quarantined", client->tenant->name);
    if (call->status == 200 && !read_answer(request, buf_text(&call->answer))) {
        call->status = strstr(buf_text(&call->answer), "\"error\"") != NULL ? 503 : 429;
    }
    /* A stream that has not begun has had no token. */
    if (call->status != 200 &&
        (call->status == 0 || strcmp(request->kind, "same") == 0 || buf_text(&call->answer)[0] != '{')) {
        client->tenant->uncertain_tokens += CLIENTS_ANSWER_TOKENS;
    }
    if (call->status != client->last_status) {
        os_log("%s asks %s for %s: %u %.300s", client->tenant->name, client->router, client->model, call->status,
               call->status != 200 ? buf_text(&call->answer) : "");
    }
    oracles_answered(client, call, request->begin_us);
    client->last_status = call->status;
    client->served_us = call->status == 200 ? os.now_us : client->served_us;
    buf_free(&call->answer);
    buf_free(&call->body);
}

static void look_after(void *subject, uint64_t waited_s)
{
    struct request *request = subject;
    if (!request->router->is_alive) {
        ended(request, 0);
    } else if (!request->is_over) {
        PROMISE("ends", waited_s < PATIENCE_S, "no answer in %d s to %s", PATIENCE_S, buf_text(&request->call.body));
        os_after(NULL, OS_SECOND, look_after, request, waited_s + 1);
    }
}

/* ---- requests ---- */

/* The caller adds the body. */
static struct request *begin(const struct tenant *tenant, const char *router, const char *target)
{
    struct request *request = mem_new(struct request);
    struct simulated_call *call = &request->call;
    *request = (struct request){.call = {.method = "POST", .content_type = "application/json", .ended = ended},
                                .router = cluster_process(router),
                                .begin_us = os.now_us};
    snprintf(call->target, sizeof(call->target), "%s", target);
    snprintf(call->authorization, sizeof(call->authorization), "Bearer %s", tenant->key);
    buf_init(&call->body, BYTES_MAX);
    buf_init(&call->answer, BYTES_MAX);
    open_requests++;
    simulated_call(request->router, call);
    os_after(NULL, OS_SECOND, look_after, request, 1);
    return request;
}

const struct simulated_call *clients_call(const struct tenant *tenant, const char *router, const char *target,
                                          const char *content_type, const char *body)
{
    struct request *request = begin(tenant, router, target);
    request->call.method = body != NULL ? "POST" : "GET";
    request->call.content_type = content_type;
    buf_append_text(&request->call.body, body != NULL ? body : "");
    while (!request->is_over) {
        os_run(1000);
    }
    os_log("%s %s: %u %.600s", request->call.method, target, request->call.status, buf_text(&request->call.answer));
    return &request->call;
}

static void ask(void *subject, uint64_t turn)
{
    struct client *client = subject;
    if (turn != client->turn || client->every_us == 0) {
        return;
    }
    os_after(NULL, client->every_us * 3 / 4 + os_below(client->every_us / 2), ask, client, turn);
    if (!cluster_process(client->router)->is_alive) {
        return;
    }
    const bool is_same = strcmp(client->kind, "same") == 0, is_pinned = strcmp(client->kind, "pinned") == 0;
    struct request *request = begin(client->tenant, client->router, "/v1/chat/completions");
    struct buf *body = &request->call.body;
    request->client = client;
    request->kind = client->kind;
    client->asked_us = os.now_us;
    buf_printf(
        body,
        "{\"model\":\"%s\",\"max_tokens\":%d,%s%s\"messages\":[{\"role\":\"user\",\"content\":\"[user %s] %" PRIu64,
        client->model, CLIENTS_ANSWER_TOKENS,
        is_same ? "\"temperature\":0," : "\"stream\":true,\"stream_options\":{\"include_usage\":true},",
        is_pinned ? "\"prompt_cache_retention\":\"24h\"," : "", client->tenant->name,
        is_same || is_pinned ? 0 : os.now_us);
    for (int i = 0; is_pinned && i < PINNED_SENTENCES; i++) {
        buf_append_text(body, " Staff may work from home.");
    }
    buf_append_text(body, "\"}");
    if (strcmp(client->kind, "image") == 0) { /* a tool's, so that any model answers */
        buf_append_text(body, ",{\"role\":\"tool\",\"tool_call_id\":\"c\",\"content\":[{\"type\":\"image_url\",\"image_"
                              "url\":\"data:image/gif;base64,R0lGODlhAQABAAAA\"}]}");
    }
    buf_append_text(body, "]}");
}

static struct client *client_of(const char *tenant, const char *model, const char *router)
{
    struct client *client = NULL;
    for (size_t i = 0; i < clients.all.count; i++) {
        struct client *known = clients.all.items[i];
        if (known->tenant == clients_tenant(tenant) && strcmp(known->model, model) == 0 &&
            strcmp(known->router, router) == 0) {
            client = known;
        }
    }
    if (client == NULL) {
        client = *ARRAY_PUSH(&clients.all) = mem_new(struct client);
        *client = (struct client){.tenant = clients_tenant(tenant), .model = model, .router = router, .kind = "plain"};
    }
    return client;
}

void clients_set(const char *tenant, const char *model, const char *router, uint64_t every_ms, const char *kind)
{
    struct client *client = client_of(tenant, model, router);
    client->kind = kind;
    client->every_us = every_ms * 1000;
    client->wronged_us = 0;
    ask(client, ++client->turn);
}

/* ---- deadly requests ---- */

enum { DEADLY_TRIES = 3, DEADLY_KILLS_MAX = 3 };

struct deadly {
    struct tenant *tenant;
    const char *model, *routers[2];
    char prompt[96];
    uint64_t begin_us;
    bool has_versions; /* each has a quarantine of its own */
    unsigned kills, first_host_kills;
    const struct os_host *first_host;
    struct request *last;
};

static ARRAY(struct deadly *) deadlies;

static void try_deadly(void *subject, uint64_t tries)
{
    struct deadly *deadly = subject;
    const char *router = deadly->routers[tries / 2 % 2];
    const bool is_over = deadly->last == NULL || deadly->last->is_over;
    if (tries % 2 == 0 && cluster_process(router)->is_alive) { /* a turn later, as a client backs off */
        deadly->last = begin(deadly->tenant, router, "/v1/completions");
        buf_printf(&deadly->last->call.body, "{\"model\":\"%s\",\"max_tokens\":8,\"prompt\":\"%s\"}", deadly->model,
                   deadly->prompt);
    }
    if (tries < 2 * (DEADLY_TRIES - 1)) {
        os_after(NULL, OS_SECOND, try_deadly, deadly, tries + is_over);
    }
}

void clients_send_deadly(const char *tenant, const char *model, const char *router, const char *how)
{
    struct deadly *deadly = *ARRAY_PUSH(&deadlies) = mem_new(struct deadly);
    *deadly = (struct deadly){.tenant = clients_tenant(tenant),
                              .model = model,
                              .routers = {router, strcmp(router, "r1") == 0 ? "r2" : "r1"},
                              .begin_us = os.now_us,
                              .has_versions = cluster_state()->formers.count > 0};
    snprintf(deadly->prompt, sizeof(deadly->prompt), "[user %s] %zu " SIMULATED_POISON "%s", tenant, deadlies.count,
             how);
    (void)client_of(tenant, model, router); /* any request claims a replica in its region */
    try_deadly(deadly, 0);
}

/* Each kill is a fault, so the time for a repair begins again. Their number is what is promised. */
void clients_count_kill(const struct simulated_stream *stream)
{
    clients.killed_us = os.now_us;
    for (size_t i = 0; i < clients.all.count; i++) {
        struct client *client = clients.all.items[i];
        client->wronged_us = placement_runs_on(client->model, stream->model) ? 0 : client->wronged_us;
    }
    for (size_t i = 0; i < deadlies.count; i++) {
        struct deadly *deadly = deadlies.items[i];
        const uint64_t age_us = os.now_us - deadly->begin_us;
        if (strstr(stream->text, deadly->prompt) != NULL && strcmp(stream->model, deadly->model) == 0) {
            deadly->first_host = deadly->kills == 0 ? os.current->host : deadly->first_host;
            deadly->first_host_kills += deadly->kills < DEADLY_KILLS_MAX && os.current->host == deadly->first_host;
            deadly->kills++;
            os_log("%s kills engine number %u", deadly->prompt, deadly->kills);
            /* An engine that is told to leave hands it on before it dies. */
            const unsigned most = DEADLY_KILLS_MAX + (oracles_left_us(deadly->model) > deadly->begin_us) +
                                  (deadly->first_host_kills == DEADLY_KILLS_MAX);
            PROMISE("contained",
                    deadly->kills <= most || deadly->has_versions || oracles_quiet_us() < age_us ||
                        cluster_calm_us() < age_us + ORACLES_SETTLE_US,
                    "%s has killed %u engines", deadly->prompt, deadly->kills);
        }
    }
}

void clients_stop(void)
{
    for (size_t i = 0; i < clients.all.count; i++) {
        clients.all.items[i]->every_us = 0;
    }
    while (open_requests > 0) {
        os_run(OS_SECOND);
    }
}
