/* ucx: the module shoal-ucx.so: fabric.h's operations on UCX's interface UCP.
 *
 * There is no UCX listener and no connection manager: both ends make an endpoint from the other's worker address. A
 * forced close is the only way to call operations back, and a peer is freed only when the last of them has ended.
 * UCX may end an operation inside any call, so ends and failures are queued, and told from progress(). */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

#include <ucp/api/ucp.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/mem.h"
#include "fabric/fabric.h"

enum { MINOR_VERSION_MIN = 18, PINS_MAX = 2, MESSAGE_ID = 1, CLOSE_US = 2000000, LANES_MAX = 16 };

struct pin {
    const uint8_t *memory;
    size_t bytes;
    ucp_mem_h handle;
};

struct fabric {
    struct fabric_calls calls;
    ucp_context_h context;
    ucp_worker_h worker;
    ucp_address_t *address;
    size_t address_bytes;
    int descriptor;
    struct pin pins[PINS_MAX];
    size_t pins_count;
    struct list ended, failed; /* operations and peers whose calls are due */
    unsigned peers_count;
};

struct fabric_peer {
    struct list node; /* in fabric->failed, or alone */
    struct fabric *fabric;
    ucp_ep_h endpoint; /* NULL: disconnected */
    ucp_rkey_h key;
    unsigned holders; /* its user, and each operation */
    ucs_status_t failure;
    void *context;
};

struct operation {
    struct list node; /* in fabric->ended */
    struct fabric_peer *peer;
    void *context;
    bool is_ours; /* a close: nobody is told */
    bool is_good;
};

/* ---- operations -------------------------------------------------------------------------------------------------- */

static void release(struct fabric_peer *peer)
{
    if (--peer->holders > 0)
        return;
    if (peer->key != NULL)
        ucp_rkey_destroy(peer->key); /* last: requests point at it */
    peer->fabric->peers_count--;
    mem_free(peer);
}

static void on_ended(void *request, ucs_status_t status, void *argument)
{
    struct operation *operation = argument;
    operation->is_good = status == UCS_OK;
    list_push_back(&operation->peer->fabric->ended, &operation->node);
    ucp_request_free(request);
}

static ucp_request_param_t prepare(struct fabric_peer *peer, void *context)
{
    struct operation *operation = mem_new(struct operation);
    *operation = (struct operation){.peer = peer, .context = context};
    return (ucp_request_param_t){.op_attr_mask = UCP_OP_ATTR_FIELD_CALLBACK | UCP_OP_ATTR_FIELD_USER_DATA,
                                 .cb.send = on_ended,
                                 .user_data = operation};
}

static enum status submitted(const ucp_request_param_t *call, ucs_status_ptr_t request)
{
    struct operation *operation = call->user_data;
    if (UCS_PTR_IS_PTR(request)) {
        operation->peer->holders++;
        return STATUS_AGAIN;
    }
    mem_free(operation);
    return request == NULL ? STATUS_OK : STATUS_CLOSED;
}

static enum status ucx_read(struct fabric_peer *peer, uint64_t address, void *to, size_t bytes, void *context)
{
    const struct fabric *fabric = peer->fabric;
    ucp_request_param_t call = prepare(peer, context);
    for (size_t i = 0; i < fabric->pins_count; i++) {
        if ((uintptr_t)to - (uintptr_t)fabric->pins[i].memory < fabric->pins[i].bytes) {
            call.op_attr_mask |= UCP_OP_ATTR_FIELD_MEMH;
            call.memh = fabric->pins[i].handle;
        }
    }
    return submitted(&call, ucp_get_nbx(peer->endpoint, to, bytes, address, peer->key, &call));
}

static enum status ucx_send(struct fabric_peer *peer, const uint64_t *tag, struct bytes data, void *context)
{
    ucp_request_param_t call = prepare(peer, context);
    call.op_attr_mask |= UCP_OP_ATTR_FIELD_FLAGS;
    call.flags = UCP_AM_SEND_FLAG_EAGER; /* a rendezvous can outlive a forced close */
    return submitted(&call,
                     ucp_am_send_nbx(peer->endpoint, MESSAGE_ID, tag, sizeof(*tag), data.data, data.length, &call));
}

static ucs_status_t on_message(void *argument, const void *header, size_t header_bytes, void *data, size_t bytes,
                               const ucp_am_recv_param_t *how)
{
    const struct fabric *fabric = argument;
    uint64_t tag = 0;
    if (header_bytes == sizeof(tag) && (how->recv_attr & UCP_AM_RECV_ATTR_FLAG_RNDV) == 0) {
        memcpy(&tag, header, sizeof(tag));
        fabric->calls.message(fabric->calls.context, tag, bytes_of(data, bytes));
    }
    return UCS_OK;
}

static unsigned ucx_progress(struct fabric *fabric)
{
    unsigned events = ucp_worker_progress(fabric->worker);
    for (struct list *node; (node = list_first(&fabric->failed)) != NULL; events++) {
        struct fabric_peer *peer = LIST_ENTRY(node, struct fabric_peer, node);
        list_remove(node);
        fabric->calls.failed(fabric->calls.context, peer->context, ucs_status_string(peer->failure));
    }
    for (struct list *node; (node = list_first(&fabric->ended)) != NULL; events++) {
        struct operation *operation = LIST_ENTRY(node, struct operation, node);
        list_remove(node);
        if (!operation->is_ours)
            fabric->calls.done(fabric->calls.context, operation->context, operation->is_good);
        release(operation->peer);
        mem_free(operation);
    }
    return events;
}

static bool ucx_arm(struct fabric *fabric)
{
    return list_empty(&fabric->ended) && list_empty(&fabric->failed) && ucp_worker_arm(fabric->worker) != UCS_ERR_BUSY;
}

static int ucx_descriptor(const struct fabric *fabric)
{
    return fabric->descriptor;
}

/* ---- peers ------------------------------------------------------------------------------------------------------- */

static void on_failed(void *argument, ucp_ep_h endpoint, ucs_status_t status)
{
    struct fabric_peer *peer = argument;
    (void)endpoint;
    if (peer->endpoint != NULL && peer->failure == UCS_OK)
        list_push_back(&peer->fabric->failed, &peer->node);
    peer->failure = status;
}

static void ucx_disconnect(struct fabric_peer *peer)
{
    ucp_ep_h endpoint = peer->endpoint;
    peer->endpoint = NULL;
    list_remove(&peer->node);
    if (endpoint != NULL) {
        ucp_request_param_t call = prepare(peer, NULL);
        ((struct operation *)call.user_data)->is_ours = true;
        call.op_attr_mask |= UCP_OP_ATTR_FIELD_FLAGS;
        call.flags = UCP_EP_CLOSE_FLAG_FORCE;
        const enum status status = submitted(&call, ucp_ep_close_nbx(endpoint, &call));
        (void)status; /* the endpoint is gone in any case */
    }
    release(peer);
}

static enum status ucx_connect(struct fabric *fabric, struct bytes address, struct bytes key, void *context,
                               struct fabric_peer **out, struct error *error)
{
    struct fabric_peer *peer = mem_new(struct fabric_peer);
    *peer = (struct fabric_peer){.fabric = fabric, .holders = 1, .context = context};
    list_init(&peer->node);
    fabric->peers_count++;
    const ucp_ep_params_t params = {.field_mask = UCP_EP_PARAM_FIELD_REMOTE_ADDRESS |
                                                  UCP_EP_PARAM_FIELD_ERR_HANDLING_MODE | UCP_EP_PARAM_FIELD_ERR_HANDLER,
                                    .address = (const ucp_address_t *)(const void *)address.data,
                                    .err_mode = UCP_ERR_HANDLING_MODE_PEER,
                                    .err_handler = {.cb = on_failed, .arg = peer}};
    ucs_status_t status = ucp_ep_create(fabric->worker, &params, &peer->endpoint);
    if (status == UCS_OK && key.length > 0)
        status = ucp_ep_rkey_unpack(peer->endpoint, key.data, &peer->key);
    if (status != UCS_OK) {
        ucx_disconnect(peer);
        return error_set(error, STATUS_UNREACHABLE, "UCX can't connect: %s", ucs_status_string(status));
    }
    *out = peer;
    return STATUS_OK;
}

/* The first reliable lane: ud only sets connections up. */
static void ucx_transport(const struct fabric_peer *peer, char out[FABRIC_TRANSPORT_BYTES])
{
    ucp_transport_entry_t lanes[LANES_MAX];
    ucp_ep_attr_t found = {.field_mask = UCP_EP_ATTR_FIELD_TRANSPORTS,
                           .transports = {.entries = lanes, .num_entries = LANES_MAX, .entry_size = sizeof(lanes[0])}};
    (void)snprintf(out, FABRIC_TRANSPORT_BYTES, "ucx");
    for (unsigned i = ucp_ep_query(peer->endpoint, &found) == UCS_OK ? found.transports.num_entries : 0; i-- > 0;) {
        if (strncmp(lanes[i].transport_name, "rc", 2) == 0 || strncmp(out, "rc", 2) != 0)
            (void)snprintf(out, FABRIC_TRANSPORT_BYTES, "%s/%s", lanes[i].transport_name, lanes[i].device_name);
    }
}

/* ---- the fabric -------------------------------------------------------------------------------------------------- */

static enum status cannot_pin(size_t bytes, ucs_status_t status, struct error *error)
{
    struct rlimit limit;
    if (getrlimit(RLIMIT_MEMLOCK, &limit) == 0 && limit.rlim_cur != RLIM_INFINITY)
        return error_set(error, STATUS_NO_MEMORY,
                         "can't pin %zu MiB: locked memory is limited to %" PRIu64 " MiB (LimitMEMLOCK)", bytes >> 20,
                         (uint64_t)limit.rlim_cur >> 20);
    return error_set(error, STATUS_NO_MEMORY, "can't pin %zu MiB: %s", bytes >> 20, ucs_status_string(status));
}

static enum status ucx_pin(struct fabric *fabric, void *memory, size_t bytes, struct buf *key, struct error *error)
{
    CHECK(fabric->pins_count < PINS_MAX);
    struct pin *pin = &fabric->pins[fabric->pins_count];
    const ucp_mem_map_params_t params = {.field_mask = UCP_MEM_MAP_PARAM_FIELD_ADDRESS | UCP_MEM_MAP_PARAM_FIELD_LENGTH,
                                         .address = memory,
                                         .length = bytes};
    *pin = (struct pin){.memory = memory, .bytes = bytes};
    ucs_status_t status = ucp_mem_map(fabric->context, &params, &pin->handle);
    if (status != UCS_OK)
        return cannot_pin(bytes, status, error);
    fabric->pins_count++;
    if (key == NULL)
        return STATUS_OK;
    void *packed = NULL;
    size_t packed_bytes = 0;
    status = ucp_rkey_pack(fabric->context, pin->handle, &packed, &packed_bytes);
    if (status != UCS_OK)
        return cannot_pin(bytes, status, error);
    buf_append(key, packed, packed_bytes);
    ucp_rkey_buffer_release(packed);
    return key->overflow ? error_set(error, STATUS_LIMIT, "UCX's key is too long: name fewer devices") : STATUS_OK;
}

static struct bytes ucx_address(const struct fabric *fabric)
{
    return bytes_of(fabric->address, fabric->address_bytes);
}

static void ucx_close(struct fabric *fabric)
{
    for (const uint64_t end_us = clock_mono_us() + CLOSE_US; fabric->peers_count > 0 && clock_mono_us() < end_us;)
        (void)ucx_progress(fabric);
    if (fabric->peers_count > 0)
        return; /* UCX still uses it all; the process is about to end */
    for (size_t i = 0; i < fabric->pins_count; i++)
        (void)ucp_mem_unmap(fabric->context, fabric->pins[i].handle);
    if (fabric->address != NULL)
        ucp_worker_release_address(fabric->worker, fabric->address);
    if (fabric->worker != NULL)
        ucp_worker_destroy(fabric->worker);
    if (fabric->context != NULL)
        ucp_cleanup(fabric->context);
    mem_free(fabric);
}

/* Messages are copied into UCX's own buffers, which are pinned already, and keep their order on one rail.
 *
 * Reads use UCX's older protocols. On endpoints that survive a peer's death, the newer ones read directly only on cards
 * that can revoke keys (mlx5), and otherwise send messages that the owner's processor has to answer. PROTOS forbids
 * that emulation, so a UCX that has dropped the older protocols fails the trial read instead. */
static ucs_status_t open_context(struct fabric *fabric, const char *devices)
{
    const bool has_messages = fabric->calls.message != NULL;
    const char *const settings[][2] = {{"TLS", "rc,ud"},
                                       {"NET_DEVICES", devices},
                                       {"PROTO_ENABLE", has_messages ? "y" : "n"},
                                       {"PROTOS", "^get/am/*"},
                                       {"RNDV_THRESH", "inf"},
                                       {"MAX_EAGER_RAILS", "1"},
                                       {"ZCOPY_THRESH", has_messages ? "inf" : "auto"}};
    const ucp_params_t params = {.field_mask = UCP_PARAM_FIELD_FEATURES,
                                 .features = UCP_FEATURE_WAKEUP | (has_messages ? UCP_FEATURE_AM : UCP_FEATURE_RMA)};
    ucp_config_t *config = NULL;
    ucs_status_t status = ucp_config_read(NULL, NULL, &config);
    if (status != UCS_OK)
        return status;
    for (size_t i = 0; i < COUNT_OF(settings) && status == UCS_OK; i++)
        status = ucp_config_modify(config, settings[i][0], settings[i][1]);
    if (status == UCS_OK)
        status = ucp_init(&params, config, &fabric->context);
    ucp_config_release(config);
    return status;
}

static ucs_status_t open_worker(struct fabric *fabric)
{
    const ucp_worker_params_t params = {.field_mask = UCP_WORKER_PARAM_FIELD_THREAD_MODE,
                                        .thread_mode = UCS_THREAD_MODE_SERIALIZED}; /* another thread may close it */
    const ucp_am_handler_param_t handler = {
        .field_mask = UCP_AM_HANDLER_PARAM_FIELD_ID | UCP_AM_HANDLER_PARAM_FIELD_CB | UCP_AM_HANDLER_PARAM_FIELD_ARG,
        .id = MESSAGE_ID,
        .cb = on_message,
        .arg = fabric};
    ucs_status_t status = ucp_worker_create(fabric->context, &params, &fabric->worker);
    if (status == UCS_OK)
        status = ucp_worker_get_efd(fabric->worker, &fabric->descriptor);
    if (status == UCS_OK)
        status = ucp_worker_get_address(fabric->worker, &fabric->address, &fabric->address_bytes);
    if (status == UCS_OK && fabric->address_bytes > FABRIC_ADDRESS_MAX)
        status = UCS_ERR_EXCEEDS_LIMIT;
    if (status == UCS_OK && fabric->calls.message != NULL)
        status = ucp_worker_set_am_recv_handler(fabric->worker, &handler);
    return status;
}

static enum status ucx_check(struct error *error)
{
    unsigned major = 0, minor = 0, patch = 0;
    ucp_get_version(&major, &minor, &patch);
    if (major == 1 && minor < MINOR_VERSION_MIN) /* some older ones abort when a peer dies while it connects */
        return error_set(error, STATUS_UNSUPPORTED, "UCX %u.%u.%u is too old: install 1.%d or later", major, minor,
                         patch, MINOR_VERSION_MIN);
    return STATUS_OK;
}

static enum status ucx_open(const char *devices, const struct fabric_calls *calls, struct fabric **out,
                            struct error *error)
{
    struct fabric *fabric = mem_new(struct fabric);
    fabric->calls = *calls;
    list_init(&fabric->ended);
    list_init(&fabric->failed);
    ucs_status_t status = open_context(fabric, devices);
    if (status == UCS_OK)
        status = open_worker(fabric);
    if (status != UCS_OK) {
        ucx_close(fabric);
        return error_set(error, STATUS_UNSUPPORTED, "UCX can't use %.60s (%s): check its name and ibverbs-providers",
                         devices, ucs_status_string(status));
    }
    *out = fabric;
    return STATUS_OK;
}

__attribute__((visibility("default"))) const struct fabric_ops shoal_fabric_ops = {.check = ucx_check,
                                                                                   .open = ucx_open,
                                                                                   .close = ucx_close,
                                                                                   .address = ucx_address,
                                                                                   .pin = ucx_pin,
                                                                                   .connect = ucx_connect,
                                                                                   .disconnect = ucx_disconnect,
                                                                                   .transport = ucx_transport,
                                                                                   .read = ucx_read,
                                                                                   .send = ucx_send,
                                                                                   .progress = ucx_progress,
                                                                                   .arm = ucx_arm,
                                                                                   .descriptor = ucx_descriptor};
