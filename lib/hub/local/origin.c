/* origin: see origin.h. */
#include "hub/local/origin.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "hub/http.h"
#include "hub/name.h"
#include "model/onnx.h"

enum { URL_BYTES_MAX = 1024, COMMIT_LENGTH = 40 };

/* What follows `folder` in the path; NULL: it lies elsewhere. */
static const char *below(const char *folder, const char *path)
{
    const size_t length = strlen(folder);
    return strncmp(path, folder, length) == 0 && path[length] == '/' ? path + length + 1 : NULL;
}

static void append(struct buf *url, const char *text, size_t length)
{
    char *part = mem_strndup(text, length);
    hub_http_append_path(url, part, false);
    mem_free(part);
}

/* models--OWNER--NAME/snapshots/COMMIT[/FOLDER][/FILE.gguf] */
static bool from_hub(const char *endpoint, const char *rest, struct buf *url)
{
    const char *owner = strncmp(rest, "models--", 8) == 0 ? rest + 8 : NULL;
    const char *name = owner != NULL ? strstr(owner, "--") : NULL;
    const char *snapshots = name != NULL ? strstr(name, "/snapshots/") : NULL;
    const char *commit = snapshots != NULL ? snapshots + 11 : "";
    if (snapshots == NULL || strspn(commit, "0123456789abcdef") != COMMIT_LENGTH)
        return false;
    buf_printf(url, "%s/", endpoint);
    append(url, owner, (size_t)(name - owner));
    buf_append_u8(url, '/');
    append(url, name + 2, (size_t)(snapshots - name) - 2);
    buf_append_text(url, "/resolve/");
    append(url, commit, strlen(commit));
    return true;
}

/* A listed name's file, which lies there by itself; or HOST/PATH/FILE.gguf. */
static bool from_models(const char *endpoint, const char *rest, struct buf *url)
{
    const char *listed, *file;
    struct hub_name name;
    for (size_t i = 0; (listed = hub_name_listed(i, &file)) != NULL; i++) {
        if (strcmp(file, rest) == 0 && hub_name_parse(listed, &name, NULL) == STATUS_OK) {
            buf_printf(url, "%s/%s/resolve/%s/%s", endpoint, name.repo, name.revision, file);
            return true;
        }
    }
    const char *slash = strchr(rest, '/');
    if (slash != NULL) {
        buf_printf(url, "https://%.*s", (int)(slash - rest), rest);
        append(url, slash, strlen(slash));
    }
    return slash != NULL;
}

char *hub_origin_of(const struct hub_settings *settings, const char *path)
{
    struct buf url;
    const char *in_cache = below(settings->cache, path), *in_models = below(settings->models, path);
    buf_init(&url, URL_BYTES_MAX);
    const bool is_known = in_cache != NULL    ? from_hub(settings->endpoint, in_cache, &url)
                          : in_models != NULL ? from_models(settings->endpoint, in_models, &url)
                                              : false;
    char *text = is_known && !url.overflow ? mem_strdup(buf_text(&url)) : NULL;
    const size_t length = text != NULL ? strlen(text) : 0;
    if (length > 5 && strcmp(text + length - 5, ".gguf") == 0)
        *strrchr(text, '/') = '\0';
    for (const char *part = length > 0 && onnx_is_graph(path) ? onnx_graph_name(path, NULL, NULL) : NULL; part != NULL;
         part = strchr(part + 1, '/'))
        *strrchr(text, '/') = '\0';
    buf_free(&url);
    return text;
}
