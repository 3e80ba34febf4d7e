/* graphs: see graphs.h. */
#include "hub/graphs.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"
#include "model/onnx.h"

enum { LISTED_BYTES = 200 };

static const char *file_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash != NULL ? slash + 1 : path;
}

static bool is_called(const char *path, const char *prefix, const char *tag)
{
    char file[HUB_TAG_MAX + 16];
    (void)snprintf(file, sizeof file, "%s%s.onnx", prefix, tag);
    return strcasecmp(file_of(path), file) == 0;
}

/* Whether it is a graph that the name's path is, or leads to. */
static bool is_candidate(const char *path, const struct hub_name *name)
{
    const size_t length = strlen(name->path);
    return onnx_is_graph(path) &&
           (length == 0 || (strncmp(path, name->path, length) == 0 && (path[length] == '/' || path[length] == '\0')));
}

/* Of files with the same name, the one in onnx/ or at the top, which have the shortest paths. */
static bool is_better(const struct hub_file *file, const struct hub_file *best)
{
    return best == NULL || strlen(file->path) < strlen(best->path) ||
           (strlen(file->path) == strlen(best->path) && strcmp(file->path, best->path) < 0);
}

bool hub_graphs_exist(const struct hub_files *files)
{
    size_t i = 0;
    while (i < files->count && !onnx_is_graph(files->list[i].path))
        i++;
    return i < files->count;
}

bool hub_graphs_is_weights(const char *path)
{
    const char *known;
    for (size_t i = 0; (known = hub_known_file(i, HUB_FOR_ONNX)) != NULL; i++) {
        if (strcmp(file_of(path), file_of(known)) == 0)
            return false;
    }
    return true;
}

static enum status no_graph(const struct hub_files *files, const struct hub_name *name, struct error *error)
{
    struct buf listed;
    buf_init(&listed, LISTED_BYTES + HUB_PATH_MAX + 8);
    for (size_t i = 0; i < files->count && listed.length < LISTED_BYTES; i++) {
        if (onnx_is_graph(files->list[i].path))
            buf_printf(&listed, "%s%s", listed.length > 0 ? ", " : "", files->list[i].path);
    }
    const char *asked = name->tag[0] != '\0' ? name->tag : name->path[0] != '\0' ? name->path : "model.onnx";
    if (listed.length == 0)
        (void)error_set(error, STATUS_UNSUPPORTED,
                        "%s has no .onnx file: export one with `optimum-cli export onnx`, or use another --engine",
                        name->repo);
    else
        (void)error_set(error, STATUS_UNSUPPORTED,
                        "%s has no graph %.100s; choose one by its path, or as OWNER/NAME:FILE without .onnx: %s",
                        name->repo, asked, buf_text(&listed));
    buf_free(&listed);
    return STATUS_UNSUPPORTED;
}

enum status hub_graphs_find(const struct hub_files *files, const struct hub_name *name, const struct hub_file **out,
                            struct error *error)
{
    const char *tag = name->tag[0] != '\0' ? name->tag : "model";
    const struct hub_file *best = NULL, *last = NULL;
    size_t count = 0;
    for (size_t i = 0; i < files->count; i++) {
        const struct hub_file *file = &files->list[i];
        if (!is_candidate(file->path, name))
            continue;
        last = file;
        count++;
        if ((is_called(file->path, "", tag) || is_called(file->path, "model_", tag)) && is_better(file, best))
            best = file;
    }
    *out = best == NULL && count == 1 && name->tag[0] == '\0' ? last : best;
    return *out != NULL ? STATUS_OK : no_graph(files, name, error);
}

static bool has_file(const void *files, const char *path)
{
    return hub_files_find(files, path) != NULL;
}

const char *hub_graphs_name(const struct hub_files *files, const char *path)
{
    return onnx_graph_name(path, has_file, files);
}

enum status hub_graphs_add_data(const char *root, const struct hub_files *files, struct hub_choice *choice,
                                struct error *error)
{
    const int folder_length = (int)(file_of(choice->opens) - choice->opens);
    char *graph = file_join(root, choice->opens);
    struct buf names;
    buf_init(&names, ONNX_DATA_NAMES_BYTES_MAX);
    enum status status = onnx_data_names_at(graph, &names, error);
    for (size_t at = 0; status == STATUS_OK && at < names.length; at += strlen((const char *)names.data + at) + 1) {
        char path[HUB_PATH_MAX];
        (void)format_into(path, sizeof path, "%.*s%s", folder_length, choice->opens, (const char *)names.data + at);
        const struct hub_file *file = hub_files_find(files, path);
        if (file == NULL)
            status = error_set(error, STATUS_NOT_FOUND, "%.200s is missing: the graph keeps weights in it", path);
        else if (!has_file(&choice->files, path) && !hub_files_add(&choice->files, path, file->size, file->digest))
            status = error_set(error, STATUS_LIMIT, "the model has too many files");
    }
    buf_free(&names);
    mem_free(graph);
    return status;
}
