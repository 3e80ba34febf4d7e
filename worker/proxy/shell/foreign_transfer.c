/* worker/proxy/shell/foreign_transfer.c: see foreign_transfer.h. */
#include "worker/proxy/shell/foreign_transfer.h"

#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "fabric/fabric.h"
#include "net/interface.h"
#include "net/port.h"

/* A claim is a name of an abstract socket, which ends with its process. */
static bool claim(struct foreign_transfer *transfer, const char *host, uint16_t port)
{
    struct sockaddr_un name = {.sun_family = AF_UNIX};
    const int fd = transfer->claims[transfer->claims_count++] = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "shoal-kv-port-%u", port);
    return port_look_at(host, port) == PORT_FREE && bind(fd, (const struct sockaddr *)&name, sizeof(name)) == 0;
}

/* The search starts anywhere, since siblings may still have a session with an earlier server's port. */
static enum status claim_ports(struct foreign_transfer *transfer, const struct shell_options *options, uint32_t ranks,
                               struct error *error)
{
    struct port_range range;
    const enum status status = port_range_read(options->kv_ports, &range, error);
    if (status != STATUS_OK) {
        return status;
    }
    const uint32_t count = (range.last - range.first + 1U) / 4;
    uint16_t start;
    crypto_random(&start, sizeof(start));
    transfer->wanted.data_port_first = (uint16_t)(range.first + count);
    transfer->wanted.data_port_last = range.last;
    const uint32_t runs = count / ranks;
    for (uint32_t i = 0; i < runs; i++) {
        const uint32_t first = range.first + (start + i) % runs * ranks;
        uint32_t claimed = 0;
        while (claimed < ranks && claim(transfer, options->link_host, (uint16_t)(first + claimed))) {
            claimed++;
        }
        if (claimed == ranks) {
            transfer->wanted.port = (uint16_t)first;
            transfer->wanted.ports = (uint16_t)ranks;
            return STATUS_OK;
        }
        foreign_transfer_close(transfer);
    }
    return error_set(error, STATUS_LIMIT, "too few ports are free in the agent's --kv-ports %s: widen the range",
                     options->kv_ports);
}

static enum status link_into(const char *job, const char *name, const char *target, struct error *error)
{
    char *path = file_join(job, name);
    char absolute[PATH_MAX];
    (void)unlink(path);
    const enum status status = realpath(target, absolute) != NULL && symlink(absolute, path) == 0
                                   ? STATUS_OK
                                   : error_set_errno(error, STATUS_IO, errno, "can't link %s to %s", path, target);
    mem_free(path);
    return status;
}

enum status foreign_transfer_open(struct foreign_transfer *transfer, const struct shell_options *options,
                                  const struct kind *kind, uint64_t model_id, struct error *error)
{
    char interface[INTERFACE_NAME_MAX];
    const bool has_rdma = options->fabric == FABRIC_UCX;
    if (!interface_of(options->link_host, interface, sizeof(interface)) &&
        !interface_towards(options->link_host, interface, sizeof(interface))) {
        return error_set(error, STATUS_INVALID,
                         "KV transfer needs an agent whose --host is an address of its node, not %s",
                         options->link_host);
    }
    snprintf(transfer->devices, sizeof(transfer->devices), "%s%s%s", has_rdma ? options->fabric_devices : "",
             has_rdma ? "," : "", interface);
    snprintf(transfer->model_link, sizeof(transfer->model_link), "model-%016" PRIx64, model_id);
    transfer->wanted = (struct kind_transfer){.devices = transfer->devices};
    enum status status = link_into(options->job, transfer->model_link, options->model, error);
    if (status == STATUS_OK && options->adapters != NULL) {
        status = file_make_dirs(options->adapters, 0700, error);
        status =
            status == STATUS_OK ? link_into(options->job, FOREIGN_ADAPTERS_LINK, options->adapters, error) : status;
    }
    if (status == STATUS_OK && kind->store != NULL) {
        char *path = file_join(options->job, KIND_STORE_MODULE ".py");
        status = file_write_atomic(path, kind->store(), 0600, error);
        mem_free(path);
    }
    const int64_t ranks = kind->store != NULL ? options->ranks : options->data_ranks;
    return status == STATUS_OK ? claim_ports(transfer, options, (uint32_t)ranks, error) : status;
}

void foreign_transfer_close(struct foreign_transfer *transfer)
{
    while (transfer->claims_count > 0) {
        close(transfer->claims[--transfer->claims_count]);
    }
}
