/* survey_far: the list of a model's files that an http address has: every byte is read once, and none is kept but the
 * weights' headers and the index of shards. See survey.h. */
#include <fnmatch.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "hub/choose.h"
#include "hub/http.h"
#include "hub/listing.h"
#include "hub/survey.h"
#include "model/desc.h"
#include "model/formats/safetensors.h"
#include "model/onnx.h"

enum { URL_BYTES_MAX = 16 << 10, KEPT_BYTES_MAX = 256 << 20 };

struct far {
    const char *url; /* of the folder */
    const char *token;
    struct hub_http *http;
    const struct hub_watch *watch;
    struct buf *out;
    /* The file that is being read: */
    const char *name;
    struct crypto_sha256 sha;
    uint64_t bytes, total;
    bool keeps;
    struct buf kept; /* its begin */
};

static bool begun(void *context, const struct hub_head *head)
{
    ((struct far *)context)->total = head->length;
    return true;
}

static bool received(void *context, struct bytes data)
{
    struct far *far = context;
    crypto_sha256_update(&far->sha, data.data, data.length);
    far->bytes += data.length;
    if (far->keeps && far->kept.length < far->kept.max)
        buf_append(&far->kept, data.data, MIN_OF(data.length, far->kept.max - far->kept.length));
    if (far->watch->moved != NULL)
        far->watch->moved(far->watch->context, far->name, far->bytes, far->total);
    return true;
}

/* NOT_FOUND: it isn't there. */
static enum status read_file(struct far *far, const char *name, bool keeps, struct error *error)
{
    struct buf url;
    struct hub_head head;
    uint8_t hash[CRYPTO_HASH_BYTES];
    char digest[HUB_DIGEST_TEXT_MAX];
    buf_init(&url, URL_BYTES_MAX);
    buf_printf(&url, "%s/", far->url);
    hub_http_append_path(&url, name, false);
    const struct hub_ask ask = {
        .url = buf_text(&url), .token = far->token, .context = far, .begun = begun, .received = received};
    far->name = name;
    const bool is_safetensors = fnmatch("*.safetensors", name, 0) == 0;
    far->keeps = keeps || is_safetensors;
    far->bytes = 0;
    buf_clear(&far->kept);
    crypto_sha256_init(&far->sha);
    enum status status = hub_http_ask(far->http, &ask, &head, error);
    if (status == STATUS_OK && head.code / 100 != 2)
        status = hub_head_refusal(&head, buf_text(&url), far->token != NULL, error);
    crypto_sha256_final(&far->sha, hash);
    crypto_hex(digest, hash, sizeof hash);
    if (status == STATUS_OK && is_safetensors)
        status = safetensors_check_size(buf_bytes(&far->kept), far->bytes, name, error);
    if (status == STATUS_OK)
        hub_listing_add(far->out, "file", digest, far->bytes, name);
    buf_free(&url);
    return status;
}

/* Of the file that was just read. */
static void add_head(struct far *far, uint64_t bytes)
{
    char digest[HUB_DIGEST_TEXT_MAX];
    uint8_t hash[CRYPTO_HASH_BYTES];
    crypto_sha256_init(&far->sha);
    crypto_sha256_update(&far->sha, far->kept.data, bytes);
    crypto_sha256_final(&far->sha, hash);
    crypto_hex(digest, hash, sizeof hash);
    hub_listing_add(far->out, "head", digest, bytes, far->name);
}

static enum status read_gguf(struct far *far, const char *name, struct error *error)
{
    char part[HUB_PATH_MAX];
    uint64_t head = 0;
    enum status status = read_file(far, name, true, error);
    if (status == STATUS_OK)
        status = model_head_bytes(buf_bytes(&far->kept), &head, error);
    if (status != STATUS_OK)
        return status;
    add_head(far, head);
    for (unsigned i = 1; status == STATUS_OK && hub_gguf_part(name, i, part); i++) {
        if (strcmp(part, name) != 0)
            status = read_file(far, part, false, error);
    }
    return status;
}

static enum status read_shards(struct far *far, struct error *error)
{
    const struct hub_files none = {0};
    struct hub_choice choice = {0};
    struct json *index = NULL;
    enum status status = json_parse(buf_bytes(&far->kept), &index, error);
    if (status == STATUS_OK)
        status = hub_choose_shards(index, &none, true, &choice, error);
    for (size_t i = 0; i < choice.files.count && status == STATUS_OK; i++)
        status = read_file(far, choice.files.list[i].path, false, error);
    json_free(index);
    hub_choice_free(&choice);
    return status;
}

static enum status read_folder(struct far *far, enum hub_use use, struct error *error)
{
    const char *name;
    bool has_config = use == HUB_FOR_ADAPTER, has_weights = use != HUB_FOR_SHOAL && !hub_is_for_others(use);
    for (size_t i = 0; (name = hub_known_file(i, use)) != NULL; i++) {
        const bool is_index = strstr(name, ".index.") != NULL, is_usual = strstr(name, "model.safetensors") == name;
        const bool is_weights = is_usual || strstr(name, "consolidated") == name;
        if ((is_weights && has_weights) || (is_usual && use == HUB_FOR_MISTRAL))
            continue;
        enum status status = read_file(far, name, is_index, error);
        if (status == STATUS_NOT_FOUND && use != HUB_FOR_ADAPTER)
            continue;
        if (status != STATUS_OK || (is_index && (status = read_shards(far, error)) != STATUS_OK))
            return status;
        has_config = has_config || strcmp(name, "config.json") == 0 || strcmp(name, "params.json") == 0;
        has_weights = has_weights || is_weights;
    }
    if (!has_weights)
        return error_set(error, STATUS_NOT_FOUND, "%s has no %s.safetensors, nor its index", far->url,
                         use == HUB_FOR_MISTRAL ? "consolidated" : "model");
    return has_config ? STATUS_OK : error_set(error, STATUS_NOT_FOUND, "%s has no config.json", far->url);
}

/* A graph that is too large to keep has its weights inside. */
static enum status read_graph(struct far *far, const char *name, struct error *error)
{
    const char *slash = strrchr(name, '/');
    struct buf names;
    buf_init(&names, ONNX_DATA_NAMES_BYTES_MAX);
    enum status status = read_file(far, name, true, error);
    if (status == STATUS_OK && far->bytes == far->kept.length)
        status = onnx_data_names(buf_bytes(&far->kept), &names, error);
    if (status == STATUS_OK)
        add_head(far, HUB_LISTING_GRAPH_HEAD_BYTES);
    if (status == STATUS_OK)
        status = read_folder(far, HUB_FOR_ONNX, error);
    for (size_t at = 0; status == STATUS_OK && at < names.length; at += strlen((const char *)names.data + at) + 1) {
        char path[HUB_PATH_MAX];
        (void)format_into(path, sizeof path, "%.*s%s", slash != NULL ? (int)(slash + 1 - name) : 0, name,
                          (const char *)names.data + at);
        status = read_file(far, path, false, error);
    }
    buf_free(&names);
    return status;
}

enum status hub_survey_address(const char *url, const char *file, enum hub_use use, const struct hub_settings *settings,
                               const struct hub_watch *watch, struct buf *out, struct error *error)
{
    const struct hub_http_config config = {.certificates = settings->certificates,
                                           .silence_s = settings->silence_s,
                                           .head_silence_s = settings->head_silence_s,
                                           .context = watch->context,
                                           .cancelled = watch->cancelled};
    struct far far = {.url = url,
                      .token = hub_http_same_host(url, settings->endpoint) ? settings->token : NULL,
                      .watch = watch,
                      .out = out};
    buf_init(&far.kept, KEPT_BYTES_MAX);
    enum status status = hub_http_new(&config, &far.http, error);
    if (status == STATUS_OK)
        status = file == NULL          ? read_folder(&far, use, error)
                 : onnx_is_graph(file) ? read_graph(&far, file, error)
                                       : read_gguf(&far, file, error);
    if (status == STATUS_OK && out->overflow)
        status = error_set(error, STATUS_LIMIT, "the model has too many files for the cluster's file list");
    hub_http_free(far.http);
    buf_free(&far.kept);
    return status;
}
