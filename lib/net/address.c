/* net/address: see address.h. */
#include "net/address.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/bytes.h"
#include "net/interface.h"

enum status address_read(const char *option, const char *text, struct address *out, struct error *error)
{
    struct address read = {0};
    const char *colon = strrchr(text, ':'), *host = text;
    char *end = NULL;
    const unsigned long port = colon != NULL ? strtoul(colon + 1, &end, 10) : 0;
    if (colon == NULL || colon == text || colon[1] < '0' || colon[1] > '9' || *end != '\0' || port > UINT16_MAX) {
        return error_set(error, STATUS_INVALID, "%s must be HOST:PORT, not '%s'", option, text);
    }
    size_t length = (size_t)(colon - text);
    if (host[0] == '[' && length > 2 && host[length - 1] == ']') {
        host++;
        length -= 2;
    }
    if (length > ADDRESS_HOST_MAX) {
        return error_set(error, STATUS_INVALID, "%s: a host name may have at most %d bytes", option, ADDRESS_HOST_MAX);
    }
    memcpy(read.host, host, length);
    read.port = (uint16_t)port;
    *out = read;
    return STATUS_OK;
}

const char *address_write(const char *host, unsigned port, char out[ADDRESS_TEXT_MAX])
{
    (void)snprintf(out, ADDRESS_TEXT_MAX, strchr(host, ':') != NULL ? "[%.255s]:%u" : "%.255s:%u", host, port);
    return out;
}

const char *address_for_others(const char *host, unsigned port, char out[ADDRESS_TEXT_MAX])
{
    char name[ADDRESS_HOST_MAX + 1] = "";
    return address_write(address_is_any(host) && gethostname(name, sizeof(name) - 1) == 0 ? name : host, port, out);
}

bool address_is_any(const char *number)
{
    return strcmp(number, "0.0.0.0") == 0 || strcmp(number, "::") == 0;
}

bool address_is_loopback(const char *number)
{
    return strncmp(number, "127.", 4) == 0 || strcmp(number, "::1") == 0;
}

bool address_hides_loopback(const char *host, const char *number)
{
    return address_is_loopback(number) && !address_is_loopback(host) && strstr(host, "localhost") == NULL &&
           if_nametoindex(host) == 0;
}

bool address_is_local_alias(const char *host, const char *number)
{
    return (strcmp(number, "127.0.1.1") == 0 || strcmp(number, "127.0.0.1") == 0) &&
           address_hides_loopback(host, number);
}

bool address_is_exposed(const char *host)
{
    struct addrinfo *found = NULL;
    if (getaddrinfo(host, NULL, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found) != 0) {
        return true;
    }
    bool is_exposed = false;
    for (const struct addrinfo *one = found; one != NULL; one = one->ai_next) {
        char number[INET6_ADDRSTRLEN];
        is_exposed |=
            getnameinfo(one->ai_addr, one->ai_addrlen, number, sizeof(number), NULL, 0, NI_NUMERICHOST) != 0 ||
            !address_is_loopback(number);
    }
    freeaddrinfo(found);
    return is_exposed;
}

enum status address_check_protected(const char *host, bool has_certificate, bool allows_plain, struct error *error)
{
    if (has_certificate || allows_plain || !address_is_exposed(host)) {
        return STATUS_OK;
    }
    return error_set(error, STATUS_INVALID,
                     "--listen %.255s would serve other machines without encryption: give --tls-cert and --tls-key, or "
                     "--plain-http if the network or a proxy protects the keys",
                     host);
}

enum status address_resolve(const char *host, char *out, size_t out_size, struct error *error)
{
    char bare[ADDRESS_HOST_MAX + 1];
    struct addrinfo *found = NULL;
    (void)bytes_to_text(bare, sizeof(bare), bytes_trim(bytes_of_text(strcmp(host, "*") == 0 ? "0.0.0.0" : host), "[]"));
    if (inet_pton(AF_INET, bare, &(struct in_addr){0}) == 1) {
        (void)snprintf(out, out_size, "%s", bare);
        return STATUS_OK;
    }
    if (if_nametoindex(bare) != 0) {
        return interface_address(bare, AF_INET, out, out_size) || interface_address(bare, AF_INET6, out, out_size)
                   ? STATUS_OK
                   : error_set(error, STATUS_NOT_FOUND, "the interface %s has no address", host);
    }
    int problem = getaddrinfo(bare, NULL, &(struct addrinfo){.ai_family = AF_INET}, &found);
    if (problem != 0 && getaddrinfo(bare, NULL, &(struct addrinfo){.ai_family = AF_INET6}, &found) != 0) {
        return error_set(error, STATUS_NOT_FOUND, "%s can't be resolved: %s", host, gai_strerror(problem));
    }
    problem = getnameinfo(found->ai_addr, found->ai_addrlen, out, (socklen_t)out_size, NULL, 0, NI_NUMERICHOST);
    freeaddrinfo(found);
    return problem == 0 && strchr(out, '%') == NULL
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "%s is link-local, which other hosts can't use", host);
}

enum status address_resolve_endpoint(const char *endpoint, char *out, size_t out_size, struct error *error)
{
    static const char scheme[] = "tcp://";
    const size_t scheme_length = sizeof(scheme) - 1;
    const char *colon = strrchr(endpoint, ':');
    char host[ADDRESS_HOST_MAX + 1], number[INET6_ADDRSTRLEN];
    if (strncmp(endpoint, scheme, scheme_length) != 0 || colon < endpoint + scheme_length ||
        (size_t)(colon - endpoint) - scheme_length > ADDRESS_HOST_MAX) {
        (void)snprintf(out, out_size, "%s", endpoint); /* whoever listens says what is wrong with it */
        return STATUS_OK;
    }
    (void)snprintf(host, sizeof(host), "%.*s", (int)((size_t)(colon - endpoint) - scheme_length),
                   endpoint + scheme_length);
    const enum status status = address_resolve(host, number, sizeof(number), error);
    if (status == STATUS_OK) {
        (void)snprintf(out, out_size, strchr(number, ':') != NULL ? "%s[%s]%s" : "%s%s%s", scheme, number, colon);
    }
    return status;
}
