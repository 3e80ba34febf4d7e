/* base/input/multipart: a streaming parser of multipart/form-data (RFC 7578).
 *
 *   PREAMBLE ──delimiter──▶ DELIMITED ──CRLF──▶ HEADERS ──empty line──▶ CONTENT
 *                            │    ▲──────────────── delimiter ────────────┘
 *                            └──"--"──▶ END
 *
 * It keeps only what it can't judge yet: a part's headers, or a tail that may be the start of a delimiter. What it finds
 * depends on the bytes only, never on the pieces that they come in. Pure. */
#ifndef SHOAL_BASE_INPUT_MULTIPART_H
#define SHOAL_BASE_INPUT_MULTIPART_H

#include "base/buf.h"

enum { MULTIPART_BOUNDARY_MAX = 70, MULTIPART_HEADERS_MAX = 8 << 10, MULTIPART_NAME_BYTES = 256 };

enum multipart_state { MULTIPART_PREAMBLE, MULTIPART_DELIMITED, MULTIPART_HEADERS, MULTIPART_CONTENT, MULTIPART_END };

struct multipart {
    enum multipart_state state;
    char delimiter[4 + MULTIPART_BOUNDARY_MAX + 1];
    struct buf input;
    size_t at;                                                       /* of what was not handed out, in `input` */
    char name[MULTIPART_NAME_BYTES], filename[MULTIPART_NAME_BYTES]; /* of the current part; cut if they are longer */
};

enum multipart_news {
    MULTIPART_MORE, /* feed it */
    MULTIPART_PART, /* a part begins */
    MULTIPART_DATA, /* *data is more of its content, until the next call */
    MULTIPART_DONE,
    MULTIPART_BAD
};

/* False: that is not multipart/form-data with a boundary. multipart_free ends it either way. */
bool multipart_init(struct multipart *form, struct bytes content_type);
void multipart_free(struct multipart *form);
void multipart_feed(struct multipart *form, struct bytes piece); /* then multipart_next, until it says MORE */
enum multipart_news multipart_next(struct multipart *form, struct bytes *data);

#endif
