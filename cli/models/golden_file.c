/* cli/models/golden_file.c: see golden_file.h. */
#include "cli/models/golden_file.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/file.h"
#include "base/format.h"
#include "cli/common/found.h"
#include "cli/models/model_files.h"
#include "hub/digest.h"
#include "hub/listing.h"
#include "proto/policy.h"
#include "router/openai/openai_golden.h"

enum { PATH_BYTES_MAX = 1024 /* of rollout_policy.golden */ };

static void list(struct bytes content, struct golden_file *file)
{
    struct hub_digest digest;
    char sum[HUB_DIGEST_TEXT_MAX];
    struct buf line;
    hub_digest_init(&digest, HUB_DIGEST_SHA256, content.length);
    hub_digest_update(&digest, content.data, content.length);
    (void)hub_digest_final(&digest, "", sum);
    buf_init(&line, sizeof(file->files) - 1);
    hub_listing_add(&line, "file", sum, content.length, strrchr(file->path, '/') + 1);
    (void)format_into(file->files, sizeof(file->files), "%s", buf_text(&line));
    buf_free(&line);
}

enum status golden_file_check(const char *dir, struct bytes path, struct golden_file *out, struct error *error)
{
    char said[PATH_MAX];
    (void)format_into(said, sizeof(said), "%.*s", (int)path.length, (const char *)path.data);
    *out = (struct golden_file){0};
    if (said[0] == '/' && !file_exists(said) && model_files_are_elsewhere(dir)) {
        memcpy(out->path, said, sizeof(said));
        return STATUS_OK;
    }
    if (realpath(said, out->path) == NULL) {
        return error_set_errno(error, STATUS_NOT_FOUND, errno, "can't read the golden set %s", said);
    }
    if (strlen(out->path) > PATH_BYTES_MAX) {
        return error_set(error, STATUS_LIMIT, "the golden set's path has more than %d bytes", PATH_BYTES_MAX);
    }
    struct buf content;
    struct golden_set set = {0};
    buf_init(&content, GOLDEN_BYTES_MAX);
    enum status status = file_read(out->path, GOLDEN_BYTES_MAX, &content, error);
    if (status == STATUS_OK && (status = openai_golden_read(buf_bytes(&content), &set, error)) != STATUS_OK) {
        error_prefix(error, "%s", said);
    } else if (status == STATUS_OK) {
        list(buf_bytes(&content), out);
        found_say(out->path, buf_text(&set.note));
        golden_free(&set);
    }
    buf_free(&content);
    return status;
}

enum status golden_file_policy(const char *dir, const struct proto_view_model *model, struct golden_file *file,
                               struct proto_rollout_policy *out, struct error *error)
{
    *out = policy_of(model);
    if (model->golden.length == 0) {
        return STATUS_OK;
    }
    const enum status status = golden_file_check(dir, model->golden, file, error);
    out->golden = bytes_of_text(file->path);
    out->golden_files = bytes_of_text(file->files);
    if (status == STATUS_OK && file->files[0] == '\0') {
        fprintf(stderr, "%s is not on this machine: the routers will look for it locally\n", file->path);
    }
    return status;
}

struct proto_view_model golden_file_as_model(const struct proto_rollout_policy *policy)
{
    struct bytes folder = policy->golden;
    while (folder.length > 0 && folder.data[folder.length - 1] != '/') {
        folder.length--;
    }
    return (struct proto_view_model){
        .name = BYTES_LITERAL(""), .path = folder, .source = folder, .files = policy->golden_files};
}
