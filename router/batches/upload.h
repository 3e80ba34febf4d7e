/* router/batches/upload: the form of POST /v1/files, whose file is handed on as it arrives. Its fields may come before or
 * after the file. Pure. */
#ifndef SHOAL_ROUTER_BATCHES_UPLOAD_H
#define SHOAL_ROUTER_BATCHES_UPLOAD_H

#include "base/input/multipart.h"
#include "router/openai/openai_error.h"

enum { UPLOAD_FORM_BYTES = 16 << 10 /* of a body, besides the file */, UPLOAD_FIELD_BYTES = 32 };
enum { UPLOAD_KEEP_S_MIN = 3600, UPLOAD_KEEP_S_MAX = 2592000 };

struct upload {
    struct multipart form;
    uint64_t bytes_max, bytes; /* of the file */
    bool has_file;
    char filename[MULTIPART_NAME_BYTES];
    char purpose[UPLOAD_FIELD_BYTES], seconds[UPLOAD_FIELD_BYTES];
};

/* `length`: of the body; 0: not known. upload_free ends it either way. */
bool upload_begin(struct upload *upload, struct bytes content_type, uint64_t length, uint64_t bytes_max,
                  struct openai_error *error);
void upload_free(struct upload *upload);
/* Appends to `file` what the piece has of it. */
bool upload_take(struct upload *upload, struct bytes piece, struct buf *file, struct openai_error *error);
/* The body has ended. Lowers *keep_s if the form asks for less. */
bool upload_end(const struct upload *upload, uint64_t *keep_s, struct openai_error *error);

#endif
