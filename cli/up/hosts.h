/* cli/up/hosts: where the programs of `shoal up` run, when that is not simply here.
 *
 * <dir>/hosts.json, if it exists, maps a program's name to its host: {"n1": {"address": "10.77.0.4", "enter": ["ip",
 * "netns", "exec", "h4"]}}. The program listens at the address and is started behind the words of `enter`, which must
 * end by executing what follows them, as `ip netns exec` does: the pid stays the program's. Names that are absent run
 * here, at 127.0.0.1. chaos/lab writes the file for its hosts on one machine. */
#ifndef SHOAL_CLI_UP_HOSTS_H
#define SHOAL_CLI_UP_HOSTS_H

#include <stddef.h>

#include "base/status.h"
#include "cli/client/home.h"
#include "net/address.h"

enum { HOSTS_MAX = 32, HOSTS_WORDS_MAX = 8, HOSTS_WORD_MAX = 120, HOSTS_ADDRESS_MAX = 63 };

struct host {
    char name[32];
    char address[HOSTS_ADDRESS_MAX + 1];
    char enter[HOSTS_WORDS_MAX][HOSTS_WORD_MAX + 1];
    size_t enter_count;
};

struct hosts {
    struct host list[HOSTS_MAX];
    size_t count;
};

/* Without the file: no entries. */
MUST_CHECK enum status hosts_read(const char *dir, struct hosts *out, struct error *error);
const struct host *hosts_find(const struct hosts *hosts, const char *name); /* NULL: it runs here */
const char *hosts_address(const struct hosts *hosts, const char *name);
/* At which other members reach a coordinator or a node. */
const char *hosts_advertised(const struct hosts *hosts, const struct home_up *up, const char *name);
/* HOST:PORT at which this machine reaches the router with that number, from 1. Returns `out`. */
const char *hosts_api(const struct hosts *hosts, const struct home_up *up, int64_t number, char out[ADDRESS_TEXT_MAX]);

#endif
