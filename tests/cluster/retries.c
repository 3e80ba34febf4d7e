/* retries: see retries.h. The limits are those of docs/reference/failures.md. */
#include "tests/cluster/retries.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "tests/cluster/cluster.h"
#include "tests/cluster/verdict.h"

enum { PROGRESS_TOKENS = 16, DOUBTS_MAX = 3, FAULTS_MAX = 3, RETRIES_MAX = 48 }; /* the last one ends the stream */

struct history {
    uint64_t position, last_position; /* at its last progress, and at its last move */
    unsigned doubts, faults, retries;
    uint64_t paused_us; /* when a replica that stays in service last sent it away */
};

static struct bytes field(const char *line, const char *name)
{
    const char *value = strstr(line, name) + strlen(name);
    return bytes_of(value, strcspn(value, " "));
}

static struct history *history_of(const char *line)
{
    static struct map by_request;
    static bool is_open;
    if (!is_open) {
        map_init(&by_request, SIZE_MAX);
        is_open = true;
    }
    struct history *history = map_get(&by_request, field(line, "req="));
    if (history == NULL) {
        history = mem_new(struct history);
        CHECK(map_put(&by_request, field(line, "req="), history) == STATUS_OK);
    }
    return history;
}

static bool stays_in_service(struct bytes name)
{
    char text[FSM_NAME_MAX + 1];
    const struct fsm_replica *replica = fsm_replica(cluster_state(), bytes_to_text(text, sizeof(text), name));
    return replica != NULL && replica->state == PROTO_REPLICA_READY && !replica->leaving;
}

void retries_note_failure(const char *line)
{
    PROMISE("bounded", history_of(line)->paused_us != os.now_us, "a pause ends a stream: %s", line);
}

void retries_note(const char *line)
{
    const struct bytes why = field(line, "why=");
    const uint64_t position = strtoull((const char *)field(line, "position=").data, NULL, 10);
    struct history *history = history_of(line);
    if (position >= history->position + PROGRESS_TOKENS) {
        *history = (struct history){.position = position};
    }
    history->doubts += setting_word_position("silent|stalled|slow", why) >= 0;
    history->faults += bytes_is(why, "fault");
    history->retries +=
        position <= history->last_position && setting_word_position("draining|refused|cancelled|outside", why) < 0;
    history->last_position = position;
    history->paused_us = bytes_is(why, "cancelled") && stays_in_service(field(line, "replica=")) ? os.now_us : 0;
    PROMISE("bounded",
            history->doubts <= DOUBTS_MAX && history->faults <= FAULTS_MAX && history->retries <= RETRIES_MAX,
            "a stream is retried %u times without progress, %u after silence and %u after faults: %s", history->retries,
            history->doubts, history->faults, line);
}
