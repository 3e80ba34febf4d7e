/* cluster: coordinators c1 to c3, routers r1 (region=eu) and r2 (region=us), nodes n1 to n4 and an operator, with their state in
 * the working folder. Here they are started, given commands, and looked at. */
#ifndef SHOAL_TESTS_CLUSTER_CLUSTER_H
#define SHOAL_TESTS_CLUSTER_CLUSTER_H

#include "coordinator/state/fsm.h"
#include "net/bus/identity.h"
#include "tests/cluster/machine/os.h"

#define CLUSTER_EACH(type, item, table)                                                                                \
    for (const struct type *item, *const *at_##item = (const void *)(table).items;                                     \
         (size_t)(at_##item - (const struct type *const *)(table).items) < (table).count && (item = *at_##item);       \
         at_##item++)

struct machine {
    struct os_host host;
    enum member_role role;
    const char *flags;
    struct os_process *process;
    /* faults.c keeps the rest. */
    bool is_abandoned;    /* its faults never heal */
    uint64_t struck_us;   /* when one last began or ended */
    uint64_t ailed_us;    /* when its engines were last slow, wrong or forgetful */
    uint64_t killed_us;   /* its program, the last time */
    uint64_t isolated_us; /* when one last stood between it and a leader */
    uint64_t informed_us; /* it has had the time to exchange all earlier news with a leader */
};

enum { CLUSTER_MACHINES = 9, CLUSTER_ROUTERS = 2 };
extern struct machine cluster_machines[CLUSTER_MACHINES];
#define CLUSTER_ROUTER(number) (&cluster_machines[3 + (number)]) /* from 0 */
#define EACH_MACHINE(machine)                                                                                          \
    for (struct machine *machine = cluster_machines; machine < cluster_machines + CLUSTER_MACHINES; machine++)

void cluster_start(const char *models, bool with_gpus); /* the folder that scripts call /models */
void cluster_start_empty(void);                         /* another cluster of one coordinator, for `--dir empty` */

struct outcome {
    int status;
    char *out, *err; /* with /models as scripts have it */
};
/* Runs `shoal` with these words until it exits, while the cluster goes on. */
struct outcome cluster_shoal(const char *format, ...) PRINTF_LIKE(1, 2);
void cluster_write(const char *path, const char *text); /* a file for it to read */
char *cluster_replace(const char *text, const char *old, const char *fresh);

bool cluster_back_up(void); /* false: the command failed, and the backup before it stays */
void cluster_restore(void); /* all coordinators, on empty disks */

struct machine *cluster_machine(const char *name); /* or "leader" */
void cluster_start_program(struct machine *machine);
struct os_process *cluster_process(const char *host); /* its program, which may have ended */
const struct fsm *cluster_state(void);                /* the newest that a coordinator has had */
void cluster_check(void);                             /* that programs run and coordinators agree */

#endif
