/* cli/selftest/checks.c: see checks.h. */
#include "cli/selftest/checks.h"

#include <inttypes.h>
#include <math.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/input/value.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "bench/shell/runner.h"
#include "cli/client/http.h"
#include "cli/client/operator_dir.h"
#include "cli/up/processes.h"
#include "net/proc.h"
#include "proto/settings.h"

enum { TEXT_BYTES_MAX = 64 << 20, LINE_BYTES = 1024, ASK_MS = 30000, SILENCE_MS = 300000, PAUSE_MS = 200 };
enum { WAIT_S = 90, LOAD_S = 900, STREAMS = 8, CACHED_TOKENS_MIN = 300, CACHED_TOKENS_MAX = 2400 };

/* In tokens, but for `requests`. A hybrid model's cache has blocks of up to 2,000. */
struct sizes {
    int cached, prompt, answer, requests, killed;
};

static struct sizes sizes_of(const struct trial *trial)
{
    if (trial->has_gpu || trial->url != NULL) {
        return (struct sizes){
            .cached = CACHED_TOKENS_MAX, .prompt = 128, .answer = 64, .requests = 4 * STREAMS, .killed = 600};
    }
    return (struct sizes){.cached = CACHED_TOKENS_MIN, .prompt = 16, .answer = 16, .requests = STREAMS, .killed = 100};
}

/* ---- commands and requests --------------------------------------------------------------------------------------- */

static const char *last_of(const char *text, const char *part)
{
    const char *last = NULL;
    for (const char *at = text; (at = strstr(at, part)) != NULL; at++) {
        last = at;
    }
    return last;
}

static void parse_output(struct trial *trial)
{
    json_free(trial->answer);
    trial->answer = NULL;
    if (json_parse(buf_bytes(&trial->output), &trial->answer, &(struct error){0}) != STATUS_OK) {
        trial->answer = NULL;
    }
}

static const char *read_descriptor(int fd, struct buf *out)
{
    char path[32];
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", fd);
    buf_clear(out);
    return file_read(path, TEXT_BYTES_MAX, out, &(struct error){0}) == STATUS_OK ? buf_text(out) : "";
}

/* The error is the command's last complaint. */
#define SHOAL(trial, error, ...) run(trial, (const char *[]){"shoal", __VA_ARGS__, "--dir", (trial)->dir, NULL}, error)
static enum status run(struct trial *trial, const char *const *words, struct error *error)
{
    int how = -1;
    for (size_t i = 0; words[i] != NULL; i++) {
        (void)fprintf(stderr, "%s %s%s", i == 0 ? "$" : "", words[i], words[i + 1] == NULL ? "\n" : "");
    }
    const size_t begin = (size_t)lseek(STDERR_FILENO, 0, SEEK_END);
    const int out = memfd_create("shoal-selftest", MFD_CLOEXEC);
    const pid_t child = fork();
    if (child == 0) {
        (void)dup2(out, STDOUT_FILENO);
        execv("/proc/self/exe", (char *const *)(const void *)words);
        _exit(1);
    }
    const bool is_done = child > 0 && waitpid(child, &how, 0) == child && how == 0;
    const char *text = read_descriptor(is_done ? out : STDERR_FILENO, &trial->output);
    close(out);
    parse_output(trial);
    if (is_done) {
        return STATUS_OK;
    }
    const char *said = begin <= trial->output.length ? last_of(text + begin - 1, "\nshoal ") : NULL;
    return said != NULL ? error_set(error, STATUS_IO, "%.*s", (int)strcspn(said + 1, "\n"), said + 1)
                        : error_set(error, STATUS_IO, "`shoal %s` failed: see selftest.log", words[1]);
}

static bool take(void *context, struct bytes data)
{
    buf_append_bytes(&((struct trial *)context)->output, data);
    return true;
}

/* `fields` are JSON, with ' for each quote. */
static enum status post(struct trial *trial, const char *path, const char *fields,
                        bool (*received)(void *context, struct bytes data), struct error *error)
{
    char url[LINE_BYTES];
    unsigned code = 0;
    struct buf body;
    buf_init(&body, TEXT_BYTES_MAX);
    struct json_writer json = json_writer_of(&body, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "model", trial->client.model);
    json_add_count(&json, "temperature", strstr(fields, "'top_p'") != NULL ? 1 : 0);
    buf_append_u8(&body, ',');
    for (const char *at = fields; *at != '\0'; at++) {
        buf_append_u8(&body, (uint8_t)(*at == '\'' ? '"' : *at));
    }
    json_end(&json);
    (void)snprintf(url, sizeof(url), "%s/%s", trial->client.url, path);
    (void)fprintf(stderr, "POST %s %.1000s\n", path, buf_text(&body));
    buf_clear(&trial->output);
    const struct http_request request = {.url = url,
                                         .api_key = trial->client.api_key,
                                         .body = buf_bytes(&body),
                                         .idle_ms = SILENCE_MS,
                                         .context = trial,
                                         .received = received};
    const enum status status = http_exchange(&request, &code, error);
    buf_free(&body);
    (void)fprintf(stderr, "%u %s\n", code, buf_text(&trial->output));
    parse_output(trial);
    if (status != STATUS_OK || code == 200) {
        return status;
    }
    const struct json *refusal = json_get(trial->answer, "error");
    const char *message = json_text(json_get(refusal, "message"));
    const bool is_lacking =
        json_is_string(json_get(refusal, "code"), "unsupported_parameter") ||
        (code == 400 && bytes_contains(buf_bytes(&trial->output), "is not supported by the engine"));
    return error_set(error, is_lacking ? STATUS_UNSUPPORTED : STATUS_IO, "status %u: %s", code,
                     message != NULL ? message : "no message");
}

/* The sum of the router's series that begin so. */
static double metric(const struct trial *trial, const char *series)
{
    char url[LINE_BYTES], line[2 * LINE_BYTES];
    unsigned code;
    struct buf text;
    (void)snprintf(url, sizeof(url), "%.*s/metrics", (int)(strlen(trial->client.url) - strlen("/v1")),
                   trial->client.url);
    (void)snprintf(line, sizeof(line), "\n%s", series);
    const char *at =
        http_get(url, NULL, NULL, &code, &text, &(struct error){0}) == STATUS_OK ? strstr(buf_text(&text), line) : NULL;
    double value = 0;
    for (; at != NULL; at = strstr(at + 1, line)) {
        value += strtod(at + strcspn(at, " "), NULL);
    }
    buf_free(&text);
    return value;
}

static double seconds_since(uint64_t begin_us)
{
    return (double)(clock_mono_us() - begin_us) / 1e6;
}

/* Pauses between two looks. False: the time is up. */
static bool may_wait(const struct trial *trial, uint64_t begin_us, double limit_s)
{
    operator_rest(trial->channel, PAUSE_MS);
    return seconds_since(begin_us) < limit_s;
}

/* Counts the replicas, and chooses the one that has a stream, or else the first. It fails if one is not well. */
static enum status look_at_replicas(struct trial *trial, struct error *error)
{
    const struct proto_status *answer;
    enum status status = operator_status(trial->channel, ASK_MS, &answer, error);
    trial->replicas = 0;
    for (size_t i = 0, count = status == STATUS_OK ? answer->rows_count : 0; i < count; i++) {
        const struct proto_status_row *row = &answer->rows[i];
        char name[sizeof(trial->replica)], text[LINE_BYTES];
        if (!bytes_is(row->role, "replica")) {
            continue;
        }
        (void)snprintf(text, sizeof(text), "shoal_replica_own_begun{replica=\"%s\"}",
                       bytes_to_text(name, sizeof(name), row->name));
        trial->replicas++;
        if (trial->replicas == 1 || metric(trial, text) > 0) {
            memcpy(trial->replica, name, sizeof(name));
            (void)bytes_to_text(trial->node, sizeof(trial->node), row->node);
            (void)bytes_to_text(trial->last_exit, sizeof(trial->last_exit), row->life.last_exit);
        }
        if (!bytes_is(row->state, "ready") || row->sickness.length > 0) {
            status = error_set(error, STATUS_IO, "%s is %.*s: %s", name, (int)row->state.length,
                               (const char *)row->state.data, bytes_to_text(text, sizeof(text), row->reason));
        }
    }
    return status;
}

/* The word that has `part`, in that replica's last such event, from behind any '='; "": there is none. */
static const char *logged(struct trial *trial, const char *event, const char *part, char out[LINE_BYTES])
{
    const char *line = SHOAL(trial, &(struct error){0}, "logs", trial->replica) == STATUS_OK
                           ? last_of(buf_text(&trial->output), event)
                           : NULL;
    const char *at = line != NULL ? memmem(line, strcspn(line, "\n"), part, strlen(part)) : NULL;
    if (at == NULL) {
        return "";
    }
    at += strlen(part);
    while (at[-1] != ' ' && at[-1] != '=') {
        at--;
    }
    return bytes_to_text(out, LINE_BYTES, bytes_trim(bytes_of(at, strcspn(at, " \n")), "\""));
}

/* ---- answers ----------------------------------------------------------------------------------------------------- */

static enum status try_start(struct trial *trial, struct error *found)
{
    buf_init(&trial->output, TEXT_BYTES_MAX);
    if (run(trial, trial->up, found) != STATUS_OK || home_client_read(trial->dir, &trial->client, found) != STATUS_OK ||
        operator_open_dir(trial->dir, &trial->channel, found) != STATUS_OK ||
        look_at_replicas(trial, found) != STATUS_OK) {
        return STATUS_IO;
    }
    const char *version = logged(trial, " event=server_ready ", " version=", (char[LINE_BYTES]){0});
    if (version[0] == '\0' &&
        strcmp(trial->engine, "shoal") != 0) { /* a server that is used as `completions` tells none */
        version = "of an unknown version";
    }
    return error_set(found, STATUS_OK, "%s is served by %s%s%s", trial->client.model, trial->engine,
                     version[0] != '\0' ? " " : "", version);
}

#define CHAT(question)                                                                                                 \
    "'max_tokens':512,'chat_template_kwargs':{'enable_thinking':false},'messages':[{'role':'user','content':"          \
    "'" question "'}]"
#define CITY                                                                                                           \
    "{'type':'object','properties':{'city':{'type':'string','enum':['Paris','Rome']}},'required':['city'],'"           \
    "additionalProperties':false}"

static const struct json *of_message(const struct trial *trial, const char *field)
{
    return json_get(json_get(json_at(json_get(trial->answer, "choices"), 0), "message"), field);
}

/* It uses the server's sampler, which may have to be compiled. Its top_p leaves only the likeliest token. */
static enum status try_chat(struct trial *trial, struct error *found)
{
    char text[121];
    if (post(trial, "chat/completions",
             CHAT("What is the capital of Japan?") ",'top_p':0.01,'stop':'Tokyo','include_stop_str_in_output':true",
             take, found) != STATUS_OK) {
        return STATUS_IO;
    }
    if (bytes_contains(buf_bytes(&trial->output), "Tokyo")) {
        return error_set(found, STATUS_OK, "it names the capital of Japan");
    }
    return error_set(
        found, STATUS_CORRUPT,
        "asked for the capital of Japan, it says '%s': check the weights, their type and the chat template",
        bytes_to_text(text, sizeof(text), json_string(of_message(trial, "content"))));
}

static enum status judge_city(const struct trial *trial, const struct json *value, const char *what,
                              struct error *found)
{
    char text[121];
    struct json *object = NULL;
    if (json_string(value).length == 0 && json_string(of_message(trial, "reasoning_content")).length > 0) {
        return error_set(found, STATUS_UNSUPPORTED, "the model did not finish its reasoning");
    }
    const char *city =
        json_parse(json_string(value), &object, found) == STATUS_OK ? json_text(json_get(object, "city")) : NULL;
    const bool fits = city != NULL && json_count(object) == 1 && value_choice("Paris|Rome", city) >= 0;
    json_free(object);
    return fits ? error_set(found, STATUS_OK, "%s follows its schema", what)
                : error_set(found, STATUS_CORRUPT, "%s does not follow its schema: '%s'", what,
                            bytes_to_text(text, sizeof(text), json_string(value)));
}

static enum status try_tools(struct trial *trial, struct error *found)
{
    const enum status status = post(
        trial, "chat/completions",
        CHAT("How is the weather in Rome?") ",'tool_choice':'required','parallel_tool_calls':false,"
                                            "'tools':[{'type':'function','function':{'name':'weather','description':'"
                                            "Tells the weather.','strict':true,'parameters':" CITY "}}]",
        take, found);
    const struct json *call = json_get(json_at(of_message(trial, "tool_calls"), 0), "function");
    return status == STATUS_OK ? judge_city(trial, json_get(call, "arguments"), "a required call", found) : status;
}

static enum status try_schema(struct trial *trial, struct error *found)
{
    const enum status status =
        post(trial, "chat/completions",
             CHAT("Name a city, as JSON.") ",'response_format':{'type':'json_schema','json_schema':{'name':'city','"
                                           "strict':true,'schema':" CITY "}}",
             take, found);
    return status == STATUS_OK ? judge_city(trial, of_message(trial, "content"), "the answer", found) : status;
}

/* ---- the cache and its bill -------------------------------------------------------------------------------------- */

/* Nothing had a price before, so the whole bill is that of these requests. */
static enum status await_bill(struct trial *trial, int64_t cents, struct error *error)
{
    const char *amount = NULL;
    for (const uint64_t begin_us = clock_mono_us(); may_wait(trial, begin_us, WAIT_S);) {
        if (SHOAL(trial, error, "cost", "--since", "1d", "--json") != STATUS_OK) {
            return STATUS_IO;
        }
        amount = json_text(json_get(json_get(trial->answer, "total"), "amount"));
        if (amount != NULL && llround(100 * strtod(amount, NULL)) == cents) {
            return STATUS_OK;
        }
    }
    return error_set(error, STATUS_CORRUPT, "the bill is %s, but the answers add up to %.2f",
                     amount != NULL ? amount : "missing", (double)cents / 100);
}

/* Prompts with different numbers differ within their first block. */
static enum status complete_ids(struct trial *trial, size_t number, size_t length, int answer_tokens,
                                struct error *error)
{
    char fields[4 * CACHED_TOKENS_MAX + LINE_BYTES];
    size_t at = (size_t)snprintf(fields, sizeof(fields), "'max_tokens':%d,'prompt':[", answer_tokens);
    for (size_t i = 0; i < length; i++, number /= 23) {
        at += (size_t)snprintf(fields + at, sizeof(fields) - at, "%zu%c", 65 + (i + number) % 23,
                               i + 1 < length ? ',' : ']');
    }
    return post(trial, "completions", fields, take, error);
}

static int64_t cached_tokens_of(const struct trial *trial)
{
    return json_integer(json_get(json_get(json_get(trial->answer, "usage"), "prompt_tokens_details"), "cached_tokens"),
                        0);
}

static const char *text_of_completion(const struct trial *trial)
{
    const char *text = json_text(json_get(json_at(json_get(trial->answer, "choices"), 0), "text"));
    return text != NULL ? text : "";
}

/* The tokens that push a prompt out of every replica's pool, and not out of its offload tier; 0: there is no such number. */
static uint64_t tokens_to_evict(struct trial *trial)
{
    const struct proto_status *answer;
    const enum status status = operator_status(trial->channel, ASK_MS, &answer, &(struct error){0});
    uint64_t tokens = 0;
    for (size_t i = 0; status == STATUS_OK && i < answer->rows_count; i++) {
        const struct proto_status_row *row = &answer->rows[i];
        tokens += row->host_tokens >= row->pool_tokens * 3 / 2 && row->host_tokens > 0 ? row->pool_tokens * 6 / 5 : 0;
    }
    return tokens;
}

/* Blocks that come back from host memory must give the answer that they gave before. Adds to `found`. */
static enum status try_eviction(struct trial *trial, size_t length, struct error *found)
{
    enum { ANSWER_TOKENS = 16 };
    const uint64_t tokens = tokens_to_evict(trial);
    const struct error so_far = *found;
    char before[LINE_BYTES] = "";
    enum status status = tokens > 0 ? complete_ids(trial, 0, length, ANSWER_TOKENS, found) : STATUS_OK;
    if (tokens == 0 || status != STATUS_OK) {
        return status;
    }
    (void)snprintf(before, sizeof(before), "%s", text_of_completion(trial));
    for (size_t number = 1; status == STATUS_OK && (number - 1) * length < tokens; number++) {
        status = complete_ids(trial, number, length, 1, found);
    }
    if (status != STATUS_OK || (status = complete_ids(trial, 0, length, ANSWER_TOKENS, found)) != STATUS_OK) {
        return status;
    }
    if (cached_tokens_of(trial) == 0) {
        return error_set(found, STATUS_CORRUPT,
                         "an evicted prompt did not come back from host memory: see --kv-host-memory");
    }
    return strncmp(before, text_of_completion(trial), sizeof(before) - 1) == 0
               ? error_set(found, STATUS_OK, "%s; after an eviction, host memory gave the same answer", so_far.text)
               : error_set(found, STATUS_CORRUPT,
                           "a prompt that came back from host memory got another answer: use --kv-offload off");
}

/* The prompt is halved until it fits the context, and repeated until a replica has had it twice. */
static enum status try_cache(struct trial *trial, struct error *found)
{
    enum { INPUT_CENTS = 10, CACHED_CENTS = 1, OUTPUT_CENTS = 20 };
    int64_t length = sizes_of(trial).cached, cached = 0, cents = 0;
    enum status status =
        SHOAL(trial, found, "price", "set", trial->client.model, "--input=100000", "--cached=10000", "--output=200000");
    for (size_t answers = 0; status == STATUS_OK && cached == 0 && answers <= trial->replicas;) {
        status = complete_ids(trial, 0, (size_t)length, 2, found);
        if (length > CACHED_TOKENS_MIN && bytes_contains(buf_bytes(&trial->output), "context_length_exceeded")) {
            length /= 2;
            status = STATUS_OK;
            continue;
        }
        const struct json *usage = json_get(trial->answer, "usage");
        cached = cached_tokens_of(trial);
        cents += (json_integer(json_get(usage, "prompt_tokens"), 0) - cached) * INPUT_CENTS + cached * CACHED_CENTS +
                 json_integer(json_get(usage, "completion_tokens"), 0) * OUTPUT_CENTS;
        answers++;
    }
    if (status != STATUS_OK || (status = await_bill(trial, cents, found)) != STATUS_OK) {
        return status;
    }
    if (cached > 0) {
        (void)error_set(found, STATUS_OK, "%" PRId64 " of %" PRId64 " tokens were cached, and billed as such", cached,
                        length);
        return try_eviction(trial, (size_t)length, found);
    }
    if (trial->url != NULL || value_choice("tensorrt-llm|completions", trial->engine) >= 0) {
        return error_set(
            found, STATUS_UNSUPPORTED,
            "the bill is right, but the server reports no cached tokens; vLLM needs --enable-prompt-tokens-details");
    }
    return error_set(found, STATUS_CORRUPT,
                     "a repeated prompt of %" PRId64 " tokens was not cached: is prefix caching off?", length);
}

static enum status try_probes(struct trial *trial, struct error *found)
{
    for (const uint64_t begin_us = clock_mono_us(); metric(trial, "shoal_probes_total") < (double)trial->replicas;) {
        if (!may_wait(trial, begin_us, WAIT_S)) {
            return error_set(found, STATUS_TIMEOUT, "the router's probes did not end within %d s", WAIT_S);
        }
    }
    const enum status status = look_at_replicas(trial, found);
    return status == STATUS_OK ? error_set(found, STATUS_OK, "the router's probes find no sick replica") : status;
}

/* ---- speed ------------------------------------------------------------------------------------------------------- */

struct side {
    struct endpoint_config config;
    double tokens, seconds;
    struct error error;
};

/* Adds one round, unless an earlier one has failed. */
static void measure(const struct trial *trial, struct side *side)
{
    struct endpoint *endpoint = NULL;
    struct samples samples = {0};
    side->config.completes = true;
    if (side->error.status != STATUS_OK ||
        (side->error.status = endpoint_open(&side->config, &endpoint, &side->error)) != STATUS_OK) {
        return;
    }
    const struct sizes sizes = sizes_of(trial);
    const struct workload_config load = {.rate = 1,
                                         .prompt = {DRAW_UNIFORM, sizes.prompt, sizes.prompt},
                                         .answer = {DRAW_UNIFORM, sizes.answer, sizes.answer}};
    const struct runner_config config = {
        .workload = workload_new(&load), .play = {.requests = (uint64_t)sizes.requests}, .users = STREAMS};
    const uint64_t begin_us = clock_mono_us();
    side->error.status = runner_run(endpoint, &config, &samples, &side->error);
    side->seconds += seconds_since(begin_us);
    for (size_t i = 0; i < samples.count; i++) {
        side->tokens += samples.list[i].answer_tokens;
        if (sample_has_failed(&samples.list[i])) {
            (void)error_set(&side->error, STATUS_IO, "a request failed under load: %s",
                            samples.messages[samples.list[i].end]);
        }
    }
    samples_free(&samples);
    workload_free(config.workload);
    endpoint_close(endpoint);
}

/* The sides take turns as A B B A, after a round that warms the server up. */
static enum status try_speed(struct trial *trial, struct error *found)
{
    const char *key = trial->client.api_key,
               *socket = logged(trial, " event=server_started ", "/server.sock", (char[LINE_BYTES]){0});
    struct side ours = {
        .config = {.url = trial->client.url, .keys = &key, .keys_count = 1, .model = trial->client.model}};
    struct side bare = {.config = {.url = trial->url,
                                   .keys = &trial->server_key,
                                   .keys_count = trial->server_key != NULL,
                                   .model = trial->served_name}};
    if (socket[0] == '/') {
        bare.config = (struct endpoint_config){.url = "http://127.0.0.1", .socket_path = socket};
    }
    if (bare.config.url == NULL || trial->replicas > 1) {
        (void)error_set(&bare.error, STATUS_UNSUPPORTED, "that needs one replica of vllm or llama.cpp, or --url");
    }
    measure(trial, &ours);
    ours.tokens = ours.seconds = 0;
    measure(trial, &ours);
    measure(trial, &bare);
    measure(trial, &bare);
    measure(trial, &ours);
    if (ours.error.status != STATUS_OK) {
        return error_set(found, STATUS_IO, "%s", ours.error.text);
    }
    const double speed = ours.tokens / ours.seconds;
    if (bare.error.status != STATUS_OK) {
        return error_set(found, STATUS_OK, "%.0f tokens/s in %d streams; no bare server was timed: %s", speed, STREAMS,
                         bare.error.text);
    }
    return error_set(found, STATUS_OK, "%.0f tokens/s in %d streams, and %.0f from the bare server", speed, STREAMS,
                     bare.tokens / bare.seconds);
}

/* ---- a kill, and a sleep ----------------------------------------------------------------------------------------- */

/* An engine leads a session, in which its ranks or its server run. 0: the node has none. */
static int engine_session(const struct trial *trial)
{
    struct process all[PROCESSES_MAX];
    for (size_t i = processes_find(trial->dir, all); i-- > 0;) {
        if (all[i].kind == PROCESS_ENGINE && strcmp(all[i].name, trial->node) == 0 &&
            getsid(all[i].pid) == all[i].pid) {
            return all[i].pid;
        }
    }
    return 0;
}

/* One of its processes; 0: all have ended. */
static int member_of(int session)
{
    struct file_names names = file_list("/proc");
    int member = 0;
    for (size_t i = 0; i < names.count; i++) {
        const int pid = (int)strtol(names.items[i], NULL, 10);
        member = pid > 0 && getsid(pid) == session && proc_start_ticks(pid) != 0 ? pid : member;
    }
    file_names_free(&names);
    return member;
}

/* At the first token. Of another server it kills only the main process, since the workers are the agent's to end. */
static bool take_and_kill(void *context, struct bytes data)
{
    struct trial *trial = context;
    if (trial->killed == 0 && bytes_contains(data, "choices")) {
        (void)look_at_replicas(trial, &(struct error){0});
        const int session = engine_session(trial);
        const int server =
            (int)strtol(logged(trial, " event=server_started ", " server_pid=", (char[LINE_BYTES]){0}), NULL, 10);
        const int pid = server > 0 && getsid(server) == session ? server : session;
        trial->killed = pid > 0 && proc_kill(pid, proc_start_ticks(pid), SIGKILL) == STATUS_OK ? session : -1;
        buf_clear(&trial->output);
    }
    return take(context, data);
}

static enum status await_recovery(struct trial *trial, uint64_t begin_us, struct error *error)
{
    for (const uint64_t ended_us = clock_mono_us(); member_of(trial->killed) != 0;) {
        if (!may_wait(trial, ended_us, WAIT_S)) {
            return error_set(error, STATUS_IO, "process %d of the killed server still runs", member_of(trial->killed));
        }
    }
    (void)error_set(error, STATUS_IO, "the router does not reach it");
    while (look_at_replicas(trial, error) != STATUS_OK ||
           metric(trial, "shoal_replicas_serving") < (double)trial->replicas) {
        if (!may_wait(trial, begin_us, LOAD_S)) {
            error_prefix(error, "the replica has not come back");
            return STATUS_TIMEOUT;
        }
    }
    return try_chat(trial, error);
}

static enum status try_kill(struct trial *trial, struct error *found)
{
    char fields[LINE_BYTES];
    if (trial->url != NULL) {
        return error_set(found, STATUS_UNSUPPORTED, "shoal did not start this server");
    }
    const int tokens = sizes_of(trial).killed;
    const double moves = metric(trial, "shoal_resubmissions_total");
    const uint64_t begin_us = clock_mono_us();
    (void)snprintf(fields, sizeof(fields),
                   "'prompt':'Once upon a "
                   "time','max_tokens':%d,'ignore_eos':true,'stream':true,'stream_options':{'include_usage':true}",
                   tokens);
    enum status status = post(trial, "completions", fields, take_and_kill, found);
    if (status != STATUS_OK || trial->killed <= 0) {
        return status != STATUS_OK ? status : error_set(found, STATUS_IO, "no engine had the stream");
    }
    const char *count = last_of(buf_text(&trial->output), "completion_tokens\"");
    const bool is_whole = count != NULL && strtol(count + strcspn(count, "0123456789"), NULL, 10) == tokens;
    const char *fate =
        metric(trial, "shoal_resubmissions_total") > moves ? "its stream was resumed" : "its stream had ended already";
    if (!is_whole && (trial->replicas > 1 || !bytes_contains(buf_bytes(&trial->output), "\"error\""))) {
        return error_set(found, STATUS_CORRUPT, "the stream did not get its %d tokens: see selftest.log", tokens);
    }
    if ((status = await_recovery(trial, begin_us, found)) != STATUS_OK) {
        return status;
    }
    return error_set(found, STATUS_OK, "the replica came back, and %s",
                     is_whole ? fate : "its stream got an error meanwhile; --nodes 2 tries a failover");
}

static enum status check_can_sleep(const struct trial *trial, struct error *error)
{
    const struct proto_wanted *wanted;
    if (operator_wanted(trial->channel, OPERATOR_WITHOUT_KEYS, ASK_MS, &wanted, error) != STATUS_OK) {
        return STATUS_IO;
    }
    CHECK(wanted->models_count > 0);
    struct proto_view_model model = wanted->models[0];
    model.keep_warm_s = 1;
    if (settings_check_engine(&model, error) != STATUS_OK) {
        return STATUS_UNSUPPORTED;
    }
    return trial->has_gpu ? STATUS_OK : error_set(error, STATUS_UNSUPPORTED, "vLLM sleeps only with --device cuda");
}

/* It comes last, since the server must start again for it, in a mode that may not work. */
static enum status try_sleep(struct trial *trial, struct error *found)
{
    const char *model = trial->client.model;
    const struct proto_status *answer = &(struct proto_status){0};
    enum status status = check_can_sleep(trial, found);
    if (status != STATUS_OK ||
        (status = SHOAL(trial, found, "model", "set", model, "--replicas=0..1", "--idle=1h", "--keep-warm=1h",
                        "--yes")) != STATUS_OK ||
        (status = SHOAL(trial, found, "model", "rest", model)) != STATUS_OK) {
        return status;
    }
    for (const uint64_t begin_us = clock_mono_us(); answer->warm_servers_count == 0;) {
        if (!may_wait(trial, begin_us, WAIT_S) ||
            operator_status(trial->channel, ASK_MS, &answer, found) != STATUS_OK) {
            return error_set(found, STATUS_TIMEOUT, "the server did not fall asleep within %d s: see status.txt",
                             WAIT_S);
        }
    }
    const int sleeper = (int)answer->warm_servers[0].pid;
    const uint64_t begin_us = clock_mono_us();
    if ((status = try_chat(trial, found)) != STATUS_OK) {
        return status;
    }
    if (proc_start_ticks(sleeper) != 0) {
        return error_set(found, STATUS_OK, "it woke and answered in %.1f s", seconds_since(begin_us));
    }
    (void)look_at_replicas(trial, found);
    return error_set(found, STATUS_IO, "it did not wake, and was started again: %s", trial->last_exit);
}

const struct check checks[CHECKS] = {{"start", try_start},   {"chat", try_chat},   {"tools", try_tools},
                                     {"schema", try_schema}, {"cache", try_cache}, {"probes", try_probes},
                                     {"speed", try_speed},   {"kill", try_kill},   {"sleep", try_sleep}};
