/* worker/shell/siblings.c: the model's other replicas: by the agent's message, or from a file.
 *
 * The replica's session token lies in <job>/session, in hex; without one the engine has no link, fetches nothing and
 * lends nothing. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "worker/proxy/shell/foreign.h"
#include "worker/shell/shell.h"

enum { SIBLINGS_FILE_MAX = 64 << 10 };

const char *shell_link(const struct shell *shell, char *out, size_t out_size)
{
    out[0] = '\0';
    if (shell->link_port != 0)
        snprintf(out, out_size, "%s:%u", shell->options.link_host, shell->link_port);
    return out;
}

void shell_look_at_paths(struct shell *shell, struct shell_paths *out)
{
    struct pipe_link *pipe = shell->own != NULL ? shell->own->chain.pipe : NULL;
    struct pulls *pulls = shell_pulls(shell);
    out->count = 0;
    if (shell->options.fabric != FABRIC_UCX)
        return;
    const size_t stages = pipe != NULL && pipe_link_path(pipe, &out->found[0].path);
    out->count = stages + (pulls != NULL ? pulls_paths(pulls, out->found + stages, PULLS_SIBLINGS_MAX) : 0);
    for (size_t i = 0; i < out->count; i++) {
        const struct pulls_path *found = &out->found[i];
        if (i < stages)
            snprintf(out->peers[i], sizeof(out->peers[i]), "stage %u", (unsigned)shell->options.stage + 1);
        else
            snprintf(out->peers[i], sizeof(out->peers[i]), found->stage > 0 ? "%s stage %u" : "%s", found->replica,
                     found->stage);
        out->list[i] = (struct proto_link_path){.peer = bytes_of_text(out->peers[i]),
                                                .transport = bytes_of_text(found->path.transport),
                                                .why = bytes_of_text(found->path.why)};
    }
}

/* "10.0.0.1:7000" into host and port; false: it is none. */
static bool split_address(const char *text, size_t length, struct pulls_stage *out)
{
    const char *colon = length > 0 ? memrchr(text, ':', length) : NULL;
    if (colon == NULL || colon == text || (size_t)(colon - text) >= sizeof(out->host))
        return false;
    unsigned long port = 0;
    for (const char *at = colon + 1; at < text + length; at++) {
        if (*at < '0' || *at > '9' || port > UINT16_MAX)
            return false;
        port = port * 10 + (unsigned long)(*at - '0');
    }
    snprintf(out->host, sizeof(out->host), "%.*s", (int)(colon - text), text);
    out->port = (uint16_t)port;
    return port > 0 && port <= UINT16_MAX;
}

/* The chain's own stages; one that has no link yet has port 0. */
static void tell_chain(struct shell *shell, const struct proto_engine_peers *peers)
{
    struct chain_stage stages[PIPE_LINK_STAGES_MAX] = {0};
    const size_t count = MIN_OF(peers->stages_count, COUNT_OF(stages));
    size_t known = 0; /* leading stages that have a link */
    for (size_t i = 0; i < count; i++) {
        struct pulls_stage at = {0};
        if (!split_address((const char *)peers->stages[i].link.data, peers->stages[i].link.length, &at) ||
            strlen(at.host) >= sizeof(stages[i].host))
            continue;
        snprintf(stages[i].host, sizeof(stages[i].host), "%s", at.host);
        stages[i].port = at.port;
        known += known == i;
    }
    if (shell->own != NULL)
        chain_tell(&shell->own->chain, stages, count);
    else if (known == (size_t)shell->options.stages)
        foreign_meet(shell->foreign, stages[0].host, stages[0].port);
}

/* False: a stage listens nowhere yet. */
static bool take_sibling(const struct proto_sibling *from, struct pulls_sibling *out)
{
    *out = (struct pulls_sibling){.epoch = from->epoch, .stages_count = (unsigned)from->stages_count};
    if (from->session_token.length != sizeof(out->token) || from->stages_count == 0 ||
        from->stages_count > PULLS_STAGES_MAX)
        return false;
    snprintf(out->replica, sizeof(out->replica), "%.*s", (int)from->replica.length, (const char *)from->replica.data);
    memcpy(out->token, from->session_token.data, sizeof(out->token));
    for (unsigned i = 0; i < out->stages_count; i++) {
        const struct bytes link = from->stages[i].link;
        struct pulls_stage *stage = &out->stages[i];
        if (!split_address((const char *)link.data, link.length, stage) || stage->port > UINT16_MAX - CHAIN_BLOCKS_PORT)
            return false;
        stage->port = (uint16_t)(stage->port + (out->stages_count > 1 ? CHAIN_BLOCKS_PORT : 0));
        stage->incarnation = from->stages[i].incarnation;
    }
    return true;
}

static void take_servers(struct peers *servers, const struct proto_engine_peers *peers)
{
    struct peer list[PEERS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < peers->siblings_count && count < PEERS_MAX; i++) {
        struct pulls_sibling sibling;
        if (!take_sibling(&peers->siblings[i], &sibling))
            continue;
        struct peer *peer = &list[count++];
        *peer = (struct peer){.source.port = sibling.stages[0].port,
                              .incarnation = sibling.stages[0].incarnation,
                              .class_id = peers->siblings[i].class_id};
        snprintf(peer->replica, sizeof(peer->replica), "%s", sibling.replica);
        snprintf(peer->source.host, sizeof(peer->source.host), "%s", sibling.stages[0].host);
    }
    peers_set(servers, list, count);
}

uint64_t shell_pulled_tokens(const struct shell *shell)
{
    const struct pulls *pulls = shell_pulls(shell);
    return pulls != NULL          ? pulls_counters(pulls)->pulled_blocks * KV_BLOCK_TOKENS
           : shell->peers != NULL ? shell->peers->pulled_tokens
                                  : 0;
}

void shell_take_peers(struct shell *shell, const struct proto_engine_peers *peers)
{
    if (shell->options.stages > 1)
        tell_chain(shell, peers);
    if (shell->peers != NULL)
        take_servers(shell->peers, peers);
    shell->has_siblings = peers->siblings_count > 0;
    struct pulls_sibling *list = mem_new_array(struct pulls_sibling, PULLS_SIBLINGS_MAX);
    size_t count = 0;
    for (size_t i = 0; i < peers->siblings_count && count < PULLS_SIBLINGS_MAX; i++)
        count += take_sibling(&peers->siblings[i], &list[count]);
    if (shell_pulls(shell) != NULL)
        pulls_set_siblings(shell_pulls(shell), list, count);
    mem_free(list);
}

static bool take_entry(const struct json *entry, struct pulls_sibling *out)
{
    const char *replica = json_text(json_get(entry, "replica")), *link = json_text(json_get(entry, "link")),
               *token = json_text(json_get(entry, "token"));
    *out = (struct pulls_sibling){.epoch = (uint64_t)json_integer(json_get(entry, "epoch"), 0), .stages_count = 1};
    out->stages[0].incarnation = (uint64_t)json_integer(json_get(entry, "incarnation"), 0);
    if (replica == NULL || link == NULL || token == NULL || strlen(replica) > PULLS_NAME_MAX)
        return false;
    snprintf(out->replica, sizeof(out->replica), "%s", replica);
    return split_address(link, strlen(link), &out->stages[0]) &&
           crypto_unhex(out->token, sizeof(out->token), token) == STATUS_OK;
}

enum status shell_read_siblings(struct shell *shell, struct error *error)
{
    const char *path = shell->options.siblings;
    struct buf text;
    struct json *root = NULL;
    if (path == NULL || shell_pulls(shell) == NULL)
        return STATUS_OK;
    struct pulls_sibling *list = mem_new_array(struct pulls_sibling, PULLS_SIBLINGS_MAX);
    buf_init(&text, SIBLINGS_FILE_MAX);
    enum status status = file_read(path, SIBLINGS_FILE_MAX, &text, error);
    if (status == STATUS_OK)
        status = input_json(buf_bytes(&text), &root, error);
    size_t count = json_count(root);
    if (status == STATUS_OK && count > PULLS_SIBLINGS_MAX)
        status = error_set(error, STATUS_LIMIT, "%s: at most %d siblings", path, PULLS_SIBLINGS_MAX);
    for (size_t i = 0; status == STATUS_OK && i < count; i++) {
        if (!take_entry(json_at(root, i), &list[i]))
            status = error_set(error, STATUS_INVALID, "%s: sibling %zu needs replica, link, epoch and token", path, i);
    }
    if (status == STATUS_OK)
        pulls_set_siblings(shell_pulls(shell), list, count);
    json_free(root);
    buf_free(&text);
    mem_free(list);
    return status;
}
