/* changes: see oracles.h. A command that met a fault may end in any way. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"
#include "cli/common/command.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { FILES_MAX = 10, END_S_MAX = 180 };

static struct saved {
    const char *text; /* NULL: nothing was saved */
    const char *export;
    uint64_t index;
    bool is_unproven; /* the export warned of a version on trial */
} files[FILES_MAX];

static struct saved *file_of(unsigned number)
{
    PROMISE("script", number < FILES_MAX, "files are numbered from 0 to %d", FILES_MAX - 1);
    return &files[number % FILES_MAX];
}

static bool is_calm(void)
{
    return faults_calm_us() > ORACLES_SETTLE_US;
}

static uint64_t last_in_history(void)
{
    const struct fsm *state = cluster_state();
    return state->history_count > 0 ? state->history[state->history_count - 1].index : 0;
}

static bool asks(struct outcome outcome)
{
    return strstr(outcome.err, "--yes") != NULL;
}

/* The cluster would have withdrawn that version, too. */
static bool had_bad_trial(const struct saved *saved, struct outcome refusal)
{
    return saved->is_unproven && strstr(refusal.err, "the adapter is for another model") != NULL;
}

/* With the promises of every command. */
static struct outcome change(const char *words)
{
    const bool is_judged = is_calm(),
               is_confirmed = strstr(words, "--yes") != NULL || strstr(words, "--accept-loss") != NULL;
    const uint64_t history = last_in_history();
    const char *before = is_judged ? cluster_shoal("export").out : "";
    const char **rules = mem_new_array(const char *, clients.all.count); /* of confined clients that are being served */
    for (size_t i = 0; i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        if (client->tenant->within[0] != '\0' && client->tenant->confirmed_us != 0 && client->last_status == 200 &&
            os.now_us - client->served_us < 5 * OS_SECOND && fsm_model(cluster_state(), client->model) != NULL &&
            placement_exists(client->tenant->name, client->model, PLACEMENT_SERVING) &&
            placement_exists(client->tenant->name, client->model, PLACEMENT_PERMITTED)) {
            rules[i] = mem_strdup(client->tenant->within);
        }
    }
    const uint64_t begin_us = os.now_us;
    const struct protections *protections = protections_note();
    protections_forget();
    const struct outcome outcome = cluster_shoal("%s", words);
    if (is_judged && !is_confirmed && strstr(words, "apply ") == words) {
        protections_check(protections, words);
    }
    if (outcome.status == EXIT_OK && (strstr(words, "--within") != NULL || strstr(words, "--label") != NULL)) {
        oracles_confirm_regions(begin_us);
    }
    for (size_t i = 0; is_judged && !is_confirmed && i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        const struct fsm_tenant *tenant = fsm_tenant(cluster_state(), client->tenant->name);
        PROMISE("asked",
                rules[i] == NULL || strstr(words, "--tenant") != NULL ||
                    (tenant != NULL && strcmp(fsm_tenant_within(tenant), rules[i]) != 0) ||
                    placement_exists(client->tenant->name, client->model, PLACEMENT_PERMITTED),
                "`shoal %s` cut %s off from %s without asking", words, client->tenant->name, client->model);
    }
    const char *after = is_judged ? cluster_shoal("export").out : "";
    PROMISE("recorded", last_in_history() != history || strcmp(before, after) == 0,
            "`shoal %s` is not in the history, but changed the export from\n%sto\n%s", words, before, after);
    return outcome;
}

/* The model that the command gives the path that it has already; NULL: it does not. */
static const char *model_with_new_files(const char *words)
{
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        char command[256];
        const char *file =
            strrchr((const char *)model->spec->path.data, '/'); /* a script's /models is another folder */
        (void)format_into(command, sizeof(command), "model set %s --path /models%s", model->name,
                          file != NULL ? file : "/");
        if (strstr(words, command) == words) {
            return mem_strdup(model->name);
        }
    }
    return NULL;
}

void oracles_command(const char *words)
{
    const char *replaced = model_with_new_files(words);
    const struct outcome outcome = change(words);
    const struct fsm_model *model = replaced != NULL ? fsm_model(cluster_state(), replaced) : NULL;
    if (model != NULL) {
        engines_note_new_files(model->spec->weights);
    }
    PROMISE("script", outcome.status != EXIT_USAGE, "shoal %s: %s", words, outcome.err);
}

/* ---- writes ---- */

static ARRAY(char *) written; /* tenants whose addition was acknowledged */

void oracles_write(void)
{
    static unsigned count;
    char name[32];
    snprintf(name, sizeof(name), "new%04u", ++count);
    const struct outcome outcome = cluster_shoal("tenant add %s", name);
    PROMISE("once", strstr(outcome.err, "already") == NULL && strstr(outcome.out, "already") == NULL,
            "%s was added twice: %s%s", name, outcome.out, outcome.err);
    if (outcome.status == EXIT_OK) {
        *ARRAY_PUSH(&written) = mem_strdup(name);
    }
    oracles_check_writes();
}

void oracles_check_writes(void)
{
    const struct outcome list =
        written.count > 0 ? cluster_shoal("tenant ls") : (struct outcome){.status = EXIT_FAILED};
    for (size_t i = 0; list.status == EXIT_OK && i < written.count; i++) {
        PROMISE("durable", strstr(list.out, written.items[i]) != NULL, "%s was added, and is not among\n%s",
                written.items[i], list.out);
    }
}

void oracles_forget_writes(void)
{
    written.count = 0;
}

/* ---- fleet files ---- */

void oracles_save(unsigned file)
{
    const struct outcome export = cluster_shoal("export");
    if (export.status == EXIT_OK) {
        *file_of(file) = (struct saved){.text = export.out,
                                        .export = export.out,
                                        .index = last_in_history(),
                                        .is_unproven = strstr(export.err, "on trial") != NULL};
    }
}

void oracles_edit(unsigned file, const char *old, const char *fresh)
{
    struct saved *saved = file_of(file);
    saved->text = saved->text != NULL && old[0] != '\0' ? cluster_replace(saved->text, old, fresh) : saved->text;
}

void oracles_drop(unsigned file, const char *section)
{
    char heading[64];
    snprintf(heading, sizeof(heading), "\n%s:", section);
    const char *begin = file_of(file)->text != NULL ? strstr(file_of(file)->text, heading) : NULL, *end = begin;
    if (begin != NULL) {
        do {
            end = strchrnul(end + 1, '\n');
        } while (end[0] != '\0' && end[1] == ' ');
        oracles_edit(file, mem_strndup(begin, (size_t)(end - begin)), "");
    }
}

static void check_serves(const char *text, const char *prune)
{
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        char heading[FSM_NAME_MAX + 8];
        snprintf(heading, sizeof(heading), "\n  %s:\n", model->name);
        PROMISE("converges", !model->spec->on_trial || strstr(text, heading) == NULL,
                "apply exited with 0 while %s is on trial", model->name);
    }
    const struct outcome again = cluster_shoal("plan fleet.yaml %s", prune);
    PROMISE("converges", again.status == EXIT_OK, "apply exited with 0, and plan says:\n%s%s", again.out, again.err);
}

void oracles_apply(unsigned file, const char *flags)
{
    const struct saved *saved = file_of(file);
    const char *prune = strstr(flags, "--prune") != NULL ? "--prune" : "";
    const bool is_judged = is_calm();
    char words[256];
    if (saved->text == NULL) {
        return;
    }
    oracles_forget_writes();
    cluster_write("fleet.yaml", saved->text);
    snprintf(words, sizeof(words), "apply fleet.yaml %s", flags);
    const struct outcome plan = cluster_shoal("plan fleet.yaml %s", prune), apply = change(words);
    if (!is_judged || asks(apply)) {
        return;
    }
    PROMISE("converges", (plan.status == EXIT_FAILED) == (apply.status == EXIT_FAILED),
            "plan exited with %d, and apply with %d:\n%s%s", plan.status, apply.status, plan.err, apply.err);
    /* A rollout needs room, and a model has one at a time. */
    const bool needs_rollout =
        strstr(apply.err, "rolled out already") != NULL || strstr(apply.err, "the rollout of") != NULL;
    PROMISE("converges",
            apply.status != EXIT_FAILED || needs_rollout || had_bad_trial(saved, apply) || prune[0] == '\0' ||
                strcmp(saved->text, saved->export) != 0,
            "an earlier export is refused: %s", apply.err);
    if (apply.status == EXIT_OK && strstr(flags, "--detach") == NULL) {
        check_serves(saved->text, prune);
    }
}

void oracles_revert(unsigned file)
{
    char words[64];
    const bool is_judged = is_calm();
    snprintf(words, sizeof(words), "revert %" PRIu64 " --yes --timeout 10", file_of(file)->index);
    if (file_of(file)->index > cluster_state()->history_from) {
        oracles_forget_writes();
        const struct outcome revert = change(words);
        PROMISE("converges", !is_judged || revert.status != EXIT_FAILED, "a revert is refused: %s", revert.err);
    }
}

void oracles_check_exports(void)
{
    oracles_save(0);
    cluster_start_empty();
    for (unsigned i = FILES_MAX; i-- > 0;) {
        if (files[i].export != NULL) {
            cluster_write("fleet.yaml", files[i].export);
            const struct outcome outcome =
                cluster_shoal("%s fleet.yaml --dir empty", i > 0 ? "plan" : "apply --detach");
            PROMISE("converges", outcome.status != EXIT_FAILED || had_bad_trial(&files[i], outcome),
                    "an empty cluster refuses an export: %s%s", outcome.err, files[i].export);
        }
    }
}

/* ---- the end ---- */

/* NULL: nothing is. A change does not count if its new replica is pending, or in the state `blocked`. */
static const char *what_is_under_way(enum proto_replica_state blocked)
{
    const struct fsm *state = cluster_state();
    CLUSTER_EACH (fsm_replica, replica, state->replicas) {
        if (replica->leaving || replica->retired_index != 0) {
            return replica->name;
        }
    }
    CLUSTER_EACH (fsm_model, model, state->models) {
        const struct fsm_model *host = fsm_model(state, fsm_host(state, model->name));
        /* An adapter waits for its base, and no trial is withdrawn for lack of room just after the loss of a rack. */
        const bool may_await_node =
            host != model || (faults.rack_us != 0 && os.now_us - faults.rack_us < 300 * OS_SECOND);
        bool names_cause = false;
        CLUSTER_EACH (fsm_replica, replica, state->replicas) {
            names_cause |= host != NULL && strcmp(replica->model, host->name) == 0 &&
                           (replica->state == PROTO_REPLICA_PENDING || (may_await_node && replica->state == blocked)) &&
                           replica->version == host->spec->version && replica->reason[0] != '\0';
        }
        if (model->spec->on_trial && !names_cause) {
            return model->name;
        }
    }
    return NULL;
}

/* A rollout may wait for traffic or for the operator, but not for a model that went to rest by itself. */
void oracles_check_changes_end(void)
{
    for (size_t i = 0; i < cluster_state()->models.count; i++) {
        const struct fsm *state = cluster_state();
        const struct fsm_model *model = FSM_AT(state->models, fsm_model, i),
                               *host = fsm_model(state, fsm_host(state, model->name));
        const char *name = mem_strdup(model->name);
        if (fsm_rollout_of_trial(state, model->spec) != NULL) {
            const bool rests = host != NULL && host->spec->rest == PROTO_REST_RESTING;
            const struct outcome status = cluster_shoal("deploy status %s", name);
            PROMISE("named", !rests || strstr(status.out, "wak") != NULL, "%s rests, and its rollout says:\n%s", name,
                    status.out);
            (void)cluster_shoal("deploy abort %s", name);
        }
    }
    for (int waited_s = 0; what_is_under_way(PROTO_REPLICA_PENDING) != NULL; waited_s++, os_run(OS_SECOND)) {
        const char *what = mem_strdup(what_is_under_way(PROTO_REPLICA_PENDING));
        if (what_is_under_way(PROTO_REPLICA_LOST) == NULL &&
            strstr(cluster_shoal("status --all").out, "it has no other place") != NULL) {
            break;
        }
        PROMISE("ends", waited_s < END_S_MAX, "%s does not finish its change:\n%s", what,
                cluster_shoal("status --all").out);
    }
    const struct outcome status = cluster_shoal("status --all");
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        PROMISE("named",
                model->spec->base.length == 0 || !model->spec->on_trial || strstr(status.out, "of its base") != NULL,
                "%s waits for its base, and status does not say so:\n%s", model->name, status.out);
    }
}
