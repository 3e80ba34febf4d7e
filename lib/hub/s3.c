/* hub/s3.c: see s3.h. */
#include "hub/s3.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/input/url.h"
#include "base/mem.h"
#include "base/utc.h"

#define WORD_BYTES   "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"
#define EMPTY_SHA256 "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"

enum { TEXT_BYTES_MAX = 64 << 10, SETTING_BYTES_MAX = 8192 };

bool hub_is_s3(const char *text)
{
    return bytes_starts_with(bytes_of_text(text), BYTES_LITERAL(HUB_S3));
}

enum status hub_s3_parse(const char *text, struct hub_s3_place *out, struct error *error)
{
    const char *at = hub_is_s3(text) ? text + strlen(HUB_S3) : "";
    *out = (struct hub_s3_place){0};
    at += strlen(bytes_to_text(out->bucket, sizeof(out->bucket), bytes_of(at, strspn(at, WORD_BYTES))));
    if (at[0] == '@' && strspn(at + 1, "0123456789abcdef") == HUB_S3_REVISION_LENGTH) {
        memcpy(out->revision, at + 1, HUB_S3_REVISION_LENGTH);
        at += 1 + HUB_S3_REVISION_LENGTH;
    }
    const struct bytes key = bytes_trim(bytes_of_text(at), "/");
    (void)bytes_to_text(out->key, sizeof(out->key), key);
    if (!hub_path_is_safe(out->bucket) || (at[0] != '\0' && at[0] != '/') || key.length >= sizeof(out->key) ||
        (key.length > 0 && !hub_path_is_safe(out->key))) {
        return error_set(error, STATUS_INVALID,
                         "an S3 URL must be s3://BUCKET/FOLDER or s3://BUCKET/FILE; the endpoint and keys belong in "
                         "the nodes' environment");
    }
    return STATUS_OK;
}

/* ---- requests ---------------------------------------------------------------------------------------------------- */

static bool fits_header(const char *text)
{
    size_t length = 0;
    while (text != NULL && text[length] > ' ' && text[length] < 0x7f) {
        length++;
    }
    return text == NULL || (text[length] == '\0' && length <= SETTING_BYTES_MAX);
}

static bool has_style(const struct hub_s3_settings *settings, const char *style)
{
    return strcasecmp(settings->style != NULL ? settings->style : "auto", style) == 0;
}

static const char *settings_fault(const struct hub_s3_settings *settings)
{
    if (!has_style(settings, "auto") && !has_style(settings, "virtual") && !has_style(settings, "path")) {
        return "AWS_S3_ADDRESSING_STYLE must be virtual, path or auto";
    }
    if (settings->endpoint != NULL && (url_fault(bytes_of_text(settings->endpoint)) != NULL ||
                                       !fits_header(settings->endpoint) || strpbrk(settings->endpoint, "?#") != NULL)) {
        return "AWS_ENDPOINT_URL must be an http or https URL without a password or a query";
    }
    if (settings->region[strspn(settings->region, WORD_BYTES)] != '\0' || !fits_header(settings->region)) {
        return "AWS_REGION must be a name such as eu-west-1";
    }
    if ((settings->key_id == NULL) != (settings->secret == NULL)) {
        return "set both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or neither";
    }
    return fits_header(settings->key_id) && fits_header(settings->secret) && fits_header(settings->session)
               ? NULL
               : "an AWS key or session token has a space or an invalid character";
}

/* False for a numeric address, which no bucket can be put before. */
static bool has_host_name(const char *endpoint)
{
    const char *host = strchr(endpoint, ':') + 3;
    return host[0] != '[' && strspn(host, "0123456789.") < strcspn(host, ":/");
}

/* A bucket with a dot does not match the certificate for *.s3.REGION.amazonaws.com, so it goes into the path. */
static void write_url(const struct hub_s3_settings *settings, const char *bucket, struct buf *out)
{
    const size_t length = strcspn(bucket, "/");
    if (settings->endpoint != NULL && has_style(settings, "virtual") && has_host_name(settings->endpoint)) {
        const char *host = strchr(settings->endpoint, ':') + 3;
        buf_printf(out, "%.*s%.*s.", (int)(host - settings->endpoint), settings->endpoint, (int)length, bucket);
        buf_append_bytes(out, bytes_trim_end(bytes_of_text(host), "/"));
        buf_append_text(out, bucket + length);
    } else if (settings->endpoint != NULL) {
        buf_append_bytes(out, bytes_trim_end(bytes_of_text(settings->endpoint), "/"));
        buf_printf(out, "/%s", bucket);
    } else if (memchr(bucket, '.', length) != NULL || has_style(settings, "path")) {
        buf_printf(out, "https://s3.%s.amazonaws.com/%s", settings->region, bucket);
    } else {
        buf_printf(out, "https://%.*s.s3.%s.amazonaws.com%s", (int)length, bucket, settings->region, bucket + length);
    }
}

static void sign(const struct hub_s3_settings *settings, const char *stamp, struct bytes canonical,
                 char out[HUB_DIGEST_TEXT_MAX])
{
    const struct bytes scope[] = {bytes_of_text(settings->region), BYTES_LITERAL("s3"), BYTES_LITERAL("aws4_request")};
    char text[SETTING_BYTES_MAX + 256];
    uint8_t key[CRYPTO_HASH_BYTES];
    (void)format_into(text, sizeof(text), "AWS4%s", settings->secret);
    hub_hmac(bytes_of_text(text), bytes_of(stamp, 8), key);
    crypto_wipe(text, sizeof(text));
    for (size_t i = 0; i < COUNT_OF(scope); i++) {
        hub_hmac(bytes_of(key, sizeof(key)), scope[i], key);
    }
    hub_sha256_text(canonical, out);
    (void)format_into(text, sizeof(text), "AWS4-HMAC-SHA256\n%s\n%.8s/%s/s3/aws4_request\n%s", stamp, stamp,
                      settings->region, out);
    hub_hmac(bytes_of(key, sizeof(key)), bytes_of_text(text), key);
    crypto_hex(out, key, sizeof(key));
}

static void add_headers(const struct hub_s3_settings *settings, uint64_t now_s, struct hub_s3_request *request)
{
    static const char *const names[] = {"host", "x-amz-content-sha256", "x-amz-date", "x-amz-security-token"};
    const char *url = buf_text(&request->url), *host = strchr(url, ':') + 3, *path = url + url_host_length(url),
               *query = path + strcspn(path, "?");
    char date[UTC_BYTES], stamp[UTC_BYTES], signature[HUB_DIGEST_TEXT_MAX];
    (void)utc_text(now_s, date);
    (void)format_into(stamp, sizeof(stamp), "%.4s%.2s%.5s%.2s%.3s", date, date + 5, date + 8, date + 14, date + 17);
    const struct bytes values[] = {bytes_of(host, (size_t)(path - host)), BYTES_LITERAL(EMPTY_SHA256),
                                   bytes_of_text(stamp),
                                   bytes_of_text(settings->session != NULL ? settings->session : "")};
    const size_t count = COUNT_OF(names) - (settings->session == NULL);
    struct buf canonical, listed;
    buf_init(&canonical, TEXT_BYTES_MAX);
    buf_init(&listed, TEXT_BYTES_MAX);
    buf_printf(&canonical, "GET\n%.*s\n%s\n", (int)(query - path), path, query + (*query == '?'));
    for (size_t i = 0; i < count; i++) {
        buf_printf(&request->lines[i], "%s: %.*s", names[i], (int)values[i].length, (const char *)values[i].data);
        buf_printf(&canonical, "%s:%.*s\n", names[i], (int)values[i].length, (const char *)values[i].data);
        buf_printf(&listed, "%s%s", i > 0 ? ";" : "", names[i]);
        request->headers[i] = buf_text(&request->lines[i]);
    }
    buf_printf(&canonical, "\n%s\n" EMPTY_SHA256, buf_text(&listed));
    sign(settings, stamp, buf_bytes(&canonical), signature);
    buf_printf(&request->lines[count],
               "Authorization: AWS4-HMAC-SHA256 Credential=%s/%.8s/%s/s3/aws4_request, SignedHeaders=%s, Signature=%s",
               settings->key_id, stamp, settings->region, buf_text(&listed), signature);
    request->headers[count] = buf_text(&request->lines[count]);
    buf_free(&listed);
    buf_free(&canonical);
}

enum status hub_s3_sign(const struct hub_s3_settings *settings, const char *url, uint64_t now_s,
                        struct hub_s3_request *out, struct error *error)
{
    *out = (struct hub_s3_request){0};
    buf_init(&out->url, TEXT_BYTES_MAX);
    for (size_t i = 0; i < COUNT_OF(out->lines); i++) {
        buf_init(&out->lines[i], TEXT_BYTES_MAX);
    }
    if (settings_fault(settings) != NULL) {
        return error_set(error, STATUS_DENIED, "%s", settings_fault(settings));
    }
    write_url(settings, url + strlen(HUB_S3), &out->url);
    if (settings->key_id != NULL) {
        add_headers(settings, now_s, out);
    }
    return STATUS_OK;
}

void hub_s3_request_free(struct hub_s3_request *request)
{
    buf_free(&request->url);
    for (size_t i = 0; i < COUNT_OF(request->lines); i++) {
        buf_free(&request->lines[i]);
    }
}

/* ---- answers ----------------------------------------------------------------------------------------------------- */

/* The content of the first element with that name, which has no attributes. Its data is NULL if there is none. */
static struct bytes element(struct bytes xml, const char *name)
{
    char tag[32];
    const size_t length = (size_t)format_into(tag, sizeof(tag), "<%s>", name);
    const uint8_t *begin = xml.length > 0 ? memmem(xml.data, xml.length, tag, length) : NULL;
    (void)format_into(tag, sizeof(tag), "</%s>", name);
    const uint8_t *end = begin != NULL ? memmem(begin, xml.length - (size_t)(begin - xml.data), tag, length + 1) : NULL;
    return end != NULL ? bytes_of(begin + length, (size_t)(end - begin) - length) : (struct bytes){0};
}

static void unescape(struct bytes text, struct buf *out)
{
    static const char *const entities[] = {"&amp;", "&lt;", "&gt;", "&quot;", "&#34;", "&apos;", "&#39;"};
    static const uint8_t meanings[] = "&<>\"\"''";
    buf_clear(out);
    for (size_t at = 0; at < text.length;) {
        size_t i = 0;
        while (i < COUNT_OF(entities) &&
               !bytes_starts_with(bytes_of(text.data + at, text.length - at), bytes_of_text(entities[i]))) {
            i++;
        }
        buf_append_u8(out, i < COUNT_OF(entities) ? meanings[i] : text.data[at]);
        at += i < COUNT_OF(entities) ? strlen(entities[i]) : 1;
    }
}

/* NULL: it has none that a header could carry. */
static char *etag_of(struct bytes listed)
{
    struct buf text;
    buf_init(&text, HUB_ETAG_MAX);
    unescape(listed, &text);
    const struct bytes bare = bytes_trim(buf_bytes(&text), "\"");
    const bool is_plain = !text.overflow && bare.length > 0 && bytes_trim(bare, WORD_BYTES ":+/=").length == 0;
    char *etag = is_plain ? mem_strndup((const char *)bare.data, bare.length) : NULL;
    buf_free(&text);
    return etag;
}

/* Skips a key that can't be a file's path, such as the marker of a folder. */
static enum status read_object(struct bytes object, struct hub_files *files, struct error *error)
{
    const struct bytes size = element(object, "Size"), etag = element(object, "ETag"),
                       time = element(object, "LastModified");
    char digits[16], stamp[17];
    struct buf key;
    if (size.length == 0 || size.length >= sizeof(digits) || bytes_trim(size, "0123456789").length > 0) {
        return error_set(error, STATUS_IO, "the bucket's list has an object without a valid size");
    }
    (void)format_into(stamp, sizeof(stamp), "%016" PRIx64,
                      hash_xx64(etag.data, etag.length, hash_xx64(time.data, time.length, 0)));
    buf_init(&key, HUB_PATH_MAX);
    unescape(element(object, "Key"), &key);
    const size_t at = files->count;
    const bool fits =
        !hub_path_is_safe(buf_text(&key)) ||
        hub_files_add(files, buf_text(&key), strtoull(bytes_to_text(digits, sizeof(digits), size), NULL, 10), stamp);
    if (files->count > at) {
        files->list[at].etag = etag_of(etag);
    }
    buf_free(&key);
    return fits ? STATUS_OK
                : error_set(error, STATUS_LIMIT, "there are more than %d objects; name the model's own folder",
                            HUB_FILES_MAX);
}

enum status hub_s3_read_page(struct bytes xml, struct hub_files *files, struct buf *next, struct error *error)
{
    const bool has_more = bytes_is(element(xml, "IsTruncated"), "true");
    unescape(has_more ? element(xml, "NextContinuationToken") : (struct bytes){0}, next);
    if (!bytes_contains(xml, "</ListBucketResult>") || next->overflow || (has_more && next->length == 0)) {
        return error_set(error, STATUS_IO, "the response is not a list of S3 objects; check AWS_ENDPOINT_URL");
    }
    enum status status = STATUS_OK;
    for (struct bytes object; status == STATUS_OK && (object = element(xml, "Contents")).data != NULL;) {
        status = read_object(object, files, error);
        xml = bytes_of(object.data + object.length, xml.length - (size_t)(object.data + object.length - xml.data));
    }
    return status;
}

struct hub_s3_settings hub_s3_follow(const struct hub_s3_settings *settings, const struct hub_s3_route *route)
{
    struct hub_s3_settings out = *settings;
    out.region = route->region[0] != '\0' ? route->region : out.region;
    out.style = route->is_virtual ? "virtual" : out.style;
    return out;
}

static bool wants_bucket_in_host(struct bytes xml)
{
    const struct bytes code = element(xml, "Code");
    return bytes_is(code, "PathStyleRequestNotAllowed") || bytes_is(code, "SecondLevelDomainForbidden");
}

bool hub_s3_learn(struct hub_s3_route *route, const struct hub_s3_settings *used, const struct hub_head *head,
                  struct bytes xml)
{
    if (wants_bucket_in_host(xml) && has_style(used, "auto")) {
        route->is_virtual = true;
        return true;
    }
    const struct bytes region = head->region[0] != '\0' ? bytes_of_text(head->region) : element(xml, "Region");
    const bool is_new = region.length > 0 && region.length < sizeof(route->region) && !bytes_is(region, used->region) &&
                        bytes_trim(region, WORD_BYTES).length == 0 && !bytes_contains(region, ".");
    if (is_new) {
        (void)bytes_to_text(route->region, sizeof(route->region), region);
    }
    return is_new;
}

/* Only the action is quoted from "… is not authorized to perform: kms:Decrypt on resource …". False: it names none. */
static bool name_missing_right(struct bytes xml, char *out, size_t out_size)
{
    static const char before[] = "to perform: ";
    char text[1024];
    const char *at = strstr(bytes_to_text(text, sizeof(text), xml), before);
    const char *action = at != NULL ? at + strlen(before) : "";
    (void)format_into(out, out_size, "the key needs %.*s", (int)strspn(action, WORD_BYTES ":"), action);
    return strncmp(action, "s3:", 3) == 0 || strncmp(action, "kms:", 4) == 0;
}

enum status hub_s3_refusal(const struct hub_s3_settings *settings, const char *url, unsigned code, struct bytes xml,
                           struct error *error)
{
    static const char *const remedies[][2] = {{"NoSuchBucket", "check the bucket's name and AWS_ENDPOINT_URL"},
                                              {"NoSuchKey", "put the file back, or give the model a new --path"},
                                              {"InvalidAccessKeyId", "check AWS_ACCESS_KEY_ID"},
                                              {"SignatureDoesNotMatch", "check AWS_SECRET_ACCESS_KEY"},
                                              {"InvalidObjectState", "the object is archived: restore it first"},
                                              {"ExpiredToken", "renew AWS_SESSION_TOKEN"},
                                              {"RequestTimeTooSkewed", "set the host's clock"}};
    const char *remedy = code != 401 && code != 403 ? "check AWS_REGION and AWS_ENDPOINT_URL"
                         : settings->key_id == NULL ? "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
                                                    : "the key needs s3:ListBucket and s3:GetObject";
    char right[64];
    if (wants_bucket_in_host(xml)) {
        remedy = "set AWS_S3_ADDRESSING_STYLE=virtual, and the store's host name in AWS_ENDPOINT_URL";
    } else if (settings->key_id != NULL && name_missing_right(xml, right, sizeof(right))) {
        remedy = right;
    }
    char word[48]; /* the rest of the body may quote the request's credentials */
    word[strspn(bytes_to_text(word, sizeof(word), element(xml, "Code")), WORD_BYTES)] = '\0';
    for (size_t i = 0; i < COUNT_OF(remedies); i++) {
        remedy = strcmp(word, remedies[i][0]) == 0 ? remedies[i][1] : remedy;
    }
    return error_set(error, code == 404 ? STATUS_NOT_FOUND : STATUS_DENIED, "%.*s returned %u%s%s: %s",
                     (int)MIN_OF(strcspn(url, "?"), (size_t)240), url, code, word[0] != '\0' ? " " : "", word, remedy);
}
