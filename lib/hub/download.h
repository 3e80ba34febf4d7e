/* hub/download: how one file's download goes on: pure, so that tests can break every connection.
 *
 *     have N bytes → ask for the rest → an answer ─┬─ 206 from N on: append ─────┐
 *          ↑                                       └─ 200: all of it, from 0 on ─┤
 *          └──── wait ← broken, refused for now, or too short ←──────────────────┴→ all there: done
 *
 * The hub's CDN answers 400 when it is asked for too much at once, from about 50 GB on. So a large file is asked for in
 * bounded ranges, and so is any other after a 400.
 *
 * A connection that gets further costs nothing; after five in a row that don't, it fails. */
#ifndef SHOAL_HUB_DOWNLOAD_H
#define SHOAL_HUB_DOWNLOAD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"
#include "hub/head.h"

#define HUB_RANGE_BYTES_MAX ((uint64_t)8 << 30)

struct hub_download {
    uint64_t size; /* of the file; HUB_SIZE_UNKNOWN: until the answer that says it */
    uint64_t have; /* bytes from the front on that are here; the next request's `from` */
    uint64_t best; /* the most that there ever was: a server may know no ranges */
    unsigned idle; /* connections in a row that got no further */
    bool useless;  /* the last answer was of other bytes */
    bool bounded;  /* requests name their last byte, whatever the size */
};

enum hub_download_body { HUB_BODY_APPEND, HUB_BODY_ANEW /* the file is cut to nothing first */, HUB_BODY_USELESS };
enum hub_download_next { HUB_DOWNLOAD_DONE, HUB_DOWNLOAD_AGAIN, HUB_DOWNLOAD_FAILED };

void hub_download_init(struct hub_download *download, uint64_t size, uint64_t have);
/* The next request's `until`; 0: it asks for all the rest. */
uint64_t hub_download_until(const struct hub_download *download);
/* A 2xx answer begins. */
enum hub_download_body hub_download_answer(struct hub_download *download, const struct hub_head *head);
/* So many bytes came; false: more than the file has. */
bool hub_download_take(struct hub_download *download, uint64_t bytes);
/* The connection is over, with what hub_http_ask said. AGAIN: after *wait_ms; `have` may be 0 again then. */
enum hub_download_next hub_download_over(struct hub_download *download, enum status status, const struct hub_head *head,
                                         uint64_t *wait_ms);
/* Whether to ask again after such an answer, the idle-th in a row, and when. */
bool hub_download_patience(enum status status, const struct hub_head *head, unsigned idle, uint64_t *wait_ms);

/* Finds a connection that trickles: over ten seconds, it brings under 1 KiB/s or under a fiftieth of the best rate so far. Each
 * time, the next connection gets twice as long, and the best rate is forgotten; so a link that is merely slow finishes. Starts zeroed. */
struct hub_pace {
    uint64_t since_us, bytes; /* of the present period; since_us 0: a connection begins */
    uint64_t best_per_s;
    unsigned trickles;
};
/* After each piece of a body. True: reconnect. */
bool hub_pace_trickles(struct hub_pace *pace, uint64_t bytes, uint64_t now_us);

#endif
