/* clients: see clients.h. Answers are streamed, unless the response cache is to serve them. */
#include "tests/cluster/clients.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/cluster/cluster.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum {
    BYTES_MAX = 16 << 20,
    PATIENCE_S = 300,
    BACK_OFF_S = 15,
    CONNECTIONS = 16 /* of a client */,
    HASTY_US = 5000000,
    HASTY_RETRIES = 2,
    HASTY_TOKENS = 40,
    AGENT_TURNS = 6,
    CODER_SENTENCES = 24, /* of its task; the misses of shorter conversations take too little time to hold anybody */
    SHARED_SALTS = 3,     /* a tenant sends each shared prompt with so many, of which one is none */
    PINNED_SENTENCES = 8,
    QUESTIONS = 3,       /* of a decision, */
    QUESTION_TOKENS = 70 /* each of which takes at most so many */
};

struct clients clients;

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

static ARRAY(char *) spoiled_prompts;

void clients_spoil(const char *prompt)
{
    char name[32];
    const char *line = strstr(prompt, "[line ");
    if (line != NULL && sscanf(line, "[line %31[^]]", name) == 1) {
        clients_tenant(name)->has_spoiled_lines = true;
    } else {
        *ARRAY_PUSH(&spoiled_prompts) = mem_strdup(prompt);
    }
}

bool clients_is_sound(const char *text)
{
    bool is = true;
    for (size_t i = 2, length = strlen(text); i < length; i++) {
        is &= text[i] != text[i - 1] && (text[i] - 2 * text[i - 1] + text[i - 2]) % SIMSERVER_LETTERS == 0;
    }
    return is;
}

static void check_text(const struct tenant *tenant, const char *text, const struct receipt *receipt)
{
    PROMISE("whole", receipt->is_spoiled || clients_is_sound(text), "%s got '%s', which no single model writes",
            tenant->name, text);
}

void clients_receive(const struct tenant *tenant, const char *text, const struct json *answer, struct receipt *receipt)
{
    const struct json *usage = json_get(answer, "usage");
    const struct json *counts[] = {[MEASURE_INPUT] = json_get(usage, "prompt_tokens"),
                                   [MEASURE_CACHED] =
                                       json_get(json_get(usage, "prompt_tokens_details"), "cached_tokens"),
                                   [MEASURE_OUTPUT] = json_get(usage, "completion_tokens")};
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        const uint64_t count = (uint64_t)json_integer(counts[i], 0);
        PROMISE("whole", count <= receipt->most[i], "%s is told of %" PRIu64 " tokens, more than it asked for",
                tenant->name, count);
        receipt->least[i] = receipt->most[i] = count;
    }
    receipt->is_spoiled |= receipt->is_line && tenant->has_spoiled_lines;
    check_text(tenant, text, receipt);
    PROMISE("whole", receipt->is_spoiled || strlen(text) == receipt->least[MEASURE_OUTPUT],
            "%s got '%s' as %" PRIu64 " tokens", tenant->name, text, receipt->least[MEASURE_OUTPUT]);
    receipt->model = mem_strdup(json_text(json_get(answer, "model")));
    receipt->has_usage = true;
    verdict->answers++;
}

/* One object, or one in each event. */
static void read_letters(struct client_request *request, const char *answer)
{
    struct receipt *receipt = &request->receipt;
    const uint64_t wanted = receipt->most[MEASURE_OUTPUT];
    char text[2 * CLIENTS_LONG_TOKENS] = "";
    for (const char *at = answer; (at = strchr(at, '{')) != NULL; at += strcspn(at, "\n")) {
        struct json *value = NULL;
        PROMISE("whole", json_parse(bytes_of(at, strcspn(at, "\n")), &value, NULL) == STATUS_OK, "no JSON: %s", answer);
        const struct json *choice = json_at(json_get(value, "choices"), 0);
        const char *more = json_text(json_get(json_get(choice, at == answer ? "message" : "delta"), "content"));
        snprintf(text + strlen(text), sizeof(text) - strlen(text), "%s", more != NULL ? more : "");
        if (json_count(json_get(value, "usage")) > 0) {
            clients_receive(request->client->tenant, text, value, receipt);
        }
        json_free(value);
    }
    check_text(request->client->tenant, text, receipt);
    request->is_sound = clients_is_sound(text) && strlen(text) == wanted;
    receipt->least[MEASURE_OUTPUT] = strlen(text);
}

/* The input is billed once, though each question has it. */
static void read_decision(struct client_request *request, const char *answer)
{
    struct receipt *receipt = &request->receipt;
    struct json *value = NULL;
    if (request->call.status != 200) {
        return;
    }
    PROMISE("whole",
            json_parse(bytes_of_text(answer), &value, NULL) == STATUS_OK &&
                json_count(json_get(value, "answers")) == QUESTIONS,
            "no decision: %s", answer);
    const struct json *usage = json_get(value, "usage");
    const struct json *counts[] = {[MEASURE_INPUT] = json_get(usage, "input_tokens"),
                                   [MEASURE_CACHED] =
                                       json_get(json_get(usage, "input_tokens_details"), "cached_tokens"),
                                   [MEASURE_OUTPUT] = json_get(usage, "output_tokens")};
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        const uint64_t count = (uint64_t)json_integer(counts[i], 0);
        PROMISE("charged", count <= receipt->most[i], "a decision is billed for more than its input once: %s", answer);
        receipt->least[i] = receipt->most[i] = count;
    }
    receipt->model = mem_strdup(json_text(json_get(value, "model")));
    receipt->has_usage = request->is_sound = true;
    verdict->answers++;
    json_free(value);
}

/* Returns the status that the answer amounts to: 429 if it was cut short, as by a budget. */
static unsigned read_answer(struct client_request *request, const char *answer)
{
    struct receipt *receipt = &request->receipt;
    for (size_t i = 0; i < spoiled_prompts.count; i++) {
        receipt->is_spoiled |= strstr(spoiled_prompts.items[i], request->mark) != NULL;
    }
    request->read(request, answer);
    if (receipt->has_usage) {
        return request->is_sound || receipt->is_spoiled ? 200 : 429;
    }
    if (request->call.status == 529) { /* the 503 of /v1/messages */
        return 503;
    }
    return request->call.status != 200                    ? request->call.status
           : strstr(answer, "insufficient_quota") != NULL ? 429
                                                          : 503;
}

const char *clients_error(const struct client_request *request)
{
    const char *error = strstr(buf_text(&request->call.answer), "\"error\":{");
    return error != NULL ? error : request->call.status == 429 ? "an answer that is cut short" : "";
}

/* However often a stream is paused or moved, it is billed for its first call, which can't have found all of a new prompt. A resumed
 * call can. */
static void check_cached(const struct client_request *request)
{
    const uint64_t *tokens = request->receipt.least;
    const bool is_new = strstr("same shared pinned agent coder", request->kind) == NULL;
    PROMISE("charged", !is_new || tokens[MEASURE_CACHED] == 0 || tokens[MEASURE_CACHED] < tokens[MEASURE_INPUT],
            "%s was new, and after %u calls all its %" PRIu64 " tokens are billed as cached", request->mark,
            request->attempts, tokens[MEASURE_INPUT]);
}

static void judge(struct client_request *request)
{
    struct simulated_call *call = &request->call;
    struct receipt *receipt = &request->receipt;
    struct client *client = request->client;
    struct tenant *tenant = client->tenant;
    call->status = read_answer(request, buf_text(&call->answer));
    receipt->first_us = call->first_us;
    receipt->end_us = os.now_us;
    if (call->status != client->last_status) {
        os_log("%s asks %s for %s: %u %.300s", tenant->name, client->router, client->model, call->status,
               clients_error(request));
    }
    /* A second attempt may find what the first has computed. */
    PROMISE("isolated",
            strcmp(request->kind, "shared") != 0 || request->attempts > 1 ||
                receipt->least[MEASURE_CACHED] <= receipt->least[MEASURE_INPUT] / 2,
            "%s finds %s in a cache, and has never sent it with that salt", tenant->name, request->mark);
    if (strcmp(request->kind, "pinned") == 0 && request->attempts > 0) {
        tenant->pinned_tokens = MAX_OF(tenant->pinned_tokens, receipt->most[MEASURE_INPUT]);
    }
    check_cached(request);
    purchases_note(tenant, receipt);
    figures_note(request);
    if (call->status != 499) {
        oracles_answered(request);
    }
    /* A stream that has not begun has had no token. */
    receipt->is_free = !receipt->has_usage && call->first_us == 0 && call->status != 0 && call->status != 499 &&
                       (request->is_streamed || request->attempts == 0);
    if (!receipt->is_free || call->status != 429 || strstr(clients_error(request), "rate_limit") == NULL) {
        charges_add(tenant, *receipt);
    }
    client->backs_off_us =
        call->status == 503 && strcmp(request->kind, "hasty") != 0 ? os.now_us + BACK_OFF_S * OS_SECOND : 0;
    client->last_status = call->status;
    client->served_us = call->status == 200 ? os.now_us : client->served_us;
    buf_free(&call->answer);
    buf_free(&call->body);
}

static os_event send_request;

/* A request that has a place waits without a time limit, for those of its client that came before it. Their number is finite, so one
 * that is forgotten still runs out of patience. */
static void renew_patience(const struct client_request *answered)
{
    for (size_t i = 0; i < clients.open.count; i++) {
        struct client_request *open = clients.open.items[i];
        if (open->client == answered->client && open->receipt.begin_us > answered->receipt.begin_us) {
            open->waited_s = 0;
        }
    }
}

static void ended(void *subject, uint64_t value)
{
    struct client_request *request = subject;
    size_t kept = 0;
    (void)value;
    if (!request->is_over && request->client != NULL) {
        judge(request);
        if (request->call.status == 200) {
            renew_patience(request);
        }
        if (strcmp(request->kind, "hasty") == 0 && request->call.status >= 499 && request->retries < HASTY_RETRIES) {
            os_after(NULL, OS_SECOND / 2 << request->retries, send_request, request->client, request->retries + 1);
        }
    }
    request->is_over = true;
    for (size_t i = 0; i < clients.open.count; i++) {
        if (clients.open.items[i] != request) {
            clients.open.items[kept++] = clients.open.items[i];
        }
    }
    clients.open.count = kept;
}

static void look_after(void *subject, uint64_t value)
{
    struct client_request *request = subject;
    (void)value;
    if (!request->receipt.router->is_alive) {
        ended(request, 0);
    } else if (!request->is_over) {
        request->waited_s += !request->receipt.router->is_paused;
        PROMISE("ends", request->waited_s < PATIENCE_S, "no answer in %d s to %s", PATIENCE_S,
                buf_text(&request->call.body));
        os_after(NULL, OS_SECOND, look_after, request, 0);
    }
}

/* ---- requests ---- */

struct receipt clients_receipt(const char *router, uint64_t prompt_bytes, uint64_t answer_tokens)
{
    return (struct receipt){
        .router = cluster_process(router),
        .begin_us = os.now_us,
        .informed_us = cluster_machine(router)->informed_us,
        .most = {[MEASURE_INPUT] = prompt_bytes, [MEASURE_CACHED] = prompt_bytes, [MEASURE_OUTPUT] = answer_tokens}};
}

/* The caller adds the body. */
static struct client_request *begin(const struct tenant *tenant, const char *router, const char *target)
{
    struct client_request *request = mem_new(struct client_request);
    struct simulated_call *call = &request->call;
    *request = (struct client_request){.call = {.method = "POST", .content_type = "application/json", .ended = ended},
                                       .tenant = tenant,
                                       .receipt = clients_receipt(router, 0, 0)};
    snprintf(call->target, sizeof(call->target), "%s", target);
    snprintf(call->authorization, sizeof(call->authorization), "Bearer %s", tenant->key);
    buf_init(&call->body, BYTES_MAX);
    buf_init(&call->answer, BYTES_MAX);
    *ARRAY_PUSH(&clients.open) = request;
    simulated_call(cluster_process(router), call);
    os_after(NULL, OS_SECOND, look_after, request, 0);
    return request;
}

const struct simulated_call *clients_call(const struct tenant *tenant, const char *router, const char *target,
                                          const char *content_type, const char *body)
{
    struct client_request *request = begin(tenant, router, target);
    request->call.method = body != NULL ? "POST" : "GET";
    request->call.content_type = content_type;
    buf_append_text(&request->call.body, body != NULL ? body : "");
    if (request->receipt.router->is_paused) { /* the script could not go on to wake it */
        request->call.method = "GET";
        ended(request, 0);
    }
    while (!request->is_over) {
        os_run(1000);
    }
    os_log("%s %s: %u %.600s", request->call.method, target, request->call.status, buf_text(&request->call.answer));
    return &request->call;
}

/* Of an agent that has no open request; NULL: all have. */
static uint64_t *idle_agent(struct client *client)
{
    const uint64_t first = os_below(CLIENTS_AGENTS);
    for (uint64_t i = first; i < first + CLIENTS_AGENTS; i++) {
        uint64_t *turns = &client->agent_turns[i % CLIENTS_AGENTS];
        CLUSTER_EACH (client_request, other, clients.open) {
            turns = other->agent_turns == turns ? NULL : turns;
        }
        if (turns != NULL) {
            return turns;
        }
    }
    return NULL;
}

static void ask(void *subject, uint64_t turn)
{
    struct client *client = subject;
    if (turn != client->turn || client->every_us == 0) {
        return;
    }
    os_after(NULL, client->every_us * 3 / 4 + os_below(client->every_us / 2), ask, client, turn);
    send_request(client, 0);
}

static void give_up(void *subject, uint64_t value)
{
    struct client_request *request = subject;
    (void)value;
    if (!request->is_over) {
        simulated_leave(cluster_process(request->client->router), &request->call);
    }
}

static size_t count_open(const struct client *client)
{
    size_t count = 0;
    CLUSTER_EACH (client_request, request, clients.open) {
        count += request->client == client;
    }
    return count;
}

static void ask_for_decision(struct client_request *request)
{
    struct buf *body = &request->call.body;
    snprintf(request->call.target, sizeof(request->call.target), "/v1/decisions");
    buf_printf(body, "{\"model\":\"%s\",\"input\":\"%s", request->client->model, request->mark);
    for (int i = 0; i < CODER_SENTENCES; i++) {
        buf_append_text(body, " Staff may work from home.");
    }
    request->read = read_decision;
    request->receipt = clients_receipt(request->client->router, body->length + QUESTIONS * QUESTION_TOKENS, QUESTIONS);
    buf_append_text(body, "\",\"questions\":[");
    for (int i = 0; i < QUESTIONS; i++) {
        buf_printf(body, "%s{\"type\":\"predicate\",\"instructions\":\"%d?\"}", i > 0 ? "," : "", i);
    }
    buf_append_text(body, "]}");
}

static void append_later_messages(struct buf *body, const struct client *client, uint64_t turns)
{
    for (uint64_t i = turns; i > 0; i--) {
        buf_append_text(body,
                        ",{\"role\":\"assistant\",\"content\":\"I have read the file, and will now run its tests.\"},"
                        "{\"role\":\"user\",\"content\":\"Two of them fail. Find out why, and go on.\"}");
    }
    if (strcmp(client->kind, "image") == 0) { /* a tool's, so that any model answers */
        buf_append_text(body, ",{\"role\":\"tool\",\"tool_call_id\":\"c\",\"content\":[{\"type\":\"image_url\",\"image_"
                              "url\":\"data:image/gif;base64,R0lGODlhAQABAAAA\"}]}");
    }
}

static void send_request(void *subject, uint64_t retries)
{
    struct client *client = subject;
    const bool is_hasty = strcmp(client->kind, "hasty") == 0;
    const size_t open = is_hasty ? 0 : count_open(client);
    if (!cluster_process(client->router)->is_alive || os.now_us < client->backs_off_us || open >= CONNECTIONS ||
        client->every_us == 0) {
        return;
    }
    const struct bytes kind = bytes_of_text(client->kind);
    const bool is_shared = bytes_is(kind, "shared"), is_pinned = bytes_is(kind, "pinned");
    const bool is_agent = bytes_is(kind, "agent") || bytes_is(kind, "coder");
    uint64_t *turns = is_agent ? idle_agent(client) : NULL;
    if (is_agent && turns == NULL) {
        return;
    }
    const unsigned usual_tokens = is_hasty ? HASTY_TOKENS : CLIENTS_ANSWER_TOKENS;
    const unsigned tokens = bytes_is(kind, "long") ? CLIENTS_LONG_TOKENS : usual_tokens;
    struct client_request *request = begin(client->tenant, client->router, "/v1/chat/completions");
    struct buf *body = &request->call.body;
    request->client = client;
    request->kind = client->kind;
    request->retries = (unsigned)retries;
    if (is_hasty) {
        os_after(NULL, HASTY_US, give_up, request, 0);
    }
    request->fallback = oracles_fallback(request);
    client->asked_us = os.now_us;
    client->tenant->has_pinned |= is_pinned;
    snprintf(request->mark, sizeof(request->mark), "[user %s] %" PRIu64 ".",
             is_shared ? CLIENTS_ANYBODY : client->tenant->name,
             is_shared                             ? client->tenant->shared_prompts++ / SHARED_SALTS
             : is_pinned || bytes_is(kind, "same") ? 0
                                                   : os.now_us);
    if (bytes_is(kind, "tools") || bytes_is(kind, "audio")) {
        (bytes_is(kind, "tools") ? passed_ask_with_tools : passed_ask_with_audio)(request);
        return;
    }
    if (bytes_is(kind, "decide")) {
        ask_for_decision(request);
        return;
    }
    request->read = read_letters;
    request->is_streamed = !is_shared && !bytes_is(kind, "same");
    request->agent_turns = turns;
    if (turns != NULL) {
        snprintf(request->mark, sizeof(request->mark), "[user %s] %s %s %td %" PRIu64 ".", client->tenant->name,
                 client->model, client->router, turns - client->agent_turns, *turns / AGENT_TURNS);
    }
    const uint64_t salt = is_shared ? client->tenant->shared_prompts % SHARED_SALTS : 0;
    buf_append_text(body, "{");
    if (salt != 0) {
        buf_printf(body, "\"cache_salt\":\"%" PRIu64 "\",", salt);
    }
    buf_printf(body, "\"model\":\"%s\",\"max_tokens\":%u,%s%s\"messages\":[{\"role\":\"user\",\"content\":\"%s",
               client->model, tokens,
               request->is_streamed ? "\"stream\":true,\"stream_options\":{\"include_usage\":true},"
                                    : "\"temperature\":0,",
               is_pinned ? "\"prompt_cache_retention\":\"24h\"," : "", request->mark);
    const int sentences = is_pinned || is_shared ? PINNED_SENTENCES : 0;
    for (int i = 0; i < (bytes_is(kind, "coder") ? CODER_SENTENCES : sentences); i++) {
        buf_append_text(body, " Staff may work from home.");
    }
    buf_append_text(body, "\"}");
    append_later_messages(body, client, turns != NULL ? (*turns)++ % AGENT_TURNS : 0);
    buf_append_text(body, "]}");
    request->receipt =
        clients_receipt(client->router, body->length + (bytes_is(kind, "image") ? SIMSERVER_IMAGE_TOKENS : 0), tokens);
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
    client->wronged_us = client->backs_off_us = 0;
    oracles_look_at_client(client);
    ask(client, ++client->turn);
}

/* ---- deadly requests ---- */

enum { DEADLY_TRIES = 3, DEADLY_KILLS_MAX = 3 };

struct deadly {
    struct tenant *tenant;
    const char *model, *routers[2];
    char prompt[96];
    uint64_t begin_us;
    uint64_t versions; /* of the engines that it has killed, a bit for each */
    unsigned kills, first_host_kills;
    const struct os_host *first_host;
    struct client_request *last;
};

static ARRAY(struct deadly *) deadlies;

static void try_deadly(void *subject, uint64_t tries)
{
    struct deadly *deadly = subject;
    const char *router = deadly->routers[tries / 2 % 2];
    const bool is_over = deadly->last == NULL || deadly->last->is_over;
    deadly->tenant->unseen_us = os.now_us;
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
                              .begin_us = os.now_us};
    snprintf(deadly->prompt, sizeof(deadly->prompt), "[user %s] %zu " SIMULATED_POISON "%s", tenant, deadlies.count,
             how);
    (void)client_of(tenant, model, router); /* any request claims a replica in its region */
    deadly->tenant->deadly_prompts++;
    try_deadly(deadly, 0);
}

bool clients_may_be_blocked(const struct tenant *tenant)
{
    return tenant->deadly_prompts > 1 || tenant->framed_us != 0;
}

static uint64_t bit_of(uint64_t version)
{
    static uint64_t known[64], count;
    uint64_t at = 0;
    while (at < count && known[at] != version) {
        at++;
    }
    CHECK(at < COUNT_OF(known));
    known[at] = version;
    count += at == count;
    return UINT64_C(1) << at;
}

/* An engine that leaves, or whose node has a fault, may die unnoticed. Each version has a quarantine of its own, and routers
 * share theirs only through a leader. */
static unsigned kills_max(const struct deadly *deadly)
{
    unsigned most = DEADLY_KILLS_MAX + (oracles_left_us(deadly->model) > deadly->begin_us) +
                    (deadly->first_host_kills == DEADLY_KILLS_MAX);
    bool is_shared = true;
    EACH_MACHINE (machine) {
        most += machine->role == MEMBER_NODE && MAX_OF(machine->struck_us, machine->isolated_us) > deadly->begin_us;
        is_shared &= machine->role != MEMBER_ROUTER ||
                     (faults_is_in_contact(machine) && machine->isolated_us < deadly->begin_us);
    }
    return most * (unsigned)__builtin_popcountll(deadly->versions) * (is_shared ? 1 : DEADLY_TRIES);
}

/* Each kill is a fault, so the time for a repair begins again. Their number is what is promised. */
void clients_count_kill(const struct simulated_stream *stream)
{
    clients.killed_us = os.now_us;
    batches_count_kill(stream);
    for (size_t i = 0; i < clients.all.count; i++) {
        struct client *client = clients.all.items[i];
        client->wronged_us = placement_runs_on(client->model, stream->model) ? 0 : client->wronged_us;
    }
    for (size_t i = 0; i < deadlies.count; i++) {
        struct deadly *deadly = deadlies.items[i];
        if (strstr(stream->text, deadly->prompt) != NULL && strcmp(stream->model, deadly->model) == 0) {
            deadly->first_host = deadly->kills == 0 ? os.current->host : deadly->first_host;
            deadly->first_host_kills += deadly->kills < DEADLY_KILLS_MAX && os.current->host == deadly->first_host;
            deadly->versions |= bit_of(engines_version(os.current));
            deadly->kills++;
            deadly->tenant->deadly_prompts +=
                __builtin_popcountll(deadly->versions) > 1 && deadly->kills > DEADLY_KILLS_MAX; /* quarantined twice */
            os_log("%s kills engine number %u", deadly->prompt, deadly->kills);
            PROMISE("contained", deadly->kills <= kills_max(deadly), "%s has killed %u engines", deadly->prompt,
                    deadly->kills);
        }
    }
}

void clients_stop(void)
{
    for (size_t i = 0; i < clients.all.count; i++) {
        clients.all.items[i]->every_us = 0;
    }
    while (clients.open.count > 0) {
        os_run(OS_SECOND);
    }
}
