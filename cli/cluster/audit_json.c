/* cli/cluster/audit_json.c: see audit_json.h. */
#include "cli/cluster/audit_json.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/input/value.h"

static const struct {
    const char *name;
    size_t offset;
} texts[] = {
    {"who", offsetof(struct proto_audit_entry, who)},
    {"action", offsetof(struct proto_audit_entry, note.action)},
    {"target", offsetof(struct proto_audit_entry, note.target)},
    {"detail", offsetof(struct proto_audit_entry, note.detail)},
    {"status", offsetof(struct proto_audit_entry, note.status)},
    {"reason", offsetof(struct proto_audit_entry, note.reason)},
};

static void write_hash(struct json_writer *json, const char *name, struct bytes hash)
{
    char text[2 * AUDIT_HASH_BYTES + 1];
    crypto_hex(text, hash.data, MIN_OF(hash.length, (size_t)AUDIT_HASH_BYTES));
    json_add_text(json, name, text);
}

void audit_json_write(const struct proto_audit_entry *entry, struct json_writer *json)
{
    json_begin_object(json, NULL);
    json_add_count(json, "sequence", entry->sequence);
    json_add_count(json, "index", entry->index);
    json_add_time(json, "time", entry->wall_s);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        json_add_optional(json, texts[i].name, *(const struct bytes *)((const char *)entry + texts[i].offset));
    }
    write_hash(json, "previous", entry->previous);
    write_hash(json, "hash", entry->hash);
    json_end(json);
}

static bool read_hash(const struct json *value, uint8_t out[AUDIT_HASH_BYTES])
{
    return json_text(value) != NULL && crypto_unhex(out, AUDIT_HASH_BYTES, json_text(value)) == STATUS_OK;
}

bool audit_json_read(const struct json *object, struct audit_parsed *out)
{
    const int64_t sequence = json_integer(json_get(object, "sequence"), 0),
                  index = json_integer(json_get(object, "index"), -1);
    const char *time = json_text(json_get(object, "time"));
    out->entry = (struct proto_audit_entry){.sequence = (uint64_t)sequence,
                                            .index = (uint64_t)index,
                                            .previous = bytes_of(out->previous, sizeof(out->previous)),
                                            .hash = bytes_of(out->hash, sizeof(out->hash))};
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        const struct json *value = json_get(object, texts[i].name);
        const struct bytes text = json_string(value);
        if (json_text(value) != NULL ? strlen(json_text(value)) != text.length : json_kind(value) != JSON_NULL) {
            return false; /* a zero byte could move text from one field to the next */
        }
        *(struct bytes *)((char *)&out->entry + texts[i].offset) = text;
    }
    return sequence > 0 && index >= 0 && (time == NULL || value_instant(time, &out->entry.wall_s)) &&
           read_hash(json_get(object, "previous"), out->previous) && read_hash(json_get(object, "hash"), out->hash);
}
