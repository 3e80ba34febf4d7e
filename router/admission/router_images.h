/* router/admission/router_images: whether a model sees a request's images. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_IMAGES_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_IMAGES_H

#include "router/core/router_internal.h"

#define IMAGES_NO_ENCODER "its server has no vision encoder for it"

enum { IMAGES_CHOICES_BYTES_MAX = 160 << 20 }; /* a request's images, times its n */

/* Why that version of a model (NULL: it is gone) takes no images; NULL: it does. */
const char *images_why_not(const struct router *router, const struct proto_view_model *version);
/* Drops the images that the model's server can't take, and shows none yet. Returns the tokens that each other one may count as. */
uint64_t images_sift(const struct router *router, struct request *request, struct openai_ignored *ignored);
/* On the token path: its images are shown, named in `ignored`, or refused. */
bool images_settle(struct router *router, struct request *request, struct openai_ignored *ignored,
                   struct openai_error *error);
/* False: the replicas that have come up since can't see. */
bool images_have_engine(const struct router *router, const struct stream *stream, struct openai_error *error);

#endif
