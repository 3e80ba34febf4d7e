/* cli/up/up_tls: the certificate that `shoal up` gives to the routers. See up.h. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/up/up.h"
#include "net/tls/tls.h"

enum { PATH_BYTES = 4096 };

const char *up_scheme(const struct up *up)
{
    return up->asked.tls_cert[0] != '\0' ? "https" : "http";
}

/* Whole, since the routers have another working folder; links stay, since renewals move them. */
static bool take_path(char to[PATH_BYTES], const char *path)
{
    char here[PATH_BYTES] = "";
    const bool is_whole = path[0] == '/' || path[0] == '\0' || getcwd(here, sizeof(here)) == NULL;
    const int length = snprintf(to, PATH_BYTES, "%s%s%s", here, is_whole ? "" : "/", path);
    return length >= 0 && length < PATH_BYTES;
}

static bool is_said(const struct up_options *options)
{
    return options->tls_cert != NULL || options->tls_key != NULL;
}

static enum status read_options(const struct up_options *options, char certificate[PATH_BYTES], char key[PATH_BYTES],
                                struct error *error)
{
    const bool is_off = options->tls_cert != NULL && options->tls_cert[0] == '\0';
    if (!is_off && (options->tls_cert == NULL || options->tls_key == NULL || options->tls_key[0] == '\0')) {
        return error_set(error, STATUS_INVALID, "--tls-cert and --tls-key must be given together");
    }
    return take_path(certificate, options->tls_cert) && take_path(key, is_off ? "" : options->tls_key)
               ? STATUS_OK
               : error_set(error, STATUS_LIMIT, "the path of --tls-cert or --tls-key is too long");
}

bool up_is_other_certificate(const struct up *up)
{
    char certificate[PATH_BYTES], key[PATH_BYTES];
    return is_said(up->options) && read_options(up->options, certificate, key, NULL) == STATUS_OK &&
           (strcmp(certificate, up->asked.tls_cert) != 0 || strcmp(key, up->asked.tls_key) != 0);
}

/* The routers would refuse the same files, but only once everything else runs. */
enum status up_take_certificate(struct up *up, struct error *error)
{
    struct home_up *asked = &up->asked;
    struct tls_side *side = NULL;
    enum status status =
        is_said(up->options) ? read_options(up->options, asked->tls_cert, asked->tls_key, error) : STATUS_OK;
    if (status == STATUS_OK && asked->tls_cert[0] != '\0') {
        const struct tls_files files = {.certificate = asked->tls_cert, .key = asked->tls_key};
        status = tls_server_open(&files, &side, error);
        tls_side_free(side);
    }
    const bool has_certificate = asked->tls_cert[0] != '\0';
    asked->plain_http = !has_certificate && (asked->plain_http || up->options->plain_http);
    if (status == STATUS_OK && asked->listen[0] != '\0') {
        status = address_check_protected(asked->listen, has_certificate, asked->plain_http, error);
    }
    return status;
}
