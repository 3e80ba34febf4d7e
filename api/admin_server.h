/* api/admin_server: the sign-in service's only entrance. */
#ifndef SHOAL_API_ADMIN_SERVER_H
#define SHOAL_API_ADMIN_SERVER_H

#include "base/options/opts.h"
#include "net/address.h"
#include "net/service.h"

/* Those of `shoal api`. `url` ends with a slash, and `identity` and `members` are set. */
struct admin_options {
    const char *issuer, *client_id, *url, *router_url, *secret_file, *session_file, *scopes, *audience;
    const char *listen, *tls_cert, *tls_key, *identity, *members, *dir;
    struct opts_list admins, finance, portals;
    bool plain_http;
    int log_level;
    struct opts_config config;
};

/* Until a signal stops it; once in a process. */
MUST_CHECK enum status admin_serve(const struct admin_options *options, const struct address *address,
                                   const struct service_origin *origin, struct error *error);

#endif
