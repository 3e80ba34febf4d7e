/* kv_events: batches for the tests of worker/proxy/mirror: those recorded from real servers, and new ones. */
#ifndef SHOAL_TESTS_UNIT_WORKER_PROXY_MIRROR_KV_EVENTS_H
#define SHOAL_TESTS_UNIT_WORKER_PROXY_MIRROR_KV_EVENTS_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/json/json.h"

enum { BATCH_BYTES_MAX = 1 << 16 };

struct recorded {
    struct json *line;
    const struct json *events; /* as the server's own library decoded them */
    struct buf payload;
};

/* The recording's batch `number`, from 0. False: there are fewer. */
static inline bool recorded_read(const char *server, size_t number, struct recorded *out)
{
    char path[64];
    (void)snprintf(path, sizeof(path), "tests/unit/worker/proxy/mirror/kv_events/%s.jsonl", server);
    struct buf file;
    buf_init(&file, BATCH_BYTES_MAX);
    assert_int_equal(file_read(path, BATCH_BYTES_MAX, &file, NULL), STATUS_OK);
    *out = (struct recorded){0};
    for (const char *at = buf_text(&file), *end; (end = strchr(at, '\n')) != NULL; at = end + 1) {
        assert_int_equal(json_parse(bytes_of(at, (size_t)(end - at)), &out->line, NULL), STATUS_OK);
        if (json_get(out->line, "decoded") != NULL && number-- == 0)
            break;
        json_free(out->line);
        out->line = NULL;
    }
    buf_free(&file);
    if (out->line == NULL)
        return false;
    out->events = json_at(json_get(out->line, "decoded"), 1);
    const char *hex = json_text(json_at(json_get(out->line, "frames_hex"), 2));
    buf_init(&out->payload, BATCH_BYTES_MAX);
    assert_int_equal(crypto_unhex(buf_reserve(&out->payload, strlen(hex) / 2), strlen(hex) / 2, hex), STATUS_OK);
    out->payload.length = strlen(hex) / 2;
    return true;
}

static inline void recorded_free(struct recorded *recorded)
{
    json_free(recorded->line);
    buf_free(&recorded->payload);
}

/* ---- msgpack, each type in one wide form */

enum { PACK_NIL = 0xc0, PACK_UINT = 0xcf, PACK_INT = 0xd3, PACK_STR = 0xdb, PACK_ARRAY = 0xdd, PACK_MAP = 0xdf };

static inline void pack(struct buf *out, uint8_t type, uint64_t value)
{
    buf_append_u8(out, type);
    for (int left = type == PACK_NIL ? 0 : type == PACK_UINT || type == PACK_INT ? 8 : 4; left-- > 0;)
        buf_append_u8(out, (uint8_t)(value >> 8 * left));
}

static inline void pack_text(struct buf *out, const char *text)
{
    pack(out, PACK_STR, strlen(text));
    buf_append_text(out, text);
}

static inline void pack_pair(struct buf *out, const char *key, uint8_t type, uint64_t value)
{
    pack_text(out, key);
    pack(out, type, value);
}

/* Starts a batch of one event, whose `pairs` besides its type are to follow. */
static inline void pack_event(struct buf *out, const char *type, unsigned pairs)
{
    buf_clear(out);
    pack(out, PACK_ARRAY, 2);
    pack(out, PACK_UINT, 0);
    pack(out, PACK_ARRAY, 1);
    pack(out, PACK_MAP, 1 + pairs);
    pack_text(out, "type");
    pack_text(out, type);
}

#endif
