/* cli/up/up_shape: which cluster and which model `shoal up` is asked for. See up.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/gpu_vendor.h"
#include "cli/local/pull.h"
#include "cli/models/model_files.h"
#include "cli/up/up.h"
#include "fabric/fabric.h"
#include "proto/passed.h"
#include "proto/settings.h"
#include "sched/labels.h"
#include "worker/kinds/policy.h"

/* A single '' stands for none. */
static struct opts_list items_of(const struct opts_list *given)
{
    return given->count == 1 && given->items[0][0] == '\0' ? (struct opts_list){0} : *given;
}

static struct opts_list given_urls(const struct up *up)
{
    return items_of(&up->options->served.values[served_row("url")].list);
}

enum status up_take_model(struct up *up, struct error *error)
{
    struct home_up *asked = &up->asked;
    up->was_logged = asked->is_logged;
    if (up->options->model == NULL && (asked->model_path[0] != '\0' || asked->is_logged)) {
        return STATUS_OK;
    }
    const uint64_t begin_us = clock_mono_us();
    const struct proto_view_model record = up_record(asked);
    const bool is_hosted = settings_are_hosted(&record);
    if (is_hosted && up->options->model == NULL) {
        return error_set(error, STATUS_INVALID, "--engine %s needs --model, with the model's name at that API",
                         asked->engine);
    }
    char *path = is_hosted ? mem_strdup(up->options->model) : NULL;
    enum status status = is_hosted ? STATUS_OK : pull_served_model("up", up->options->model, up->use, &path, error);
    if (status != STATUS_OK) {
        return status;
    }
    up->deadline_us += clock_mono_us() - begin_us;            /* a download takes the time that it takes */
    asked->is_logged &= strcmp(path, asked->model_path) == 0; /* the same command starts it again after an upgrade */
    bool fits = strlen(path) < sizeof(asked->model_path);
    snprintf(up->former_model, sizeof(up->former_model), "%s", asked->model_name);
    snprintf(asked->model_path, sizeof(asked->model_path), "%s", path);
    mem_free(path);
    return fits ? STATUS_OK : error_set(error, STATUS_LIMIT, "the model's path is too long");
}

struct proto_view_model up_record(const struct home_up *asked)
{
    return (struct proto_view_model){.name = bytes_of_text(asked->model_name),
                                     .path = bytes_of_text(asked->model_path),
                                     .replicas = (uint64_t)asked->replicas,
                                     .ranks = (uint64_t)asked->ranks,
                                     .stages = (uint64_t)asked->stages,
                                     .data_ranks = (uint64_t)asked->data_ranks,
                                     .nodes = (uint64_t)asked->layout_nodes,
                                     .prefill_replicas = (uint64_t)asked->prefill_replicas,
                                     .decode_replicas = (uint64_t)asked->decode_replicas,
                                     .pool_tokens = (uint64_t)asked->pool_tokens,
                                     .context_tokens = (uint64_t)asked->context_tokens,
                                     .kv_type = bytes_of_text(asked->kv_type),
                                     .engine = bytes_of_text(asked->engine),
                                     .client_specials = asked->client_specials,
                                     .text_prompts = asked->text_prompts,
                                     .tool_format = bytes_of_text(asked->tool_format),
                                     .reasoning_format = bytes_of_text(asked->reasoning_format)};
}

void up_keep(struct home_up *asked, const struct proto_view_model *record)
{
    struct home_up kept = *asked; /* the record may point into *asked */
    bytes_to_text(kept.model_name, sizeof(kept.model_name), record->name);
    bytes_to_text(kept.model_path, sizeof(kept.model_path), record->path);
    bytes_to_text(kept.kv_type, sizeof(kept.kv_type), record->kv_type);
    bytes_to_text(kept.engine, sizeof(kept.engine), record->engine);
    bytes_to_text(kept.tool_format, sizeof(kept.tool_format), record->tool_format);
    bytes_to_text(kept.reasoning_format, sizeof(kept.reasoning_format), record->reasoning_format);
    kept.replicas = (int64_t)record->replicas;
    kept.ranks = (int64_t)MAX_OF(record->ranks, (uint64_t)1);
    kept.stages = (int64_t)MAX_OF(record->stages, (uint64_t)1);
    kept.data_ranks = (int64_t)record->data_ranks;
    kept.layout_nodes = (int64_t)record->nodes;
    kept.prefill_replicas = (int64_t)record->prefill_replicas;
    kept.decode_replicas = (int64_t)record->decode_replicas;
    kept.pool_tokens = (int64_t)record->pool_tokens;
    kept.context_tokens = (int64_t)record->context_tokens;
    kept.client_specials = record->client_specials;
    kept.text_prompts = record->text_prompts;
    *asked = kept;
}

/* What the options say of the model, on top of what up.json has. */
static enum status take_served(struct up *up, struct error *error)
{
    struct home_up *asked = &up->asked;
    struct proto_view_model record = up_record(asked);
    struct served_options first = up->options->served;
    struct served_lists lists;
    if (settings_are_hosted(&record) && asked->is_logged && first.values[served_row("engine")].text == NULL) {
        up->pass = passed_setting(&record);
        return STATUS_OK; /* up.json lacks its URLs; up_put_model judges the options with them */
    }
    first.values[served_row("roles")].text =
        NULL; /* they are of all replicas, whose number may follow from the layout */
    enum status status = served_apply(&first, &lists, &record, error);
    if (status == STATUS_OK && record.replicas == 0) { /* a stage each has a node of its own */
        record.replicas = MAX_OF((uint64_t)asked->nodes / settings_stages(&record), (uint64_t)1);
    }
    if (status == STATUS_OK) {
        const uint64_t replicas = record.replicas;
        record = up_record(asked); /* the first result points into `lists` */
        record.replicas = replicas;
        status = served_apply(&up->options->served, &lists, &record, error);
    }
    if (status == STATUS_OK) {
        up->use = model_files_use(&record);
        up->pass = passed_setting(&record);
        up_keep(asked, &record);
    }
    return status;
}

static bool is_other_list(const struct opts_list *given, const struct home_list *kept)
{
    const struct opts_list list = items_of(given);
    bool differs = list.count != kept->count;
    for (size_t i = 0; !differs && i < list.count; i++) {
        differs = strcmp(list.items[i], kept->items[i]) != 0;
    }
    return given->count > 0 && differs;
}

static enum status take_list(const char *option, const struct opts_list *given, struct home_list *kept,
                             struct error *error)
{
    const struct opts_list list = items_of(given);
    kept->count = given->count > 0 ? list.count : kept->count;
    for (size_t i = 0; i < list.count; i++) {
        if (i == HOME_LIST_MAX || strlen(list.items[i]) >= HOME_ITEM_BYTES) {
            return error_set(error, STATUS_INVALID, "%s takes at most %d values of at most %d bytes", option,
                             HOME_LIST_MAX, HOME_ITEM_BYTES - 1);
        }
        snprintf(kept->items[i], HOME_ITEM_BYTES, "%s", list.items[i]);
    }
    return STATUS_OK;
}

/* Finds a server of --url that the nodes may not dial. False: there is none. What is not a URL is refused elsewhere. */
static bool find_forbidden(const struct up *up, struct server_url *out)
{
    const struct opts_list urls = given_urls(up);
    const struct home_list *dials = &up->asked.engine_dials;
    for (size_t i = 0; i < urls.count; i++) {
        bool is_forbidden = server_url_parse(bytes_of_text(urls.items[i]), out) == NULL;
        for (size_t j = 0; is_forbidden && j < dials->count; j++) {
            is_forbidden = !server_url_matches(out, bytes_of_text(dials->items[j]));
        }
        if (is_forbidden) {
            return true;
        }
    }
    return false;
}

/* Whoever runs `shoal up` owns its nodes, so naming a server allows it. */
static enum status allow_urls(struct up *up, struct error *error)
{
    struct home_list *dials = &up->asked.engine_dials;
    struct server_url url;
    while (find_forbidden(up, &url)) {
        if (dials->count == HOME_LIST_MAX) {
            return error_set(error, STATUS_INVALID, "for more than %d servers, pass --engine-dial with their network",
                             HOME_LIST_MAX);
        }
        snprintf(dials->items[dials->count++], HOME_ITEM_BYTES, "%s", url.authority);
    }
    return STATUS_OK;
}

/* The agents' settings about other inference servers. */
static enum status take_policy(struct up *up, struct error *error)
{
    const struct up_options *options = up->options;
    const struct {
        const char *option;
        const struct opts_list *given;
        struct home_list *kept;
    } lists[] = {{"--engine-path", &options->engine_paths, &up->asked.engine_paths},
                 {"--engine-allow", &options->engine_allows, &up->asked.engine_allows},
                 {"--engine-dial", &options->engine_dials, &up->asked.engine_dials},
                 {"--engine-key-file", &options->engine_keys, &up->asked.engine_keys}};
    const struct opts_list paths = items_of(&options->engine_paths), allows = items_of(&options->engine_allows);
    const struct opts_list dials = items_of(&options->engine_dials), keys = items_of(&options->engine_keys);
    enum status status = policy_check_options(&paths, &allows, error);
    if (status == STATUS_OK) {
        status = policy_check_dials(&dials, &keys, error);
    }
    for (size_t i = 0; i < COUNT_OF(lists) && status == STATUS_OK; i++) {
        status = take_list(lists[i].option, lists[i].given, lists[i].kept, error);
    }
    return status == STATUS_OK ? allow_urls(up, error) : status;
}

static enum status take_router_labels(struct up *up, struct error *error)
{
    const struct opts_list given = items_of(&up->options->router_labels);
    const enum status status =
        take_list("--router-label", &up->options->router_labels, &up->asked.router_labels, error);
    struct labels keys = {0};
    for (size_t i = 0; status == STATUS_OK && i < given.count; i++) {
        const char *item = given.items[i], *colon = strchr(item, ':');
        const struct bytes label = bytes_of_text(colon != NULL ? colon + 1 : item);
        const char *fault = labels_fault(label);
        if (fault == NULL && !labels_set(&keys, label)) {
            fault = "is one too many: the labels may have 8 keys";
        }
        if (colon != NULL &&
            (colon != item + 2 || item[0] != 'r' || item[1] < '1' || item[1] > '0' + up->asked.routers)) {
            fault = "names no router of this cluster; they are r1, r2 and so on, up to --routers";
        }
        if (fault != NULL) {
            return error_set(error, STATUS_INVALID, "--router-label: '%s' %s", item, fault);
        }
    }
    return status;
}

/* Whether this command would give the nodes other addresses to dial than they have. */
static bool is_other_dials(const struct up *up)
{
    struct up *next = mem_dup(up, sizeof(*up));
    const struct home_list *now = &up->asked.engine_dials, *then = &next->asked.engine_dials;
    bool differs = take_policy(next, &(struct error){0}) == STATUS_OK && now->count != then->count;
    for (size_t i = 0; !differs && i < now->count; i++) {
        differs = strcmp(now->items[i], then->items[i]) != 0;
    }
    mem_free(next);
    return differs;
}

/* The RDMA ports that this command asks for; "": TCP. */
static const char *fabric_devices(const struct up *up)
{
    const struct up_options *options = up->options;
    if (options->fabric != NULL && strcmp(options->fabric, "tcp") == 0) {
        return "";
    }
    return options->fabric_devices != NULL ? options->fabric_devices : up->asked.fabric_devices;
}

static enum status take_fabric(struct up *up, struct error *error)
{
    const char *fabric = up->options->fabric;
    const bool is_ucx = fabric != NULL && strcmp(fabric, "ucx") == 0;
    char devices[sizeof(up->asked.fabric_devices)];
    if (fabric != NULL && !is_ucx && strcmp(fabric, "tcp") != 0) {
        return error_set(error, STATUS_INVALID, "--fabric must be tcp or ucx");
    }
    if (up->options->fabric_devices != NULL && !is_ucx) {
        return error_set(error, STATUS_INVALID, "--fabric-devices needs --fabric ucx");
    }
    if ((size_t)snprintf(devices, sizeof(devices), "%s", fabric_devices(up)) >= sizeof(devices)) {
        return error_set(error, STATUS_INVALID, "--fabric-devices takes at most %zu bytes", sizeof(devices) - 1);
    }
    memcpy(up->asked.fabric_devices, devices, sizeof(devices));
    return fabric_check_options(is_ucx ? FABRIC_UCX : FABRIC_TCP, devices, error);
}

/* What only a new supervisor would give its programs. */
static enum status check_running(const struct up *up, struct error *error)
{
    const struct up_options *options = up->options;
    const struct home_up *runs = &up->asked;
    char what[160] = "";
    if ((options->nodes != 0 && options->nodes != runs->nodes) ||
        (options->routers != 0 && options->routers != runs->routers)) {
        snprintf(what, sizeof(what), "runs with --nodes %" PRId64 " --routers %" PRId64, runs->nodes, runs->routers);
    } else if (options->port != 0 && options->port != runs->http_port && options->port != runs->port_asked) {
        snprintf(what, sizeof(what), "has its API on port %" PRId64, runs->http_port);
    } else if (up_is_other_address(up)) {
        snprintf(what, sizeof(what), "runs with another --listen, --metrics or --advertise");
    } else if (options->device != NULL &&
               strcmp(options->device, runs->device[0] != '\0' ? runs->device : "cpu") != 0) {
        snprintf(what, sizeof(what), "computes on %s", runs->device[0] != '\0' ? runs->device : "cpu");
    } else if (strcmp(fabric_devices(up), runs->fabric_devices) != 0) {
        snprintf(what, sizeof(what), "runs with another --fabric or --fabric-devices");
    } else if (options->tier_mib >= 0 && options->tier_mib != runs->tier_mib) {
        snprintf(what, sizeof(what), "runs with --tier-mib %" PRId64, runs->tier_mib);
    } else if (is_other_list(&options->engine_paths, &runs->engine_paths) ||
               is_other_list(&options->engine_allows, &runs->engine_allows)) {
        snprintf(what, sizeof(what), "runs with another --engine-path or --engine-allow");
    } else if (is_other_dials(up) || is_other_list(&options->engine_keys, &runs->engine_keys)) {
        snprintf(what, sizeof(what), "runs with another --engine-dial or --engine-key-file");
    } else if (is_other_list(&options->router_labels, &runs->router_labels)) {
        snprintf(what, sizeof(what), "runs with another --router-label");
    } else if (up_is_other_certificate(up)) {
        snprintf(what, sizeof(what), "serves %s", runs->tls_cert[0] != '\0' ? "HTTPS with other files" : "plain HTTP");
    }
    if (what[0] == '\0') {
        return STATUS_OK;
    }
    char *down = home_command(up->dir, "down");
    (void)error_set(error, STATUS_CONFLICT, "this cluster %s; stop it first (%s), or use another --dir", what, down);
    mem_free(down);
    return STATUS_CONFLICT;
}

enum status up_take_shape(struct up *up, struct error *error)
{
    const struct up_options *options = up->options;
    struct home_up *asked = &up->asked;
    char *path = home_path(up->dir, "up.json", NULL);
    bool known = file_exists(path);
    mem_free(path);
    up->is_new = !known;
    if (known) {
        enum status status = home_up_read(up->dir, asked, error);
        if (status != STATUS_OK) {
            return status;
        }
        if (options->coordinators != 0 && options->coordinators != asked->coordinators) {
            return error_set(error, STATUS_CONFLICT,
                             "this cluster has %" PRId64
                             " coordinators, which `shoal up` can't change: use another --dir for a different number",
                             asked->coordinators);
        }
        if (up->runs && (status = check_running(up, error)) != STATUS_OK) {
            return status;
        }
    } else {
        *asked = (struct home_up){.coordinators = 3, .nodes = 2, .routers = 1, .ranks = 1, .stages = 1};
    }
    asked->coordinators = options->coordinators != 0 ? options->coordinators : asked->coordinators;
    asked->nodes = options->nodes != 0 ? options->nodes : asked->nodes;
    asked->routers = options->routers != 0 ? options->routers : asked->routers;
    asked->tier_mib = options->tier_mib >= 0 ? options->tier_mib : asked->tier_mib;
    up_take_addresses(up);
    if (take_fabric(up, error) != STATUS_OK) {
        return error->status;
    }
    if (options->device != NULL) {
        const int position = setting_word_position(GPU_DEVICE_WORDS, bytes_of_text(options->device));
        if (position < 0) {
            return error_set(error, STATUS_INVALID, "--device must be cpu, cuda, cuda-fast or rocm");
        }
        snprintf(asked->device, sizeof(asked->device), "%s", position > 0 ? options->device : "");
    }
    enum status status = up_take_certificate(up, error);
    if (status == STATUS_OK) {
        status = take_policy(up, error);
    }
    if (status == STATUS_OK) {
        status = take_router_labels(up, error);
    }
    return status == STATUS_OK ? take_served(up, error) : status;
}
