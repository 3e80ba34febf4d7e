/* url: whether a text is a web address that shoal can send something to. */
#ifndef SHOAL_BASE_INPUT_URL_H
#define SHOAL_BASE_INPUT_URL_H

#include "base/bytes.h"

/* http:// or https://, a host, and no character that an address must write otherwise. NULL: it is one; else what is wrong,
 * to follow the text in an error. Names and passwords before the host are refused: logs name hosts. */
const char *url_fault(struct bytes text);
/* The length of scheme://host:port. */
size_t url_host_length(const char *url);

enum { URL_HIDDEN_BYTES = 320 };
/* The URL with a short hash in place of what follows its host, which for a webhook is a secret. It points into `out`. */
struct bytes url_hide(struct bytes url, char out[URL_HIDDEN_BYTES]);
bool url_is_hidden(struct bytes url);
/* Either may be hidden. */
bool url_is_same(struct bytes a, struct bytes b);

#endif
