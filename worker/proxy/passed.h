/* worker/proxy/passed: the path of a stream whose server renders and parses requests itself (proto/passed.h).
 *
 * Each event is handed on as it comes. Until the server counts, an event with output stands for one token.
 * A request without a body is shoal's own, and stands for a fixed one of the task. Pure. */
#ifndef SHOAL_WORKER_PROXY_PASSED_H
#define SHOAL_WORKER_PROXY_PASSED_H

#include "worker/proxy/proxy_stream.h"

extern const struct proxy_path passed_path;

/* Hands on the stream's piece, with the server's counts so far; an `input` of 0 means that it has none. */
enum proxy_next passed_hand_on(struct proxy_stream *stream, uint32_t input, uint32_t output, enum kind_end end,
                               struct error *error);

/* Of a body that the path wrote; NULL: it is JSON. Otherwise returns `out`. */
const char *passed_content_type(struct bytes body, char *out, size_t out_size);

/* What an answer says, however it was cut into pieces. */
struct passed_gist {
    char text[256];
    double numbers[16];
    size_t numbers_count;
};
void passed_gist_add(struct passed_gist *gist, struct bytes piece);
bool passed_gists_agree(const struct passed_gist *one, const struct passed_gist *other);

#endif
