/* worker/runner/upload: the images or the body that a router sends ahead of a submit. Both come in image messages (proto/image.h). Pure. */
#ifndef SHOAL_WORKER_RUNNER_UPLOAD_H
#define SHOAL_WORKER_RUNNER_UPLOAD_H

#include "proto/foreign/resume_point.h"
#include "proto/image.h"
#include "proto/proto.h"
#include "worker/kinds/kind.h"

struct images {
    uint32_t placeholder;
    uint32_t count;
    size_t bytes; /* of the files */
    struct kind_image list[IMAGES_MAX];
    uint8_t digests[IMAGES_MAX][IMAGE_DIGEST_BYTES];
};

/* A request that the server renders and parses itself (proto/passed.h). */
struct request_body {
    struct buf bytes;
    bool may_restart, may_resume, may_pause, is_paid; /* as the submit says */
    struct resume_point point;                        /* from which its answer goes on */
};

/* What a submit brings besides its request. Our own engine has no use for any of it. */
struct request_extras {
    struct images *images;     /* NULL: none */
    struct request_body *body; /* NULL: none */
    size_t bytes;       /* of either. With any, some ids are stand-ins, and only the server knows the real prompt */
    bool has_media;     /* among the images, or in the body */
    const char *holder; /* a sibling that has held_tokens of the ids; NULL: none */
    uint32_t held_tokens;
    uint64_t beside_tokens; /* as in the submit */
    bool takes_groups;      /* likewise */
    bool is_untemplated;    /* a probe that must have the same prompt on any day; a chat template may print the date */
};
void request_extras_free(const struct request_extras *extras); /* the images and the body */

/* What has come for a router's next submit. All zero is a valid start. */
struct submit_upload {
    uint64_t stream, attempt;
    struct buf pieces; /* of the body, or of the next image */
    struct images *images;
};

/* Whatever came for another attempt is dropped first. An image that is invalid or beyond the limits is left out. */
void submit_upload_add(struct submit_upload *upload, const struct proto_image *image);
/* Whether everything that the submit names has come. If so, submit_upload_take moves it into the extras. */
bool submit_upload_claim(struct submit_upload *upload, const struct proto_submit *submit);
void submit_upload_take(struct submit_upload *upload, const struct proto_submit *submit, struct request_extras *extras);
void submit_upload_free(struct submit_upload *upload);

#endif
