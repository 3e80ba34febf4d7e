/* keeper: keeps the newest view on disk, on a thread of its own: the loop never waits for a sync.
 *
 * A view that comes while another is written waits, and replaces one that waits already. The file is whole or as it was
 * (file_write_atomic). What can't be written is logged, and the next view tries again. */
#ifndef SHOAL_ROUTER_SHELL_KEEPER_H
#define SHOAL_ROUTER_SHELL_KEEPER_H

#include "base/bytes.h"

struct keeper;

struct keeper *keeper_open(const char *path);
void keeper_keep(struct keeper *keeper, struct bytes view); /* copied */
void keeper_close(struct keeper *keeper);                   /* what waits is written first; NULL: nothing */
/* Whether the last write failed. It is tried again every second. */
bool keeper_is_failing(const struct keeper *keeper);

#endif
