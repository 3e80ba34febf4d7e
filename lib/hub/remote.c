/* hub/remote.c: see remote.h. */
#include "hub/remote.h"

#include <string.h>

#include "base/input/url.h"
#include "hub/choose.h"
#include "hub/http.h"
#include "hub/s3.h"
#include "model/onnx.h"

bool hub_is_remote(const char *path)
{
    return path[0] != '/' && strstr(path, "://") != NULL;
}

/* A folder also stands for the GGUF or graph that was chosen below it. */
static bool is_chosen_in(const char *chosen, const char *said)
{
    const size_t length = strlen(said);
    return strcmp(chosen, said) == 0 || ((hub_gguf_is_model(chosen) || onnx_is_graph(chosen)) &&
                                         strncmp(chosen, said, length) == 0 && (length == 0 || chosen[length] == '/'));
}

static bool matches_bucket(const char *path, const char *said)
{
    struct hub_s3_place has, wanted;
    return hub_s3_parse(path, &has, NULL) == STATUS_OK && hub_s3_parse(said, &wanted, NULL) == STATUS_OK &&
           strcmp(has.bucket, wanted.bucket) == 0 && is_chosen_in(has.key, wanted.key) &&
           (wanted.revision[0] == '\0' || strcmp(has.revision, wanted.revision) == 0);
}

/* F16 is not a tag of BF16's file. */
static bool has_tag(const char *path, const char *tag)
{
    for (const char *at = path; tag[0] != '\0' && (at = strcasestr(at, tag)) != NULL; at++) {
        if ((at == path || strchr("-._/", at[-1]) != NULL) && strchr("-./", at[strlen(tag)]) != NULL) {
            return true;
        }
    }
    return tag[0] == '\0';
}

bool hub_remote_matches(const char *path, const char *said)
{
    struct hub_name has, wanted;
    if (!bytes_starts_with(bytes_of_text(path), BYTES_LITERAL(HUB_HF))) {
        return matches_bucket(path, said);
    }
    if (hub_name_parse(path, &has, NULL) != STATUS_OK || hub_name_parse(said, &wanted, NULL) != STATUS_OK) {
        return false;
    }
    const char *revision = hub_is_commit(wanted.revision) ? has.revision : has.branch[0] != '\0' ? has.branch : "main";
    return strcmp(has.repo, wanted.repo) == 0 && strcmp(revision, wanted.revision) == 0 &&
           is_chosen_in(has.path, wanted.path) && has_tag(has.path, wanted.tag);
}

enum status hub_remote_check_hub(const struct hub_settings *settings, struct error *error)
{
    const char *fault = url_fault(bytes_of_text(settings->endpoint)); /* errors would quote a password in it */
    if (fault != NULL) {
        return error_set(error, STATUS_DENIED, "HF_ENDPOINT %s", fault);
    }
    return settings->offline ? error_set(error, STATUS_DENIED, "HF_HUB_OFFLINE prevents downloads") : STATUS_OK;
}

enum status hub_remote_url(const struct hub_settings *settings, const char *folder, struct buf *out,
                           struct error *error)
{
    struct hub_s3_place place;
    struct hub_name name;
    enum status status = STATUS_OK;
    const char *below = "";
    if (hub_is_s3(folder)) {
        status = hub_s3_parse(folder, &place, error);
        buf_printf(out, HUB_S3 "%s", place.bucket);
        below = place.key;
    } else if (bytes_starts_with(bytes_of_text(folder), BYTES_LITERAL(HUB_HF))) {
        status = hub_name_parse(folder, &name, error);
        status = status == STATUS_OK ? hub_remote_check_hub(settings, error) : status;
        buf_printf(out, "%s/%s/resolve/%s", settings->endpoint, name.repo, name.revision);
        below = name.path;
    } else {
        buf_append_text(out, folder);
    }
    buf_append_text(out, below[0] != '\0' ? "/" : "");
    hub_http_append_path(out, below, false);
    return status;
}
