/* file_name: see file_name.h. */
#include "base/os/file_name.h"

#include <stdio.h>

const char *file_name_of(struct bytes name, char out[FILE_NAME_BYTES])
{
    const bool is_dots = bytes_is(name, ".") || bytes_is(name, "..");
    size_t length = 0;
    for (size_t i = 0; i < name.length && length + sizeof(",2F") <= FILE_NAME_BYTES; i++) {
        if (is_dots || name.data[i] == '/' || name.data[i] == ',') {
            length += (size_t)snprintf(out + length, sizeof(",2F"), ",%02X", name.data[i]);
        } else {
            out[length++] = (char)name.data[i];
        }
    }
    out[length] = '\0';
    return out;
}
