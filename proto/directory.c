/* proto/directory.c: see directory.h. The file is one kept_directory message. */
#include "proto/directory.h"

#include <string.h>

#include "base/file.h"

enum { FILE_BYTES_MAX = 64 << 10, FILE_ARENA_BYTES = 64 << 10, CLUSTER_ID_BYTES = 16 };

void directory_add(struct directory *directory, struct bytes name, struct bytes endpoint, struct bytes key,
                   uint64_t raft_id)
{
    if (directory->count == DIRECTORY_MAX) {
        return;
    }
    struct directory_one *to = &directory->list[directory->count];
    *to = (struct directory_one){.raft_id = raft_id};
    bytes_to_text(to->name, sizeof(to->name), name);
    bytes_to_text(to->endpoint, sizeof(to->endpoint), endpoint);
    bytes_to_text(to->key, sizeof(to->key), key);
    directory->count += crypto_z85_decode(to->public_key, to->key) == STATUS_OK;
}

static bool is_newer(const struct directory *directory, const struct proto_directory *told)
{
    return told->incarnation > directory->incarnation ||
           (told->incarnation == directory->incarnation && told->index > directory->index);
}

bool directory_take(struct directory *directory, const struct proto_directory *told)
{
    if (told->coordinators_count == 0 || !is_newer(directory, told)) {
        return false;
    }
    struct directory fresh = {.incarnation = told->incarnation, .index = told->index};
    for (size_t i = 0; i < told->coordinators_count; i++) {
        const struct proto_view_coordinator *from = &told->coordinators[i];
        directory_add(&fresh, from->name, from->endpoint, from->key, from->raft_id);
        if (fresh.count != i + 1) {
            return false;
        }
        fresh.list[i].awaited = from->awaited;
    }
    *directory = fresh;
    return true;
}

struct proto_directory directory_told(const struct directory *directory, struct proto_view_coordinator *list)
{
    for (size_t i = 0; i < directory->count; i++) {
        const struct directory_one *from = &directory->list[i];
        list[i] = (struct proto_view_coordinator){.name = bytes_of_text(from->name),
                                                  .endpoint = bytes_of_text(from->endpoint),
                                                  .key = bytes_of_text(from->key),
                                                  .raft_id = from->raft_id,
                                                  .awaited = from->awaited};
    }
    return (struct proto_directory){.incarnation = directory->incarnation,
                                    .index = directory->index,
                                    .coordinators = list,
                                    .coordinators_count = directory->count};
}

const struct directory_one *directory_find(const struct directory *directory, const uint8_t key[CURVE_KEY_BYTES])
{
    for (size_t i = 0; i < directory->count; i++) {
        if (memcmp(directory->list[i].public_key, key, CURVE_KEY_BYTES) == 0) {
            return &directory->list[i];
        }
    }
    return NULL;
}

bool directory_same(const struct directory_one *a, const struct directory_one *b)
{
    return memcmp(a->public_key, b->public_key, CURVE_KEY_BYTES) == 0 && strcmp(a->endpoint, b->endpoint) == 0;
}

enum status directory_read(struct directory *directory, const char *path, const uint8_t cluster_id[16],
                           struct error *error)
{
    struct buf frame;
    struct arena arena;
    struct proto_message message;
    if (!file_exists(path)) {
        return STATUS_OK;
    }
    buf_init(&frame, FILE_BYTES_MAX);
    arena_init(&arena, FILE_ARENA_BYTES);
    enum status status = file_read(path, FILE_BYTES_MAX, &frame, error);
    if (status == STATUS_OK && (proto_decode(buf_bytes(&frame), &arena, &message, error) != STATUS_OK ||
                                message.opcode != PROTO_KEPT_DIRECTORY)) {
        status = error_set(error, STATUS_CORRUPT, "%s does not list the coordinators", path);
    }
    if (status == STATUS_OK &&
        bytes_equal(message.any.kept_directory.cluster_id, bytes_of(cluster_id, CLUSTER_ID_BYTES))) {
        (void)directory_take(directory, &message.any.kept_directory.directory);
    }
    arena_free(&arena);
    buf_free(&frame);
    return status;
}

enum status directory_write(const struct directory *directory, const char *path, const uint8_t cluster_id[16],
                            struct error *error)
{
    struct proto_view_coordinator list[DIRECTORY_MAX];
    const struct proto_kept_directory kept = {.cluster_id = bytes_of(cluster_id, CLUSTER_ID_BYTES),
                                              .directory = directory_told(directory, list)};
    struct buf frame;
    buf_init(&frame, FILE_BYTES_MAX);
    enum status status = proto_encode(&frame, PROTO_KEPT_DIRECTORY, &kept, error);
    if (status == STATUS_OK) {
        status = file_write_atomic(path, buf_bytes(&frame), 0600, error);
    }
    buf_free(&frame);
    return status;
}
