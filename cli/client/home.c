/* cli/client/home.c: see home.h. */
#include "cli/client/home.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/input/server_url.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "base/os/quote.h"
#include "cli/common/context.h"
#include "cli/common/json_output.h"
#include "net/proc.h"

enum { HOME_FILE_MAX = 128 << 10 };

char *home_folder(const char *given)
{
    char here[4096], *dir = given != NULL ? mem_strdup(given) : context_folder(NULL);
    char *whole = dir[0] == '/' || getcwd(here, sizeof(here)) == NULL ? mem_strdup(dir) : file_join(here, dir);
    mem_free(dir);
    return whole;
}

char *home_command(const char *dir, const char *words)
{
    struct buf line;
    buf_init(&line, HOME_FILE_MAX);
    buf_printf(&line, "shoal %s", words);
    char *usual = home_folder(NULL);
    if (strcmp(usual, dir) != 0) {
        char *name = context_name_of(dir);
        buf_append_text(&line, name != NULL ? " --cluster " : " --dir ");
        quote_word(&line, name != NULL ? name : dir);
        mem_free(name);
    }
    mem_free(usual);
    char *text = mem_strdup(buf_text(&line));
    buf_free(&line);
    return text;
}

static bool has_file(const char *dir, const char *name)
{
    char *path = home_path(dir, name, NULL);
    const bool found = file_exists(path);
    mem_free(path);
    return found;
}

bool home_is_joined(const char *dir)
{
    return !has_file(dir, "up.json") && has_file(dir, "keys/members.json");
}

enum status home_check_exists(const char *dir, struct error *error)
{
    if (has_file(dir, "up.json") || has_file(dir, "keys/members.json")) {
        return STATUS_OK;
    }
    char *up = home_command(dir, "up");
    char *name = context_name_of(dir);
    struct file_names contexts = context_list();
    enum status status =
        error_set(error, STATUS_NOT_FOUND, "no cluster in %s: `%s` creates one%s", dir, up,
                  name != NULL && contexts.count > 1 ? ", and `shoal context ls` lists the others" : "");
    file_names_free(&contexts);
    mem_free(name);
    mem_free(up);
    return status;
}

/* Pids tell nothing where programs have hosts of their own, or where the folder only has an operator's keys. */
enum status home_check_runs(const char *dir, struct error *error)
{
    enum status status = home_check_exists(dir, error);
    bool runs =
        status != STATUS_OK || !has_file(dir, "up.json") || has_file(dir, "hosts.json") || home_supervisor(dir) != 0;
    for (int i = 1; i <= HOME_COORDINATORS_MAX && !runs; i++) {
        char name[16];
        snprintf(name, sizeof(name), "c%d", i);
        runs = home_child(dir, name) != 0;
    }
    if (!runs) {
        char *up = home_command(dir, "up");
        status = error_set(error, STATUS_UNREACHABLE, "the cluster in %s is stopped: `%s` starts it", dir, up);
        mem_free(up);
    }
    return status;
}

char *home_cache(const char *name)
{
    const char *cache = getenv("XDG_CACHE_HOME"), *home = getenv("HOME");
    char *base =
        cache != NULL && cache[0] == '/' ? mem_strdup(cache) : file_join(home != NULL ? home : "/root", ".cache");
    char *folder = file_join(base, "shoal");
    char *path = file_join(folder, name);
    mem_free(base);
    mem_free(folder);
    return path;
}

char *home_path(const char *dir, const char *part, const char *name)
{
    char *path = file_join(dir, part);
    if (name == NULL) {
        return path;
    }
    char *whole = file_join(path, name);
    mem_free(path);
    return whole;
}

static enum status read_json(const char *dir, const char *name, struct json **out, struct error *error)
{
    char *path = home_path(dir, name, NULL);
    struct buf text;
    buf_init(&text, HOME_FILE_MAX);
    enum status status = file_exists(path) ? file_read(path, HOME_FILE_MAX, &text, error)
                                           : error_set(error, STATUS_NOT_FOUND, "there is no %s", path);
    if (status == STATUS_OK) {
        status = input_json(buf_bytes(&text), out, error);
        if (status != STATUS_OK) {
            error_prefix(error, "%s", path);
        }
    }
    buf_free(&text);
    mem_free(path);
    return status;
}

/* Closes the object, and frees it. */
static enum status write_json(const char *dir, const char *name, struct json_writer *json, struct error *error)
{
    char *path = home_path(dir, name, NULL);
    json_end(json);
    buf_append_u8(json->out, '\n');
    enum status status = file_write_atomic(path, buf_bytes(json->out), 0600, error);
    json_output_print(json, NULL);
    mem_free(path);
    return status;
}

static void take_text(char *to, size_t to_size, const struct json *value)
{
    const char *text = json_text(value);
    snprintf(to, to_size, "%s", text != NULL ? text : "");
}

static void take_list(struct home_list *to, const struct json *list)
{
    for (to->count = 0; to->count < json_count(list) && to->count < HOME_LIST_MAX; to->count++) {
        take_text(to->items[to->count], HOME_ITEM_BYTES, json_at(list, to->count));
    }
}

static void write_list(struct json_writer *json, const char *key, const struct home_list *list)
{
    json_begin_array(json, key);
    for (size_t i = 0; i < list->count; i++) {
        json_add_text(json, NULL, list->items[i]);
    }
    json_end(json);
}

enum status home_up_read(const char *dir, struct home_up *out, struct error *error)
{
    struct json *root = NULL;
    enum status status = read_json(dir, "up.json", &root, error);
    if (status != STATUS_OK) {
        return status;
    }
    struct home_up up = {.coordinators = json_integer(json_get(root, "coordinators"), 0),
                         .nodes = json_integer(json_get(root, "nodes"), 0),
                         .routers = json_integer(json_get(root, "routers"), 0),
                         .replicas = json_integer(json_get(root, "replicas"), 0),
                         .ranks = json_integer(json_get(root, "ranks"), 1),
                         .stages = json_integer(json_get(root, "stages"), 1),
                         .data_ranks = json_integer(json_get(root, "data_ranks"), 0),
                         .layout_nodes = json_integer(json_get(root, "layout_nodes"), 0),
                         .prefill_replicas = json_integer(json_get(root, "prefill_replicas"), 0),
                         .decode_replicas = json_integer(json_get(root, "decode_replicas"), 0),
                         .pool_tokens = json_integer(json_get(root, "pool_tokens"), 0),
                         .context_tokens = json_integer(json_get(root, "context_tokens"), 0),
                         .tier_mib = json_integer(json_get(root, "tier_mib"), 0),
                         .devices = json_integer(json_get(root, "devices"), 0),
                         .metrics_port = json_integer(json_get(root, "metrics_port"), 0),
                         .http_port = json_integer(json_get(root, "http_port"), 0),
                         .port_asked = json_integer(json_get(root, "port_asked"), 0)};
    take_text(up.model_path, sizeof(up.model_path), json_get(root, "model_path"));
    take_text(up.model_name, sizeof(up.model_name), json_get(root, "model_name"));
    take_text(up.kv_type, sizeof(up.kv_type), json_get(root, "kv_type"));
    take_text(up.engine, sizeof(up.engine), json_get(root, "engine"));
    take_list(&up.engine_paths, json_get(root, "engine_paths"));
    take_list(&up.engine_allows, json_get(root, "engine_allows"));
    take_list(&up.engine_dials, json_get(root, "engine_dials"));
    take_list(&up.engine_keys, json_get(root, "engine_keys"));
    take_list(&up.router_labels, json_get(root, "router_labels"));
    take_text(up.listen, sizeof(up.listen), json_get(root, "listen"));
    take_text(up.advertise, sizeof(up.advertise), json_get(root, "advertise"));
    take_text(up.metrics_host, sizeof(up.metrics_host), json_get(root, "metrics_host"));
    take_text(up.tls_cert, sizeof(up.tls_cert), json_get(root, "tls_cert"));
    take_text(up.tls_key, sizeof(up.tls_key), json_get(root, "tls_key"));
    take_text(up.device, sizeof(up.device), json_get(root, "device"));
    take_text(up.fabric_devices, sizeof(up.fabric_devices), json_get(root, "fabric_devices"));
    take_text(up.tool_format, sizeof(up.tool_format), json_get(root, "tool_format"));
    take_text(up.reasoning_format, sizeof(up.reasoning_format), json_get(root, "reasoning_format"));
    up.client_specials = json_bool(json_get(root, "client_specials"), false);
    /* Releases before the word served this way unasked, and an upgrade must not stop them. */
    up.plain_http = json_bool(json_get(root, "plain_http"), up.listen[0] != '\0' && up.tls_cert[0] == '\0');
    up.text_prompts = json_bool(json_get(root, "text_prompts"), false);
    up.is_logged = json_bool(json_get(root, "is_logged"), false);
    const struct json *ports = json_get(root, "coordinator_ports");
    bool sound = up.coordinators >= 1 && up.coordinators <= HOME_COORDINATORS_MAX && up.nodes >= 1 &&
                 up.nodes <= HOME_NODES_MAX && up.ranks >= 1 && up.stages >= 1 && up.routers >= 1 &&
                 up.routers <= HOME_ROUTERS_MAX && json_count(ports) == (size_t)up.coordinators;
    for (size_t i = 0; sound && i < json_count(ports); i++) {
        up.coordinator_ports[i] = json_integer(json_at(ports, i), 0);
    }
    json_free(root);
    if (!sound) {
        return error_set(error, STATUS_CORRUPT, "%s/up.json is damaged: remove %s and run shoal up again", dir, dir);
    }
    *out = up;
    return STATUS_OK;
}

enum status home_up_write(const char *dir, const struct home_up *up, struct error *error)
{
    struct json_writer *json = json_output_object();
    json_add_text(json, "model_path", up->model_path);
    json_add_text(json, "model_name", up->model_name);
    json_add_text(json, "kv_type", up->kv_type);
    json_add_text(json, "engine", up->engine);
    write_list(json, "engine_paths", &up->engine_paths);
    write_list(json, "engine_allows", &up->engine_allows);
    write_list(json, "engine_dials", &up->engine_dials);
    write_list(json, "engine_keys", &up->engine_keys);
    write_list(json, "router_labels", &up->router_labels);
    json_add_text(json, "tls_cert", up->tls_cert);
    json_add_text(json, "tls_key", up->tls_key);
    json_add_text(json, "device", up->device);
    json_add_text(json, "fabric_devices", up->fabric_devices);
    json_add_text(json, "tool_format", up->tool_format);
    json_add_text(json, "reasoning_format", up->reasoning_format);
    json_add_bool(json, "client_specials", up->client_specials);
    json_add_bool(json, "text_prompts", up->text_prompts);
    json_add_bool(json, "is_logged", up->is_logged);
    json_break(json, "\n ");
    json_add_integer(json, "coordinators", up->coordinators);
    json_add_integer(json, "nodes", up->nodes);
    json_add_integer(json, "routers", up->routers);
    json_add_integer(json, "replicas", up->replicas);
    json_break(json, "\n ");
    json_add_integer(json, "ranks", up->ranks);
    json_add_integer(json, "stages", up->stages);
    json_add_integer(json, "data_ranks", up->data_ranks);
    json_add_integer(json, "layout_nodes", up->layout_nodes);
    json_add_integer(json, "prefill_replicas", up->prefill_replicas);
    json_add_integer(json, "decode_replicas", up->decode_replicas);
    json_break(json, "\n ");
    json_add_integer(json, "pool_tokens", up->pool_tokens);
    json_add_integer(json, "context_tokens", up->context_tokens);
    json_add_integer(json, "tier_mib", up->tier_mib);
    json_add_integer(json, "devices", up->devices);
    json_break(json, "\n ");
    json_add_text(json, "listen", up->listen);
    json_add_bool(json, "plain_http", up->plain_http);
    json_add_text(json, "advertise", up->advertise);
    json_add_text(json, "metrics_host", up->metrics_host);
    json_add_integer(json, "metrics_port", up->metrics_port);
    json_add_integer(json, "http_port", up->http_port);
    json_add_integer(json, "port_asked", up->port_asked);
    json_begin_array(json, "coordinator_ports");
    for (int64_t i = 0; i < up->coordinators; i++) {
        json_add_integer(json, NULL, up->coordinator_ports[i]);
    }
    json_end(json);
    return write_json(dir, "up.json", json, error);
}

enum status home_client_read(const char *dir, struct home_client *out, struct error *error)
{
    struct json *root = NULL;
    enum status status = read_json(dir, "client.json", &root, error);
    if (status != STATUS_OK) {
        return status;
    }
    take_text(out->url, sizeof(out->url), json_get(root, "url"));
    take_text(out->api_key, sizeof(out->api_key), json_get(root, "api_key"));
    take_text(out->model, sizeof(out->model), json_get(root, "model"));
    out->is_temporary = json_bool(json_get(root, "is_temporary"), false);
    json_free(root);
    return STATUS_OK;
}

enum status home_client_write(const char *dir, const struct home_client *client, struct error *error)
{
    struct json_writer *json = json_output_object();
    json_add_text(json, "url", client->url);
    json_add_text(json, "api_key", client->api_key);
    json_add_text(json, "model", client->model);
    if (client->is_temporary) {
        json_add_bool(json, "is_temporary", true);
    }
    return write_json(dir, "client.json", json, error);
}

enum status home_defaults_read(const char *dir, struct home_defaults *out, struct error *error)
{
    struct json *root = NULL;
    const enum status status = has_file(dir, "context.json") ? read_json(dir, "context.json", &root, error) : STATUS_OK;
    take_text(out->url, sizeof(out->url), json_get(root, "url"));
    take_text(out->tenant, sizeof(out->tenant), json_get(root, "tenant"));
    take_text(out->model, sizeof(out->model), json_get(root, "model"));
    json_free(root);
    return status;
}

enum status home_defaults_write(const char *dir, const struct home_defaults *defaults, struct error *error)
{
    struct json_writer *json = json_output_object();
    json_add_text(json, "url", defaults->url);
    json_add_text(json, "tenant", defaults->tenant);
    json_add_text(json, "model", defaults->model);
    return write_json(dir, "context.json", json, error);
}

static int read_supervisor(const char *dir, uint64_t *start_ticks)
{
    struct json *root = NULL;
    struct error error;
    if (read_json(dir, "supervisor.json", &root, &error) != STATUS_OK) {
        return 0;
    }
    int64_t pid = json_integer(json_get(root, "pid"), 0);
    *start_ticks = (uint64_t)json_integer(json_get(root, "start_ticks"), 0);
    json_free(root);
    return pid > 0 && pid <= INT32_MAX && *start_ticks != 0 ? (int)pid : 0;
}

int home_supervisor(const char *dir)
{
    uint64_t start_ticks = 0;
    int pid = read_supervisor(dir, &start_ticks);
    return pid != 0 && proc_start_ticks(pid) == start_ticks ? pid : 0;
}

enum status home_supervisor_write(const char *dir, int pid, struct error *error)
{
    struct json_writer *json = json_output_object();
    json_add_integer(json, "pid", pid);
    json_add_count(json, "start_ticks", proc_start_ticks(pid));
    return write_json(dir, "supervisor.json", json, error);
}

int home_child(const char *dir, const char *name)
{
    struct json *root = NULL;
    struct error error;
    if (read_json(dir, "children.json", &root, &error) != STATUS_OK) {
        return 0;
    }
    int64_t pid = json_integer(json_get(json_get(root, name), "pid"), 0);
    uint64_t start_ticks = (uint64_t)json_integer(json_get(json_get(root, name), "start_ticks"), 0);
    json_free(root);
    bool runs = pid > 0 && pid <= INT32_MAX && start_ticks != 0 && proc_start_ticks((int)pid) == start_ticks;
    return runs ? (int)pid : 0;
}

bool home_is_same_server(const char *url, const char *other)
{
    struct server_url a, b;
    return url != NULL && server_url_parse(bytes_of_text(url), &a) == NULL &&
           server_url_parse(bytes_of_text(other), &b) == NULL && a.is_tls == b.is_tls &&
           strcmp(a.authority, b.authority) == 0;
}

bool home_client_is_at(const char *dir, const struct home_client *client, const char *url)
{
    /* Any program may take the port of a cluster that is stopped, and 8000 is vLLM's default too. */
    return home_is_same_server(client->url, url) && home_check_runs(dir, &(struct error){0}) == STATUS_OK;
}

const char *home_key_for(const char *dir, const char *url, struct home_client *client)
{
    const char *exported = getenv("OPENAI_API_KEY");
    if (exported != NULL && home_is_same_server(getenv("OPENAI_BASE_URL"), url)) {
        return exported;
    }
    const bool is_ours =
        home_client_read(dir, client, &(struct error){0}) == STATUS_OK && home_client_is_at(dir, client, url);
    return is_ours ? client->api_key : "";
}

void home_up_forget(const char *dir, const char *command, const char *model)
{
    struct home_up *up = mem_new(struct home_up);
    struct error error;
    if (home_up_read(dir, up, &error) == STATUS_OK && strcmp(up->model_name, model) == 0) {
        up->model_name[0] = up->model_path[0] = '\0';
        up->is_logged = true;
        if (home_up_write(dir, up, &error) != STATUS_OK) {
            fprintf(stderr, "shoal %s: %s\n", command, error.text);
        }
    }
    mem_free(up);
}
