/* coordinator/state/fsm_servers.c: the name under which each attached server first listed its model.
 *
 * It belongs to the model and the URL, so it outlives replicas, nodes and leaders. Every engine for that URL is told, and fails if
 * the server no longer lists it. Only the model's served_name replaces it. It is removed with the URL or the model. */
#include "base/crypto.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"
#include "proto/levels.h"

static const char *name_of(struct bytes model, struct bytes url, char out[FSM_NAME_MAX + 1])
{
    uint8_t hash[CRYPTO_HASH_BYTES];
    const struct bytes parts[] = {model, BYTES_LITERAL(" "), url};
    crypto_blake2b(hash, (struct bytes){0}, parts, COUNT_OF(parts));
    crypto_hex(out, hash, sizeof(hash));
    return out;
}

static bool has_url(const struct fsm_model *model, const char *url)
{
    for (size_t i = 0; model != NULL && i < model->spec->urls_count; i++) {
        if (bytes_is(model->spec->urls[i].name, url)) {
            return true;
        }
    }
    return false;
}

const char *fsm_listed_name(const struct fsm *fsm, const struct fsm_replica *replica)
{
    char name[FSM_NAME_MAX + 1];
    if (replica->url[0] == '\0') {
        return "";
    }
    const struct fsm_server *server =
        fsm_table_find(&fsm->servers, name_of(bytes_of_text(replica->model), bytes_of_text(replica->url), name));
    return server != NULL ? server->listed_name : "";
}

bool fsm_wants_listed_name(const struct fsm *fsm, const struct fsm_replica *replica, struct bytes name)
{
    if (name.length == 0 || fsm->level < PROTO_FIELD_LEVEL(cmd_replica_state, listed_name)) {
        return false;
    }
    const struct fsm_model *model = fsm_model(fsm, replica->model);
    const char *known = fsm_listed_name(fsm, replica);
    return !bytes_is(name, known) && has_url(model, replica->url) &&
           (known[0] == '\0' || bytes_equal(name, model->spec->served_name));
}

void fsm_server_put(struct fsm *fsm, const struct proto_attached_server *from)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_server *server = fsm_table_put(&fsm->servers, name_of(from->model, from->url, name), sizeof(*server));
    FSM_SET(server->model, from->model);
    FSM_SET(server->url, from->url);
    FSM_SET(server->listed_name, from->listed_name);
}

struct proto_attached_server *fsm_servers_told(const struct fsm *fsm, struct arena *arena)
{
    struct proto_attached_server *list = fsm_view_room(arena, fsm->servers.count, sizeof(*list));
    for (size_t i = 0; i < fsm->servers.count; i++) {
        const struct fsm_server *from = FSM_AT(fsm->servers, fsm_server, i);
        list[i] = (struct proto_attached_server){bytes_of_text(from->model), bytes_of_text(from->url),
                                                 bytes_of_text(from->listed_name)};
    }
    return list;
}

void fsm_servers_tidy(struct fsm *fsm)
{
    for (size_t i = fsm->servers.count; i-- > 0;) {
        const struct fsm_server *server = FSM_AT(fsm->servers, fsm_server, i);
        const struct fsm_model *model = fsm_model(fsm, server->model);
        const bool may_return = model != NULL && model->spec->on_trial; /* if the change is withdrawn */
        if (!has_url(model, server->url) && !may_return) {
            fsm_table_remove(&fsm->servers, server->name);
        }
    }
}
