/* play: see script.h. */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/script.h"
#include "tests/cluster/verdict.h"

enum { WORDS_MAX = 7, CALM_S = 130 };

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

static void check_leaked_keys(void)
{
    for (size_t i = 0; i < thieves.count; i++) {
        const unsigned status = clients_call(&thieves.items[i], "r1", "/v1/models", "", NULL)->status;
        PROMISE("revoked", status == 401, "an ended secret of %s gets %u", thieves.items[i].name, status);
    }
}

static void heal(void)
{
    batches_check_paused();
    (void)cluster_fault("heal", "", 0);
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

static void perform(const struct step *step)
{
    const char *const *words = step->words;
    const struct bytes verb = bytes_of_text(words[1]);
    if (bytes_is(verb, "shoal")) {
        oracles_command(step->rests[2]);
    } else if (bytes_is(verb, "expect")) {
        expect(number(step, 2), words[3], step->rests[4]);
    } else if (bytes_is(verb, "flawless")) {
        oracles_allow_no_failure();
    } else if (bytes_is(verb, "slow")) {
        os.slow_us = (uint64_t)number(step, 2) * OS_SECOND;
    } else if (bytes_is(verb, "memory")) {
        os.node_mib = (uint64_t)number(step, 2);
    } else if (bytes_is(verb, "key")) {
        create_key(words[2], step->rests[3]);
    } else if (bytes_is(verb, "leak")) {
        leak_key(words[2], (unsigned)number(step, 3), step->rests[4]);
    } else if (bytes_is(verb, "client")) {
        clients_set(words[2], words[3], words[4], (uint64_t)number(step, 5), words[6]);
    } else if (bytes_is(verb, "deadly")) {
        clients_send_deadly(words[2], words[3], words[4], words[5]);
    } else if (bytes_is(verb, "batch")) {
        batches_submit(words[2], words[3], (uint64_t)number(step, 4), words[5], words[6]);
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
    } else if (bytes_is(verb, "sick") || bytes_is(verb, "break")) {
        (void)cluster_fault(words[1], words[2], abs(number(step, 3)));
    } else if (bytes_is(verb, "wall")) {
        (void)cluster_fault(words[1], words[2], words[3][0] == '\0' ? 0 : strcmp(words[3], "r1") == 0 ? 1 : 2);
    } else if (!bytes_is(verb, "gpus")) {
        const int amount = bytes_is(verb, "lossy") ? number(step, 2) : bytes_is(verb, "skew") ? number(step, 3) : 0;
        PROMISE("script", cluster_fault(words[1], words[2], amount), "%s: there is no such step", step->rests[0]);
    }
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
        os_run(due_us - MIN_OF(due_us, os.now_us));
        os_log("== %s", step.rests[0]);
        perform(&step);
    }
    heal();
    os_run(CALM_S * OS_SECOND);
    oracles_check_status();
    oracles_check_changes_end();
    check_leaked_keys();
    clients_stop();
    batches_check_progress();
    batches_collect();
    oracles_check_charges();
    oracles_check_exports();
    verdict->end_us = os.now_us;
    verdict->fingerprint = rng_u64(&os.rng);
}
