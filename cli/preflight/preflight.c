/* cli/preflight/preflight: `shoal preflight`: is this machine fit to be a node. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/os/host_memory.h"
#include "base/os/terminal.h"
#include "cli/client/home.h"
#include "cli/common/command.h"
#include "cli/common/table.h"
#include "cli/preflight/preflight.h"
#include "cli/preflight/preflight_fabric.h"
#include "cli/preflight/preflight_peer.h"

struct preflight_options {
    const char *state, *cache, *serve, *peer, *fabric_devices;
    bool gpus, fabric;
    int output;
    int who; /* any, node */
};

enum { CACHE_MAX = 1 << 20, DISTURBED_COUNTS_S = 60 };

static void write_begin(const char *boot_id, const struct preflight_row *rows, size_t count, struct json_writer *json)
{
    json_begin_object(json, NULL);
    json_add_text(json, "boot_id", boot_id);
    json_add_text(json, "version", SHOAL_VERSION);
    json_add_text(json, "result", preflight_level_name(preflight_worst(rows, count)));
}

struct figure {
    const char *name;
    double value;
};

static void write_figures(const struct figure *figures, size_t count, struct json_writer *json)
{
    for (size_t i = 0; i < count; i++)
        json_add_number(json, figures[i].name, figures[i].value);
}

static void write_rows(const struct preflight_row *rows, size_t count, struct json_writer *json)
{
    json_break(json, "\n ");
    json_begin_array(json, "rows");
    for (size_t i = 0; i < count; i++) {
        json_break(json, "\n  ");
        json_begin_object(json, NULL);
        json_add_text(json, "result", preflight_level_name(rows[i].level));
        json_add_text(json, "check", rows[i].check);
        json_add_text(json, "found", rows[i].found);
        json_add_text(json, "advice", rows[i].advice);
        json_end(json);
    }
    json_end(json);
    json_end(json);
    buf_append_u8(json->out, '\n');
}

static void write_json(const struct preflight_facts *facts, const struct preflight_row *rows, size_t count,
                       struct buf *out)
{
    const struct figure figures[] = {{"read_bytes_per_s", facts->read_bytes_per_s},
                                     {"dot_ops_per_s", facts->dot_ops_per_s},
                                     {"fsync_median_s", facts->fsync_median_s},
                                     {"fsync_worst_s", facts->fsync_worst_s},
                                     {"memory_bytes", (double)facts->memory_bytes}};
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    write_begin(facts->boot_id, rows, count, &json);
    write_figures(figures, COUNT_OF(figures), &json);
    json_add_bool(&json, "disturbed", preflight_is_disturbed(facts));
    write_rows(rows, count, &json);
}

static const char *member(const struct json *object, const char *key)
{
    const char *text = json_text(json_get(object, key));
    return text != NULL ? text : "";
}

static enum preflight_level print_result(struct bytes text, int output)
{
    struct json *root = NULL;
    struct error error;
    CHECK(json_parse(text, &root, &error) == STATUS_OK); /* our own */
    const struct json *rows = json_get(root, "rows");
    if (output == 1) {
        fwrite(text.data, 1, text.length, stdout);
    } else {
        struct table *table = table_headed("RESULT|CHECK|FOUND|WHAT TO DO");
        for (size_t i = 0; i < json_count(rows); i++) {
            const struct json *row = json_at(rows, i);
            TABLE_ROW(table, member(row, "result"), member(row, "check"), member(row, "found"), member(row, "advice"));
        }
        const struct table_look look = {.width = terminal_columns(stdout, 0), .folds = true};
        table_print_as(table, &look, stdout);
        table_free(table);
    }
    enum preflight_level worst = json_is_string(json_get(root, "result"), "fail") ? PREFLIGHT_FAIL : PREFLIGHT_OK;
    json_free(root);
    return worst;
}

/* True for a result of a machine that was busy, once the agents that started together have had it. */
static bool is_outdated(const char *path, const struct json *root)
{
    struct stat info;
    return json_bool(json_get(root, "disturbed"), false) && stat(path, &info) == 0 &&
           time(NULL) - info.st_mtime > DISTURBED_COUNTS_S;
}

/* The file holds this very version's result of this very boot, under the same memory limit, and nothing failed: a
 * failure may be mended by now. */
static bool cached(const char *path, struct buf *text)
{
    struct error error;
    struct host_memory memory;
    struct json *root = NULL;
    struct buf boot;
    buf_init(&boot, 64);
    host_memory_read("", &memory);
    bool fresh = path != NULL && file_exists(path) && file_read(path, CACHE_MAX, text, &error) == STATUS_OK &&
                 file_read("/proc/sys/kernel/random/boot_id", 64, &boot, &error) == STATUS_OK &&
                 json_parse(buf_bytes(text), &root, &error) == STATUS_OK &&
                 json_is_string(json_get(root, "version"), SHOAL_VERSION) && json_count(json_get(root, "rows")) > 0 &&
                 (uint64_t)json_integer(json_get(root, "memory_bytes"), 0) == memory.total;
    const char *known = member(root, "boot_id");
    fresh = fresh && !json_is_string(json_get(root, "result"), "fail") && !is_outdated(path, root) &&
            boot.length > strlen(known) && memcmp(boot.data, known, strlen(known)) == 0 && known[0] != '\0';
    json_free(root);
    buf_free(&boot);
    if (!fresh)
        text->length = 0;
    return fresh;
}

/* Two that measure at once disturb each other: the second waits, and finds the first one's result. −1: without. */
static int lock_cache(const char *cache)
{
    if (cache == NULL)
        return -1;
    struct error error;
    char *folder = mem_strdup(cache);
    char *slash = strrchr(folder, '/');
    bool is_there = slash == NULL || slash == folder;
    if (!is_there) {
        *slash = '\0';
        is_there = file_make_dirs(folder, 0700, &error) == STATUS_OK;
    }
    mem_free(folder);
    if (!is_there)
        return -1; /* writing the result will say why */
    struct buf path;
    buf_init(&path, 4096);
    buf_printf(&path, "%s.lock", cache);
    int fd = open(buf_text(&path), O_CREAT | O_RDWR | O_CLOEXEC, 0600);
    buf_free(&path);
    while (fd >= 0 && flock(fd, LOCK_EX) != 0 && errno == EINTR) {
    }
    return fd;
}

static void examine(const struct preflight_options *options, struct buf *text)
{
    struct preflight_facts facts = {.only_node = options->who == 1};
    struct preflight_row rows[PREFLIGHT_ROWS_MAX];
    char *state = home_folder(options->state);
    preflight_facts(state, &facts);
    mem_free(state);
    preflight_speed(&facts);
    preflight_programs(&facts);
    size_t count = preflight_judge(&facts, rows);
    write_json(&facts, rows, count, text);
    struct error error; /* the result counts, whether it can be kept or not */
    if (options->cache != NULL && file_write_atomic(options->cache, buf_bytes(text), 0600, &error) != STATUS_OK)
        fprintf(stderr, "shoal preflight: the result was not saved: %s\n", error.text);
}

/* --fabric, --serve and --peer. A machine that lacks something for the fabric says what, and measures nothing. */
static int examine_links(const struct preflight_options *options)
{
    struct preflight_row rows[PREFLIGHT_FABRIC_ROWS_MAX + 2 * PREFLIGHT_LINK_ROWS];
    struct preflight_fabric facts;
    struct preflight_link found = {0};
    struct preflight_fabric_link fabric = {0};
    struct error error = {0};
    size_t count = 0;
    if (options->fabric) {
        preflight_fabric_facts(options->fabric_devices, &facts);
        count = preflight_fabric_judge(&facts, rows);
    }
    const char *devices = options->fabric ? facts.devices : NULL;
    const bool is_fit = preflight_worst(rows, count) != PREFLIGHT_FAIL;
    if (is_fit && options->serve != NULL)
        return preflight_serve(options->serve, devices, &error) == STATUS_OK
                   ? EXIT_OK
                   : command_fail("preflight", error.status, &error);
    if (is_fit && options->peer != NULL) {
        if (preflight_ask(options->peer, devices, &found, &fabric, &error) != STATUS_OK)
            return command_fail("preflight", error.status, &error);
        count += preflight_judge_link(&found, rows + count);
        count += options->fabric ? preflight_judge_fabric_link(&fabric, rows + count) : 0;
    }
    const struct figure figures[] = {{"half_trip_s", found.half_trip_s},
                                     {"bytes_per_s", found.bytes_per_s},
                                     {"fabric_half_trip_s", fabric.found.half_trip_s},
                                     {"fabric_bytes_per_s", fabric.found.bytes_per_s}};
    struct buf text;
    buf_init(&text, CACHE_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    write_begin("", rows, count, &json);
    write_figures(figures, fabric.path.transport[0] != '\0' ? 4 : found.bytes_per_s > 0 ? 2 : 0, &json);
    write_rows(rows, count, &json);
    const enum preflight_level level = print_result(buf_bytes(&text), options->output);
    buf_free(&text);
    return level == PREFLIGHT_FAIL ? EXIT_FAILED : EXIT_OK;
}

int command_preflight(int argc, char **argv)
{
    static const struct opts_entry entries[] = {
        {"state", 0, OPTS_TEXT, offsetof(struct preflight_options, state), NULL, 0, 0, NULL, "FOLDER",
         "Folder whose disk to benchmark (default ~/.local/state/shoal)"},
        {"cache", 0, OPTS_TEXT, offsetof(struct preflight_options, cache), NULL, 0, 0, NULL, "FILE",
         "Cache the result in this file, and reuse it until the machine reboots"},
        {"for", 0, OPTS_CHOICE, offsetof(struct preflight_options, who), "any", 0, 0, "any|node", "ROLE",
         "Intended use: any role, or a worker node without a coordinator"},
        {"serve", 0, OPTS_TEXT, offsetof(struct preflight_options, serve), NULL, 0, 0, NULL, "ADDRESS",
         "Instead, listen on this local address for a link test from another machine"},
        {"peer", 0, OPTS_TEXT, offsetof(struct preflight_options, peer), NULL, 0, 0, NULL, "ADDRESS:PORT/CODE",
         "Instead, test the link to a machine running --serve, using the address it printed"},
        {"fabric", 0, OPTS_FLAG, offsetof(struct preflight_options, fabric), NULL, 0, 0, NULL, NULL,
         "Instead, check what --fabric ucx needs; with --serve and --peer, test the link over RDMA as well as TCP"},
        {"fabric-devices", 0, OPTS_TEXT, offsetof(struct preflight_options, fabric_devices), NULL, 0, 0, NULL, "NAMES",
         "Comma-separated RDMA ports for --fabric (default: all that are active)"},
        {"gpus", 0, OPTS_FLAG, offsetof(struct preflight_options, gpus), NULL, 0, 0, NULL, NULL,
         "Instead, test communication between this machine's GPUs (NCCL)"},
        {"output", 'o', OPTS_CHOICE, offsetof(struct preflight_options, output), "table", 0, 0, "table|json", "FORMAT",
         "Output format"},
    };
    static const struct opts opts = {.usage = "shoal preflight [options]",
                                     .summary =
                                         "Checks whether this machine is suitable as a node. Takes a few seconds.",
                                     .details = "Exit codes: 0 ok or warnings, 1 a check failed, 2 usage.",
                                     .examples = "  shoal preflight\n"
                                                 "  shoal preflight --serve 10.0.0.4\n"
                                                 "  shoal preflight --fabric",
                                     .entries = entries,
                                     .entries_count = COUNT_OF(entries)};
    struct preflight_options options = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    if (options.gpus)
        return preflight_gpus(stdout) ? EXIT_OK : EXIT_FAILED;
    options.fabric = options.fabric || options.fabric_devices != NULL;
    if (options.fabric || options.serve != NULL || options.peer != NULL)
        return examine_links(&options);
    struct buf text;
    buf_init(&text, CACHE_MAX);
    int lock = lock_cache(options.cache);
    if (!cached(options.cache, &text))
        examine(&options, &text);
    if (lock >= 0)
        close(lock);
    exit_code = print_result(buf_bytes(&text), options.output) == PREFLIGHT_FAIL ? EXIT_FAILED : EXIT_OK;
    buf_free(&text);
    return exit_code;
}
