/* net/address: see address.h. */
#include "net/address.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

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

enum status address_resolve(const char *host, char *out, size_t out_size, struct error *error)
{
    struct in_addr number;
    const struct addrinfo hints = {.ai_family = AF_INET, .ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    if (strcmp(host, "*") == 0 || inet_pton(AF_INET, host, &number) == 1 || if_nametoindex(host) != 0) {
        (void)snprintf(out, out_size, "%s", host);
        return STATUS_OK;
    }
    const int problem = getaddrinfo(host, NULL, &hints, &found);
    if (problem != 0) {
        return error_set(error, STATUS_NOT_FOUND, "%s can't be resolved: %s", host, gai_strerror(problem));
    }
    struct sockaddr_in address;
    memcpy(&address, found->ai_addr, sizeof(address));
    freeaddrinfo(found);
    return inet_ntop(AF_INET, &address.sin_addr, out, (socklen_t)out_size) != NULL
               ? STATUS_OK
               : error_set(error, STATUS_LIMIT, "%s has an address that is too long", host);
}

enum status address_resolve_endpoint(const char *endpoint, char *out, size_t out_size, struct error *error)
{
    static const char scheme[] = "tcp://";
    const size_t scheme_length = sizeof(scheme) - 1;
    const char *colon = strrchr(endpoint, ':');
    char host[ADDRESS_HOST_MAX + 1], number[INET_ADDRSTRLEN];
    if (strncmp(endpoint, scheme, scheme_length) != 0 || colon < endpoint + scheme_length ||
        (size_t)(colon - endpoint) - scheme_length > ADDRESS_HOST_MAX) {
        (void)snprintf(out, out_size, "%s", endpoint); /* whoever listens says what is wrong with it */
        return STATUS_OK;
    }
    (void)snprintf(host, sizeof(host), "%.*s", (int)((size_t)(colon - endpoint) - scheme_length),
                   endpoint + scheme_length);
    const enum status status = address_resolve(host, number, sizeof(number), error);
    if (status == STATUS_OK) {
        (void)snprintf(out, out_size, "%s%s%s", scheme, number, colon);
    }
    return status;
}
