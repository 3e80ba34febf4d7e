/* hub/fetch: one file from its address to its place: whole and with its digest, or not at all.
 *
 * The bytes gather in a file beside it, which stays after an interruption and is gone on with. The caller holds a lock. */
#ifndef SHOAL_HUB_FETCH_H
#define SHOAL_HUB_FETCH_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"
#include "hub/http.h"

#define HUB_CHANGED "changed during the download; try again when the upload has finished"

/* Progress callbacks; each may be NULL. */
struct hub_watch {
    void *context;
    bool (*cancelled)(void *context);
    void (*say)(void *context, const char *text); /* a sentence for people */
    /* Of all that is being fetched, `done` bytes are here, `total` is HUB_SIZE_UNKNOWN where nobody knows. */
    void (*moved)(void *context, const char *file, uint64_t done, uint64_t total);
};

struct hub_taker {
    void *context;
    bool (*take)(void *context, struct bytes data);
    /* May be NULL. A read may end early, and leave here a stream for the rest of the file, which another thread can read. */
    const struct hub_stream **rest;
};

/* Bytes that come neither from an address nor from this disk. */
struct hub_stream {
    void *context;
    /* Gives the bytes [from, until) of a file to `take`, in order, until that says false: then OK, too. */
    enum status (*read)(void *context, const char *name, uint64_t from, uint64_t until, struct hub_taker taker,
                        struct error *error);
    void (*spoilt)(void *context,
                   const char *name); /* what it gave of that file is not the file: the next read differs */
    /* May be NULL. While a source is left to try, a read ends with NOT_FOUND when it is our turn to use that. */
    void (*has_source)(void *context, bool has);
    /* May be NULL. The next reads are of the file at that index, in a list with so many shards. */
    void (*goes_on_at)(void *context, size_t index, size_t shards);
    void (*close)(void *context); /* only for a taker's `rest` */
};

struct hub_source {
    const char *name;                /* for people */
    const char *url, *token;         /* the path of a file on this machine will do, too: its size must be known then */
    const struct hub_stream *stream; /* it has the file, by `name`, and url is not asked; NULL: there is none */
    const char *etag;                /* of its bytes, where the server goes by that; NULL: unsaid */
    const char *version;             /* the ETag that every answer must have, else CONFLICT; NULL: any */
    const char *digest;              /* hexadecimal; "": none is known, and its size must do */
    char *found;          /* [HUB_DIGEST_TEXT_MAX], gets its digest: a SHA-256 if none is known; may be NULL */
    const char *begin;    /* its first bytes, "GGUF"; NULL: any */
    uint64_t size;        /* or HUB_SIZE_UNKNOWN */
    uint64_t done, total; /* for `moved`: bytes of other files, and of all */
    bool only_gathers;    /* the bytes in `partial`; another call checks them, and gives the file its name */
    const struct hub_stream **rest; /* as in struct hub_taker, if it only gathers */
    bool impatient;                 /* others may have it: the first connection that brings nothing is the last */
};

/* `partial` and `path` lie in one folder, which is there. CANCELLED: what came stays in `partial`. CORRUPT: it had another
 * digest and is gone. */
MUST_CHECK enum status hub_fetch(struct hub_http *http, const struct hub_source *source, const char *partial,
                                 const char *path, const struct hub_watch *watch, struct error *error);

/* Waits, and ends early with false when the watch says so. */
bool hub_watch_wait(const struct hub_watch *watch, uint64_t ms);
void hub_watch_say(const struct hub_watch *watch, const char *format, ...) PRINTF_LIKE(2, 3);

#endif
