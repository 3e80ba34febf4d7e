/* image: how a prompt's images travel from a router to an engine.
 *
 * An image takes one position of the prompt, however many tokens the server makes of it. The id at that position is beyond
 * every vocabulary and derived from the image's digest, so whatever hashes ids tells images apart. Its 31 bits are enough
 * for routing; what decides an answer uses the whole digest. The engine's proxy puts the model's placeholder back.
 *
 * Each attempt sends its `image` messages and then its `submit`, with no other stream's images between them. An engine
 * that lacks one refuses the submit with `elsewhere`. Only engines with PROTO_FEATURE_IMAGES get any. */
#ifndef SHOAL_PROTO_IMAGE_H
#define SHOAL_PROTO_IMAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    IMAGE_DIGEST_BYTES = 32,
    IMAGE_BYTES_MAX = 20 << 20,
    IMAGE_PIECE_BYTES = 5 << 20, /* a larger file takes several messages */
    IMAGE_PIXELS_MAX = 8000 * 8000,
    IMAGES_MAX = 100, /* of one request, and so is the next */
    IMAGES_BYTES_MAX = 40 << 20
};

static inline uint32_t image_id(const uint8_t digest[IMAGE_DIGEST_BYTES])
{
    return load_u32le(digest) | 1U << 31;
}

static inline bool image_is_id(uint32_t id)
{
    return id >> 31 != 0;
}

#endif
