/* cli/up/up_listen: the addresses at which other machines reach the API and the metrics of `shoal up`. See up.h.
 *
 * Those machines have them in their settings, so a port that is taken is an error, and is never replaced by the next one. */
#include <inttypes.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>

#include "cli/up/up.h"
#include "net/interface.h"

enum { NUMBER_BYTES = 64 };

static enum status resolve(const char *option, const char *host, char number[NUMBER_BYTES], struct error *error)
{
    char interface[INTERFACE_NAME_MAX];
    if (address_resolve(host, number, NUMBER_BYTES, error) != STATUS_OK) {
        const struct error cause = *error;
        return error_set(error, STATUS_INVALID, "%s: %.300s; 0.0.0.0 stands for all of this machine's addresses",
                         option, cause.text);
    }
    if (address_hides_loopback(host, number)) {
        return error_set(error, STATUS_INVALID, "%s: %s is %s here, which other machines can't reach; use 0.0.0.0",
                         option, host, number);
    }
    if (!address_is_any(number) && !address_is_loopback(number) &&
        !interface_of(number, interface, sizeof(interface))) {
        return error_set(error, STATUS_INVALID,
                         "%s: this machine does not have the address %s; use one that `ip address` "
                         "shows, or 0.0.0.0 for all",
                         option, number);
    }
    return STATUS_OK;
}

/* A host name stays a name, since a certificate is for that. */
static enum status read_address(const char *option, const char *text, struct address *out, struct error *error)
{
    const char *colon = strrchr(text, ':');
    const bool has_port = colon != NULL && (colon == strchr(text, ':') || colon[-1] == ']');
    char number[NUMBER_BYTES];
    (void)bytes_to_text(out->host, sizeof(out->host), bytes_trim(bytes_of_text(text), "[]"));
    const bool is_port = text[0] != '\0' && bytes_trim(bytes_of_text(text), "0123456789").length == 0;
    if (is_port || (has_port && (address_read(option, text, out, NULL) != STATUS_OK || out->port == 0))) {
        return error_set(error, STATUS_INVALID, "%s: '%s' is not an address such as 0.0.0.0:8000", option, text);
    }
    const enum status status = text[0] != '\0' ? resolve(option, out->host, number, error) : STATUS_OK;
    if (status == STATUS_OK && (strcmp(out->host, "*") == 0 || if_nametoindex(out->host) != 0)) {
        (void)snprintf(out->host, sizeof(out->host), "%s", number);
    }
    return status;
}

static enum status check_advertised(const char *host, struct error *error)
{
    char number[NUMBER_BYTES];
    const bool is_one = host[0] != '\0' && strlen(host) < NUMBER_BYTES && strchr(host, ':') == NULL &&
                        if_nametoindex(host) == 0 && resolve("--advertise", host, number, error) == STATUS_OK &&
                        !address_is_any(number);
    return is_one ? STATUS_OK
                  : error_set(error, STATUS_INVALID,
                              "--advertise: other machines can't reach this one at '%s'; give an IPv4 address that `ip "
                              "address` shows, or its name, without a port",
                              host);
}

enum status up_read_addresses(struct up_options *options, struct error *error)
{
    struct address *api = &options->api_address, *metrics = &options->metrics_address;
    if ((options->listen != NULL && read_address("--listen", options->listen, api, error) != STATUS_OK) ||
        (options->metrics != NULL && read_address("--metrics", options->metrics, metrics, error) != STATUS_OK) ||
        (options->advertise != NULL && check_advertised(options->advertise, error) != STATUS_OK)) {
        return error->status;
    }
    if (metrics->host[0] != '\0' && metrics->port == 0) {
        return error_set(error, STATUS_INVALID, "--metrics needs a port, as in %s:7490", options->metrics);
    }
    if (api->port != 0 && options->port != 0 && api->port != options->port) {
        return error_set(error, STATUS_INVALID, "--listen and --port name different ports; give only one");
    }
    options->port = api->port != 0 ? api->port : options->port;
    if (strcmp(api->host, "127.0.0.1") == 0) {
        api->host[0] = '\0';
    }
    return STATUS_OK;
}

bool up_is_other_address(const struct up *up)
{
    const struct address *api = &up->options->api_address, *metrics = &up->options->metrics_address;
    return (up->options->listen != NULL && strcmp(api->host, up->asked.listen) != 0) ||
           (up->options->advertise != NULL && strcmp(up->options->advertise, up->asked.advertise) != 0) ||
           (up->options->metrics != NULL &&
            (strcmp(metrics->host, up->asked.metrics_host) != 0 || metrics->port != up->asked.metrics_port));
}

void up_take_addresses(struct up *up)
{
    if (up->options->listen != NULL) {
        up->asked.plain_http &=
            strcmp(up->asked.listen, up->options->api_address.host) == 0; /* it was for that address */
        (void)snprintf(up->asked.listen, sizeof(up->asked.listen), "%s", up->options->api_address.host);
    }
    if (up->options->advertise != NULL) {
        (void)snprintf(up->asked.advertise, sizeof(up->asked.advertise), "%s", up->options->advertise);
    }
    if (up->options->metrics != NULL) {
        (void)snprintf(up->asked.metrics_host, sizeof(up->asked.metrics_host), "%s", up->options->metrics_address.host);
        up->asked.metrics_port = up->options->metrics_address.port;
    }
}

enum status up_claim_ports(struct up *up, const char *option, const char *host, int64_t first, int64_t count,
                           struct error *error)
{
    char number[NUMBER_BYTES], text[ADDRESS_TEXT_MAX];
    enum status status = resolve(option, host, number, error);
    for (int64_t port = first; status == STATUS_OK && !up->lives && port < first + count; port++) {
        const enum port_state state = ports_claim(&up->ports, number, port);
        if (state == PORT_DENIED) {
            status = error_set(error, STATUS_DENIED, "%s: only root may listen on port %" PRId64 "; use one above 1023",
                               option, port);
        } else if (state != PORT_FREE) {
            status = error_set(error, STATUS_EXISTS,
                               "%s is taken. Stop the program that `ss -ltnp sport = :%" PRId64
                               "` names, or give %s another port",
                               address_write(host, (unsigned)port, text), port, option);
        }
    }
    return status;
}
