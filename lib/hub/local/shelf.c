/* shelf: see shelf.h. */
#include "hub/local/shelf.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>

#include "base/arena.h"
#include "base/array.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "hub/cache.h"
#include "hub/choose.h"
#include "hub/found.h"
#include "model/gguf.h"
#include "model/onnx.h"

enum { CONFIG_BYTES_MAX = 16 << 20, GGUF_ARENA_MAX = 256 << 20 };

/* ── what a model's own files say ────────────────────────────────────────────────────────────────────────────── */

static void take_word(struct bytes text, char *out, size_t size)
{
    for (size_t i = 0; i < text.length; i++) {
        if (text.data[i] <= ' ' || text.data[i] >= 0x7F)
            return; /* no name of a family or type */
    }
    snprintf(out, size, "%.*s", (int)MIN_OF(text.length, size - 1), (const char *)text.data);
}

static void describe_config(const char *path, struct hub_item *item)
{
    struct buf text;
    struct json *config = NULL;
    buf_init(&text, CONFIG_BYTES_MAX);
    if (file_read(path, CONFIG_BYTES_MAX, &text, NULL) == STATUS_OK &&
        json_parse(buf_bytes(&text), &config, NULL) == STATUS_OK) {
        const struct json *part = json_get(config, "text_config"), *type = json_get(config, "torch_dtype");
        type = type != NULL ? type : json_get(config, "dtype");
        type = type != NULL ? type : json_get(part, "torch_dtype");
        type = type != NULL ? type : json_get(part, "dtype");
        take_word(json_string(json_get(config, "model_type")), item->family, sizeof item->family);
        take_word(json_string(type), item->type, sizeof item->type);
    }
    json_free(config);
    buf_free(&text);
}

static void describe_gguf(const char *path, struct hub_item *item)
{
    struct file_map map;
    struct arena arena;
    struct gguf gguf = {0};
    hub_gguf_type(path, item->type);
    if (file_map(path, &map, NULL) != STATUS_OK)
        return;
    arena_init(&arena, GGUF_ARENA_MAX);
    if (gguf_read(bytes_of(map.data, map.length), &arena, &gguf, NULL) == STATUS_OK)
        take_word(gguf_string(gguf_get(&gguf, "general.architecture")), item->family, sizeof item->family);
    gguf_free(&gguf);
    arena_free(&arena);
    file_unmap(&map);
}

/* By the file that every program reads first. Looking at it is not a use of the model: its time stays. */
static void describe(const char *path, struct hub_item *item)
{
    struct stat info;
    const bool known = stat(path, &info) == 0;
    item->used_s = known ? (int64_t)info.st_atim.tv_sec : 0;
    (strcasecmp(path + strlen(path) - 5, ".gguf") == 0 ? describe_gguf : describe_config)(path, item);
    const struct timespec times[2] = {info.st_atim, {.tv_nsec = UTIME_OMIT}};
    if (known)
        (void)utimensat(AT_FDCWD, path, times, 0);
}

/* ── the list ────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Takes name and path. */
static struct hub_item *add(struct hub_shelf *shelf, char *name, char *path)
{
    ARRAY_RESERVE(shelf->list, shelf->room, shelf->count + 1);
    struct hub_item *item = &shelf->list[shelf->count++];
    *item = (struct hub_item){.name = name, .path = path};
    return item;
}

/* The size of the files together. */
static void measure(struct hub_item *item, const char *folder, const struct hub_files *files)
{
    for (size_t i = 0; i < files->count; i++) {
        struct stat info;
        char *path = file_join(folder, files->list[i].path);
        item->bytes += stat(path, &info) == 0 ? (uint64_t)info.st_size : 0;
        mem_free(path);
    }
}

/* Whether the name leads to the path. */
static bool leads_to(const struct hub_settings *settings, const char *text, const char *path)
{
    struct hub_name name;
    struct hub_found found;
    if (hub_name_parse(text, &name, NULL) != STATUS_OK)
        return false;
    name.use = HUB_FOR_OTHERS;
    if (hub_find(settings, &name, &found) != STATUS_OK)
        return false;
    const bool same = strcmp(found.path, path) == 0;
    hub_found_free(&found);
    return same;
}

/* The name that shoal's own list has for the file; NULL: none. */
static const char *listed_name(const struct hub_settings *settings, const struct hub_found *found)
{
    const char *listed, *file;
    for (size_t i = 0; (listed = hub_name_listed(i, &file)) != NULL; i++) {
        if (strcmp(file, found->choice.opens) == 0 && leads_to(settings, listed, found->path))
            return listed;
    }
    return NULL;
}

/* A name of the list, or owner/name with as little behind it as leads to the path: a revision, a type, or else its whole
 * address. */
static char *name_of(const struct hub_settings *settings, const struct hub_name *asked, const struct hub_found *found)
{
    const char *const listed = listed_name(settings, found);
    if (listed != NULL)
        return mem_strdup(listed);
    const char *const opens = found->choice.opens, *const revision = asked->revision;
    const bool is_main = strcmp(revision, "main") == 0;
    char type[HUB_TAG_MAX] = "";
    struct buf name;
    buf_init(&name, HUB_ADDRESS_MAX);
    if (hub_gguf_is_model(opens))
        hub_gguf_type(opens, type);
    buf_printf(&name, "%s%s%s%s%s", asked->repo, is_main ? "" : "@", is_main ? "" : revision,
               type[0] != '\0' ? ":" : "", type);
    if (!leads_to(settings, buf_text(&name), found->path)) {
        buf_clear(&name);
        buf_printf(&name, "https://huggingface.co/%s/blob/%s/%s", asked->repo, revision, opens);
    }
    char *text = mem_strdup(buf_text(&name));
    buf_free(&name);
    return text;
}

static void add_found(const struct hub_settings *settings, const struct hub_name *asked, struct hub_shelf *shelf)
{
    struct hub_found found;
    if (hub_find(settings, asked, &found) != STATUS_OK)
        return;
    const bool is_graph = onnx_is_graph(found.choice.opens),
               is_file = is_graph || hub_gguf_is_model(found.choice.opens);
    if (is_file == (asked->path[0] != '\0')) { /* each file is asked for by its path */
        char *snapshot = hub_cache_snapshot(found.folder, found.commit);
        char *folder = mem_strndup(found.path, is_graph ? (size_t)(onnx_graph_name(found.path, NULL, NULL) - found.path)
                                                        : strlen(found.path));
        char *said = is_file && !is_graph ? mem_strdup(found.path) : file_join(folder, "config.json");
        struct hub_item *item = add(shelf, name_of(settings, asked, &found), mem_strdup(found.path));
        measure(item, snapshot, &found.choice.files);
        describe(said, item);
        if (is_graph)
            snprintf(item->type, sizeof item->type, "ONNX");
        mem_free(said);
        mem_free(folder);
        mem_free(snapshot);
    }
    hub_found_free(&found);
}

/* All models of one revision: the folder, each GGUF and each ONNX graph. */
static void add_revision(const struct hub_settings *settings, const char *repo, const char *revision,
                         const char *snapshot, struct hub_shelf *shelf)
{
    struct hub_name name = {.use = HUB_FOR_OTHERS}; /* also what only another server runs */
    struct hub_files files = {0};
    snprintf(name.repo, sizeof name.repo, "%s", repo);
    snprintf(name.revision, sizeof name.revision, "%s", revision);
    hub_cache_list(snapshot, &files);
    add_found(settings, &name, shelf);
    for (size_t i = 0; i < files.count; i++) {
        if (hub_gguf_is_model(files.list[i].path) || onnx_is_graph(files.list[i].path)) {
            snprintf(name.path, sizeof name.path, "%s", files.list[i].path);
            add_found(settings, &name, shelf);
        }
    }
    hub_files_free(&files);
}

/* What a commit is called here: main, another branch or tag, or its digits. */
static void revision_of(const char *folder, const char *commit, char out[HUB_REVISION_MAX])
{
    char *refs = file_join(folder, "refs"), known[41];
    struct hub_files names = {0};
    snprintf(out, HUB_REVISION_MAX, "%s", commit);
    hub_cache_list(refs, &names);
    for (size_t i = 0; i < names.count && strcmp(out, "main") != 0; i++) {
        if (strlen(names.list[i].path) < HUB_REVISION_MAX && hub_cache_commit(folder, names.list[i].path, known) &&
            strcmp(known, commit) == 0)
            snprintf(out, HUB_REVISION_MAX, "%.*s", HUB_REVISION_MAX - 1, names.list[i].path);
    }
    hub_files_free(&names);
    mem_free(refs);
}

static void add_repo(const struct hub_settings *settings, const char *repo, struct hub_shelf *shelf)
{
    char *folder = hub_cache_repo(settings->cache, repo), *snapshots = file_join(folder, "snapshots");
    struct file_names names = file_list(snapshots);
    for (size_t i = 0; i < names.count; i++) {
        char revision[HUB_REVISION_MAX];
        if (!hub_is_commit(names.items[i]))
            continue;
        char *snapshot = file_join(snapshots, names.items[i]);
        revision_of(folder, names.items[i], revision);
        add_revision(settings, repo, revision, snapshot, shelf);
        mem_free(snapshot);
    }
    file_names_free(&names);
    mem_free(snapshots);
    mem_free(folder);
}

/* The demo model by its name, others by the addresses that they came from. */
static void add_own(const struct hub_settings *settings, struct hub_shelf *shelf)
{
    struct hub_files files = {0};
    hub_cache_list(settings->models, &files);
    for (size_t i = 0; i < files.count; i++) {
        const char *path = files.list[i].path, *listed, *file;
        char part[HUB_PATH_MAX];
        struct hub_files parts = {0};
        struct buf name;
        if (!hub_gguf_is_model(path))
            continue;
        buf_init(&name, HUB_ADDRESS_MAX);
        buf_printf(&name, "https://%s", path);
        for (size_t l = 0; (listed = hub_name_listed(l, &file)) != NULL; l++) {
            if (strcmp(file, path) == 0) {
                buf_clear(&name);
                buf_append_text(&name, listed);
            }
        }
        (void)hub_files_add(&parts, path, 0, "");
        for (unsigned p = 2; hub_gguf_part(path, p, part); p++)
            (void)hub_files_add(&parts, part, 0, "");
        struct hub_item *item = add(shelf, mem_strdup(buf_text(&name)), file_join(settings->models, path));
        measure(item, settings->models, &parts);
        describe(item->path, item);
        hub_files_free(&parts);
        buf_free(&name);
    }
    hub_files_free(&files);
}

static int by_use(const void *a, const void *b)
{
    const struct hub_item *first = a, *second = b;
    return first->used_s != second->used_s ? (first->used_s < second->used_s) - (first->used_s > second->used_s)
                                           : strcmp(first->name, second->name);
}

void hub_shelf_read(const struct hub_settings *settings, struct hub_shelf *out)
{
    static const char prefix[] = "models--";
    struct file_names names = file_list(settings->cache);
    *out = (struct hub_shelf){0};
    for (size_t i = 0; i < names.count; i++) {
        char repo[HUB_REPO_MAX];
        if (strncmp(names.items[i], prefix, sizeof prefix - 1) != 0 || strlen(names.items[i]) >= sizeof repo)
            continue;
        snprintf(repo, sizeof repo, "%.*s", HUB_REPO_MAX - 1, names.items[i] + sizeof prefix - 1);
        char *between = strstr(repo, "--");
        if (between == NULL)
            continue;
        *between = '/';
        memmove(between + 1, between + 2, strlen(between + 2) + 1);
        add_repo(settings, repo, out);
    }
    file_names_free(&names);
    add_own(settings, out);
    if (out->count > 0)
        qsort(out->list, out->count, sizeof *out->list, by_use);
}

void hub_shelf_free(struct hub_shelf *shelf)
{
    for (size_t i = 0; i < shelf->count; i++) {
        mem_free(shelf->list[i].name);
        mem_free(shelf->list[i].path);
    }
    mem_free(shelf->list);
    *shelf = (struct hub_shelf){0};
}
