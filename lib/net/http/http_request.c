/* http_request: see http_request.h. */
#include "net/http/http_request.h"

#include <string.h>
#include <strings.h>

struct bytes http_request_header(const struct http_request *request, const char *name)
{
    const size_t length = strlen(name);
    for (size_t i = 0; i < request->headers_count; i++) {
        const struct http_header *header = &request->headers[i];
        if (header->name.length == length && strncasecmp((const char *)header->name.data, name, length) == 0) {
            return header->value;
        }
    }
    return (struct bytes){0};
}

size_t http_request_body_max(const struct http_request *request, size_t otherwise, const char *upload_path)
{
    if (upload_path == NULL || !bytes_equal(request->method, BYTES_LITERAL("POST"))) {
        return otherwise;
    }
    const struct bytes path = bytes_of_text(upload_path), target = request->target;
    const bool is_upload =
        bytes_starts_with(target, path) && (target.length == path.length || target.data[path.length] == '?');
    return is_upload ? HTTP_UPLOAD_BYTES_MAX : otherwise;
}
