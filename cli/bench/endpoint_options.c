/* cli/bench/endpoint_options.c: see endpoint_options.h. A key that was not given goes only to the server that it is for. */
#include "cli/bench/endpoint_options.h"

#include <stdio.h>
#include <unistd.h>

#include "base/mem.h"
#include "cli/client/api_access.h"

static enum status take_local_cluster(struct endpoint_options *options, const char *dir, struct endpoint_config *config,
                                      struct error *error)
{
    if (home_check_exists(dir, error) != STATUS_OK || home_check_runs(dir, error) != STATUS_OK) {
        const struct error cause = *error;
        return error_set(error, STATUS_UNREACHABLE, "%s; or give --url", cause.text);
    }
    const enum status status = api_access_find("bench", dir, options->keys.count == 0, &options->client, error);
    config->url = options->client.url;
    if (config->model == NULL && options->client.model[0] != '\0') {
        config->model = options->client.model;
    }
    struct home_up *up = mem_new(struct home_up);
    struct error ignored;
    if (config->ca == NULL && home_up_read(dir, up, &ignored) == STATUS_OK && access(up->tls_cert, R_OK) == 0) {
        (void)snprintf(options->certificate, sizeof(options->certificate), "%s", up->tls_cert);
        config->ca = options->certificate;
    }
    mem_free(up);
    return status;
}

enum status endpoint_options_open(struct endpoint_options *options, struct endpoint **out, struct error *error)
{
    struct endpoint_config config = {.url = options->url,
                                     .keys = options->keys.items,
                                     .keys_count = options->keys.count,
                                     .ca = options->ca,
                                     .model = options->model,
                                     .completes = options->completes,
                                     .extra = options->extra,
                                     .timeout_s = options->timeout_s};
    char *dir = home_folder(options->dir);
    const enum status status = options->url == NULL ? take_local_cluster(options, dir, &config, error) : STATUS_OK;
    if (status == STATUS_OK && config.keys_count == 0) {
        options->keys.items[0] =
            options->url != NULL ? home_key_for(dir, options->url, &options->client) : options->client.api_key;
        config.keys_count = options->keys.items[0][0] != '\0';
    }
    mem_free(dir);
    return status == STATUS_OK ? endpoint_open(&config, out, error) : status;
}
