/* proto/backup: the file of `shoal backup`: messages, one behind the other, that only the holder of a key can read.
 *
 *   "shoal-backup-1\n" | head of the seal | { length u32le | sealed piece } …      the last piece is marked as such
 *
 * Each piece is a frame (proto.h): `backup` messages with the parts of the state, then `usage_file` messages with those of
 * the files of usage. A file that is cut, changed or put together from others is found out when it is read. Blocking; a new
 * file takes its place only when it is whole. */
#ifndef SHOAL_PROTO_BACKUP_H
#define SHOAL_PROTO_BACKUP_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/crypto.h"
#include "base/status.h"

struct backup_file;

/* For whoever has the secret half of this key. */
MUST_CHECK enum status backup_create(const char *path, const uint8_t recipient[CURVE_KEY_BYTES],
                                     struct backup_file **out, struct error *error);
MUST_CHECK enum status backup_add(struct backup_file *file, struct bytes frame, bool is_last, struct error *error);
/* DENIED: it is sealed for another key; CORRUPT: it is not a backup, or a damaged one. */
MUST_CHECK enum status backup_open(const char *path, const uint8_t public_key[CURVE_KEY_BYTES],
                                   const uint8_t secret_key[CURVE_KEY_BYTES], struct backup_file **out,
                                   struct error *error);
MUST_CHECK enum status backup_next(struct backup_file *file, struct buf *frame, bool *is_last, struct error *error);
/* A new file in which the last frame is missing goes. NULL is nothing. */
void backup_close(struct backup_file *file);

#endif
