/* cli/models/model_survey.c: see model_survey.h. */
#include "cli/models/model_survey.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/operator_dir.h"
#include "cli/local/pull_watch.h"
#include "cli/models/model_files.h"
#include "hub/remote.h"
#include "hub/s3.h"
#include "model/formats/advice.h"
#include "proto/files.h"
#include "proto/servers.h"
#include "proto/settings.h"

enum { ANSWER_MS = 20000, PAUSE_MS = 100, START_MS = 3000, STALL_MINUTES = 15, ARENA_BYTES = 1 << 20 };
enum { NODES_FOR_URL = 3, NODES_FOR_PATH = 32 }; /* that are tried at most */

struct candidate {
    char name[65];
    uint64_t rank; /* the highest first */
};

struct search {
    const struct model_survey *survey;
    struct operator_channel *channel;
    char model[2049];
    char known[PROTO_FILES_ID_BYTES]; /* the file list of a model that the cluster has from there */
    struct candidate *nodes;
    size_t nodes_count;
    bool has_begun; /* a node has read some of the weights */
    char *path;
    struct buf *files;
};

/* ---- which node -------------------------------------------------------------------------------------------------- */

/* The same for every spelling and revision of a model, since only the node that has downloaded it recognises it again. */
static uint64_t seed_of(const char *model)
{
    struct hub_s3_place place;
    struct hub_name name;
    const char *text = hub_s3_parse(model, &place, NULL) == STATUS_OK    ? place.key
                       : hub_name_parse(model, &name, NULL) == STATUS_OK ? name.repo
                                                                         : model;
    return hash_xx64(text, strlen(text), 0);
}

static uint64_t rank_of(const struct search *search, const struct proto_node_report *node)
{
    const struct proto_view_model *record = search->survey->record;
    char server[SETTING_SERVER_BYTES];
    bool has_engine = settings_server(record->engine, record->engine_build, server)[0] == '\0', has_labels = true;
    for (size_t i = 0; i < servers_count(&node->inventory); i++) {
        has_engine = has_engine || bytes_is(servers_at(&node->inventory, i)->name, server);
    }
    for (size_t i = 0; i < record->on_count; i++) {
        has_labels = has_labels && settings_names_have(node->labels, node->labels_count, record->on[i].name);
    }
    const bool has_files = search->known[0] != '\0' && proto_files_listed(node->inventory.models, search->known);
    const uint64_t merit = 8U * has_files + 4U * has_labels + 2U * has_engine + bytes_is(node->state, "up");
    return merit << 32 | (uint32_t)hash_xx64(node->name.data, node->name.length, seed_of(search->model));
}

static int compare_candidates(const void *a, const void *b)
{
    const struct candidate *first = a, *second = b;
    return first->rank > second->rank ? -1 : first->rank < second->rank;
}

/* If the cluster has the very revision that is asked for, that is the result. */
static enum status find_known(struct search *search, struct error *error)
{
    const struct proto_wanted *wanted;
    const enum status status = operator_wanted(search->channel, OPERATOR_WITHOUT_KEYS, ANSWER_MS, &wanted, error);
    for (size_t i = 0; status == STATUS_OK && search->path == NULL && i < wanted->models_count; i++) {
        char path[sizeof(search->model)];
        if (hub_remote_matches(bytes_to_text(path, sizeof(path), wanted->models[i].path), search->model)) {
            proto_files_id(wanted->models[i].files, search->known);
            const bool is_pinned = strcmp(path, search->model) == 0 && (!hub_is_s3(path) || strchr(path, '@') != NULL);
            if (is_pinned && search->known[0] != '\0' &&
                model_files_use(&wanted->models[i]) == search->survey->ask.use) {
                search->path = mem_strdup(path);
                buf_append_bytes(search->files, wanted->models[i].files);
            }
        }
    }
    return status;
}

/* AGAIN: the cluster, or its leader, may have only just started. */
static enum status find_nodes(struct search *search, struct error *error)
{
    const struct proto_nodes *nodes;
    enum status status = find_known(search, error);
    if (status != STATUS_OK || search->path != NULL ||
        (status = OPERATOR_ASK(search->channel, NULL, ANSWER_MS, &nodes, error)) != STATUS_OK) {
        return status;
    }
    mem_free(search->nodes);
    search->nodes = mem_new_array(struct candidate, nodes->nodes_count);
    for (size_t i = 0; i < nodes->nodes_count; i++) {
        const struct proto_node_report *node = &nodes->nodes[i];
        const bool has_reported = node->inventory.version.length > 0;
        if (has_reported && (bytes_is(node->state, "up") || bytes_is(node->state, "cordoned"))) {
            struct candidate *candidate = &search->nodes[search->nodes_count++];
            (void)bytes_to_text(candidate->name, sizeof(candidate->name), node->name);
            candidate->rank = rank_of(search, node);
        }
    }
    if (search->nodes_count == 0) {
        return error_set(error, STATUS_AGAIN, "no node is up to read %.300s (see `shoal node ls`)", search->model);
    }
    qsort(search->nodes, search->nodes_count, sizeof(*search->nodes), compare_candidates);
    return STATUS_OK;
}

/* ---- asking it --------------------------------------------------------------------------------------------------- */

static void take_result(struct search *search, const struct proto_survey *result)
{
    search->path = mem_strndup((const char *)result->path.data, result->path.length);
    buf_append_bytes(search->files, result->files);
    if (search->survey->advice != NULL) {
        (void)bytes_to_text(search->survey->advice, ADVICE_DEFAULTS_BYTES, result->request_defaults);
    }
    for (size_t at = 0, begin = 0; at < result->warnings.length; at++) {
        if (result->warnings.data[at] == '\n') {
            char text[2 * ERROR_TEXT_MAX];
            (void)format_into(text, sizeof(text), "%.400s: %.*s", search->model, (int)(at - begin),
                              (const char *)result->warnings.data + begin);
            terminal_clean_line(text);
            terminal_say("Warning", text);
            begin = at + 1;
        }
    }
}

/* *out lives in the channel until its next call. */
static enum status ask_once(const struct search *search, const char *node, const struct proto_survey_ask *ask,
                            struct proto_survey *out, struct error *error)
{
    struct buf question;
    struct arena arena;
    struct bytes answer;
    struct proto_message message;
    buf_init(&question, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, ARENA_BYTES);
    enum status status = proto_encode(&question, PROTO_SURVEY_ASK, ask, error);
    const struct proto_relay_ask relay = {
        .role = PROTO_MEMBER_NODE, .name = bytes_of_text(node), .question = buf_bytes(&question)};
    if (status == STATUS_OK &&
        (status = operator_relay(search->channel, &relay, ANSWER_MS, &answer, error)) == STATUS_OK &&
        (status = proto_decode(answer, &arena, &message, error)) == STATUS_OK) {
        *out = message.opcode == PROTO_SURVEY ? message.any.survey : (struct proto_survey){0};
    }
    arena_free(&arena);
    buf_free(&question);
    return status;
}

static enum status ask_node(struct search *search, const char *node, struct error *error)
{
    const struct hub_watch watch = pull_watch_open(search->survey->manage->command, false);
    struct proto_survey_ask ask = search->survey->ask;
    struct proto_survey told = {0};
    char label[256];
    enum status status = STATUS_OK;
    crypto_random(&ask.ticket, sizeof(ask.ticket));
    (void)format_into(label, sizeof(label), "%.180s on %s", search->model, node);
    for (uint64_t done = 0, moved_us = clock_mono_us(); status == STATUS_OK && told.path.length == 0;
         done = told.done) {
        operator_rest(search->channel, PAUSE_MS);
        status = ask_once(search, node, &ask, &told, error);
        if (told.done != done) {
            search->has_begun = true;
            moved_us = clock_mono_us();
            watch.moved(watch.context, label, told.done, told.bytes);
        }
        if (watch.cancelled(watch.context)) {
            status = error_set(error, STATUS_CANCELLED, "interrupted; the same command resumes the download");
        } else if (clock_mono_us() - moved_us > STALL_MINUTES * UINT64_C(60000000)) {
            status = error_set(error, STATUS_TIMEOUT, "no progress for %d minutes; see `shoal logs %s`", STALL_MINUTES,
                               node);
        }
    }
    pull_watch_close();
    if (status == STATUS_OK) {
        take_result(search, &told);
    } else {
        terminal_clean_line(error->text);
        error_prefix(error, "node %s", node);
    }
    return status;
}

/* Whether it would end in the same way on any machine. */
static bool is_final(enum status status)
{
    return status == STATUS_OK || status == STATUS_CANCELLED || status == STATUS_INVALID ||
           status == STATUS_UNSUPPORTED || status == STATUS_LIMIT || status == STATUS_CONFLICT ||
           status == STATUS_CORRUPT;
}

/* If none succeeds, the error is that of the node which suits best, or of one that had access. */
static enum status ask_nodes(struct search *search, struct error *error)
{
    const size_t most = search->model[0] == '/' ? NODES_FOR_PATH : NODES_FOR_URL;
    enum status status = ask_node(search, search->nodes[0].name, error);
    for (size_t i = 1; i < MIN_OF(search->nodes_count, most) && !is_final(status); i++) {
        struct error why = {0};
        const bool had_begun = search->has_begun;
        const enum status its = ask_node(search, search->nodes[i].name, &why);
        if (is_final(its) || its == STATUS_FULL || search->has_begun != had_begun) {
            status = its;
            *error = why;
        }
    }
    return status;
}

enum status model_survey(const struct model_survey *survey, char **path, struct buf *files, bool *may_work_here,
                         struct error *error)
{
    struct search search = {.survey = survey, .channel = survey->manage->channel, .files = files};
    (void)bytes_to_text(search.model, sizeof(search.model), survey->ask.model);
    *may_work_here = true;
    enum status status;
    for (unsigned ms = 0; (status = find_nodes(&search, error)) == STATUS_AGAIN && ms < START_MS; ms += PAUSE_MS) {
        operator_rest(search.channel, PAUSE_MS);
    }
    if (status == STATUS_OK) {
        status = search.path != NULL ? STATUS_OK : ask_nodes(&search, error);
        *may_work_here = !is_final(status) && status != STATUS_FULL && status != STATUS_BUSY && !search.has_begun;
    }
    mem_free(search.nodes);
    *path = search.path;
    /* To callers, CONFLICT means that the desired state has changed, and that they should try again. */
    return error->status = status == STATUS_CONFLICT ? STATUS_INVALID
                           : status == STATUS_AGAIN  ? STATUS_UNREACHABLE
                                                     : status;
}
