/* worker/runner/upload.c: see upload.h. */
#include "worker/runner/upload.h"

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

void submit_upload_add(struct submit_upload *upload, const struct proto_image *image)
{
    if (upload->images == NULL || upload->stream != image->stream || upload->attempt != image->attempt) {
        submit_upload_free(upload);
        *upload = (struct submit_upload){
            .stream = image->stream, .attempt = image->attempt, .images = mem_new(struct images)};
        buf_init(&upload->pieces, PASSED_BODY_BYTES_MAX);
    }
    struct images *all = upload->images;
    if (image->type.length == 0) {
        buf_append_bytes(&upload->pieces, image->data);
        return;
    }
    const struct bytes file =
        image->data.length > 0 || upload->pieces.overflow ? image->data : buf_bytes(&upload->pieces);
    if (all->count < IMAGES_MAX && all->bytes + file.length <= IMAGES_BYTES_MAX && file.length > 0 &&
        file.length <= IMAGE_BYTES_MAX && image->digest.length == IMAGE_DIGEST_BYTES && type_of(image->type) != NULL &&
        (image->data.length > 0 || has_digest(file, image->digest))) {
        struct buf base64;
        buf_init(&base64, 2 * (size_t)IMAGE_BYTES_MAX);
        crypto_base64(&base64, file);
        memcpy(all->digests[all->count], image->digest.data, IMAGE_DIGEST_BYTES);
        all->list[all->count++] = (struct kind_image){.type = type_of(image->type), .base64 = buf_bytes(&base64)};
        all->bytes += file.length;
    }
    buf_free(&upload->pieces);
}

/* Whether the images are exactly those that the prompt names. Each gets a name that only this tenant has. */
static bool name_images(struct images *images, const struct proto_submit *submit)
{
    uint32_t count = 0;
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
    return count > 0 && count == images->count;
}

bool submit_upload_claim(struct submit_upload *upload, const struct proto_submit *submit)
{
    const bool is_its_own = upload->stream == submit->stream && upload->attempt == submit->attempt;
    if (submit->body_digest.length > 0) {
        return is_its_own && submit->body_bytes > 0 && upload->pieces.length == submit->body_bytes;
    }
    return submit->images == 0 || (is_its_own && name_images(upload->images, submit));
}

void submit_upload_take(struct submit_upload *upload, const struct proto_submit *submit, struct request_extras *extras)
{
    extras->has_media = submit->images > 0;
    if (submit->body_digest.length > 0) {
        const struct request_body body = {.bytes = upload->pieces,
                                          .may_restart = submit->may_restart,
                                          .may_resume = submit->may_resume,
                                          .may_pause = submit->may_pause,
                                          .is_paid = submit->is_paid,
                                          .point = resume_point_of(submit)};
        extras->body = mem_dup(&body, sizeof(body));
        extras->bytes = body.bytes.length;
        buf_init(&upload->pieces, PASSED_BODY_BYTES_MAX);
    } else if (submit->images > 0) {
        extras->images = upload->images;
        extras->bytes = upload->images->bytes;
        upload->images = NULL;
    }
}

static void free_images(struct images *images)
{
    for (uint32_t i = 0; images != NULL && i < images->count; i++) {
        mem_free((void *)images->list[i].base64.data);
    }
    mem_free(images);
}

void submit_upload_free(struct submit_upload *upload)
{
    free_images(upload->images);
    buf_free(&upload->pieces);
}

void request_extras_free(const struct request_extras *extras)
{
    free_images(extras->images);
    if (extras->body != NULL) {
        buf_free(&extras->body->bytes);
        resume_point_free(&extras->body->point);
    }
    mem_free(extras->body);
}
