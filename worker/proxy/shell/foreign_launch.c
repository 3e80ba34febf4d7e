/* worker/proxy/shell/foreign_launch.c: see foreign_launch.h. */
#include "worker/proxy/shell/foreign_launch.h"

#include <ctype.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/hash.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/gpu_vendor.h"
#include "net/interface.h"
#include "net/port.h"
#include "proto/settings.h"

enum { FOLDER_BYTES_MAX = 90, DEVICES_BYTES_MAX = 4096, DEVICE_MAX = 1023 }; /* a socket's path has 107 bytes at most */
/* A server binds its port only after minutes of loading. These are below the ports that the kernel hands out meanwhile. */
enum { PORT_FIRST = 10000, PORTS = 10000, PORT_TRIES = 100, SETTINGS_BYTES_MAX = 4096 };
/* A leader's port has no key. It is where SGLang has such ports, which Ansible closes, and not among the agent's --ports,
 * which routers must reach. */
enum { LEADER_PORT_FIRST = 22000, LEADER_PORTS = 7900 };

static enum status name_sockets(struct foreign_launch *launch, const char *job, struct error *error)
{
    static const char scheme[] = "ipc://";
    char folder[FOLDER_BYTES_MAX];
    bool fits = job[0] == '/' && (size_t)snprintf(folder, sizeof(folder), "%s", job) < sizeof(folder);
    if (!fits && job[0] == '/') { /* a server in a container may not follow our descriptors in /proc */
        fits = (size_t)snprintf(folder, sizeof(folder), "%.*s/.%012llx", (int)(strrchr(job, '/') - job), job,
                                (unsigned long long)(hash_xx64(job, strlen(job), 0) >> 16)) < sizeof(folder) &&
               file_make_dirs(folder, 0700, NULL) == STATUS_OK;
        launch->short_folder = fits ? mem_strdup(folder) : NULL;
    }
    if (!fits) {
        launch->folder_fd = open(job, O_PATH | O_DIRECTORY | O_CLOEXEC);
        if (launch->folder_fd < 0) {
            return error_set_errno(error, STATUS_IO, errno, "can't open %s", job);
        }
        snprintf(folder, sizeof(folder), "/proc/%d/fd/%d", (int)getpid(), launch->folder_fd);
    }
    snprintf(launch->socket_path, sizeof(launch->socket_path), "%s/server.sock", folder);
    snprintf(launch->events_endpoint, sizeof(launch->events_endpoint), "%s%s/events", scheme, folder);
    snprintf(launch->replay_endpoint, sizeof(launch->replay_endpoint), "%s%s/replay", scheme, folder);
    snprintf(launch->settings_path, sizeof(launch->settings_path), "%s/server.yaml", folder);
    snprintf(launch->rendezvous_path, sizeof(launch->rendezvous_path), "%s/rendezvous", folder);
    (void)unlink(launch->rendezvous_path); /* it would have the addresses of dead ranks */
    (void)unlink(launch->socket_path);     /* ZeroMQ does this for the other two */
    return STATUS_OK;
}

static enum status find_port(const char *address, unsigned first, unsigned count, uint16_t *port, struct error *error)
{
    for (unsigned tries = 0; tries < PORT_TRIES; tries++) {
        uint32_t random;
        crypto_random(&random, sizeof(random));
        *port = (uint16_t)(first + random % (count - 1));
        if (port_look_at(address, *port) == PORT_FREE && port_look_at(address, *port + 1U) == PORT_FREE) {
            return STATUS_OK;
        }
    }
    return error_set(error, STATUS_IO, "found no free port for the server between %u and %u", first, first + count - 1);
}

enum status foreign_launch_find_leader_port(const char *address, uint16_t *port, struct error *error)
{
    return find_port(address, LEADER_PORT_FIRST, LEADER_PORTS, port, error);
}

static enum status write_settings(const struct kind *kind, const struct kind_launch *wanted, struct error *error)
{
    struct buf text;
    buf_init(&text, SETTINGS_BYTES_MAX);
    kind->write_settings(wanted, &text);
    const enum status status = file_write_atomic(wanted->settings_path, buf_bytes(&text), 0600, error);
    buf_free(&text);
    return status;
}

/* For the agent (agent/shell/server_metrics.c). */
static enum status tell_metrics(const struct foreign_launch *launch, const struct kind *kind, const char *job,
                                struct error *error)
{
    char *path = file_join(job, "metrics.json");
    struct buf text;
    buf_init(&text, SETTINGS_BYTES_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    json_begin_object(&json, NULL);
    if (kind->has_metrics) {
        json_add_text(&json, "socket", launch->socket_path);
        json_add_count(&json, "port", launch->port);
    }
    json_end(&json);
    const enum status status = file_write_atomic(path, buf_bytes(&text), 0600, error);
    buf_free(&text);
    mem_free(path);
    return status;
}

/* Our device numbers count the devices that we see. False: there are not so many. */
static bool add_device(struct buf *devices, unsigned long number)
{
    const char *visible = getenv("CUDA_VISIBLE_DEVICES");
    buf_append_text(devices, devices->length > 0 ? "," : "");
    if (visible == NULL) {
        buf_printf(devices, "%lu", number);
        return true;
    }
    for (; number > 0 && *visible != '\0'; visible++) {
        number -= *visible == ',';
    }
    buf_append(devices, visible, strcspn(visible, ","));
    return *visible != '\0';
}

/* "cuda", "cuda:N" (and those after it, one for each rank) or "cuda:N,M"; likewise "cuda-fast" and "rocm". */
static bool read_devices(const char *device, unsigned ranks, struct buf *devices)
{
    const size_t length = strcspn(device, ":");
    unsigned long number = 0;
    unsigned count = 0;
    if (setting_word_position(GPU_DEVICE_WORDS, bytes_of(device, length)) <= 0) {
        return false;
    }
    for (const char *at = device[length] == '\0' ? ":0" : device + length; *at != '\0'; count++) {
        char *end;
        number = strtoul(at + 1, &end, 10);
        if (end == at + 1 || (*end != ',' && *end != '\0') || number > DEVICE_MAX || !add_device(devices, number)) {
            return false;
        }
        at = end;
    }
    for (unsigned rank = 1; count == 1 && rank < ranks; rank++) {
        if (!add_device(devices, number + rank)) {
            return false;
        }
    }
    return count == 1 || count == ranks;
}

/* Puts their present numbers in place of UUIDs. False: one is lost. */
static bool number_devices(const struct gpu_vendor *vendor, struct buf *devices)
{
    char *named = mem_strdup(buf_text(devices));
    long index = 0;
    buf_clear(devices);
    for (char *rest = named, *item; index >= 0 && (item = strsep(&rest, ",")) != NULL;) {
        index = isdigit((unsigned char)item[0]) ? strtol(item, NULL, 10) : vendor->index_of(bytes_of_text(item));
        buf_printf(devices, "%s%ld", devices->length > 0 ? "," : "", index);
    }
    mem_free(named);
    return index >= 0;
}

/* Without --device the server sees no GPU: placement may have given them to others. To ROCm, an empty list would mean all. */
static enum status show_devices(struct foreign_launch *launch, const struct shell_options *options, struct error *error)
{
    const struct gpu_vendor *vendor = gpu_vendor_of(options->device);
    struct buf devices;
    buf_init(&devices, DEVICES_BYTES_MAX);
    bool is_valid = options->device == NULL || read_devices(options->device, (unsigned)options->ranks, &devices);
    is_valid = is_valid && (vendor->index_of == NULL || number_devices(vendor, &devices));
    for (const char *const *variable = vendor->variables; *variable != NULL; variable++) {
        kind_words_add(&launch->environment, "%s=%s", *variable, buf_text(&devices));
    }
    if (vendor->removed != NULL) {
        kind_words_add(&launch->environment, "%s", vendor->removed);
    }
    if (options->device == NULL && file_exists("/dev/kfd")) {
        kind_words_add(&launch->environment, "ROCR_VISIBLE_DEVICES=-1");
    }
    buf_free(&devices);
    return is_valid ? STATUS_OK
                    : error_set(error, STATUS_INVALID, "--device %s doesn't name a visible device for each of %d ranks",
                                options->device, (int)options->ranks);
}

/* What is free now on the fullest of the server's GPUs. If NVML doesn't tell, all of it: the server then takes too little. */
static uint64_t gpu_free_mib(const struct shell_options *options)
{
    struct gpu_driver *driver = NULL;
    struct gpu_survey survey = {0};
    struct buf devices;
    uint64_t free_mib = (uint64_t)options->gpu_total_mib;
    buf_init(&devices, DEVICES_BYTES_MAX);
    if (options->gpu_memory_mib > 0 && options->device != NULL &&
        read_devices(options->device, (unsigned)options->ranks, &devices)) {
        gpu_vendor_of(options->device)->look(&driver, &survey);
        gpu_driver_close(driver);
    }
    for (const struct gpu *gpu = survey.list; gpu < survey.list + survey.count; gpu++) {
        if (gpu->memory_bytes > 0 && gpu->uuid[0] != '\0' && strstr(buf_text(&devices), gpu->uuid) != NULL) {
            free_mib = MIN_OF(free_mib, (gpu->memory_bytes - gpu->memory_used_bytes) >> 20);
        }
    }
    buf_free(&devices);
    return free_mib;
}

static double share_of(const struct shell_options *options, uint64_t mib)
{
    return mib > 0 ? MIN_OF((double)options->gpu_memory_mib / (double)mib, 1.0) : 0;
}

static double gpu_share(const struct shell_options *options)
{
    const bool leaves_room = options->keep_warm_s > 0 && options->device != NULL && options->gpu_memory_mib == 0;
    return leaves_room ? SETTING_WARM_GPU_SHARE : share_of(options, (uint64_t)options->gpu_total_mib);
}

/* As if its virtual environment were activated: servers compile kernels with tools from there, such as ninja. */
static void add_path(struct foreign_launch *launch, const char *program)
{
    const char *slash = strrchr(program, '/');
    const char *path = getenv("PATH");
    if (slash != NULL && path != NULL) {
        kind_words_add(&launch->environment, "PATH=%.*s:%s", (int)(slash - program), program, path);
    }
}

/* Else Gloo goes by the machine's name, which often means loopback, and NCCL takes the first interface that it finds. */
static void add_interface(struct foreign_launch *launch, const struct shell_options *options)
{
    static const char *const variables[][2] = {{"GLOO_SOCKET_IFNAME", ""},
                                               {"NCCL_SOCKET_IFNAME", "="}}; /* =: exactly */
    char name[INTERFACE_NAME_MAX];
    const bool is_known = options->stages > 1 && interface_of(options->link_host, name, sizeof(name));
    for (size_t i = 0; is_known && i < COUNT_OF(variables); i++) {
        if (getenv(variables[i][0]) == NULL) {
            kind_words_add(&launch->environment, "%s=%s%s", variables[i][0], variables[i][1], name);
        }
    }
}

/* Servers call themselves over loopback, which must not go through the proxy of the agent's environment. */
static void add_no_proxy(struct foreign_launch *launch)
{
    const char *hosts = getenv(getenv("no_proxy") != NULL ? "no_proxy" : "NO_PROXY");
    if (hosts == NULL || hosts[0] == '\0') {
        kind_words_add(&launch->environment, "no_proxy=127.0.0.1,localhost");
    } else if (strcmp(hosts, "*") != 0) {
        kind_words_add(&launch->environment, "no_proxy=%s,127.0.0.1,localhost", hosts);
    }
}

/* The agent fetches the models, so a server gets such a secret only from a variable that is meant for servers. */
static void hide_secrets(struct foreign_launch *launch)
{
    static const char *const names[] = {KIND_AGENTS_SECRETS};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        char meant[64];
        snprintf(meant, sizeof(meant), "SHOAL_SERVER_%s", names[i]);
        const char *value = getenv(meant);
        kind_words_add(&launch->environment, "%s%s%s", names[i], value != NULL ? "=" : "", value != NULL ? value : "");
    }
}

static void add_environment(struct foreign_launch *launch, const struct shell_options *options, const char *program)
{
    add_path(launch, program);
    add_interface(launch, options);
    add_no_proxy(launch);
    hide_secrets(launch);
    for (size_t i = 0; i < options->engine_env.count; i++) {
        kind_words_set(&launch->environment, options->engine_env.items[i]);
    }
}

static uint64_t hash_settings(const struct shell_options *options)
{
    const int64_t maker = gpu_vendor_of(options->device) == gpu_vendor_of(NULL) ? 1 : 2; /* they round differently */
    const int64_t layout[] = {options->ranks, options->stages, options->device != NULL ? maker : 0};
    uint64_t hash = hash_xx64(layout, sizeof(layout), (uint64_t)options->data_ranks - 1);
    for (size_t i = 0; i < options->engine_env.count; i++) {
        hash = hash_xx64(options->engine_env.items[i], strlen(options->engine_env.items[i]), hash);
    }
    for (size_t i = 0; i < options->engine_args.count; i++) {
        hash = hash_xx64(options->engine_args.items[i], strlen(options->engine_args.items[i]), hash);
    }
    return hash;
}

/* The stages of one server agree on it. */
static uint32_t draw_seed(const struct shell_options *options)
{
    uint32_t seed;
    crypto_random(&seed, sizeof(seed));
    return options->stages > 1 ? (uint32_t)hash_xx64(&options->epoch, sizeof(options->epoch), 0) : seed;
}

/* NULL: the model is not a folder. */
static struct json *read_config(const char *model)
{
    struct json *config = NULL;
    struct buf text;
    char *path = file_join(model, "config.json");
    buf_init(&text, JSON_LENGTH_MAX);
    const bool is_read = file_read(path, JSON_LENGTH_MAX, &text, &(struct error){0}) == STATUS_OK &&
                         json_parse(buf_bytes(&text), &config, &(struct error){0}) == STATUS_OK;
    buf_free(&text);
    mem_free(path);
    return is_read ? config : NULL;
}

/* Families have many names for their count of experts, some of them in a nested configuration. */
static bool has_experts(const struct json *config)
{
    struct bytes key;
    const struct json *value;
    for (void *at = NULL; json_next(config, &at, &key, &value);) {
        const bool is_count = json_integer(value, 0) > 1 || json_count(value) > 0;
        if ((is_count && bytes_contains(key, "experts")) || has_experts(value)) {
            return true;
        }
    }
    return false;
}

/* vLLM runs a dense model's data-parallel ranks as separate servers, and gets their nodes wrong. */
static enum status check_layout(const struct shell_options *options, struct error *error)
{
    struct json *config = options->stages > 1 && options->data_ranks > 1 ? read_config(options->model) : NULL;
    const bool is_dense = config != NULL && !has_experts(config);
    json_free(config);
    return is_dense ? error_set(error, STATUS_INVALID,
                                "dp over several nodes is for mixtures of experts, and this model is dense; use more "
                                "--replicas instead")
                    : STATUS_OK;
}

bool foreign_launch_has_vision(const struct shell_options *options, const struct kind *kind)
{
    struct json *config = read_config(options->model);
    bool has = json_kind(json_get(config, "vision_config")) == JSON_OBJECT;
    for (size_t i = 0; i < options->engine_args.count && kind->is_text_only != NULL; i++) {
        has = has && !kind->is_text_only(options->engine_args.items[i]);
    }
    json_free(config);
    return has;
}

/* The server then works in the job's folder, and finds its store there. */
static enum status open_transfer(struct foreign_launch *launch, const struct shell_options *options,
                                 const struct target *target, struct error *error)
{
    if (target->embeds) {
        return error_set(error, STATUS_INVALID, "an embedding model has no KV blocks; use --kv-transfer off");
    }
    launch->folder = options->job;
    const uint64_t model_id = launch->settings_hash ^ load_u64le(target->desc->hash);
    const enum status status = foreign_transfer_open(&launch->transfer, options, target->kind, model_id, error);
    if (launch->lacks_transfer) {
        launch->transfer.wanted = (struct kind_transfer){0};
    } else if (target->kind->store != NULL) {
        const char *path = getenv("PYTHONPATH");
        kind_words_add(&launch->environment, "PYTHONPATH=%s%s.", path != NULL ? path : "", path != NULL ? ":" : "");
    }
    return status;
}

enum status foreign_launch_make(struct foreign_launch *launch, const struct shell_options *options,
                                const struct target *target, struct error *error)
{
    enum status status = check_layout(options, error);
    status = status == STATUS_OK ? name_sockets(launch, options->job, error) : status;
    if (status == STATUS_OK && (target->kind->features & KIND_LOOPBACK)) {
        uint8_t key[FOREIGN_KEY_BYTES / 2];
        crypto_random(key, sizeof(key));
        crypto_hex(launch->key, key, sizeof(key));
        status = find_port("127.0.0.1", PORT_FIRST, PORTS, &launch->port, error);
    }
    launch->settings_hash = hash_settings(options);
    if (status == STATUS_OK && options->kv_host_mib > 0) {
        status = open_transfer(launch, options, target, error);
    }
    if (status != STATUS_OK) {
        return status;
    }
    struct json *config = read_config(options->model);
    const int64_t tensor_ranks =
        options->tensor_ranks > 0 ? options->tensor_ranks : options->ranks / options->data_ranks;
    const struct kind_launch wanted = {
        .program = options->engine_program != NULL ? options->engine_program : target->kind->program,
        .version = options->engine_version,
        .model_path = launch->folder != NULL ? launch->transfer.model_link : options->model,
        .transfer = launch->transfer.wanted,
        .host_bytes = (uint64_t)(launch->lacks_transfer ? 0 : MAX_OF(options->kv_host_mib, options->kv_offload_mib))
                      << 20,
        .hides_images = (target->has_vision || target->task == PASSED_CHAT) && !target->shares_cache,
        .socket_path = launch->socket_path,
        .port = launch->port,
        .key = launch->key,
        .settings_path = launch->settings_path,
        .rendezvous_path = launch->rendezvous_path,
        .events_endpoint = launch->events_endpoint,
        .replay_endpoint = launch->replay_endpoint,
        .ranks = (unsigned)tensor_ranks,
        .stages = (unsigned)(options->ranks * options->stages / (tensor_ranks * options->data_ranks)),
        .data_ranks = (unsigned)options->data_ranks,
        .nodes = (unsigned)options->stages,
        .node_rank = (unsigned)options->stage,
        .own_host = options->link_host,
        .leader_host = launch->leader_host,
        .leader_port = launch->leader_port,
        .threads = (unsigned)options->threads,
        .context_tokens = (uint32_t)options->context,
        .pool_tokens = (uint64_t)options->pool_tokens,
        .model_context_tokens = (uint32_t)MIN_OF(target->desc->context_tokens, (size_t)UINT32_MAX),
        .gpu_share = gpu_share(options),
        .sleeps = options->keep_warm_s > 0,
        .gpu_share_of_free = share_of(options, gpu_free_mib(options)),
        .model_class = json_text(json_at(json_get(config, "architectures"), 0)),
        .seed = draw_seed(options),
        .embeds = target->embeds,
        .passes = target->task != PASSED_NONE,
        .caches = target->caches,
        .arguments = options->engine_args.items,
        .arguments_count = options->engine_args.count};
    target->kind->command(&wanted, &launch->arguments, &launch->environment);
    json_free(config);
    add_environment(launch, options, wanted.program);
    status = target->kind->write_settings != NULL ? write_settings(target->kind, &wanted, error) : STATUS_OK;
    status = status == STATUS_OK ? tell_metrics(launch, target->kind, options->job, error) : status;
    return status == STATUS_OK ? show_devices(launch, options, error) : status;
}

void foreign_launch_free(struct foreign_launch *launch)
{
    if (launch->folder_fd > 0) {
        close(launch->folder_fd);
    }
    if (launch->short_folder != NULL && file_remove_tree(launch->short_folder, NULL) != STATUS_OK) {
        LOG_D("engine", "sockets_not_removed", "path=%s", log_quoted(launch->short_folder));
    }
    mem_free(launch->short_folder);
    foreign_transfer_close(&launch->transfer);
    kind_words_free(&launch->arguments);
    kind_words_free(&launch->environment);
}
