/* router/shell/store_time: the time by which the folder of files and batches deletes what has expired.
 *
 * It is the cluster's time, but after a leap it stands still for a day, so that clocks which were set ahead by mistake can be corrected
 * before anything is lost. Sweeps look at the folder every hour, so a router that was down for hours sees a leap, too. Clients never
 * get what has expired by the cluster's time. The state is the file `.time`, which all routers of the folder share. Blocking. */
#ifndef SHOAL_ROUTER_SHELL_STORE_TIME_H
#define SHOAL_ROUTER_SHELL_STORE_TIME_H

#include <stdint.h>

enum { STORE_LEAP_S = 3 * 3600, STORE_GRACE_S = 86400 };

uint64_t store_time(const char *folder, uint64_t wall_s); /* never later than wall_s, which is 0 if it is not known */

#endif
