/* router/openai/openai_images: the images of a chat, from the parts of any dialect to their positions in the prompt.
 *
 * A body is read before its model is chosen. So in the messages each image leaves the note that a model gets which can't
 * see. For one that can, the notes become markers (text/chat/images), and the placeholders that the template writes for
 * them become image ids (proto/image.h). Only inline data is taken: nothing fetches a URL or opens a path. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_IMAGES_H
#define SHOAL_ROUTER_OPENAI_OPENAI_IMAGES_H

#include "base/array.h"
#include "proto/image.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_ignored.h"
#include "text/chat/images.h"

enum { IMAGES_PIXELS_MAX = 1500000000 }; /* of one request, since the server decodes them all */

struct openai_image {
    char at[OPENAI_PARAM_MAX]; /* in the client's body */
    const struct json *part;
    const struct json *note; /* the very value that stands for it in the messages */
    bool is_result;          /* of a tool */
    uint64_t pixels;
    struct buf file;
    const char *type;
    uint8_t digest[IMAGE_DIGEST_BYTES];
};

struct openai_images {
    struct openai_image *items; /* in the order of the messages */
    size_t count, capacity;
    size_t file_bytes, text_bytes; /* of all: decoded, and in the body, where audio and video count too */
    uint64_t pixels;
    bool are_required;                  /* one is the user's, so notes won't do */
    ARRAY(struct openai_image) dropped; /* results that stay notes for every model, without their files */
    /* Once the model is chosen: */
    bool are_shown;
    uint64_t guessed_tokens; /* that they will add to the prompt's ids */
};

/* Takes a part of type image_url, input_image or image, and returns its note. NULL: *error says why not.
 * A tool's result that is unreadable is dropped instead, and so are the oldest ones when a limit is reached. */
struct json *openai_images_add(struct openai_images *images, const struct json *part, const char *at, bool is_result,
                               struct openai_error *error);
/* A chat's part of audio or video, rebuilt from its inline data. *out stays NULL for a part of another type. */
bool openai_images_read_medium(const struct json *part, const char *at, struct json **out, struct openai_error *error);
void openai_images_free(struct openai_images *images);
void openai_images_drop_results(struct openai_images *images, const char *type);
void openai_images_name_dropped(const struct openai_images *images,
                                struct openai_ignored *ignored); /* it may be NULL */
/* For a model that can't see, for that reason: names them in `ignored` (if not NULL), or refuses the user's. */
bool openai_images_omit(const struct openai_images *images, struct bytes model, const char *why,
                        struct openai_ignored *ignored, struct openai_error *error);

/* A copy of the template's context with markers for the notes. Sets up *marked for rendering it. */
struct json *openai_images_mark(const struct openai_images *images, const struct json *context,
                                struct chat_images *marked);
/* Replaces the prompt's placeholders with image ids. False: they don't match the images. */
bool openai_images_place(const struct openai_images *images, const struct chat_images *marked, uint32_t placeholder,
                         struct ids *prompt);

#endif
