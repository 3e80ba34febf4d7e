/* hub/head: the heads of the hub's answers: which file it is, where more is, and what a refusal means.
 *
 * Lines go in as they arrive. Over redirects of one host the heads are one: the last word on each field counts, but for
 * X-Linked-Etag, which no later ETag replaces. Fields that make no sense are passed over. Pure. */
#ifndef SHOAL_HUB_HEAD_H
#define SHOAL_HUB_HEAD_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "hub/name.h"

enum { HUB_ETAG_MAX = 128 };
#define HUB_SIZE_UNKNOWN UINT64_MAX

struct hub_head {
    unsigned code;              /* 200, 404, …; 0: no answer */
    char etag[HUB_ETAG_MAX];    /* without quotes; "": none */
    char linked[HUB_ETAG_MAX];  /* X-Linked-Etag */
    char commit[41];            /* X-Repo-Commit */
    char error[32];             /* X-Error-Code */
    char region[64];            /* X-Amz-Bucket-Region */
    char reason[160];           /* X-Error-Message */
    char next[HUB_ADDRESS_MAX]; /* Link: rel="next" */
    uint64_t length, linked_size;
    uint64_t from, total; /* Content-Range */
    uint64_t wait_s;      /* until it may be asked again; 0: unsaid */
    /* What libcurl lets pass: */
    bool is_whole;   /* the empty line at its end came */
    bool is_chunked; /* it has a Transfer-Encoding */
    bool is_unsound; /* it is not HTTP/1, or says two things about its body's length */
};

void hub_head_init(struct hub_head *head);
/* A line of a head, with or without its end. A status line begins the next answer: what only the last one may say (its
 * length, its ETag) is forgotten. */
void hub_head_line(struct hub_head *head, struct bytes line);
/* What a code that isn't 2xx means for `what`, "owner/name" or an address. UNREACHABLE: it may go better later. */
enum status hub_head_refusal(const struct hub_head *head, const char *what, bool has_token, struct error *error);

#endif
