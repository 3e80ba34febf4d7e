/* fabric: RDMA between nodes, through UCX, beside the TCP links of net/link.
 *
 * The fabric only carries bytes. Addresses and keys travel over a link, and that link decides who is dead: UCX may take
 * minutes to notice. UCX itself is in the module shoal-ucx.so, which is opened at run time, so every program runs where
 * it is not installed. Only the transports rc and ud are used.
 *
 *   activations   active messages, from the engine itself: whatever fails there ends the replica anyway
 *   KV blocks     one-sided reads, from a process of their own (reader.h), which may fail without harm
 *
 * A peer that has a key can read and write all of the memory that it stands for. A fabric belongs to one thread. */
#ifndef SHOAL_FABRIC_FABRIC_H
#define SHOAL_FABRIC_FABRIC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"

/* The option --fabric. */
enum { FABRIC_TCP, FABRIC_UCX };
#define FABRIC_CHOICES "tcp|ucx"

enum { FABRIC_ADDRESS_MAX = 8192, FABRIC_KEY_MAX = 2048, FABRIC_TRANSPORT_BYTES = 64, FABRIC_WHY_BYTES = 200 };

/* The way that one link's data takes. */
struct fabric_path {
    char transport[FABRIC_TRANSPORT_BYTES]; /* "rc_verbs/mlx5_0:1"; empty: TCP */
    char why[FABRIC_WHY_BYTES];             /* it is TCP */
};
void fabric_path_fall_back(struct fabric_path *path, const char *format, ...) PRINTF_LIKE(2, 3);

struct fabric;
struct fabric_peer;

/* They come from progress() only, and may call anything but progress() and close(). */
struct fabric_calls {
    void *context;
    void (*done)(void *context, void *operation, bool is_good);
    void (*message)(void *context, uint64_t tag, struct bytes data); /* NULL: this fabric is for reads */
    void (*failed)(void *context, void *peer_context, const char *reason);
};

/* read() and send() return AGAIN if done() will come, OK if they have ended already, and anything else if they failed. */
struct fabric_ops {
    enum status (*check)(struct error *error); /* the version of UCX; fabric_load calls it */
    /* `devices` as UCX names them, with commas between: "mlx5_0:1". */
    enum status (*open)(const char *devices, const struct fabric_calls *calls, struct fabric **out,
                        struct error *error);
    void (*close)(struct fabric *fabric); /* after disconnecting every peer; done() still comes from it */
    struct bytes (*address)(const struct fabric *fabric);
    /* Pins the memory until close(), for reads into it. With `key`, for peers' reads, too: its key is appended. */
    enum status (*pin)(struct fabric *fabric, void *memory, size_t bytes, struct buf *key, struct error *error);
    /* Both ends connect. It may block for seconds. `key` is empty for messages. */
    enum status (*connect)(struct fabric *fabric, struct bytes address, struct bytes key, void *peer_context,
                           struct fabric_peer **out, struct error *error);
    void (*disconnect)(struct fabric_peer *peer); /* what is under way still gets its done() */
    void (*transport)(const struct fabric_peer *peer, char out[FABRIC_TRANSPORT_BYTES]);
    enum status (*read)(struct fabric_peer *peer, uint64_t address, void *to, size_t bytes, void *operation);
    /* `tag` and `data` stay as they are until it has ended. */
    enum status (*send)(struct fabric_peer *peer, const uint64_t *tag, struct bytes data, void *operation);
    unsigned (*progress)(struct fabric *fabric); /* 0: nothing happened */
    /* True: sleep until the descriptor is readable. False: call progress() again. */
    bool (*arm)(struct fabric *fabric);
    int (*descriptor)(const struct fabric *fabric);
};

/* Sets the variables that UCX reads when it is loaded. Call it while the process has only one thread. */
void fabric_prepare(void);
/* UNSUPPORTED: the module or UCX is not installed, or UCX is too old. */
MUST_CHECK enum status fabric_load(const struct fabric_ops **out, struct error *error);
/* Whether --fabric and --fabric-devices fit each other; the error begins with the option at fault. */
MUST_CHECK enum status fabric_check_options(int fabric, const char *devices, struct error *error);

#endif
