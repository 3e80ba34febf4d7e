/* cli/api/api.c: `shoal api`: the options of the service in api/. */
#include <stdio.h>

#include "api/admin_server.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "cli/client/api_access.h"
#include "cli/common/command.h"
#include "proto/people.h"

static enum status take_options(struct admin_options *options, struct address *address, struct error *error)
{
    static char url[HOME_URL_BYTES + 1], router_url[HOME_URL_BYTES];
    if (!people_url_is_secure(bytes_of_text(options->url)) || strlen(options->url) >= HOME_URL_BYTES) {
        return error_set(error, STATUS_INVALID,
                         "--url needs https://, except on localhost: tokens and keys pass through it");
    }
    if (api_access_take_url(options->router_url, router_url, error) != STATUS_OK) {
        return error_set(error, STATUS_INVALID, "--router-url must be an address such as https://llm.example.com");
    }
    if ((options->tls_cert == NULL) != (options->tls_key == NULL) ||
        (options->identity == NULL) != (options->members == NULL)) {
        return error_set(error, STATUS_INVALID,
                         "--tls-cert needs --tls-key, --identity needs --members, and the reverse");
    }
    (void)snprintf(url, sizeof(url), "%.*s/", (int)bytes_trim_end(bytes_of_text(options->url), "/").length,
                   options->url);
    options->url = url;
    options->router_url = router_url;
    return address_read("--listen", options->listen, address, error);
}

/* A group may really be called so, which is why these are not errors. */
static void warn_of_groups(const char *option, const struct opts_list *groups, const char *issuer)
{
    for (size_t i = 0; i < groups->count; i++) {
        const char *group = groups->items[i];
        if (bytes_is(people_issuer_of(bytes_of_text(group)), issuer)) {
            (void)fprintf(stderr, "Warning: %s: write %s as the provider does, without %s/\n", option, group, issuer);
        }
        if (strchr(group, ',') != NULL && strchr(group, '=') == NULL) {
            (void)fprintf(stderr, "Warning: %s: '%s' is one group; repeat the option for each\n", option, group);
        }
    }
}

static enum status check(const void *given, struct error *error)
{
    const struct admin_options *options = given;
    struct address address;
    if (options->issuer != NULL) {
        warn_of_groups("admins", &options->admins, options->issuer);
        warn_of_groups("finance", &options->finance, options->issuer);
    }
    const enum status status = address_read("--listen", options->listen, &address, error);
    return status == STATUS_OK
               ? address_check_protected(address.host, options->tls_cert != NULL, options->plain_http, error)
               : status;
}

static enum status serve(struct admin_options options, const struct address *address,
                         const struct service_origin *origin, struct error *error)
{
    if (options.identity != NULL) {
        return admin_serve(&options, address, origin, error);
    }
    char *dir = home_folder(options.dir), *identity = home_path(dir, "keys", "operator.key"),
         *members = home_path(dir, "keys", "members.json");
    options.identity = identity;
    options.members = members;
    enum status status = home_check_runs(dir, error);
    status = status == STATUS_OK ? admin_serve(&options, address, origin, error) : status;
    mem_free(members);
    mem_free(identity);
    mem_free(dir);
    return status;
}

/* clang-format off */
#define ENTRY(name, kind, field, otherwise, value, help) \
    {name, 0, OPTS_##kind, offsetof(struct admin_options, field), otherwise, 0, 0, NULL, value, help}
static const struct opts_entry entries[] = {
    ENTRY("issuer", TEXT, issuer, NULL, "ISSUER", "Issuer of the fleet file at which people sign in"),
    ENTRY("client-id", TEXT, client_id, NULL, "CLIENT", "This service's client at the provider; not the routers' audience"),
    ENTRY("url", TEXT, url, NULL, "URL", "Where people reach this service; with a last slash, it is the client's redirect URI"),
    ENTRY("router-url", TEXT, router_url, NULL, "URL", "Where people reach the routers"),
    ENTRY("client-secret-file", TEXT, secret_file, NULL, "FILE", "The client's secret, unless it is a public client"),
    ENTRY("scopes", TEXT, scopes, "openid profile email", "TEXT", "Scopes to ask for; the ID token or userinfo must have the groups"),
    ENTRY("admins", LIST, admins, NULL, "GROUP", "Group at the provider, or verified address, that manages all tenants"),
    ENTRY("finance", LIST, finance, NULL, "GROUP", "Group that reads all costs"),
    ENTRY("portal", LIST, portals, NULL, "SUBJECT", "Subject that is an admin without a group, such as a portal's client"),
    ENTRY("audience", TEXT, audience, NULL, "TEXT", "Also accept tokens with this audience, such as a portal's access tokens"),
    ENTRY("listen", TEXT, listen, "127.0.0.1:8100", "HOST:PORT", "Address to listen on"),
    ENTRY("tls-cert", TEXT, tls_cert, NULL, "FILE", "Serve HTTPS with this certificate chain (PEM); SIGHUP reloads it"),
    ENTRY("tls-key", TEXT, tls_key, NULL, "FILE", "Its private key"),
    ENTRY("plain-http", FLAG, plain_http, NULL, NULL, ADDRESS_PLAIN_HELP),
    ENTRY("identity", TEXT, identity, NULL, "FILE", "Key file of an operator with the access tenants, in place of the folder's"),
    ENTRY("members", TEXT, members, NULL, "FILE", "The cluster's members file, with --identity"),
    ENTRY("session-key-file", TEXT, session_file, NULL, "FILE", "Random text that several instances share, to sign groups that come from userinfo"),
    ENTRY("dir", TEXT, dir, NULL, "FOLDER", HOME_DIR_HELP),
    SERVICE_LAST_ENTRIES(struct admin_options),
};
/* clang-format on */

int command_api(int argc, char **argv)
{
    static const struct opts_section sections[] = {{"admins", "Roles"}, {"listen", "Service"}, {0}};
    static const struct opts opts = {
        .usage = "shoal api [options]",
        .summary = "Serves sign-in, personal keys and the admin API. Serving models never needs it.",
        .details = "The first four options are required, here or in the --config file.",
        .examples = "  shoal api --config api.conf",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .sections = sections,
        .needed = 4,
        .check = check,
        .has_config = true};
    static struct admin_options options;
    struct address address = {0};
    struct error error = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    if (take_options(&options, &address, &error) != STATUS_OK) {
        return command_fail_usage("api", &error);
    }
    log_init((enum log_level)options.log_level, "api");
    const enum status status = serve(options, &address, &(struct service_origin){&opts, argc, argv}, &error);
    return status == STATUS_OK ? EXIT_OK : command_fail("api", status, &error);
}
