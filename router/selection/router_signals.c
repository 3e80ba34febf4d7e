/* router_signals: see router_signals.h. */
#include "router/selection/router_signals.h"

#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/core/router_replies.h"
#include "router/selection/router_aliases.h"
#include "router/selection/router_versions.h"
#include "sched/release/sequential_test.h"
#include "text/chat/message.h"

enum {
    VERSIONS_MAX = 4 * CAPACITY_MODELS, /* those of a view, and as many that are gone */
    ROWS_MAX = 4096,
    REPORT_US = 1000000,
    ID_DIGITS = 32,
    SHARES_BITS = 11,
    ALIAS_BITS = 5,
    FEEDBACK_BYTES_MAX = 16 << 10
};

#define VERSION_KEPT_US 3600000000ULL /* after it has left the view, for late feedback */

struct version_counts {
    char model[97];
    uint64_t version;
    uint64_t gone_us; /* 0: it is in the view */
    bool is_used;     /* otherwise it has no series */
    uint64_t requests, events[SIGNAL_COUNT];
};

struct row {
    struct proto_signals_row told;
    char model[97], alias[97];
};

/* ---- counts by version */

static uint64_t version_key(struct bytes model, uint64_t version)
{
    return hash_xx64(model.data, model.length, version);
}

static struct version_counts *counts_of(const struct router *router, const char *model, uint64_t version)
{
    return map_get_u64(&router->signals.versions, version_key(bytes_of_text(model), version));
}

static void *next_of(const struct map *map, size_t *at)
{
    struct bytes key;
    void *value;
    return map_next(map, at, &key, &value) ? value : NULL;
}

static void free_all(struct map *map)
{
    size_t at = 0;
    for (void *value; (value = next_of(map, &at)) != NULL;) {
        mem_free(value);
    }
    map_free(map);
}

void signals_open(struct router *router)
{
    map_init(&router->signals.versions, VERSIONS_MAX);
    map_init(&router->signals.rows, ROWS_MAX);
    buf_init(&router->signals.sealed, PROTO_FRAME_BYTES_MAX);
}

void signals_close(struct router *router)
{
    free_all(&router->signals.versions);
    free_all(&router->signals.rows);
    buf_free(&router->signals.sealed);
}

static void keep_counts(struct map *versions, struct version_counts *counts)
{
    if (map_put_u64(versions, version_key(bytes_of_text(counts->model), counts->version), counts) != STATUS_OK) {
        mem_free(counts);
    }
}

void signals_view_changed(struct router *router)
{
    const struct proto_view *view = &router->view.now;
    struct map before = router->signals.versions, *versions = &router->signals.versions;
    map_init(versions, VERSIONS_MAX);
    for (size_t i = 0; i < view->models_count + view->formers_count; i++) {
        const struct proto_view_model *model =
            i < view->models_count ? &view->models[i] : &view->formers[i - view->models_count];
        const uint64_t key = version_key(model->name, model->version);
        struct version_counts *counts = map_remove_u64(&before, key);
        if (map_get_u64(versions, key) == NULL) {
            counts = counts != NULL ? counts : mem_new(struct version_counts);
            (void)format_into(counts->model, sizeof(counts->model), "%.*s", (int)model->name.length,
                              (const char *)model->name.data);
            counts->version = model->version;
            counts->gone_us = 0;
            keep_counts(versions, counts);
        }
    }
    size_t at = 0;
    for (struct version_counts *counts; (counts = next_of(&before, &at)) != NULL;) {
        counts->gone_us = counts->gone_us != 0 ? counts->gone_us : router->now_us;
        if (router_model(router, counts->model) != NULL && router->now_us - counts->gone_us < VERSION_KEPT_US) {
            keep_counts(versions, counts);
        } else {
            mem_free(counts);
        }
    }
    map_free(&before);
}

static void print_head(struct buf *out, const char *name, const struct version_counts *counts)
{
    buf_printf(out, "%s{model=", name);
    json_write_text(out, counts->model);
    buf_printf(out, ",version=\"%" PRIu64 "\"", counts->version);
}

void signals_print(const struct router *router, struct buf *out)
{
    const struct version_counts *counts;
    buf_append_text(out, "# HELP shoal_version_requests_total requests that a version of a model answered or failed\n"
                         "# TYPE shoal_version_requests_total counter\n");
    for (size_t at = 0; (counts = next_of(&router->signals.versions, &at)) != NULL;) {
        if (counts->is_used) {
            print_head(out, "shoal_version_requests_total", counts);
            buf_printf(out, "} %" PRIu64 "\n", counts->requests);
        }
    }
    buf_append_text(out, "# HELP shoal_version_signals_total those requests that had a quality signal\n"
                         "# TYPE shoal_version_signals_total counter\n");
    for (size_t at = 0; (counts = next_of(&router->signals.versions, &at)) != NULL;) {
        for (enum quality_signal signal = 0; counts->is_used && signal < SIGNAL_COUNT; signal++) {
            print_head(out, "shoal_version_signals_total", counts);
            buf_printf(out, ",signal=\"%s\"} %" PRIu64 "\n", quality_signal_name(signal), counts->events[signal]);
        }
    }
}

static void count_signals(struct version_counts *counts, unsigned signals)
{
    counts->is_used = true;
    for (size_t signal = 0; signal < SIGNAL_COUNT; signal++) {
        counts->events[signal] += signals >> signal & 1;
    }
}

/* ---- comparisons */

/* The rows that a request has a place in, but for its chat and its signals. */
struct comparisons {
    struct proto_signals_row rows[1 + CAPACITY_ALIAS_MODELS];
    size_t count;
};

static uint64_t hash_row(const struct proto_signals_row *row, uint64_t seed)
{
    const uint64_t numbers[] = {row->trial, row->share_ppm, row->is_candidate,
                                row->chat,  row->signals,   row->is_continued};
    return hash_xx64(numbers, sizeof(numbers), version_key(row->alias, version_key(row->model, seed)));
}

/* Returns the hash for request_signals.shares. */
static uint16_t find_comparisons(const struct router *router, const struct proto_view_key *key, const char *name,
                                 const struct request_signals *drawn, struct comparisons *out)
{
    const struct proto_view_model *model = drawn->alias > 0 ? view_model(&router->view, bytes_of_text(name)) : NULL;
    out->count = 0;
    if (drawn->canary.trial != 0) {
        out->rows[out->count++] = (struct proto_signals_row){.model = bytes_of_text(name),
                                                             .trial = drawn->canary.trial,
                                                             .share_ppm = drawn->canary.share_ppm,
                                                             .is_candidate = drawn->canary.is_candidate};
    }
    if (key != NULL && model != NULL && drawn->alias <= model->aliases_count) {
        const struct bytes alias = model->aliases[drawn->alias - 1].name;
        struct alias_parts parts;
        const struct proto_view_tenant *tenant = map_get(&router->view.tenants, key->tenant); /* a caller's */
        aliases_parts(router, key, view_residency(tenant).within, alias, &parts);
        for (size_t i = 0; parts.are_compared && parts.count > 1 && i < parts.count; i++) {
            const struct alias_part *part = &parts.list[i];
            out->rows[out->count++] = (struct proto_signals_row){
                .model = part->model->name,
                .alias = alias,
                .trial = part->model->version,
                .share_ppm = (part->weight * SEQUENTIAL_SHARE_ALL + parts.weights - 1) / parts.weights,
                .is_candidate = part->model == model};
        }
    }
    uint64_t hash = 0;
    for (size_t i = 0; i < out->count; i++) {
        hash = hash_row(&out->rows[i], hash);
    }
    return (uint16_t)(hash % (1U << SHARES_BITS));
}

static struct bytes copy_name(char to[97], struct bytes name)
{
    (void)format_into(to, 97, "%.*s", (int)name.length, name.length > 0 ? (const char *)name.data : "");
    return bytes_of_text(to);
}

/* `end` has the chat, the signals and the tokens. */
static void report(struct router *router, const struct comparisons *comparisons, const struct proto_signals_row *end)
{
    struct map *rows = &router->signals.rows;
    if (rows->count + comparisons->count > ROWS_MAX) {
        return;
    }
    for (size_t i = 0; i < comparisons->count; i++) {
        struct proto_signals_row told = comparisons->rows[i];
        told.chat = end->chat;
        told.signals = end->signals;
        told.is_continued = end->is_continued;
        const uint64_t key = hash_row(&told, 0);
        struct row *row = map_get_u64(rows, key);
        if (row == NULL) {
            row = mem_new(struct row);
            row->told = told;
            row->told.model = copy_name(row->model, told.model);
            row->told.alias = copy_name(row->alias, told.alias);
            CHECK(map_put_u64(rows, key, row) == STATUS_OK);
        }
        row->told.count += row->told.count < UINT32_MAX;
        row->told.computed_tokens += end->computed_tokens;
        row->told.written_tokens += end->written_tokens;
    }
}

static void seal(struct router *router)
{
    struct router_signals *signals = &router->signals;
    struct proto_signals_report batch = {.router = bytes_of_text(router->config.name),
                                         .incarnation = router->config.incarnation,
                                         .number = ++signals->number,
                                         .rows = mem_new_array(struct proto_signals_row, signals->rows.count)};
    size_t at = 0;
    for (const struct row *row; (row = next_of(&signals->rows, &at)) != NULL;) {
        batch.rows[batch.rows_count++] = row->told;
    }
    struct error error;
    CHECK(proto_encode(&signals->sealed, PROTO_SIGNALS_REPORT, &batch, &error) == STATUS_OK);
    mem_free(batch.rows);
    free_all(&signals->rows);
    map_init(&signals->rows, ROWS_MAX);
}

void signals_tick(struct router *router)
{
    struct router_signals *signals = &router->signals;
    const bool is_due = router->now_us - signals->sent_us >= REPORT_US;
    if (signals->sealed.length == 0 && signals->rows.count > (is_due ? 0 : ROWS_MAX / 2)) {
        seal(router);
    } else if (signals->sealed.length == 0 || !is_due) {
        return;
    }
    signals->sent_us = router->now_us;
    actions_open(router->actions, ROUTER_ASK_LEADER, 0);
    buf_append_bytes(&router->actions->payload, buf_bytes(&signals->sealed));
    actions_close(router->actions);
}

void signals_taken(struct router *router, const struct proto_signals_taken *taken)
{
    if (taken->number == router->signals.number) {
        buf_clear(&router->signals.sealed);
    }
}

/* ---- answers' ids */

/* The id's second half. */
static uint64_t mark_id(const uint8_t *secret, uint64_t first_half, uint32_t unit, const char *model, uint64_t version)
{
    uint8_t text[24];
    store_u64le(text, first_half);
    store_u64le(text + 8, unit);
    store_u64le(text + 16, version_key(bytes_of_text(model), version));
    return (uint64_t)unit << 32 | (uint32_t)crypto_mark(secret, bytes_of(text, sizeof(text)));
}

static bool read_id(struct bytes id, uint64_t halves[2])
{
    static const char digits[] = "0123456789abcdef";
    bool is_id = id.length > ID_DIGITS;
    for (size_t i = 0; is_id && i < ID_DIGITS; i++) {
        const char *digit = memchr(digits, id.data[id.length - ID_DIGITS + i], sizeof(digits) - 1);
        is_id = digit != NULL;
        halves[i / 16] = halves[i / 16] << 4 | (is_id ? (uint64_t)(digit - digits) : 0);
    }
    return is_id;
}

/* An id hides its model from other tenants, so each version's mark is tried. */
static struct version_counts *find_marked(const struct router *router, const uint8_t *secret, const uint64_t halves[2])
{
    struct version_counts *counts;
    size_t at = 0;
    do {
        counts = next_of(&router->signals.versions, &at);
    } while (counts != NULL &&
             mark_id(secret, halves[0], (uint32_t)(halves[1] >> 32), counts->model, counts->version) != halves[1]);
    return counts;
}

const struct proto_view_model *signals_model_of(const struct router *router, const uint8_t *secret, struct bytes id)
{
    uint64_t halves[2] = {0};
    const struct version_counts *counts = read_id(id, halves) ? find_marked(router, secret, halves) : NULL;
    return counts != NULL ? view_model(&router->view, bytes_of_text(counts->model)) : NULL;
}

static uint64_t chat_of(const uint8_t *secret, uint32_t unit)
{
    uint8_t text[8];
    store_u64le(text, unit);
    return crypto_mark(secret, bytes_of(text, sizeof(text))) | 1;
}

/* ---- requests */

/* All turns of a conversation have the same texts before the first answer. 0: the request has no messages. */
static uint64_t name_beginning(const struct request *request, bool *is_continued)
{
    const struct json *messages = json_get(request->asked.context, "messages");
    uint64_t name = crypto_mark(request->keys.tenant_secret, BYTES_LITERAL("conversation"));
    size_t at = 0;
    for (; at < json_count(messages) && !message_is(json_at(messages, at), "assistant"); at++) {
        const struct json *content = json_get(json_at(messages, at), "content");
        for (size_t i = 0; i < MAX_OF(json_count(content), (size_t)1); i++) {
            const struct bytes text =
                json_string(json_count(content) > 0 ? json_get(json_at(content, i), "text") : content);
            name = hash_xx64(text.data, text.length, name);
        }
    }
    *is_continued = at < json_count(messages);
    return at > 0 ? name : 0;
}

/* A question that is asked again and again begins no conversation. Otherwise all of its requests would go to one version. */
void signals_name_chat(struct router *router, struct request *request)
{
    struct request_signals *named = &request->signals;
    const struct bytes key = json_string(json_get(request->asked.root, "prompt_cache_key"));
    named->chat = named->beginning = name_beginning(request, &named->is_continued);
    if (key.length > 0) {
        named->chat = crypto_mark(request->keys.tenant_secret, key);
    } else if (!named->is_continued) {
        uint32_t *last = &router->signals.beginnings[named->beginning % COUNT_OF(router->signals.beginnings)];
        named->chat = *last == named->beginning >> 32 ? 0 : named->beginning;
        *last = (uint32_t)(named->beginning >> 32);
    }
}

static void write_id(struct request *request, uint64_t first_half)
{
    (void)format_into(request->answer_id + strlen(request->answer_id) - ID_DIGITS, ID_DIGITS + 1,
                      "%016" PRIx64 "%016" PRIx64, first_half,
                      mark_id(request->keys.tenant_secret, first_half, request->signals.unit, request->model,
                              request_version(request)));
}

void signals_begin(struct router *router, struct request *request, const struct proto_view_key *key)
{
    struct request_signals *drawn = &request->signals;
    struct version_counts *counts = counts_of(router, request->model, request_version(request));
    uint64_t halves[2] = {0};
    if (counts == NULL || request->asked.wish != OPENAI_WISH_ANSWER ||
        !read_id(bytes_of_text(request->answer_id), halves)) {
        return;
    }
    struct comparisons comparisons;
    counts->is_used = drawn->has_version = true;
    drawn->shares = find_comparisons(router, key, request->model, drawn, &comparisons);
    drawn->has_chat = comparisons.count > 0 && drawn->chat != 0;
    drawn->unit = (uint32_t)(drawn->has_chat ? drawn->chat : halves[1]);
    write_id(request, (halves[0] << ALIAS_BITS | drawn->alias) << SHARES_BITS | drawn->shares);
    if (request->batch_charge != NULL) {
        signals_exclude(request);
    }
}

void signals_exclude(struct request *request)
{
    uint64_t halves[2] = {0};
    if (request->signals.has_version && !request->signals.is_excluded &&
        read_id(bytes_of_text(request->answer_id), halves)) {
        write_id(request, halves[0] ^ 1); /* with other shares, its feedback counts in no comparison either */
    }
    request->signals.is_excluded = true;
}

/* A 400 counts, because a version's template, context or engine may reject what another one accepts. */
static bool is_fault(const struct openai_error *error)
{
    const bool is_late = error->http_status == 504 || (error->code != NULL && strcmp(error->code, "overloaded") == 0);
    return error->http_status == 400 || (error->http_status >= 500 && !is_late);
}

void signals_end(struct router *router, struct request *request, const struct openai_error *error)
{
    unsigned signals = error != NULL ? 1U << SIGNAL_ERROR : 0;
    bool counts_at_all = error != NULL && is_fault(error);
    for (size_t i = 0; error == NULL && i < request->streams_count; i++) {
        struct stream *stream = request->streams[i];
        if (stream->finish == NULL && stream_new_tokens(stream) > 0) { /* clients leave loops */
            stream_find_flaws(stream);
        }
        signals |= stream->flaws.found;
        counts_at_all |= stream->finish != NULL || stream_new_tokens(stream) > 0;
    }
    const struct request_signals *drawn = &request->signals;
    if (!counts_at_all || !drawn->has_version) {
        return;
    }
    struct version_counts *counts = counts_of(router, request->model, request_version(request));
    if (counts != NULL) {
        counts->requests++;
        count_signals(counts, signals);
    }
    if (drawn->is_excluded) {
        return;
    }
    struct view_caller caller;
    struct comparisons comparisons;
    const bool has_key =
        drawn->alias > 0 && view_caller_by_hash(&router->view, request->key_hash, (uint64_t)request->wall_s, &caller);
    if (find_comparisons(router, has_key ? caller.key : NULL, request->model, drawn, &comparisons) != drawn->shares) {
        comparisons.count = drawn->canary.trial != 0; /* the request itself knows that share */
    }
    struct proto_signals_row end = {.chat = drawn->has_chat ? chat_of(request->keys.tenant_secret, drawn->unit) : 0,
                                    .signals = signals,
                                    .is_continued = drawn->is_continued};
    for (size_t i = 0; error == NULL && i < request->streams_count; i++) {
        const struct stream *stream = request->streams[i];
        end.computed_tokens += stream_input_tokens(stream) - MIN_OF(stream->cached_tokens, stream_input_tokens(stream));
        end.written_tokens += stream_new_tokens(stream);
    }
    report(router, &comparisons, &end);
}

/* ---- feedback */

static bool read_fields(struct feedback *feedback, struct openai_error *error)
{
    const struct json *id = json_get(feedback->root, "id"), *rating = json_get(feedback->root, "rating");
    if (id == NULL || rating == NULL) {
        return openai_missing(error, id == NULL ? "id" : "rating");
    }
    if (!json_is_string(rating, "good") && !json_is_string(rating, "bad")) {
        return openai_fail(error, 400, "invalid_value", "rating", "Invalid 'rating': it must be \"good\" or \"bad\".");
    }
    if (!read_id(json_string(id), feedback->id)) {
        return openai_fail(error, 400, "invalid_value", "id", "Invalid 'id': it must be the id of a response.");
    }
    feedback->is_bad = json_is_string(rating, "bad");
    return true;
}

bool signals_read_feedback(struct bytes body, struct feedback *out, struct openai_error *error)
{
    struct feedback feedback = {0};
    struct error why;
    if (body.length > FEEDBACK_BYTES_MAX) {
        return openai_fail(error, 413, NULL, NULL, "Feedback may have at most %d bytes.", FEEDBACK_BYTES_MAX);
    }
    if (json_parse(body, &feedback.root, &why) != STATUS_OK) {
        return openai_fail(error, 400, NULL, NULL, "The body is not valid JSON: %.200s", why.text);
    }
    if (!read_fields(&feedback, error)) {
        json_free(feedback.root);
        return false;
    }
    *out = feedback;
    return true;
}

static bool take_feedback(struct router *router, const struct view_caller *caller, const struct feedback *feedback,
                          struct openai_error *error)
{
    const uint8_t *secret = caller->tenant->secret.data;
    const uint64_t *halves = feedback->id;
    struct request_signals drawn = {.alias = (uint8_t)((halves[0] >> SHARES_BITS) % (1U << ALIAS_BITS)),
                                    .shares = (uint16_t)(halves[0] % (1U << SHARES_BITS)),
                                    .unit = (uint32_t)(halves[1] >> 32)};
    struct version_counts *counts = find_marked(router, secret, halves);
    if (counts == NULL) {
        return openai_fail(error, 404, "response_not_found", "id",
                           "No response to this tenant had this id, or its version of the model is no longer served.");
    }
    if (feedback->is_bad) {
        struct comparisons comparisons;
        count_signals(counts, 1U << SIGNAL_FEEDBACK);
        drawn.canary = versions_canary(router, counts->model, counts->version);
        if (find_comparisons(router, caller->key, counts->model, &drawn, &comparisons) == drawn.shares) {
            report(router, &comparisons,
                   &(struct proto_signals_row){.chat = chat_of(secret, drawn.unit), .signals = 1U << SIGNAL_FEEDBACK});
        }
    }
    return true;
}

void signals_feedback(struct router *router, const struct router_event *event, const struct api_call *call)
{
    struct feedback feedback = {0};
    struct openai_error error;
    if (signals_read_feedback(event->http->body, &feedback, &error) &&
        take_feedback(router, &call->caller, &feedback, &error)) {
        struct buf answer;
        buf_init(&answer, (size_t)2 * FEEDBACK_BYTES_MAX);
        struct json_writer json = json_writer_of(&answer, JSON_COMPACT);
        json_begin_object(&json, NULL);
        json_add_text(&json, "object", "feedback");
        json_write_value(json_add_raw(&json, "id"), json_get(feedback.root, "id"));
        json_add_text(&json, "rating", feedback.is_bad ? "bad" : "good");
        json_end(&json);
        replies_ok(router, event, "application/json", &answer);
    } else {
        replies_refuse(router, event, call, &error);
    }
    json_free(feedback.root);
}
