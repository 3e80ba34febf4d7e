/* worker/proxy/images.c: see images.h. */
#include "worker/proxy/images.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "proto/passed.h"

static const char *type_of(struct bytes name)
{
    static const char *const types[] = {"png", "jpeg", "webp", "gif", NULL};
    const char *const *type = types;
    while (*type != NULL && !bytes_is(name, *type)) {
        type++;
    }
    return *type;
}

/* False: a piece was lost. */
static bool has_digest(struct bytes file, struct bytes wanted)
{
    uint8_t digest[IMAGE_DIGEST_BYTES];
    crypto_blake2b(digest, (struct bytes){0}, &file, 1);
    return bytes_equal(bytes_of(digest, sizeof(digest)), wanted);
}

void images_add(struct images **images, const struct proto_image *image)
{
    if (*images == NULL || (*images)->stream != image->stream || (*images)->attempt != image->attempt) {
        images_free(*images);
        *images = mem_new(struct images);
        buf_init(&(*images)->pieces, PASSED_BODY_BYTES_MAX);
    }
    struct images *all = *images;
    all->stream = image->stream;
    all->attempt = image->attempt;
    if (image->type.length == 0) {
        buf_append_bytes(&all->pieces, image->data);
        return;
    }
    const struct bytes file = image->data.length > 0 || all->pieces.overflow ? image->data : buf_bytes(&all->pieces);
    if (all->count < IMAGES_MAX && all->bytes + file.length <= IMAGES_BYTES_MAX && file.length > 0 &&
        file.length <= IMAGE_BYTES_MAX && image->digest.length == IMAGE_DIGEST_BYTES && type_of(image->type) != NULL &&
        (image->data.length > 0 || has_digest(file, image->digest))) {
        char *base64 = mem_alloc(crypto_base64_bytes(file.length));
        crypto_base64(base64, file.data, file.length);
        memcpy(all->digests[all->count], image->digest.data, IMAGE_DIGEST_BYTES);
        all->list[all->count++] = (struct kind_image){.type = type_of(image->type), .base64 = bytes_of_text(base64)};
        all->bytes += file.length;
    }
    buf_free(&all->pieces);
    buf_init(&all->pieces, PASSED_BODY_BYTES_MAX);
}

bool images_claim(struct images *images, const struct proto_submit *submit)
{
    uint32_t count = 0;
    if (images != NULL && submit->body_digest.length > 0) {
        images->bytes = images->pieces.length;
        images->has_media = submit->images > 0;
        images->takes_any_piece = submit->takes_any_piece;
        images->may_restart = submit->may_restart;
        return images->bytes > 0 && has_digest(buf_bytes(&images->pieces), submit->body_digest);
    }
    for (size_t at = 0; images != NULL && at < submit->ids_count; at++) {
        if (!image_is_id(submit->ids[at])) {
            continue;
        }
        if (count == images->count || at >= submit->prompt_tokens ||
            submit->ids[at] != image_id(images->digests[count])) {
            return false;
        }
        uint8_t name[CRYPTO_HASH_BYTES];
        const struct bytes parts[] = {BYTES_LITERAL("shoal image name 1"),
                                      bytes_of(images->digests[count], IMAGE_DIGEST_BYTES)};
        crypto_blake2b(name, submit->cache_key, parts, COUNT_OF(parts));
        crypto_hex(images->list[count++].name, name, sizeof(name));
        images->placeholder = (uint32_t)submit->image_placeholder;
    }
    return count > 0 && count == images->count && images->stream == submit->stream &&
           images->attempt == submit->attempt;
}

void images_free(struct images *images)
{
    for (uint32_t i = 0; images != NULL && i < images->count; i++) {
        mem_free((void *)images->list[i].base64.data);
    }
    if (images != NULL) {
        buf_free(&images->pieces);
    }
    mem_free(images);
}

uint32_t *images_place(const struct images *images, const uint32_t *ids, uint32_t count)
{
    uint32_t *placed = mem_new_array(uint32_t, count);
    for (uint32_t i = 0; i < count; i++) {
        placed[i] = image_is_id(ids[i]) ? images->placeholder : ids[i];
    }
    return placed;
}

/* Some templates write tokens such as <|vision_start|> around the placeholder. The server adds its own. */
static bool is_bracket(const struct vocab_token *token)
{
    return token != NULL && token->kind == VOCAB_CONTROL &&
           (memmem(token->piece.data, token->piece.length, "vision", strlen("vision")) != NULL ||
            memmem(token->piece.data, token->piece.length, "image", strlen("image")) != NULL);
}

void images_spell(const struct target *target, const uint32_t *ids, uint32_t count, struct buf *out)
{
    for (uint32_t i = 0; i < count; i++) {
        const bool is_beside = (i > 0 && image_is_id(ids[i - 1])) || (i + 1 < count && image_is_id(ids[i + 1]));
        if (image_is_id(ids[i])) {
            buf_append_text(out, target->facts.image_marker);
        } else if (!is_beside || !is_bracket(vocab_token(target->desc->vocab, ids[i]))) {
            pieces_spell(&target->pieces, &ids[i], 1, out);
        }
    }
}
