/* router/endpoints/router_console: the web console at /ui: its files, which need no key, and its data.
 *
 * While somebody watches, the router asks the leader every CONSOLE_ASK_US and keeps the last answers. Browsers are answered
 * from those at once, with their age. So the leader's work does not grow with the viewers, and without a leader the
 * console shows what was last known. Once nobody has looked for CONSOLE_WATCH_US, it asks and keeps nothing. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_CONSOLE_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_CONSOLE_H

#include "router/core/router_internal.h"

enum { CONSOLE_ASK_US = 2000000, CONSOLE_WATCH_US = 30000000 };

void console_open(struct router *router);
api_handler console_home, console_page, console_file;
api_handler console_key, console_fleet, console_gpu_time, console_models, console_requests, console_tenants;
void console_take(struct router *router, struct bytes frame); /* of ROUTER_REPORT */
void console_tick(struct router *router);
void console_close(struct router *router);

#endif
