/* Fuzzes an entry of an exported audit log. One that is taken has the same hash after it was written and read again. */
#include <string.h>

#include "base/check.h"
#include "cli/cluster/audit_json.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_copy(const struct proto_audit_entry *entry)
{
    struct json *copy = NULL;
    struct audit_parsed again;
    struct buf text;
    uint8_t hashes[2][AUDIT_HASH_BYTES];
    buf_init(&text, JSON_LENGTH_MAX);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    audit_json_write(entry, &json);
    CHECK(json_parse(buf_bytes(&text), &copy, &(struct error){0}) == STATUS_OK);
    if (audit_json_read(copy, &again)) { /* a time may be too late to be written */
        audit_hash(entry, hashes[0]);
        audit_hash(&again.entry, hashes[1]);
        CHECK(memcmp(hashes[0], hashes[1], AUDIT_HASH_BYTES) == 0);
    }
    json_free(copy);
    buf_free(&text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct json *object = NULL;
    struct audit_parsed parsed;
    if (json_parse(bytes_of(data, size), &object, &(struct error){0}) == STATUS_OK &&
        audit_json_read(object, &parsed)) {
        check_copy(&parsed.entry);
    }
    json_free(object);
    return 0;
}
