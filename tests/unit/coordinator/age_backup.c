/* age-backup FROM TO PUBLIC_KEY SECRET_KEY: fills a backup's list of secrets by rotations. At format level 4, it also fills the
 * tables of leases and journals with routers and nodes that have gone. The keys are the backup's, in Z85. */
#include "base/mem.h"
#include "proto/backup.h"
#include "tests/unit/coordinator/ageing.h"

enum { KEYS = 2000, PART_BYTES = 1 << 20, FRAME_BYTES = 4 << 20 };

/* Each has spent one token of each key, and returned the rest. */
static void restart_routers(struct ageing *site)
{
    static struct proto_purse_row rows[KEYS];
    static char owners[KEYS][OWNER_NAME_BYTES];
    for (size_t key = 0; key < KEYS; key++) {
        memcpy(owners[key], ageing_owner(key), OWNER_NAME_BYTES);
    }
    const struct proto_cmd_purses command = {.incarnation = site->fsm.incarnation, .rows = rows, .rows_count = KEYS};
    do {
        const struct bytes id = bytes_of(ageing_secret(++site->serial).data, BOOK_ID_BYTES);
        for (size_t key = 0; key < KEYS; key++) {
            rows[key] = (struct proto_purse_row){.ledger = id,
                                                 .router = BYTES_LITERAL("pod"),
                                                 .purse = {.owner = bytes_of_text(owners[key]),
                                                           .kind = PURSE_TOTAL_TOKENS,
                                                           .incarnation = command.incarnation,
                                                           .spent = 1,
                                                           .ceiling = 1}};
        }
    } while (ageing_apply(site, PROTO_CMD_PURSES, &command) == STATUS_OK);
}

/* Returns the new index. */
static uint64_t age(struct buf *state)
{
    static struct ageing site = {.keys = KEYS};
    CHECK(fsm_restore(&site.fsm, buf_bytes(state), NULL) == STATUS_OK);
    ageing_open(&site);
    if (site.fsm.level == 4) {
        restart_routers(&site);
    }
    while (site.fsm.level == 4 && site.fsm.ledgers.count < FSM_LEDGERS_MAX) {
        CHECK(ageing_node(&site));
    }
    while (site.fsm.revoked.hashes.count < CAPACITY_ROTATED) {
        ageing_rotate(&site, 0);
    }
    buf_clear(state);
    CHECK(fsm_snapshot(&site.fsm, state, NULL) == STATUS_OK);
    const uint64_t index = site.fsm.index;
    ageing_close(&site);
    return index;
}

/* `part` has the whole state. */
static void write_aged(struct backup_file *to, struct proto_backup part, bool is_last)
{
    struct buf state;
    struct buf frame;
    buf_init(&state, FSM_SNAPSHOT_BYTES_MAX);
    buf_init(&frame, FRAME_BYTES);
    buf_append_bytes(&state, part.data);
    part.index = age(&state);
    part.total_bytes = state.length;
    for (; part.offset < state.length; part.offset += PART_BYTES, part.files_count = 0) {
        part.data = bytes_of(state.data + part.offset, MIN_OF(state.length - part.offset, (size_t)PART_BYTES));
        buf_clear(&frame);
        CHECK(proto_encode(&frame, PROTO_BACKUP, &part, NULL) == STATUS_OK);
        CHECK(backup_add(to, buf_bytes(&frame), is_last && part.offset + PART_BYTES >= state.length, NULL) ==
              STATUS_OK);
    }
    buf_free(&frame);
    buf_free(&state);
}

int main(int argc, char **argv)
{
    uint8_t keys[2][CURVE_KEY_BYTES];
    struct backup_file *from;
    struct backup_file *to;
    struct buf frame;
    struct arena arena;
    struct proto_message first;
    bool is_last;
    CHECK(crypto_init() == STATUS_OK);
    CHECK(argc == 5 && crypto_z85_decode(keys[0], argv[3]) == STATUS_OK &&
          crypto_z85_decode(keys[1], argv[4]) == STATUS_OK);
    CHECK(backup_open(argv[1], keys[0], keys[1], &from, NULL) == STATUS_OK);
    CHECK(backup_create(argv[2], keys[0], &to, NULL) == STATUS_OK);
    buf_init(&frame, FRAME_BYTES);
    arena_init(&arena, FRAME_BYTES);
    CHECK(backup_next(from, &frame, &is_last, NULL) == STATUS_OK);
    CHECK(proto_decode(buf_bytes(&frame), &arena, &first, NULL) == STATUS_OK);
    write_aged(to, first.any.backup, is_last);
    while (!is_last) {
        CHECK(backup_next(from, &frame, &is_last, NULL) == STATUS_OK);
        CHECK(backup_add(to, buf_bytes(&frame), is_last, NULL) == STATUS_OK);
    }
    arena_free(&arena);
    buf_free(&frame);
    backup_close(from);
    backup_close(to);
    return 0;
}
