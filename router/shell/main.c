/* shoal-router: speaks the OpenAI HTTP API to clients and tokens to engines. */
#include <malloc.h>
#include <stddef.h>
#include <stdio.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/options/opts.h"
#include "base/os/dumps.h"
#include "base/os/log_queue.h"
#include "base/os/terminal.h"
#include "net/address.h"
#include "net/service.h"
#include "router/shell/headers.h"
#include "router/shell/shell.h"

static const struct opts_entry entries[] = {
    SERVICE_FIRST_ENTRIES(struct shell_options, "router"),
    {"state", 0, OPTS_TEXT, offsetof(struct shell_options, state), NULL, 0, 0, NULL, "FOLDER",
     "State folder; the cluster view cached there lets the router start while all coordinators are down"},
    {"listen", 0, OPTS_TEXT, offsetof(struct shell_options, listen), "127.0.0.1:8000", 0, 0, NULL, "HOST:PORT",
     "API listen address; port 0 picks a free one"},
    {"advertise", 0, OPTS_TEXT, offsetof(struct shell_options, advertise), NULL, 0, 0, NULL, "URL",
     "URL shown by shoal status (default: --listen with http:// or https://)"},
    {"label", 0, OPTS_LIST, offsetof(struct shell_options, labels), NULL, 0, 0, NULL, "KEY=VALUE",
     "Where the router is, such as region=eu: it prefers replicas in its region, and serves the tenants that must stay "
     "within one of its labels"},
    SERVICE_METRICS_ENTRY(struct shell_options, "otherwise only a --listen on loopback serves /metrics"),
    {"traces", 0, OPTS_TEXT, offsetof(struct shell_options, traces), NULL, 0, 0, NULL, "URL",
     "Send request spans to this OpenTelemetry collector, http://HOST:4318, by OTLP over HTTP (default: "
     "$OTEL_EXPORTER_OTLP_ENDPOINT)"},
    {"traces-header", 0, OPTS_LIST, offsetof(struct shell_options, traces_headers), NULL, 0, 0, NULL, "HEADER",
     "Header for that collector, as 'Name: value' (default: those of $OTEL_EXPORTER_OTLP_HEADERS)"},
    {"trace-share", 0, OPTS_REAL, offsetof(struct shell_options, trace_share), NULL, 0, 1, NULL, "SHARE",
     "Sampling ratio for new traces; incoming traces follow the caller's decision (default: by $OTEL_TRACES_SAMPLER, "
     "else 0.01)"},
    {"tls-cert", 0, OPTS_TEXT, offsetof(struct shell_options, tls.certificate), NULL, 0, 0, NULL, "FILE",
     "Serve HTTPS with this certificate chain (PEM, leaf first); reloaded on SIGHUP"},
    {"tls-key", 0, OPTS_TEXT, offsetof(struct shell_options, tls.key), NULL, 0, 0, NULL, "FILE",
     "The certificate's private key (PEM, without a passphrase, not readable by others)"},
    {"tls-client-ca", 0, OPTS_TEXT, offsetof(struct shell_options, tls.client_ca), NULL, 0, 0, NULL, "FILE",
     "mTLS: require a client certificate signed by one of these CAs (PEM)"},
    {"plain-http", 0, OPTS_FLAG, offsetof(struct shell_options, plain_http), NULL, 0, 0, NULL, NULL,
     ADDRESS_PLAIN_HELP},
    {"reuse-port", 0, OPTS_FLAG, offsetof(struct shell_options, reuse_port), NULL, 0, 0, NULL, NULL,
     "Share the port with other router processes on this host (SO_REUSEPORT)"},
    {"requests-max", 0, OPTS_INT, offsetof(struct shell_options, requests_max), "4096", 1, 1000000, NULL, "N",
     "Maximum open requests; beyond it, clients get 503 with Retry-After"},
    {"requests-mib-max", 0, OPTS_INT, offsetof(struct shell_options, requests_mib_max), "0", 0, 1 << 20, NULL, "MIB",
     "Total size of open requests' bodies; beyond it, clients get 503; 0: a sixteenth of the host's memory, at least "
     "256"},
    {"requests-memory-mib", 0, OPTS_INT, offsetof(struct shell_options, requests_memory_mib), "0", 0, 1 << 24, NULL,
     "MIB",
     "Estimated memory of open requests and their responses; beyond it, clients get 503; 0: half of the host's memory "
     "less --turns-mib, "
     "at least 256"},
    {"connections-max", 0, OPTS_INT, offsetof(struct shell_options, connections_max), "10000", 1, 1000000, NULL, "N",
     "Maximum open connections; beyond it, new ones are closed at once"},
    {"body-mib-max", 0, OPTS_INT, offsetof(struct shell_options, body_mib_max), "64", 1, 256, NULL, "MIB",
     "Maximum request body size; beyond it, clients get 413"},
    {"bodies-mib-max", 0, OPTS_INT, offsetof(struct shell_options, bodies_mib_max), "256", 1, 1 << 20, NULL, "MIB",
     "Total memory for request bodies being received; beyond it, they are read one at a time"},
    {"prefix-index-mib", 0, OPTS_INT, offsetof(struct shell_options, prefix_index_mib), "256", 1, 1 << 20, NULL, "MIB",
     "Memory for knowing what replicas have cached; beyond it, routing goes by a sample of the blocks"},
    {"quiet-reports-from", 0, OPTS_INT, offsetof(struct shell_options, quiet_from), "65", 1, 1 << 20, NULL, "N",
     "With this many replicas or more, those that this router does not use report only once a second"},
    {"turns-mib", 0, OPTS_INT, offsetof(struct shell_options, turns_mib), "768", 0, 1 << 20, NULL, "MIB",
     "Memory for the parsed messages, token IDs and block hashes of conversations, which their next turns reuse; 0: no "
     "reuse"},
    {"answers-mib", 0, OPTS_INT, offsetof(struct shell_options, answers_mib), "64", 0, 1 << 20, NULL, "MIB",
     "Response cache size (see shoal model set --keep-answers-s); 0: no caching on this router"},
    {"traffic-mib", 0, OPTS_INT, offsetof(struct shell_options, traffic_mib), "16", 0, 4096, NULL, "MIB",
     "Memory for the times, lengths and prefix hashes of recent requests, for shoal advise; 0 records none"},
    {"usage-mib", 0, OPTS_INT, offsetof(struct shell_options, usage_mib), "1024", 2, 1 << 20, NULL, "MIB",
     "Disk space for delivered usage, which is sent again after a restore; beyond it, the oldest goes"},
    {"batches", 0, OPTS_TEXT, offsetof(struct shell_options, batches), NULL, 0, 0, NULL, "FOLDER",
     "Folder for files, batches and stored responses, which several routers may share (default: batches in the state "
     "folder)"},
    {"batches-mib", 0, OPTS_INT, offsetof(struct shell_options, batches_mib), "4096", 0, 1 << 30, NULL, "MIB",
     "Disk space for each tenant's files and batch results; 0: no files, batches or stored responses on this router"},
    {"batch-file-mib-max", 0, OPTS_INT, offsetof(struct shell_options, batch_file_mib_max), "200", 1, 2000, NULL, "MIB",
     "Maximum size of an uploaded file; beyond it, clients get 413"},
    {"batches-keep-s", 0, OPTS_INT, offsetof(struct shell_options, batches_keep_s), "2592000", 1, 315360000, NULL,
     "SECONDS", "How long files and finished batches are kept"},
    {"responses-mib", 0, OPTS_INT, offsetof(struct shell_options, responses_mib), "1024", 1, 1 << 30, NULL, "MIB",
     "Disk space for each tenant's stored responses (see shoal tenant set --store-responses); beyond it, no more "
     "are stored"},
    {"idle-s", 0, OPTS_INT, offsetof(struct shell_options, idle_s), "120", 1, 86400, NULL, "SECONDS",
     "Timeout for idle connections, and for clients that stop reading a response"},
    {"hold-s", 0, OPTS_INT, offsetof(struct shell_options, hold_s), "240", 0, 86400, NULL, "SECONDS",
     "Longest wait of a new conversation while running ones fill the KV caches; 0 never holds one"},
    {"wake-s", 0, OPTS_INT, offsetof(struct shell_options, wake_s), "55", 1, 86400, NULL, "SECONDS",
     "How long a request may wait for a model that is scaled to zero; if that is too short, it gets 503 at once"},
    {"leave-s", 0, OPTS_INT, offsetof(struct shell_options, leave_s), "0", 0, 86400, NULL, "SECONDS",
     "After SIGTERM, keep accepting requests for this long while /ready returns 503, for load balancers"},
    {"drain-s", 0, OPTS_INT, offsetof(struct shell_options, drain_s), "10", 0, 86400, NULL, "SECONDS",
     "After that, how long open requests may take to finish, and their usage to reach a leader"},
    {"keys-stale-s", 0, OPTS_INT, offsetof(struct shell_options, keys_stale_s), "0", 0, 1000000000, NULL, "SECONDS",
     "After this long without contact with the coordinators, authenticated requests get 503, since keys may have been "
     "revoked; 0: never"},
    {"fields", 0, OPTS_CHOICE, offsetof(struct shell_options, fields), "lenient", 0, 0, "lenient|strict", "HOW",
     "Unknown request fields: lenient ignores them and lists them in x-shoal-ignored, strict returns 400"},
    {"cors-origin", 0, OPTS_TEXT, offsetof(struct shell_options, cors_origin), NULL, 0, 0, NULL, "ORIGIN",
     "CORS: allow browser requests from this origin (https://chat.example.com, or * for all)"},
    SERVICE_LAST_ENTRIES(struct shell_options),
};

/* What the files hold is looked at by --check, and by the start itself. */
static enum status check_tls(const struct shell_options *options, struct error *error)
{
    const struct tls_files *tls = &options->tls;
    struct tls_side *side = NULL;
    if ((tls->certificate == NULL) != (tls->key == NULL)) {
        return error_set(error, STATUS_INVALID, "%s needs %s: give both the certificate and its key",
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
    struct labels labels;
    enum status status = address_read("--listen", options->listen, &address, error);
    if (status == STATUS_OK) {
        status = address_check_protected(address.host, options->tls.certificate != NULL, options->plain_http, error);
    }
    if (status == STATUS_OK) {
        status = shell_read_labels(&options->labels, &labels, error);
    }
    if (status == STATUS_OK && options->metrics != NULL) {
        status = scrape_check(options->metrics, error);
    }
    if (status == STATUS_OK && options->batches != NULL && !file_is_dir(options->batches)) {
        status =
            error_set(error, STATUS_INVALID, "--batches: %s is not a folder; create or mount it", options->batches);
    }
    if (status == STATUS_OK && options->traces != NULL) {
        status = tracer_check(options->traces, &options->traces_headers, error);
    }
    if (status == STATUS_OK && options->cors_origin != NULL) {
        status = headers_check_origin(options->cors_origin, error);
    }
    return status == STATUS_OK ? check_tls(options, error) : status;
}

static const struct opts options_table = {
    .usage = "shoal-router --identity FILE --members FILE --state FOLDER [options]",
    .summary = "A router: serves the OpenAI-compatible HTTP API, and resumes streams when an engine fails.",
    .examples = "  shoal-router --config /etc/shoal/router.conf --check\n"
                "  shoal-router --identity r1.key --members members.json --state r1",
    .entries = entries,
    .entries_count = sizeof(entries) / sizeof(entries[0]),
    .needed = 3,
    .has_config = true,
    .check = check,
};

int main(int argc, char **argv)
{
    struct shell_options options = {.traces = tracer_default_url(), .trace_share = tracer_default_share()};
    struct error error = {0};
    int exit_code;
    terminal_fill_standard();
    dumps_forbid();
    service_ignore_hangup();
    service_heed_term();
    handover_begin();
    if (!opts_take(&options_table, "shoal-router", argc, argv, &options, NULL, NULL, &exit_code))
        return exit_code;
    options.origin = (struct service_origin){&options_table, argc, argv};
    log_init((enum log_level)options.log_level, "router");
    log_queue_start();
    /* Each request takes blocks of some kilobytes, and before each of those glibc would merge all of its fast bins. */
    (void)mallopt(M_MXFAST, 0);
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
