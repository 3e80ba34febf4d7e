/* base/json/span: finds the items and members of JSON text without building a tree, so that a few can be changed and the rest copied.
 *
 * It is for text that shoal has written, and checks nothing. Other text gives spans without meaning, but all lie within it. Pure. */
#ifndef SHOAL_BASE_JSON_SPAN_H
#define SHOAL_BASE_JSON_SPAN_H

#include "base/bytes.h"

struct json_span {
    struct bytes whole; /* such as "a":[1,2] */
    struct bytes key;   /* as it is written, without its quotes; empty in an array */
    struct bytes value;
};

/* `rest` begins with the byte before the next item: its container's bracket, or a comma. It then moves past that item.
 * False: the container ends. */
bool json_span_next(struct bytes *rest, struct json_span *out);
struct bytes json_span_get(struct bytes object, const char *key); /* the value; empty: there is none */

#endif
