/* worker/proxy/shell/foreign_launch: from the engine's options to the command line of a foreign server. */
#ifndef SHOAL_WORKER_PROXY_SHELL_FOREIGN_LAUNCH_H
#define SHOAL_WORKER_PROXY_SHELL_FOREIGN_LAUNCH_H

#include "worker/proxy/shell/foreign_transfer.h"
#include "worker/proxy/target.h"

enum { FOREIGN_PATH_BYTES = 128, FOREIGN_KEY_BYTES = 33 };

struct foreign_launch {
    char leader_host[64]; /* the first of several stages; the caller sets this and the next */
    uint16_t leader_port; /* 0: there are no other stages, or some are still to come */
    bool lacks_transfer;  /* the caller sets it, too: whatever the options say */
    int folder_fd;        /* stands for a job's folder whose name is relative, or too long for a socket; 0: it isn't */
    char socket_path[FOREIGN_PATH_BYTES], events_endpoint[FOREIGN_PATH_BYTES], replay_endpoint[FOREIGN_PATH_BYTES];
    char settings_path[FOREIGN_PATH_BYTES], rendezvous_path[FOREIGN_PATH_BYTES];
    char *short_folder;          /* beside the job's, for those five; removed with the launch. NULL: none is needed */
    uint16_t port;               /* of 127.0.0.1; 0: it listens at socket_path */
    char key[FOREIGN_KEY_BYTES]; /* for the port */
    struct kind_words arguments, environment;
    struct foreign_transfer transfer;
    const char *folder;     /* for the server to work in; NULL: ours */
    uint64_t settings_hash; /* equal on replicas that should compute the same numbers */
};

/* Whether the model has a part for images that no argument turns off. */
bool foreign_launch_has_vision(const struct shell_options *options, const struct kind *kind);
/* For the ranks of several nodes to meet at. It and the next one are free now, and likely to stay so while a server loads. */
MUST_CHECK enum status foreign_launch_find_leader_port(const char *address, uint16_t *port, struct error *error);
/* Also removes the sockets that an earlier server left, and writes its settings file. Free it after a failure, too. */
MUST_CHECK enum status foreign_launch_make(struct foreign_launch *launch, const struct shell_options *options,
                                           const struct target *target, struct error *error);
void foreign_launch_free(struct foreign_launch *launch);

#endif
