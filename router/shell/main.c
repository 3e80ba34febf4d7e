/* shoal-router: speaks the OpenAI HTTP API to clients and tokens to engines. */
#include <stddef.h>
#include <stdio.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/opts.h"
#include "base/terminal.h"
#include "net/address.h"
#include "net/service.h"
#include "router/shell/headers.h"
#include "router/shell/shell.h"

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "router"),
    {"state", 0, OPTS_TEXT, offsetof(struct shell_options, state), NULL, 0, 0, NULL, "FOLDER",
     "where the last view is kept; a router that starts while all coordinators are away serves on it"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), "127.0.0.1:8000", 0, 0, NULL, "HOST:PORT",
     "where clients come; port 0 takes a free one"},
    {"advertise", 0, OPTS_TEXT, offsetof(struct shell_options, advertise), NULL, 0, 0, NULL, "URL",
     "the address that status shows; by default http:// or https://, and --listen"},
    SERVICE_METRICS_ENTRY(struct shell_options, "the API address then no longer serves /metrics"),
    {"traces", 0, OPTS_TEXT, offsetof(struct shell_options, traces), NULL, 0, 0, NULL, "URL",
     "send spans of requests to this collector, http://HOST:4318 (OpenTelemetry's protocol over HTTP)"},
    {"trace-share", 0, OPTS_REAL, offsetof(struct shell_options, trace_share), "0.01", 0, 1, NULL, "SHARE",
     "of so many of the traces that begin here; of others, the caller says whether they are wanted"},
    {"tls-cert", 0, OPTS_TEXT, offsetof(struct shell_options, tls.certificate), NULL, 0, 0, NULL, "FILE",
     "speak HTTPS with this certificate (PEM: its own first, then those that lead to a root); SIGHUP reads it again"},
    {"tls-key", 0, OPTS_TEXT, offsetof(struct shell_options, tls.key), NULL, 0, 0, NULL, "FILE",
     "the certificate's private key (PEM, without a passphrase, unreadable for others)"},
    {"tls-client-ca", 0, OPTS_TEXT, offsetof(struct shell_options, tls.client_ca), NULL, 0, 0, NULL, "FILE",
     "let in only clients with a certificate of one of these authorities (PEM)"},
    {"reuse-port", 0, OPTS_FLAG, offsetof(struct shell_options, reuse_port), NULL, 0, 0, NULL, NULL,
     "share the port with other router processes of this host (SO_REUSEPORT)"},
    {"requests-max", 0, OPTS_INT, offsetof(struct shell_options, requests_max), "4096", 1, 1000000, NULL, "N",
     "open requests; beyond it clients get 503 with Retry-After"},
    {"connections-max", 0, OPTS_INT, offsetof(struct shell_options, connections_max), "10000", 1, 1000000, NULL, "N",
     "open connections; beyond it they are closed at once"},
    {"body-mib-max", 0, OPTS_INT, offsetof(struct shell_options, body_mib_max), "16", 1, 256, NULL, "MIB",
     "largest request body; beyond it clients get 413"},
    {"bodies-mib-max", 0, OPTS_INT, offsetof(struct shell_options, bodies_mib_max), "256", 1, 1 << 20, NULL, "MIB",
     "request bodies on their way in, together; beyond it they are read one after the other"},
    {"answers-mib", 0, OPTS_INT, offsetof(struct shell_options, answers_mib), "64", 0, 1 << 20, NULL, "MIB",
     "memory for answers of models that keep them (shoal model set --keep-answers-s); 0: none are kept here"},
    {"idle-s", 0, OPTS_INT, offsetof(struct shell_options, idle_s), "120", 1, 86400, NULL, "SECONDS",
     "how long a connection is kept without a request, and one whose client doesn't read an answer"},
    {"leave-s", 0, OPTS_INT, offsetof(struct shell_options, leave_s), "0", 0, 86400, NULL, "SECONDS",
     "at SIGTERM, go on taking requests for so long, while /ready says 503: for load balancers that ask it"},
    {"drain-s", 0, OPTS_INT, offsetof(struct shell_options, drain_s), "10", 0, 86400, NULL, "SECONDS",
     "then, how long open requests may take to end"},
    {"keys-stale-s", 0, OPTS_INT, offsetof(struct shell_options, keys_stale_s), "0", 0, 1000000000, NULL, "SECONDS",
     "after so long without contact to the coordinators, requests that need a key get 503: it may be revoked; 0: "
     "never"},
    {"fields", 0, OPTS_CHOICE, offsetof(struct shell_options, fields), "lenient", 0, 0, "lenient|strict", "HOW",
     "members of a request that nobody knows: lenient passes them over and names them in x-shoal-ignored, strict "
     "answers "
     "400"},
    {"cors-origin", 0, OPTS_TEXT, offsetof(struct shell_options, cors_origin), NULL, 0, 0, NULL, "ORIGIN",
     "let pages of this origin (https://chat.example.com, or * for all) use the API from a browser"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

/* What the files hold is looked at by --check, and by the start itself. */
static enum status check_tls(const struct shell_options *options, struct error *error)
{
    const struct tls_files *tls = &options->tls;
    struct tls_side *side = NULL;
    if ((tls->certificate == NULL) != (tls->key == NULL)) {
        return error_set(error, STATUS_INVALID, "%s needs %s: a certificate and its key go together",
                         tls->key == NULL ? "--tls-cert" : "--tls-key", tls->key == NULL ? "--tls-key" : "--tls-cert");
    }
    if (tls->client_ca != NULL && tls->certificate == NULL) {
        return error_set(error, STATUS_INVALID, "--tls-client-ca needs --tls-cert and --tls-key");
    }
    if (tls->certificate == NULL || !options->config.check) {
        return STATUS_OK;
    }
    const enum status status = tls_server_open(tls, &side, error);
    tls_side_free(side);
    return status;
}

static enum status check(const void *taken, struct error *error)
{
    const struct shell_options *options = taken;
    struct address address;
    enum status status = address_read("--listen", options->listen, &address, error);
    if (status == STATUS_OK && options->metrics != NULL) {
        status = scrape_check(options->metrics, error);
    }
    if (status == STATUS_OK && options->traces != NULL) {
        status = tracer_check(options->traces, error);
    }
    if (status == STATUS_OK && options->cors_origin != NULL) {
        status = headers_check_origin(options->cors_origin, error);
    }
    return status == STATUS_OK ? check_tls(options, error) : status;
}

static const struct opts options_table = {
    .usage = "shoal-router --identity FILE --members FILE --state FOLDER [options]",
    .summary = "A router of shoal: the OpenAI HTTP API for clients, streams that outlive their engines.",
    .entries = entries,
    .entries_count = sizeof(entries) / sizeof(entries[0]),
    .needed = 3,
    .has_config = true,
    .check = check,
};

int main(int argc, char **argv)
{
    struct shell_options options = {0};
    struct error error = {0};
    int exit_code;
    terminal_fill_standard();
    service_ignore_hangup();
    handover_begin();
    if (!opts_take(&options_table, "shoal-router", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "router");
    (void)file_raise_open_max();
    static struct shell *shell; /* static: what a failed start leaves is the process's end to clear, and no leak */
    shell = mem_new(struct shell);
    const enum status status = shell_open(shell, &options, &error);
    if (status != STATUS_OK) {
        LOG_E("router", "start_failed", "status=%s detail=%s", status_name(status), log_quoted(error.text));
        return 1;
    }
    const bool served = shell_run(shell);
    shell_close(shell);
    mem_free(shell);
    return served ? 0 : 1;
}
