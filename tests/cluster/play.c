/* play: see script.h. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/script.h"
#include "tests/cluster/verdict.h"

enum { WORDS_MAX = 7, CALM_S = 130, STATUS_S = 15, COMMAND_BYTES = 1024 };

struct step {
    const char *words[WORDS_MAX]; /* "": absent */
    const char *rests[WORDS_MAX]; /* the line from each on */
};

static struct step split(const char *line)
{
    struct step step;
    for (size_t i = 0; i < WORDS_MAX; i++) {
        step.rests[i] = line += strspn(line, " ");
        step.words[i] = mem_strndup(line, strcspn(line, " "));
        line += strcspn(line, " ");
    }
    return step;
}

static int number(const struct step *step, size_t position)
{
    char *end;
    const long value = strtol(step->words[position], &end, 10);
    PROMISE("script", *end == '\0' && end != step->words[position], "%s: word %zu must be a number", step->rests[0],
            position + 1);
    return (int)value;
}

static void create_key(const char *tenant, const char *flags)
{
    const struct outcome outcome = cluster_shoal("key create --tenant %s %s", tenant, flags);
    if (outcome.out[0] != '\0') {
        clients_tenant(tenant)->key = mem_strndup(outcome.out, strcspn(outcome.out, "\n"));
        const struct step words = split(flags);
        clients_tenant(tenant)->only_model = strcmp(words.words[0], "--models") == 0 ? words.words[1] : NULL;
    }
}

static ARRAY(struct tenant) thieves; /* each holds a secret that an operator has ended */

static void leak_key(const char *tenant, unsigned file, const char *command)
{
    const char *created = cluster_shoal("key create --tenant %s", tenant).out;
    const char *key = mem_strndup(created, strcspn(created, "\n"));
    oracles_save(file);
    if (key[0] != '\0' && cluster_shoal("key %s %s", command, key).status == 0) {
        *ARRAY_PUSH(&thieves) = (struct tenant){.name = mem_strdup(tenant), .key = key};
    }
}

static ARRAY(struct tenant) spares; /* keys that no client uses, until `end` ends them */

static void create_spare(const char *tenant)
{
    const char *created = cluster_shoal("key create --tenant %s", tenant).out;
    if (created[0] != '\0') {
        *ARRAY_PUSH(&spares) =
            (struct tenant){.name = mem_strdup(tenant), .key = mem_strndup(created, strcspn(created, "\n"))};
    }
}

static uint64_t ended_us; /* when the last of the thieves came */

static void end_spare(const char *command)
{
    if (spares.count == 0) {
        return;
    }
    const struct outcome outcome = cluster_shoal("key %s %s", command, spares.items[--spares.count].key);
    if (outcome.status == 0 || strstr(outcome.err, "done, but these routers") != NULL) {
        *ARRAY_PUSH(&thieves) = spares.items[spares.count];
        ended_us = os.now_us;
    }
}

static void leak_tenant(unsigned file)
{
    (void)cluster_shoal("tenant add gone");
    const char *created = cluster_shoal("key create --tenant gone").out;
    const char *key = mem_strndup(created, strcspn(created, "\n"));
    oracles_save(file);
    if (key[0] != '\0' && cluster_shoal("tenant remove gone --yes").status == 0) {
        *ARRAY_PUSH(&thieves) = (struct tenant){.name = mem_strdup("gone"), .key = key};
    }
}

static void check_leaked_keys(const char *router)
{
    for (size_t i = 0; i < thieves.count; i++) {
        const unsigned status = clients_call(&thieves.items[i], router, "/v1/models", "", NULL)->status;
        PROMISE("revoked", status == 401, "an ended secret of %s gets %u", thieves.items[i].name, status);
    }
}

static void heal(void)
{
    batches_check_paused();
    faults_heal();
    engines_look(); /* a deadly request may stop an engine as soon as routers reach it */
}

static void strike(void *subject, uint64_t value)
{
    const struct step *step = subject;
    (void)value;
    if (strcmp(step->words[1], "reboot") == 0 && cluster_machine(step->words[2])->role == MEMBER_ROUTER) {
        const struct machine *router = cluster_machine(step->words[2]);
        const uint64_t synced_us = os.now_us - MIN_OF(os.now_us, 60 * OS_SECOND);
        const bool has_run =
            router->process->is_alive && !router->process->is_paused && router->process->begin_us < synced_us;
        charges_forgive(router, MAX_OF(router->informed_us, has_run ? synced_us : 0));
    }
    PROMISE("script", faults_strike(step->words[1], step->words[2], step->words[3]), "%s: there is no such step",
            step->rests[0]);
    engines_look();
}

/* What the last backup is sure to have. */
static struct backup {
    bool exists;
    size_t thieves;
} backup;

static void back_up(void)
{
    const struct backup next = {true, thieves.count};
    if (cluster_back_up()) {
        backup = next;
        people_back_up();
    }
}

static void restore(void)
{
    if (backup.exists) {
        thieves.count = faults_router_knows(ended_us) ? thieves.count : MIN_OF(thieves.count, backup.thieves);
        backup.thieves = MIN_OF(thieves.count, backup.thieves);
        protections_restore();
        people_restore();
        oracles_forget_writes();
        faults_restore();
    }
}

static void expect(int status, const char *phrase, const char *command)
{
    const struct outcome outcome = cluster_shoal("%s", command);
    const char *text = cluster_replace(phrase, "_", " ");
    PROMISE("expected",
            outcome.status == status && (strstr(outcome.out, text) != NULL || strstr(outcome.err, text) != NULL),
            "`shoal %s` exited with %d, and should with %d and '%s':\n%s%s", command, outcome.status, status, text,
            outcome.out, outcome.err);
}

static char server_flags[COMMAND_BYTES]; /* "": models run on our engine */

static void choose_server(const char *kind, const char *more)
{
    (void)format_into(server_flags, sizeof(server_flags), "--engine %s --stall-s %d --engine-arg=%s=%d %s", kind,
                      SIMULATED_STALL_S, strcmp(kind, "sglang") == 0 ? "--max-running-requests" : "--max-num-seqs",
                      SIMULATED_SLOTS, more);
}

/* After the step `foreign`, a new model gets that server, and a model declares the memory that machine/sizes.c gives our engine. */
static void run_command(const char *words)
{
    const bool adds =
        strstr(words, "model add ") == words && strstr(words, "--base") == NULL && strstr(words, "--engine ") == NULL;
    const char *pool = strstr(words, "--pool-tokens");
    char line[COMMAND_BYTES];
    if (server_flags[0] == '\0' || (!adds && pool == NULL)) {
        oracles_command(words);
        return;
    }
    const long tokens = pool != NULL ? strtol(pool + strlen("--pool-tokens="), NULL, 10) : SIMULATED_POOL_TOKENS;
    (void)format_into(line, sizeof(line), "%s --memory-mib %ld %s", words, 64 + tokens / 4, adds ? server_flags : "");
    oracles_command(line);
}

static void perform(const struct step *step)
{
    const char *const *words = step->words;
    const struct bytes verb = bytes_of_text(words[1]);
    if (bytes_is(verb, "shoal")) {
        run_command(step->rests[2]);
    } else if (bytes_is(verb, "expect")) {
        expect(number(step, 2), words[3], step->rests[4]);
    } else if (bytes_is(verb, "measure")) {
        figures_check(words[2], (uint64_t)number(step, 3), words[4], (uint64_t)number(step, 5),
                      (uint64_t)number(step, 6));
    } else if (bytes_is(verb, "flawless")) {
        oracles_allow_no_failure();
    } else if (bytes_is(verb, "never")) {
        os.never = mem_strdup(step->rests[2]);
    } else if (bytes_is(verb, "slow")) {
        os.slow_us = (uint64_t)number(step, 2) * OS_SECOND;
    } else if (bytes_is(verb, "foreign")) {
        choose_server(words[2], step->rests[3]);
    } else if (bytes_is(verb, "memory")) {
        os.node_mib = (uint64_t)number(step, 2);
    } else if (bytes_is(verb, "key")) {
        create_key(words[2], step->rests[3]);
    } else if (bytes_is(verb, "person")) {
        people_step(words[2], words[3]);
    } else if (bytes_is(verb, "ended")) {
        check_leaked_keys(words[2][0] != '\0' ? words[2] : "r1");
    } else if (bytes_is(verb, "spare")) {
        create_spare(words[2]);
    } else if (bytes_is(verb, "end")) {
        end_spare(step->rests[2]);
    } else if (bytes_is(verb, "dissolve")) {
        leak_tenant((unsigned)number(step, 2));
    } else if (bytes_is(verb, "leak")) {
        leak_key(words[2], (unsigned)number(step, 3), step->rests[4]);
    } else if (bytes_is(verb, "client")) {
        clients_set(words[2], words[3], words[4], (uint64_t)number(step, 5), words[6]);
    } else if (bytes_is(verb, "turn")) {
        conversations_go_on(words[2], words[3], words[4]);
    } else if (bytes_is(verb, "deadly")) {
        clients_send_deadly(words[2], words[3], words[4], words[5]);
    } else if (bytes_is(verb, "batch")) {
        batches_submit(words[2], words[3], (uint64_t)number(step, 4), words[5], words[6], "");
    } else if (bytes_is(verb, "job")) {
        batches_submit(words[2], words[3], (uint64_t)number(step, 4), words[5], "", words[6]);
    } else if (bytes_is(verb, "save")) {
        oracles_save((unsigned)number(step, 2));
    } else if (bytes_is(verb, "edit")) {
        oracles_edit((unsigned)number(step, 2), words[3], words[4]);
    } else if (bytes_is(verb, "drop")) {
        oracles_drop((unsigned)number(step, 2), words[3]);
    } else if (bytes_is(verb, "apply")) {
        oracles_apply((unsigned)number(step, 2), step->rests[3]);
    } else if (bytes_is(verb, "revert")) {
        oracles_revert((unsigned)number(step, 2));
    } else if (bytes_is(verb, "heal")) {
        heal();
    } else if (bytes_is(verb, "write")) {
        oracles_write();
    } else if (bytes_is(verb, "backup")) {
        back_up();
    } else if (bytes_is(verb, "restore")) {
        restore();
    } else if (bytes_is(verb, "after")) {
        const struct step later = split(step->rests[2]);
        os_after(NULL, (uint64_t)number(step, 2) * 1000, strike, mem_dup(&later, sizeof(later)), 0);
    } else if (!bytes_is(verb, "gpus")) {
        strike(mem_dup(step, sizeof(*step)), 0);
    }
}

/* The operator looks at `status` now and then. */
static void wait_until(uint64_t due_us)
{
    static uint64_t look_us;
    while ((look_us = MAX_OF(look_us, os.now_us)) + OS_SECOND < due_us) {
        os_run(look_us - os.now_us);
        engines_check_status();
        look_us += STATUS_S * OS_SECOND;
    }
    os_run(due_us - MIN_OF(due_us, os.now_us));
}

void script_play(const struct script *script, uint64_t seed, const char *models)
{
    rng_init(&os.rng, seed);
    cluster_start(models, script->steps.count > 0 && strcmp(split(script->steps.items[0]).words[1], "gpus") == 0);
    oracles_watch();
    const uint64_t begin_us = os.now_us;
    for (size_t i = 0; i < script->steps.count; i++) {
        const struct step step = split(script->steps.items[i]);
        const uint64_t due_us = begin_us + (uint64_t)number(&step, 0) * OS_SECOND;
        wait_until(due_us);
        os_log("== %s", step.rests[0]);
        perform(&step);
    }
    heal();
    wait_until(os.now_us + CALM_S * OS_SECOND);
    oracles_check_writes();
    oracles_check_status();
    oracles_check_fills();
    oracles_check_changes_end();
    check_leaked_keys("r1");
    check_leaked_keys("r2");
    people_check();
    clients_stop();
    batches_check_progress();
    batches_collect();
    oracles_check_charges();
    gpu_time_check();
    oracles_check_exports();
    verdict->end_us = os.now_us;
    verdict->fingerprint = rng_u64(&os.rng);
}
