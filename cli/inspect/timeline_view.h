/* cli/inspect/timeline_view: what an engine's threads did, as a file that Perfetto and Chrome open (the Trace Event Format's JSON).
 *
 * A track for each thread: what it did, and when it waited for the others. On the first one, which also schedules, that lies
 * within layers, and these within plans. Pure but for the file. */
#ifndef SHOAL_CLI_INSPECT_TIMELINE_VIEW_H
#define SHOAL_CLI_INSPECT_TIMELINE_VIEW_H

#include <stddef.h>
#include <stdio.h>

#include "worker/engine/threads/timeline.h"

struct timeline_track {
    struct timeline_mark *marks;
    size_t count;
};

/* Returns how many plans there are. The caller looks for errors of the file. */
size_t timeline_view_write(FILE *to, const char *replica, const struct timeline_track *tracks, size_t tracks_count);

#endif
