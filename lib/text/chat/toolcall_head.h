/* text/chat/toolcall_head: what stands between a tool call's trigger and its arguments, read from the front. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_HEAD_H
#define SHOAL_TEXT_CHAT_TOOLCALL_HEAD_H

#include "text/chat/toolcall.h"

enum head_is {
    HEAD_OPEN,  /* more bytes are needed */
    HEAD_CALL,  /* the last byte is the arguments' opening brace */
    HEAD_WHOLE, /* an object whose members come otherwise: it must be read whole */
    HEAD_NONE   /* no call */
};

struct head {
    struct bytes name;
    size_t object; /* where the object begins; CALL, WHOLE */
    bool in_list, by_name;
};

/* The first byte that decides, decides: more bytes behind it change nothing. lists: as in the format's row. in_list: an
 * element of the array is awaited, not its bracket. */
enum head_is toolcall_head(struct bytes text, bool lists, bool in_list, struct head *out);
bool toolcall_is_name_byte(int byte); /* of a function's name, outside of JSON */

#endif
