/* found: see found.h. */
#include "hub/found.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "hub/cache.h"
#include "hub/graphs.h"
#include "model/folder.h"
#include "model/onnx.h"

enum { INDEX_BYTES_MAX = 64 << 20 };

char *hub_found_path(const char *folder, const char *commit, const struct hub_choice *choice)
{
    char *snapshot = hub_cache_snapshot(folder, commit);
    char *path = choice->opens[0] != '\0' ? file_join(snapshot, choice->opens) : mem_strdup(snapshot);
    mem_free(snapshot);
    return path;
}

enum status hub_found_shards(const char *snapshot, const struct hub_files *files, bool partial,
                             struct hub_choice *choice, struct error *error)
{
    char name[HUB_PATH_MAX];
    struct buf text;
    struct json *index = NULL;
    hub_choice_path(choice, choice->is_consolidated ? HUB_MISTRAL_INDEX : "model.safetensors.index.json", name);
    buf_init(&text, INDEX_BYTES_MAX);
    enum status status = model_folder_read(snapshot, name, INDEX_BYTES_MAX, &text, error);
    if (status == STATUS_OK)
        status = json_parse(buf_bytes(&text), &index, error);
    if (status == STATUS_OK)
        status = hub_choose_shards(index, files, partial, choice, error);
    json_free(index);
    buf_free(&text);
    return status;
}

/* Another program may have wanted the rest only. */
static bool has_tokenizer(const struct hub_choice *choice)
{
    static const char *const names[] = {"tokenizer.json", "tokenizer.model", "vocab.json", "vocab.txt",
                                        "tiktoken.model"};
    char path[HUB_PATH_MAX];
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        hub_choice_path(choice, names[i], path);
        if (hub_files_find(&choice->files, path) != NULL)
            return true;
    }
    return strstr(choice->opens, ".gguf") != NULL || onnx_is_graph(choice->opens);
}

static enum status find(const struct hub_name *name, struct hub_found *out)
{
    struct hub_files files = {0};
    if (!hub_cache_commit(out->folder, name->revision, out->commit))
        return STATUS_NOT_FOUND;
    char *snapshot = hub_cache_snapshot(out->folder, out->commit);
    hub_cache_list(snapshot, &files);
    enum status status = hub_choose(&files, name, &out->choice, NULL);
    if (status == STATUS_OK && onnx_is_graph(out->choice.opens))
        status = hub_graphs_add_data(snapshot, &files, &out->choice, NULL);
    if (status == STATUS_OK && out->choice.sharded)
        status = hub_found_shards(snapshot, &files, false, &out->choice, NULL);
    mem_free(snapshot);
    hub_files_free(&files);
    return status == STATUS_OK && (name->use == HUB_FOR_ADAPTER || has_tokenizer(&out->choice)) ? STATUS_OK
                                                                                                : STATUS_NOT_FOUND;
}

enum status hub_find(const struct hub_settings *settings, const struct hub_name *name, struct hub_found *out)
{
    *out = (struct hub_found){.folder = hub_cache_repo(settings->cache, name->repo)};
    const enum status status = find(name, out);
    if (status == STATUS_OK)
        out->path = hub_found_path(out->folder, out->commit, &out->choice);
    else
        hub_found_free(out);
    return status;
}

void hub_found_free(struct hub_found *found)
{
    hub_choice_free(&found->choice);
    mem_free(found->folder);
    mem_free(found->path);
    *found = (struct hub_found){0};
}
