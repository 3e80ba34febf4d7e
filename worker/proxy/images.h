/* worker/proxy/images: a stream's images, from a router's messages (proto/image.h) to a server's request. Pure. */
#ifndef SHOAL_WORKER_PROXY_IMAGES_H
#define SHOAL_WORKER_PROXY_IMAGES_H

#include "proto/image.h"
#include "proto/proto.h"
#include "worker/proxy/target.h"

struct images {
    uint64_t stream, attempt;
    uint32_t placeholder;
    uint32_t count;
    size_t bytes;                                 /* of the files */
    struct buf pieces;                            /* of the next file; once it is claimed, a passed stream's body */
    bool has_media, may_restart, takes_any_piece; /* as that stream's submit says */
    struct kind_image list[IMAGES_MAX];
    uint8_t digests[IMAGES_MAX][IMAGE_DIGEST_BYTES];
};

/* Those of another attempt are dropped first. One that is invalid or beyond the limits is left out. */
void images_add(struct images **images, const struct proto_image *image);
/* Whether they are exactly those that the submit's prompt names. If so, they are now its tenant's. `images` may be NULL. */
bool images_claim(struct images *images, const struct proto_submit *submit);
void images_free(struct images *images); /* NULL is fine */

/* A copy of the ids with the placeholder for each image. The caller frees it. */
uint32_t *images_place(const struct images *images, const uint32_t *ids, uint32_t count);
/* For KIND_IMAGE_MARKERS: appends the text of the ids, with the server's marker for each image. */
void images_spell(const struct target *target, const uint32_t *ids, uint32_t count, struct buf *out);

#endif
