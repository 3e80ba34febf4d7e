/* lab_engines: what engines were asked, and their answers; see lab.h. */
#include <string.h>

#include "base/check.h"
#include "tests/unit/router/lab.h"

struct lab_submit *lab_last(struct lab *lab, size_t engine)
{
    struct lab_engine *it = &lab->engines[engine];
    assert_true(it->submits_count > 0);
    return &it->submits[it->submits_count - 1];
}

struct lab_submit *lab_submit_of(struct lab *lab, size_t engine, uint64_t request)
{
    struct lab_engine *it = &lab->engines[engine];
    for (size_t i = it->submits_count; i > 0; i--) {
        if (it->submits[i - 1].stream == request) {
            return &it->submits[i - 1];
        }
    }
    return NULL;
}

size_t lab_where(struct lab *lab, uint64_t request)
{
    size_t where = LAB_ENGINES;
    uint64_t attempt = 0;
    for (size_t i = 0; i < LAB_ENGINES; i++) {
        const struct lab_submit *submit = lab_submit_of(lab, i, request);
        if (submit != NULL && submit->attempt > attempt) {
            attempt = submit->attempt;
            where = i;
        }
    }
    return where;
}

void lab_tokens_at(struct lab *lab, size_t engine, uint64_t request, uint64_t attempt, uint64_t position,
                   const char *text)
{
    uint32_t ids[LAB_IDS_MAX];
    size_t count = strlen(text);
    for (size_t i = 0; i < count; i++) {
        ids[i] = text[i] == '$' ? LAB_EOS : (uint8_t)text[i];
    }
    struct proto_stream_tokens stream = {
        .stream = request,
        .attempt = attempt,
        .position = position,
        .ids = ids,
        .ids_count = count,
        .cached_told = lab->cached_told,
        .is_cached_guess = lab->is_cached_guess,
        .image_tokens = lab->image_tokens,
        .waited_told = lab->waited_told,
        .pinned_tokens = lab->pinned_tokens,
        .pinned_token_hours = lab->pinned_token_hours,
    };
    const struct proto_tokens tokens = {.epoch = lab->engines[engine].epoch, .streams = &stream, .streams_count = 1};
    lab_frame(lab, engine, PROTO_TOKENS, &tokens);
}

void lab_tokens(struct lab *lab, size_t engine, uint64_t request, size_t skip, const char *text)
{
    const struct lab_submit *submit = lab_submit_of(lab, engine, request);
    assert_non_null(submit);
    lab_tokens_at(lab, engine, request, submit->attempt, submit->ids_count + skip, text);
}

void lab_finished(struct lab *lab, size_t engine, uint64_t request, enum proto_finish reason, uint64_t cached)
{
    const struct lab_submit *submit = lab_submit_of(lab, engine, request);
    assert_non_null(submit);
    const struct proto_finished finished = {.epoch = lab->engines[engine].epoch,
                                            .stream = request,
                                            .attempt = submit->attempt,
                                            .reason = reason,
                                            .cached_tokens = cached};
    lab_frame(lab, engine, PROTO_FINISHED, &finished);
}

void lab_refused(struct lab *lab, size_t engine, uint64_t request, bool elsewhere, const char *status)
{
    const struct lab_submit *submit = lab_submit_of(lab, engine, request);
    assert_non_null(submit);
    const struct proto_refused refused = {.epoch = lab->engines[engine].epoch,
                                          .stream = request,
                                          .attempt = submit->attempt,
                                          .elsewhere = elsewhere,
                                          .status = bytes_of_text(status),
                                          .detail = BYTES_LITERAL("because")};
    lab_frame(lab, engine, PROTO_REFUSED, &refused);
}
