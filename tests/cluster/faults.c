/* faults: see faults.h. */
#include "tests/cluster/faults.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "tests/cluster/machine/programs.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum {
    FIND_LEADER_US = 8000000, /* a connection times out, and there is an election */
    NEWS_US = 700000,
    HARMLESS_SYNC_US = 50000
};

struct faults faults;
static uint64_t disturbed_us;

/* ---- what is so ---- */

bool faults_is_lost(const struct machine *machine)
{
    return machine->host.drops_in || machine->host.drops_out || !machine->process->is_alive ||
           machine->process->is_paused;
}

static unsigned count_lost(enum member_role role)
{
    unsigned lost = 0;
    EACH_MACHINE (machine) {
        lost += machine->role == role && faults_is_lost(machine);
    }
    return lost;
}

static bool can_commit(void)
{
    return os.lossy_percent == 0 && os.sync_us <= HARMLESS_SYNC_US && count_lost(MEMBER_COORDINATOR) <= 1;
}

bool faults_is_in_contact(const struct machine *machine)
{
    return machine->isolated_us == 0 || os.now_us - machine->isolated_us > FIND_LEADER_US;
}

bool faults_is_fit(const struct machine *node)
{
    return faults_is_in_contact(node) && node->host.walled_routers == 0 && !node->host.kills_engines &&
           node->host.full_us == 0 && node->host.ailment == OS_WELL;
}

uint64_t faults_calm_us(void)
{
    if (!can_commit() || count_lost(MEMBER_ROUTER) > 0) {
        return 0;
    }
    return disturbed_us == 0 ? OS_NEVER : os.now_us - disturbed_us;
}

static int64_t day_of(int64_t ahead_us)
{
    const int64_t day_us = 86400 * (int64_t)OS_SECOND;
    return ((int64_t)os.now_us + ahead_us - (int64_t)OS_MIDNIGHT_US + day_us) / day_us;
}

void faults_look(void)
{
    const bool commits = can_commit();
    EACH_MACHINE (machine) {
        machine->isolated_us = !commits || faults_is_lost(machine) ? os.now_us : machine->isolated_us;
        machine->informed_us = faults_is_in_contact(machine) ? os.now_us - NEWS_US : machine->informed_us;
        machine->ailed_us = machine->host.ailment != OS_WELL || machine->host.chokes ? os.now_us : machine->ailed_us;
        faults.skewed_us = machine->role != MEMBER_NODE && day_of(machine->host.wall_ahead_us) != day_of(0)
                               ? os.now_us
                               : faults.skewed_us;
    }
    faults.rack_us = count_lost(MEMBER_NODE) > 1 ? os.now_us : faults.rack_us;
    faults.lossy_us = os.lossy_percent != 0 ? os.now_us : faults.lossy_us;
}

/* Whatever happens to a coordinator may cause an election. */
static void note_strike(struct machine *struck)
{
    disturbed_us = struck->struck_us = os.now_us;
    EACH_MACHINE (machine) {
        if (struck->role == MEMBER_COORDINATOR || machine->process->begin_us == os.now_us) {
            machine->isolated_us = os.now_us;
        }
    }
    faults_look();
}

/* ---- faults ---- */

static int64_t number_of(const char *word)
{
    char *end;
    const int64_t value = strtoll(word, &end, 10);
    PROMISE("script", *end == '\0' && end != word, "a fault needs a number, not '%s'", word);
    return value;
}

static uint64_t gpu_of(const char *word)
{
    return UINT64_C(1) << (uint64_t)number_of(word) % OS_GPUS;
}

static enum os_ailment ailment_of(const char *word)
{
    static const char *const names[] = {[OS_SLOW] = "slow",
                                        [OS_EMPTY] = "empty",
                                        [OS_WRONG] = "wrong",
                                        [OS_FORGETFUL] = "forgetful",
                                        [OS_STUCK] = "stuck"};
    for (enum os_ailment ailment = OS_SLOW; ailment < COUNT_OF(names); ailment++) {
        if (strcmp(word, names[ailment]) == 0) {
            return ailment;
        }
    }
    verdict_break("script", "engines can be slow, empty, wrong, forgetful or stuck, not '%s'", word);
}

static void pause_process(struct os_process *process)
{
    process->is_paused = true;
}

/* `gpu` 0: on any. */
static void each_engine(const struct machine *machine, uint64_t gpu, void (*act)(struct os_process *))
{
    for (size_t i = 0; i < os.processes.count; i++) {
        struct os_process *process = os.processes.items[i];
        if (process->host == &machine->host && os_is(process, "shoal-engine") && (gpu == 0 || process->gpu == gpu)) {
            act(process);
        }
    }
}

static bool strike_processes(struct machine *machine, const char *verb)
{
    static const struct {
        const char *verb;
        void (*to_program)(struct os_process *), (*to_engines)(struct os_process *);
        bool restarts;
    } rows[] = {
        {"kill", os_kill, os_kill, false},
        {"mute", os_kill, NULL, false},
        {"crash", NULL, os_kill, false},
        {"restart", os_kill, NULL, true},
        {"reboot", os_kill, os_kill, true},
        {"pause", pause_process, pause_process, false},
        {"stall", NULL, pause_process, false},
        {"lose-rank", NULL, simulated_lose_rank, false},
        {"abort", NULL, simulated_abort, false},
        {"hang-rank", NULL, simulated_hang_rank, false},
        {"disconnect", NULL, simulated_disconnect, false},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        if (strcmp(rows[i].verb, verb) != 0) {
            continue;
        }
        if (rows[i].to_engines == simulated_lose_rank) {
            oracles_note_crash(machine->host.name);
        }
        if (rows[i].to_engines != NULL) {
            each_engine(machine, 0, rows[i].to_engines);
        }
        if (rows[i].to_program != NULL) {
            rows[i].to_program(machine->process);
            machine->killed_us = machine->process->is_alive ? machine->killed_us : os.now_us;
        }
        if (rows[i].restarts) {
            machine->host.boots += rows[i].to_engines != NULL;
            cluster_start_program(machine);
        }
        return true;
    }
    return false;
}

static bool strike_host(struct machine *machine, struct bytes verb, const char *detail)
{
    struct os_host *host = &machine->host;
    if (bytes_is(verb, "cut")) {
        host->drops_in |= strcmp(detail, "out") != 0;
        host->drops_out |= strcmp(detail, "in") != 0;
    } else if (bytes_is(verb, "wall")) {
        host->walled_routers |= detail[0] == '\0' ? ~0U : strcmp(detail, "r1") == 0 ? 1U << 1 : 1U << 2;
    } else if (bytes_is(verb, "plague")) {
        host->kills_engines = true;
    } else if (bytes_is(verb, "choke")) {
        host->chokes = true;
    } else if (bytes_is(verb, "ail")) {
        host->ailment = ailment_of(detail);
    } else if (bytes_is(verb, "break")) {
        host->broken_gpus |= gpu_of(detail);
        each_engine(machine, gpu_of(detail), os_kill);
    } else if (bytes_is(verb, "skew")) {
        host->wall_ahead_us = number_of(detail) * (int64_t)OS_SECOND;
    } else {
        return false;
    }
    return true;
}

/* What runs there goes on, so these excuse nothing. */
static bool strike_quietly(struct machine *machine, struct bytes verb, const char *detail)
{
    if (bytes_is(verb, "fill")) {
        PROMISE("script", machine->role != MEMBER_COORDINATOR, "%s's disk can't fill", machine->host.name);
        machine->host.full_us = os.now_us;
    } else if (bytes_is(verb, "sick")) {
        machine->host.sick_gpus |= gpu_of(detail);
    } else if (bytes_is(verb, "weak")) {
        machine->host.weakness = (unsigned)number_of(detail) - 1;
    } else if (bytes_is(verb, "withhold")) {
        machine->host.withholds_usage = true;
    } else if (bytes_is(verb, "hang")) {
        machine->host.driver_hangs = true;
    } else if (bytes_is(verb, "abandon")) {
        PROMISE("script", machine->role != MEMBER_ROUTER, "the final checks need %s", machine->host.name);
        machine->is_abandoned = true;
    } else {
        return false;
    }
    return true;
}

bool faults_strike(const char *verb, const char *subject, const char *detail)
{
    if (strcmp(verb, "lossy") == 0) {
        os.lossy_percent = (unsigned)number_of(subject);
    } else if (strcmp(verb, "lag") == 0) {
        os.sync_us = (uint64_t)number_of(subject) * 1000;
    } else {
        struct machine *machine = subject[0] != '\0' ? cluster_machine(subject) : NULL;
        if (machine == NULL ||
            !(strike_processes(machine, verb) || strike_host(machine, bytes_of_text(verb), detail))) {
            return machine != NULL && strike_quietly(machine, bytes_of_text(verb), detail);
        }
        note_strike(machine);
    }
    disturbed_us = os.now_us;
    faults_look();
    return true;
}

bool faults_router_knows(uint64_t changed_us)
{
    return changed_us < MAX_OF(CLUSTER_ROUTER(0)->informed_us, CLUSTER_ROUTER(1)->informed_us);
}

bool faults_restore_is_open(void)
{
    const uint64_t informed_us = MIN_OF(CLUSTER_ROUTER(0)->informed_us, CLUSTER_ROUTER(1)->informed_us);
    return faults.restored_us != 0 && informed_us < faults.restored_us + 3 * OS_SECOND;
}

void faults_restore(void)
{
    faults.restored_us = os.now_us;
    note_strike(cluster_machine("leader"));
    cluster_restore();
}

void faults_heal(void)
{
    disturbed_us = os.lossy_percent != 0 || os.sync_us != 0 ? os.now_us : disturbed_us;
    os.lossy_percent = 0;
    os.sync_us = 0;
    EACH_MACHINE (machine) {
        const struct os_host was = machine->host;
        const bool was_lost = faults_is_lost(machine);
        if (machine->is_abandoned) {
            continue;
        }
        machine->host = (struct os_host){.name = was.name, .boots = was.boots, .weakness = was.weakness};
        os_continue(machine->process);
        each_engine(machine, 0, os_continue);
        if (!machine->process->is_alive) {
            cluster_start_program(machine);
        }
        if (was_lost || was.wall_ahead_us != 0 || was.broken_gpus != 0 || was.walled_routers != 0 ||
            was.kills_engines || was.chokes || was.ailment != OS_WELL) {
            note_strike(machine);
        }
    }
}
