/* hub/s3: reading from an S3 bucket: signed requests, lists of objects, and refusals.
 *
 * Requests carry AWS Signature Version 4. It is computed here, because libcurl 7.81 can't sign for S3. Keys come from the
 * environment alone, and without any a request is anonymous. No error quotes them. Pure. */
#ifndef SHOAL_HUB_S3_H
#define SHOAL_HUB_S3_H

#include "base/buf.h"
#include "hub/files.h"
#include "hub/settings.h"

#define HUB_S3 "s3://"

enum { HUB_S3_REVISION_LENGTH = 12, HUB_S3_HEADERS_MAX = 5 };

/* s3://BUCKET[@REVISION][/KEY], where the key is written as it is, without escapes. */
struct hub_s3_place {
    char bucket[64];
    char revision[HUB_S3_REVISION_LENGTH + 1]; /* shoal's digest of the weights there; "": any */
    char key[HUB_PATH_MAX];                    /* without a slash at its end */
};

struct hub_s3_request {
    struct buf url, lines[HUB_S3_HEADERS_MAX];
    const char *headers[HUB_S3_HEADERS_MAX + 1]; /* as struct hub_ask takes them */
};

/* What a store's refusals have told about the way to a bucket. */
struct hub_s3_route {
    char region[64]; /* "": that of the settings */
    bool is_virtual; /* the bucket belongs in the host name */
};

bool hub_is_s3(const char *text);
MUST_CHECK enum status hub_s3_parse(const char *text, struct hub_s3_place *out, struct error *error);

/* The GET of s3://BUCKET/KEY[?QUERY], which has the escapes of hub_http_append_path and a sorted query. DENIED: the
 * settings can't be used. *out is to be freed in any case. */
MUST_CHECK enum status hub_s3_sign(const struct hub_s3_settings *settings, const char *url, uint64_t now_s,
                                   struct hub_s3_request *out, struct error *error);
void hub_s3_request_free(struct hub_s3_request *request);

/* Adds the objects of one answer to ListObjectsV2. A file's digest is a stamp that changes when the object is replaced.
 * `next` becomes the continuation token, or empty after the last page. */
MUST_CHECK enum status hub_s3_read_page(struct bytes xml, struct hub_files *files, struct buf *next,
                                        struct error *error);
/* The settings with what the route knows better; they borrow from it. */
struct hub_s3_settings hub_s3_follow(const struct hub_s3_settings *settings, const struct hub_s3_route *route);
/* Takes the refusal of a request with the `used` settings. True: the route has changed, so ask again. The host stays the
 * endpoint's or Amazon's. */
bool hub_s3_learn(struct hub_s3_route *route, const struct hub_s3_settings *used, const struct hub_head *head,
                  struct bytes xml);
/* What the store means by that HTTP code and body. */
enum status hub_s3_refusal(const struct hub_s3_settings *settings, const char *url, unsigned code, struct bytes xml,
                           struct error *error);

#endif
