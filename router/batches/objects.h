/* router/batches/objects: the IDs and the JSON of files, batches and their results, as OpenAI's API has them. Pure. */
#ifndef SHOAL_ROUTER_BATCHES_OBJECTS_H
#define SHOAL_ROUTER_BATCHES_OBJECTS_H

#include "proto/proto.h"

#define OBJECT_FILE  "file-"
#define OBJECT_BATCH "batch_"

enum {
    OBJECT_ID_BYTES = 40,
    BATCH_LINES_MAX = 50000,
    BATCH_DONE_BYTES = BATCH_LINES_MAX / 8,
    BATCH_WINDOW_S = 86400,
    BATCH_ERRORS_MAX = 100,
    BATCH_MODELS_MAX = 64,
    BATCHES_OPEN_MAX = 256,      /* of a tenant */
    TENANT_OBJECTS_MAX = 10000,  /* files and batches together */
    FINISHED_BATCHES_MIN = 1000, /* a tenant's newest never make room: their clients may not have seen them end */
};

/* IDs sort by time, and tell which router made them. */
void object_make_id(char out[OBJECT_ID_BYTES], const char *prefix, uint64_t wall_us, const char *router,
                    uint64_t random);
bool object_is_id(struct bytes id, const char *prefix); /* then it is safe as a file's name */
bool object_is_from(const char *id, const char *router);
/* The ID of a batch's first or second file. */
void object_result_id(char out[OBJECT_ID_BYTES], struct bytes batch, uint64_t wall_s, unsigned which);

/* Why an open batch stands still. Its record can't say so, because it can't be written. */
enum object_pause { OBJECT_NOT_PAUSED, OBJECT_DISK_FULL, OBJECT_DISK_FAILS };

void object_write_file(struct buf *out, const struct proto_kept_file *file);
/* `cancelled_s`: when a client asked for that, which the record may not know yet; 0: none did. */
void object_write_batch(struct buf *out, const struct proto_kept_batch *batch, uint64_t cancelled_s,
                        enum object_pause pause);
/* One more item of a batch's errors. Line 0 and param "" are null. */
void object_write_error(struct buf *errors, const char *code, uint64_t line, const char *param, const char *message);

#endif
