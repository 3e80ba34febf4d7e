/* settings: see settings.h. */
#include "hub/settings.h"

#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"

enum { TOKEN_BYTES_MAX = 4096, SILENCE_S = 30, SILENCE_S_MAX = 3600 };

/* The first of the variables that has a value; NULL: none. */
static const char *first_of(hub_variable *variable, const char *const *names, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const char *value = variable(names[i]);
        if (value != NULL && value[0] != '\0')
            return value;
    }
    return NULL;
}

#define FIRST_OF(variable, ...)                                                                                        \
    first_of(variable, (const char *const[]){__VA_ARGS__}, COUNT_OF(((const char *const[]){__VA_ARGS__})))

/* ~/x becomes a path in the user's home. */
static char *expand(hub_variable *variable, const char *path)
{
    const char *home = FIRST_OF(variable, "HOME");
    return path[0] == '~' && (path[1] == '/' || path[1] == '\0') && home != NULL
               ? file_join(home, path + 1 + (path[1] == '/'))
               : mem_strdup(path);
}

/* A folder in the user's cache. */
static char *in_cache(hub_variable *variable, const char *name)
{
    const char *cache = FIRST_OF(variable, "XDG_CACHE_HOME");
    char *base = expand(variable, cache != NULL ? cache : "~/.cache"), *path = file_join(base, name);
    mem_free(base);
    return path;
}

/* HF_HOME, which has the cache and the token. */
static char *hub_home(hub_variable *variable)
{
    const char *home = FIRST_OF(variable, "HF_HOME");
    return home != NULL ? expand(variable, home) : in_cache(variable, "huggingface");
}

static bool is_on(const char *value)
{
    static const char *const words[] = {"1", "on", "yes", "true"};
    for (size_t i = 0; value != NULL && i < COUNT_OF(words); i++) {
        if (strcasecmp(value, words[i]) == 0)
            return true;
    }
    return false;
}

/* Takes the text without blanks around it; what no header may have is refused without being shown. */
static enum status take_token(const char *text, const char *source, char **out, struct error *error)
{
    text += strspn(text, " \t\r\n");
    const size_t length = strcspn(text, " \t\r\n");
    for (size_t i = 0; i < length; i++) {
        if ((unsigned char)text[i] < ' ' || (unsigned char)text[i] >= 0x7F)
            return error_set(error, STATUS_INVALID, "%s is not a valid token: it contains invalid characters", source);
    }
    if (text[length + strspn(text + length, " \t\r\n")] != '\0')
        return error_set(error, STATUS_INVALID, "%s is not a valid token: it has several words", source);
    *out = length > 0 ? mem_strndup(text, length) : NULL;
    return STATUS_OK;
}

static enum status read_token(hub_variable *variable, const char *home, char **out, struct error *error)
{
    const char *given = FIRST_OF(variable, "HF_TOKEN", "HUGGING_FACE_HUB_TOKEN");
    const char *place = FIRST_OF(variable, "HF_TOKEN_PATH");
    if (given != NULL)
        return take_token(given, "HF_TOKEN", out, error);
    if (is_on(variable("HF_HUB_DISABLE_IMPLICIT_TOKEN")))
        return STATUS_OK;
    char *path = place != NULL ? expand(variable, place) : file_join(home, "token");
    struct buf text;
    buf_init(&text, TOKEN_BYTES_MAX);
    enum status status = file_exists(path) ? file_read(path, TOKEN_BYTES_MAX, &text, error) : STATUS_OK;
    if (status == STATUS_OK)
        status = take_token(buf_text(&text), path, out, error);
    if (text.data != NULL)
        crypto_wipe(text.data, text.capacity);
    buf_free(&text);
    mem_free(path);
    return status;
}

static enum status read_endpoint(hub_variable *variable, char **out, struct error *error)
{
    const char *given = FIRST_OF(variable, "HF_ENDPOINT");
    const char *const endpoint = given != NULL ? given : "https://huggingface.co";
    size_t length = strlen(endpoint);
    while (length > 0 && endpoint[length - 1] == '/')
        length--;
    const bool sound = strncasecmp(endpoint, "https://", 8) == 0 || strncasecmp(endpoint, "http://", 7) == 0;
    if (!sound || length > 1024 || strcspn(endpoint, " \t\r\n") < length)
        return error_set(error, STATUS_INVALID, "HF_ENDPOINT must be a URL that begins with https://");
    *out = mem_strndup(endpoint, length);
    return STATUS_OK;
}

static unsigned seconds_of(const char *value)
{
    const long seconds = value != NULL ? strtol(value, NULL, 10) : 0;
    return seconds > 0 ? (unsigned)MIN_OF(seconds, (long)SILENCE_S_MAX) : SILENCE_S;
}

static struct hub_s3_settings read_s3(hub_variable *variable)
{
    const char *region = FIRST_OF(variable, "AWS_REGION", "AWS_DEFAULT_REGION");
    return (struct hub_s3_settings){.endpoint = FIRST_OF(variable, "AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"),
                                    .style = FIRST_OF(variable, "AWS_S3_ADDRESSING_STYLE"),
                                    .key_id = FIRST_OF(variable, "AWS_ACCESS_KEY_ID"),
                                    .secret = FIRST_OF(variable, "AWS_SECRET_ACCESS_KEY"),
                                    .session = FIRST_OF(variable, "AWS_SESSION_TOKEN"),
                                    .certificates = FIRST_OF(variable, "AWS_CA_BUNDLE"),
                                    .region = region != NULL ? region : "us-east-1"};
}

enum status hub_settings_read(hub_variable *variable, struct hub_settings *out, struct error *error)
{
    *out = (struct hub_settings){.silence_s = seconds_of(variable("HF_HUB_DOWNLOAD_TIMEOUT")),
                                 .head_silence_s = seconds_of(variable("HF_HUB_ETAG_TIMEOUT"))};
    char *home = hub_home(variable);
    const char *cache = FIRST_OF(variable, "HF_HUB_CACHE", "HUGGINGFACE_HUB_CACHE");
    const char *certificates = FIRST_OF(variable, "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "SSL_CERT_FILE");
    out->cache = cache != NULL ? expand(variable, cache) : file_join(home, "hub");
    out->models = in_cache(variable, "shoal/models");
    out->certificates = certificates != NULL ? mem_strdup(certificates) : NULL;
    out->s3 = read_s3(variable);
    out->offline = is_on(variable("HF_HUB_OFFLINE")) || is_on(variable("TRANSFORMERS_OFFLINE"));
    enum status status = read_endpoint(variable, &out->endpoint, error);
    if (status == STATUS_OK)
        status = read_token(variable, home, &out->token, error);
    mem_free(home);
    if (status != STATUS_OK)
        hub_settings_free(out);
    return status;
}

void hub_settings_free(struct hub_settings *settings)
{
    if (settings->token != NULL)
        crypto_wipe(settings->token, strlen(settings->token));
    mem_free(settings->endpoint);
    mem_free(settings->token);
    mem_free(settings->cache);
    mem_free(settings->models);
    mem_free(settings->certificates);
    *settings = (struct hub_settings){0};
}
