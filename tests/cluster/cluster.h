/* cluster: coordinators c1 to c3, routers r1 (region=eu) and r2 (region=us), nodes n1 to n4 and an operator, with their state in
 * the working folder. Here they are started, given commands and faults, and looked at. */
#ifndef SHOAL_TESTS_CLUSTER_CLUSTER_H
#define SHOAL_TESTS_CLUSTER_CLUSTER_H

#include "coordinator/state/fsm.h"
#include "net/bus/identity.h"
#include "tests/cluster/machine/os.h"

#define CLUSTER_EACH(type, item, table)                                                                                \
    for (const struct type *item, *const *at_##item = (const void *)(table).items;                                     \
         (size_t)(at_##item - (const struct type *const *)(table).items) < (table).count && (item = *at_##item);       \
         at_##item++)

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

/* kill, crash, restart, cut, wall, plague, fill, skew, lossy, sick, break, hang or heal, as in script.h. False: it is none of these. */
bool cluster_fault(const char *verb, const char *subject, int64_t amount);
/* For how long no fault has begun or ended, and none has lasted but the loss of nodes or of one coordinator. */
uint64_t cluster_calm_us(void);
unsigned cluster_lost(enum member_role role); /* hosts that are dead or cut off */

struct os_process *cluster_process(const char *host); /* its program, which may have ended */
const struct fsm *cluster_state(void);                /* the newest that a coordinator has had */
void cluster_check(void);                             /* that programs run and coordinators agree */

#endif
