/* cli/common/json_member: members of the JSON objects that commands print, where something may be absent. */
#ifndef SHOAL_CLI_COMMON_JSON_MEMBER_H
#define SHOAL_CLI_COMMON_JSON_MEMBER_H

#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

/* `"key": "text"`; null where the text is empty. */
void json_member_text(struct buf *out, const char *key, struct bytes text);
/* The same with a point in time; null for 0. */
void json_member_time(struct buf *out, const char *key, uint64_t seconds);

#endif
