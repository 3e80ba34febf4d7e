/* A transcription's form reaches the server whole, and its recording is reserved for by its length. */
#include <math.h>

#include "base/crypto.h"
#include "base/file.h"
#include "router/openai/passed/passed_tasks.h"
#include "tests/unit/router/support.h"

enum { BYTES_MAX = 1 << 20 };

#define PART(name)         "--b\r\nContent-Disposition: form-data; name=\"" name "\"\r\n\r\n"
#define FIELD(name, value) PART(name) value "\r\n"

static void read_form(struct openai_request *request, const char *fields, struct bytes file)
{
    struct buf body;
    struct openai_error error;
    buf_init(&body, BYTES_MAX);
    buf_printf(&body, FIELD("model", "m") "%s" PART("file"), fields);
    buf_append_bytes(&body, file);
    buf_append_text(&body, "\r\n--b--\r\n");
    assert_true(passed_tasks_read_form(request, "multipart/form-data; boundary=b", buf_bytes(&body), &error));
    buf_free(&body);
}

static uint64_t tokens_of(struct bytes file)
{
    struct openai_request request;
    read_form(&request, "", file);
    const uint64_t tokens = passed_tasks_audio_tokens(&request);
    openai_request_free(&request);
    return tokens;
}

/* Each file has three seconds of silence from ffmpeg's `anullsrc`. Those named "piped" were written to a pipe, so like a browser's
 * they have no total. Encoders add a few frames. */
static void a_recording_counts_by_its_length(void **state)
{
    (void)state;
    static const char *const names[] = {"whole.wav", "piped.wav", "whole.flac", "opus.ogg",   "vorbis.ogg", "flac.ogg",
                                        "piped.mp3", "whole.m4a", "piped.m4a",  "whole.webm", "piped.webm"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        char *path = file_join("tests/fuzz/corpus/router_audio", names[i]);
        struct buf file;
        buf_init(&file, BYTES_MAX);
        assert_int_equal(file_read(path, BYTES_MAX, &file, &(struct error){0}), STATUS_OK);
        const double seconds = 60.0 * (double)tokens_of(buf_bytes(&file)) / PASSED_MINUTE_TOKENS;
        if (fabs(seconds - 3) > 0.2) {
            fail_msg("%s counts as %g s", names[i], seconds);
        }
        buf_free(&file);
        mem_free(path);
    }
}

static void without_a_credible_header_it_counts_by_its_size(void **state)
{
    (void)state;
    static const char files[][96000] = {"noise", "\xff\xfb\x90 is one frame of MP3",
                                        "fLaC of 100 days: \x01\xf4\x00\xff\xff\xff\xff\xff"};
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        assert_int_equal(tokens_of(bytes_of(files[i], sizeof(files[i]))), 3 * PASSED_MINUTE_TOKENS / 60);
    }
    assert_int_equal(passed_tasks_audio_tokens(&(struct openai_request){0}), 0);
}

static void every_item_of_a_list_arrives(void **state)
{
    (void)state;
    struct openai_request request;
    struct buf out;
    buf_init(&out, BYTES_MAX);
    read_form(&request, FIELD("timestamp_granularities[]", "word") FIELD("timestamp_granularities[]", "segment"),
              BYTES_LITERAL("noise"));
    passed_tasks_write_form(&request, &out);
    assert_true(bytes_contains(buf_bytes(&out), "\"timestamp_granularities[]\"\r\n\r\nword\r\n"));
    assert_true(bytes_contains(buf_bytes(&out), "\"timestamp_granularities[]\"\r\n\r\nsegment\r\n"));
    buf_free(&out);
    openai_request_free(&request);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_recording_counts_by_its_length),
        cmocka_unit_test(without_a_credible_header_it_counts_by_its_size),
        cmocka_unit_test(every_item_of_a_list_arrives),
    };
    CHECK(crypto_init() == STATUS_OK);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
