/* base/input/server_url: the URL of an inference server, and the patterns by which a node says which of them it may dial.
 *
 *   URL       http://gpu1:8000, https://gateway.example.com/qwen/v1, http://[fd00::1]:8000
 *   pattern   gpu1, *.gpu.example.com, 10.0.0.7, 10.0.0.0/24 or [fd00::/64], each with an optional :PORT
 *
 * Patterns are compared with the URL as it is written: a network matches numeric hosts only, and no name is resolved. Pure. */
#ifndef SHOAL_BASE_INPUT_SERVER_URL_H
#define SHOAL_BASE_INPUT_SERVER_URL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { SERVER_URL_BYTES_MAX = 128, SERVER_PATTERNS_BYTES_MAX = 1024 };

struct server_url {
    bool is_tls;
    char host[SERVER_URL_BYTES_MAX]; /* in lower case, without brackets */
    uint16_t port;
    char authority[SERVER_URL_BYTES_MAX + 8]; /* host:port, which is also the narrowest pattern for it */
    char prefix[SERVER_URL_BYTES_MAX];        /* before every path; without a last "/" or "/v1" */
};

/* NULL: it is valid. Else what is wrong, to follow the text in an error. */
const char *server_url_parse(struct bytes text, struct server_url *out);
bool server_url_equal(const struct server_url *a, const struct server_url *b);

bool server_pattern_is_valid(struct bytes pattern);
/* `patterns` has spaces between them. */
bool server_url_matches(const struct server_url *url, struct bytes patterns);

#endif
