/* pairs: see pairs.h. */
#include "tests/cluster/pairs.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"

enum state {
    RESTING,
    SCALING,
    ON_TRIAL,
    NO_ROOM,
    DRAINING,
    CONFINED,
    PINNED,
    CACHED,
    BATCH,
    ADAPTER,
    FALLBACK,
    FAULT,
    STATES
};

static const char *const names[STATES] = {"resting", "scaling", "on trial", "no room", "draining", "confined",
                                          "pinned",  "cached",  "batch",    "adapter", "fallback", "fault"};

static const enum state required[][2] = {
    {CONFINED, SCALING}, {CONFINED, DRAINING}, {CONFINED, RESTING}, {CONFINED, ON_TRIAL},
    {CONFINED, FAULT},   {RESTING, ON_TRIAL},  {RESTING, PINNED},   {RESTING, FALLBACK},
    {RESTING, ADAPTER},  {ON_TRIAL, CACHED},   {ON_TRIAL, PINNED},  {ON_TRIAL, ADAPTER},
    {ON_TRIAL, FAULT},   {NO_ROOM, FALLBACK},  {BATCH, SCALING},    {BATCH, FAULT},
};

void pairs_note(const struct fsm_model *model, bool runs_lines)
{
    const struct fsm *state = cluster_state();
    const struct proto_view_model *spec = model->spec;
    bool is[STATES] = {[RESTING] = spec->rest != PROTO_REST_AWAKE,
                       [SCALING] = settings_scale(spec),
                       [ON_TRIAL] = spec->on_trial,
                       [BATCH] = runs_lines,
                       [FALLBACK] = spec->fallback_model.length > 0,
                       [FAULT] = faults_calm_us() < 5 * OS_SECOND};
    CLUSTER_EACH (fsm_model, other, state->models) {
        is[ADAPTER] |= bytes_equal(other->spec->base, spec->name);
    }
    CLUSTER_EACH (fsm_replica, replica, state->replicas) {
        const struct fsm_node *node = fsm_node(state, fsm_replica_node(replica));
        if (strcmp(replica->model, model->name) == 0) {
            is[NO_ROOM] |= replica->state == PROTO_REPLICA_PENDING;
            is[DRAINING] |= node != NULL && node->wish == PROTO_WISH_DRAINING;
        }
    }
    for (size_t i = 0; i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        if (client->every_us != 0 && client->served_us != 0 && placement_runs_on(client->model, model->name)) {
            is[CONFINED] |= client->tenant->within[0] != '\0';
            is[PINNED] |= strcmp(client->kind, "pinned") == 0;
            is[CACHED] |= strcmp(client->kind, "same") == 0 && spec->keep_answers_s > 0;
        }
    }
    for (int i = 0; i < STATES * STATES; i++) {
        verdict->pairs[i / STATES] |= (uint32_t)(is[i / STATES] && is[i % STATES]) << i % STATES;
    }
}

bool pairs_report(const uint32_t pairs[VERDICT_STATES_MAX])
{
    int reached = 0;
    bool has_all = true;
    for (int i = 0; i < STATES; i++) {
        reached += __builtin_popcount(pairs[i] >> (i + 1));
    }
    printf("reached %d of %d pairs of states\n", reached, STATES * (STATES - 1) / 2);
    for (size_t i = 0; i < COUNT_OF(required); i++) {
        if ((pairs[required[i][0]] >> required[i][1] & 1) == 0) {
            printf("never reached: %s with %s\n", names[required[i][0]], names[required[i][1]]);
            has_all = false;
        }
    }
    return has_all;
}
