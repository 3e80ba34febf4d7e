/* proto/foreign/resume_point: where a passed chat's answer (proto/passed.h) could go on in another call or at another replica.
 *
 * A server that can resume sends its token IDs with each choice. Its parser may hold some of their text back, such as the newline that
 * could end the thoughts. So the point also has the last bytes that did come, by which the next proxy finds the exact place. Routers and
 * proxies each follow the same choices. The proxy begins each call with a choice of its own, which has the two members below. Pure. */
#ifndef SHOAL_PROTO_FOREIGN_RESUME_POINT_H
#define SHOAL_PROTO_FOREIGN_RESUME_POINT_H

#include "base/array.h"
#include "base/json/json.h"
#include "proto/proto.h"

#define RESUME_POINT_KEPT "kept_tokens" /* of the answer so far; any others are made again */
#define RESUME_POINT_PARTS                                                                                             \
    "proven_parts" /* enum resume_part: those in which the server has proved that it goes on rightly */

enum resume_part { RESUME_IN_TEXT = 1, RESUME_IN_THOUGHTS = 2 };
enum { RESUME_POINT_TAIL_BYTES = 32, RESUME_POINT_IDS_MAX = 1 << 19 };

/* Zeroed at first. */
struct resume_point {
    ARRAY(uint32_t) ids;                   /* of the answer */
    size_t tokens;                         /* of those, up to the last choice with text or thoughts */
    uint8_t tail[RESUME_POINT_TAIL_BYTES]; /* the end of that text, or of those thoughts */
    size_t tail_length;
    unsigned proven_parts;
    bool is_thought;
    bool is_lost; /* for good: a call has begun, the answer has ended, or IDs are missing */
};

struct resume_point resume_point_of(const struct proto_submit *submit);
void resume_point_note(struct resume_point *point, const struct json *choice);
void resume_point_free(struct resume_point *point);
enum resume_part resume_point_part(const struct resume_point *point);
bool resume_point_exists(const struct resume_point *point);
/* The text ends with a word, where no parser holds anything back. Only there is a healthy stream paused or moved. */
bool resume_point_is_safe(const struct resume_point *point);
bool resume_point_is_in_word(uint8_t byte);

#endif
