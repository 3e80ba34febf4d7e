/* cli/api/admin_server.c: `shoal api`: its options, and HTTP/1.1 with one request for each connection. See admin.h. */
#include <stdio.h>

#include "base/check.h"
#include "base/file.h"
#include "base/list.h"
#include "base/log.h"
#include "base/mem.h"
#include "cli/api/admin.h"
#include "cli/client/api_access.h"
#include "cli/common/command.h"
#include "net/address.h"
#include "net/background.h"
#include "net/http/http1.h"
#include "net/service.h"
#include "net/tls/tls.h"
#include "net/tls/wire.h"

enum { CONNECTIONS_MAX = 512, SIGN_INS_MAX = 64, REQUEST_MS = 10000 };

struct server {
    struct admin admin;
    struct loop loop;
    struct loop_signals signals;
    struct service service;
    struct wire_port port;
    struct background *cluster, *provider;
    size_t connections, sign_ins;
    char url[HOME_URL_BYTES + 1], router_url[HOME_URL_BYTES];
};

struct connection {
    struct list job;
    struct server *server;
    struct wire *wire;
    struct http1 *http1;
    struct loop_timer deadline;
    enum { READING, WORKING, ANSWERED } state;
    atomic_bool is_closed;
    bool goes_on; /* to the provider's thread */
    struct admin_call call;
};

/* ---- a connection ------------------------------------------------------------------------------------------------ */

static void release(struct connection *connection)
{
    connection->server->connections--;
    admin_call_free(&connection->call);
    http1_free(connection->http1);
    loop_timer_close(&connection->deadline);
    loop_release(&connection->server->loop, connection, mem_free);
}

static void answer(struct connection *connection)
{
    struct admin_call *call = &connection->call;
    struct buf out;
    connection->state = ANSWERED;
    if (connection->is_closed) {
        release(connection);
        return;
    }
    if (call->out.overflow) {
        (void)admin_fail(call, 400, "limit", "The answer is too large: ask for less.");
    }
    if (call->route != NULL) {
        LOG_I("api", "request", "operation=%s status=%u tenant=%s person=%s", call->route->operation.id, call->status,
              log_quoted(call->tenant_name), log_quoted(call->roles != 0 ? call->token.person : ""));
    }
    buf_init(&out, 2 * (size_t)ADMIN_ANSWER_BYTES_MAX);
    http1_write_answer(
        &out, &(struct http1_answer){.status = call->status,
                                     .content_type = call->type,
                                     .body = buf_bytes(&call->out),
                                     .extra_headers = buf_text(&call->headers),
                                     .head_only = call->request != NULL && bytes_is(call->request->method, "HEAD")});
    loop_timer_stop(&connection->deadline);
    (wire_write(connection->wire, buf_bytes(&out)) == STATUS_OK ? wire_close_after_write
                                                                : wire_close)(connection->wire);
    buf_free(&out);
}

static void run(void *context, struct list *job)
{
    struct connection *connection = LIST_ENTRY(job, struct connection, job);
    if (connection->is_closed || ((struct server *)context)->admin.is_closing) {
        return;
    }
    if (connection->goes_on) {
        (void)connection->call.route->handle(&connection->call);
    } else {
        connection->goes_on = admin_perform(&connection->call);
    }
}

static void cluster_done(void *context, struct list *job)
{
    struct server *server = context;
    struct connection *connection = LIST_ENTRY(job, struct connection, job);
    if (connection->goes_on &&
        (server->sign_ins < SIGN_INS_MAX ||
         admin_fail(&connection->call, 503, "busy", "Too many sign-ins wait for the provider."))) {
        server->sign_ins++;
        background_add(server->provider, job);
    } else {
        answer(connection);
    }
}

static void provider_done(void *context, struct list *job)
{
    ((struct server *)context)->sign_ins--;
    answer(LIST_ENTRY(job, struct connection, job));
}

static void received(void *context, struct bytes data)
{
    struct connection *connection = context;
    struct admin_call *call = &connection->call;
    enum http1_result result = connection->state == READING ? http1_feed(connection->http1, data) : HTTP1_MORE;
    result = result == HTTP1_HEAD ? http1_keep_body(connection->http1) : result;
    if (result == HTTP1_MORE) {
        return;
    }
    call->request = result == HTTP1_REQUEST ? http1_request(connection->http1) : NULL;
    if (call->request == NULL) {
        (void)admin_fail(call, http1_error_status(connection->http1), "invalid", "%s",
                         http1_error_text(connection->http1));
    } else if (wire_kind(connection->wire) == WIRE_MISTAKEN) {
        (void)admin_fail(call, 400, "invalid", "This port needs https://.");
    } else if (admin_begin(call)) {
        connection->state = WORKING;
        loop_timer_stop(&connection->deadline);
        background_add(connection->server->cluster, &connection->job);
        return;
    }
    answer(connection);
}

static void ended(void *context)
{
    wire_close(((struct connection *)context)->wire);
}

static void closed(void *context)
{
    struct connection *connection = context;
    connection->is_closed = true;
    if (connection->state != WORKING) {
        release(connection);
    }
}

static void deadline_passed(struct loop_timer *timer)
{
    ended(timer->context);
}

static void incoming(void *context, struct tcp *tcp)
{
    static const struct tcp_events events = {.received = received, .ended = ended, .closed = closed};
    struct server *server = context;
    if (server->connections == CONNECTIONS_MAX) {
        return;
    }
    struct connection *connection = mem_new(struct connection);
    server->connections++;
    connection->server = server;
    connection->http1 = http1_new(ADMIN_BODY_BYTES_MAX);
    list_init(&connection->job);
    admin_call_init(&connection->call, &server->admin);
    loop_timer_init(&server->loop, &connection->deadline, connection, deadline_passed);
    loop_timer_start(&connection->deadline, REQUEST_MS, 0);
    connection->wire = wire_start(&server->port, tcp, &events, connection);
}

/* ---- the service ------------------------------------------------------------------------------------------------- */

static enum status load_certificate(struct server *server, struct error *error)
{
    const struct tls_files files = {
        .certificate = server->admin.options.tls_cert, .key = server->admin.options.tls_key, .only_http1 = true};
    struct tls_side *side = NULL;
    const enum status status = files.certificate != NULL ? tls_server_open(&files, &side, error) : STATUS_OK;
    if (side != NULL) {
        wire_port_set_tls(&server->port, side);
    }
    return status;
}

static void reload(void *context)
{
    struct error error;
    if (load_certificate(context, &error) != STATUS_OK) {
        LOG_E("api", "certificate_kept", "reason=%s", log_quoted(error.text));
    }
}

static void stop(struct loop_signals *signals, int number)
{
    (void)number;
    loop_stop(signals->context);
}

static enum status take_options(struct server *server, struct address *address, struct error *error)
{
    struct admin_options *options = &server->admin.options;
    if (!people_url_is_secure(bytes_of_text(options->url)) || strlen(options->url) >= HOME_URL_BYTES) {
        return error_set(error, STATUS_INVALID,
                         "--url needs https://, except on localhost: tokens and keys pass through it");
    }
    if (api_access_take_url(options->router_url, server->router_url, error) != STATUS_OK) {
        return error_set(error, STATUS_INVALID, "--router-url must be an address such as https://llm.example.com");
    }
    if ((options->tls_cert == NULL) != (options->tls_key == NULL) ||
        (options->identity == NULL) != (options->members == NULL)) {
        return error_set(error, STATUS_INVALID,
                         "--tls-cert needs --tls-key, --identity needs --members, and the reverse");
    }
    (void)snprintf(server->url, sizeof(server->url), "%.*s/",
                   (int)bytes_trim_end(bytes_of_text(options->url), "/").length, options->url);
    options->url = server->url;
    options->router_url = server->router_url;
    return address_read("--listen", options->listen, address, error);
}

static enum status read_secret(struct admin *admin, struct error *error)
{
    struct buf text;
    buf_init(&text, sizeof(admin->secret));
    const enum status status = admin->options.secret_file != NULL
                                   ? file_read(admin->options.secret_file, sizeof(admin->secret) - 1, &text, error)
                                   : STATUS_OK;
    (void)bytes_to_text(admin->secret, sizeof(admin->secret), bytes_trim(bytes_of_text(buf_text(&text)), BYTES_BLANKS));
    buf_free(&text);
    return status;
}

/* Open connections end with the process. */
static enum status serve(struct server *server, const struct address *address, const struct service_origin *origin,
                         struct error *error)
{
    struct admin *admin = &server->admin;
    struct tcp_listener *listener;
    const struct tcp_listen_config listen = {.host = address->host,
                                             .port = address->port,
                                             .queue_max = 2 * (size_t)ADMIN_ANSWER_BYTES_MAX,
                                             .context = server,
                                             .incoming = incoming};
    admin->manage = (struct manage){
        .command = "api", .options = &admin->options.manage, .dir = home_folder(admin->options.manage.dir)};
    CHECK(crypto_init() == STATUS_OK && loop_init(&server->loop, error) == STATUS_OK);
    (void)manifest_fields(MANIFEST_TENANT); /* its first call is not for two threads */
    wire_port_init(&server->port, &server->loop);
    enum status status = admin_open_channel(admin, error);
    if (status != STATUS_OK || (status = read_secret(admin, error)) != STATUS_OK ||
        (status = load_certificate(server, error)) != STATUS_OK ||
        (status = tcp_listen(&server->loop, &listen, &listener, error)) != STATUS_OK) {
        return status;
    }
    service_open(&server->service, &server->loop, origin);
    service_on_reload(&server->service, server, reload);
    loop_signals_init(&server->loop, &server->signals, &server->loop, stop);
    server->cluster = background_open(
        &(struct background_config){.context = server, .run = run, .done = cluster_done, .loop = &server->loop});
    server->provider = background_open(
        &(struct background_config){.context = server, .run = run, .done = provider_done, .loop = &server->loop});
    LOG_I("api", "listens", "port=%u redirect_uri=%s", (unsigned)tcp_listener_port(listener), server->url);
    service_tell(&server->service, true, "serving %s", server->url);
    loop_run(&server->loop);
    admin->is_closing = true;
    service_stopping(&server->service);
    background_close(server->cluster);
    background_close(server->provider);
    return STATUS_OK;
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
    ENTRY("scopes", TEXT, scopes, "openid profile email", "TEXT", "Scopes to ask for; the ID token must have the groups"),
    ENTRY("admins", LIST, admins, NULL, "GROUP", "Group at the provider that manages all tenants"),
    ENTRY("finance", LIST, finance, NULL, "GROUP", "Group that reads all costs"),
    ENTRY("portal", LIST, portals, NULL, "SUBJECT", "Subject that is an admin without a group, such as a portal's client"),
    ENTRY("audience", TEXT, audience, NULL, "TEXT", "Also accept tokens with this audience, such as a portal's access tokens"),
    ENTRY("listen", TEXT, listen, "127.0.0.1:8100", "HOST:PORT", "Address to listen on"),
    ENTRY("tls-cert", TEXT, tls_cert, NULL, "FILE", "Serve HTTPS with this certificate chain (PEM); SIGHUP reloads it"),
    ENTRY("tls-key", TEXT, tls_key, NULL, "FILE", "Its private key"),
    ENTRY("identity", TEXT, identity, NULL, "FILE", "Key file of an operator with the access tenants, in place of the folder's"),
    ENTRY("members", TEXT, members, NULL, "FILE", "The cluster's members file, with --identity"),
    MANAGE_DIR,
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
        .has_config = true};
    static struct server server;
    struct address address = {0};
    struct error error = {0};
    int exit_code;
    if (!command_parse(&opts, argc, argv, &server.admin.options, NULL, NULL, &exit_code)) {
        return exit_code;
    }
    if (take_options(&server, &address, &error) != STATUS_OK) {
        return command_fail_usage("api", &error);
    }
    server.admin.options.manage.timeout_s = 3;
    log_init((enum log_level)server.admin.options.log_level, "api");
    const enum status status = server.admin.options.config.check
                                   ? STATUS_OK
                                   : serve(&server, &address, &(struct service_origin){&opts, argc, argv}, &error);
    return status == STATUS_OK ? EXIT_OK : command_fail("api", status, &error);
}
