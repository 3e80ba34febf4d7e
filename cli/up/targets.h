/* cli/up/targets: <dir>/metrics.json, which says where the programs of `shoal up` have their metrics: in the form that
 * Prometheus reads by itself (file_sd_configs), and again whenever it changes.
 *
 * Programs with a port for metrics leave its address in <dir>/NAME/metrics (net/http/scrape.h). */
#ifndef SHOAL_CLI_UP_TARGETS_H
#define SHOAL_CLI_UP_TARGETS_H

#include "base/buf.h"
#include "cli/client/home.h"
#include "cli/up/hosts.h"

/* Whether the routers serve their metrics elsewhere than on the API's port. */
bool targets_are_apart(const struct home_up *up, const struct hosts *hosts);
/* The whole text. Whoever has not said yet where it listens is absent. */
void targets_write(const char *dir, const struct home_up *up, const struct hosts *hosts, struct buf *out);
/* Writes the file if that text has changed. */
MUST_CHECK enum status targets_save(const char *dir, const struct home_up *up, const struct hosts *hosts,
                                    struct error *error);

#endif
