/* hub/listing: a model's files as the cluster's log lists them, so that whoever has them, or gets them, can check them. A
 * line for each:
 *
 *   file SHA256 BYTES NAME     below the model's folder, or beside the .gguf that the model is, which comes first
 *   head SHA256 BYTES NAME     of that .gguf: what stands before its weights, which is all that routers need
 *
 * An ONNX graph comes first, too, by its name within the model's folder. Routers need none of it, so its head is one byte.
 *
 * Pure; hub/survey makes such lists. */
#ifndef SHOAL_HUB_LISTING_H
#define SHOAL_HUB_LISTING_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "hub/digest.h"

enum { HUB_LISTING_BYTES_MAX = 60000 }; /* some 500 files */
enum { HUB_LISTING_GRAPH_HEAD_BYTES = 1 };

struct hub_piece {
    char *name;
    char digest[HUB_DIGEST_TEXT_MAX];
    uint64_t bytes; /* from the file's begin, that are needed, and that the digest is of */
    uint64_t whole; /* the file's size */
};

struct hub_listing {
    struct hub_piece *list;
    size_t count, capacity;
    uint64_t bytes; /* of all pieces */
    bool is_file;   /* the model is the first of them; else it is their folder */
};

/* `words`: only what tokenizer and template need. INVALID: it is not a such list, or has names that lead elsewhere. */
MUST_CHECK enum status hub_listing_read(struct bytes text, bool words, struct hub_listing *out, struct error *error);
/* The folder that the names are relative to, for a model at that path: mem_free. */
char *hub_listing_folder(const struct hub_listing *listing, const char *path);
/* Of a file of the model whose list begins with `first`. */
bool hub_listing_is_weights(const char *first, const char *name);
void hub_listing_free(struct hub_listing *listing);
void hub_listing_add(struct buf *out, const char *kind, const char *digest, uint64_t bytes, const char *name);

#endif
