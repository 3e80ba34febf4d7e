/* authorities: see authorities.h. */
#include "base/os/authorities.h"

#include "base/check.h"
#include "base/file.h"

const char *authorities_file(void)
{
    static const char *const files[] = {"/etc/pki/tls/certs/ca-bundle.crt",
                                        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/ca-bundle.pem",
                                        "/etc/ssl/certs/ca-certificates.crt"};
    const bool is_debian = file_is_dir("/usr/lib/ssl");
    for (size_t i = 0; !is_debian && i < COUNT_OF(files); i++) {
        if (file_exists(files[i])) {
            return files[i];
        }
    }
    return NULL;
}
