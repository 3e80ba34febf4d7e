/* Fuzzes what a foreign server answers, to a question at the start or to a stream. Whatever comes, a stream gets ids of the
 * vocabulary at consecutive positions, no more than it asked for, and one end. The first byte chooses the kind (bits 0, 5
 * and 6), a grammar (bit 1), how many questions are answered properly (bits 2 to 4) and an attached server (bit 7); a zero byte ends one call's answer. */
#include <stddef.h>
#include <stdint.h>

#include "tests/support/proxy_lab.h"

enum { MAX_TOKENS = 16, ANSWERS_MAX = 32 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_results(struct lab *lab)
{
    uint32_t made = 0;
    unsigned ends = 0;
    for (struct proxy_result *result; (result = proxy_result(lab->proxy)) != NULL; proxy_result_free(result)) {
        CHECK(ends == 0);
        if (result->event.kind == BATCH_FINISHED) {
            ends++;
            CHECK(result->event.completion_tokens >= made && result->event.completion_tokens <= MAX_TOKENS);
            continue;
        }
        CHECK(result->event.position == 3 + made++ && result->event.id < LAB_IDS && result->scores.count <= 3);
    }
    CHECK(ends == 1);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct target attached = {0};
    for (int i = 0; i < 2; i++) { /* the same list never counts as a change */
        CHECK(target_hear_models(&attached, bytes_of(data, size), NULL) == STATUS_OK);
    }
    if (size == 0) {
        return 0;
    }
    const char *const kinds[] = {data[0] & 1 ? "vllm" : "llama.cpp", "sglang", "tensorrt-llm", "completions"};
    struct bytes address;
    struct bytes why;
    if (kind_find(BYTES_LITERAL("vllm"))
            ->read_lost_peer(bytes_of(data, size), &address, &why)) { /* a line of its log */
        CHECK(address.length < size && why.length < size && why.data + why.length < data + size);
    }
    struct lab lab;
    lab_open_as(&lab, kinds[data[0] >> 5 & 3], data[0] >> 7);
    lab_start(&lab, data[0] >> 2 & 7);
    const bool serves = lab.proxy->phase == PROXY_SERVING;
    if (serves) {
        struct engine_request request = lab_request(1, MAX_TOKENS);
        request.scores = lab.target.kind->features & KIND_SCORES ? 3 : 0;
        request.rules.min_tokens = 2;
        if (data[0] & 2) {
            lab_bind(&request, "[a-c]{2,4}d", "");
        }
        lab_submit(&lab, request, (struct request_extras){0});
    }
    for (size_t at = 1, answers = 0; at < size && answers < ANSWERS_MAX; answers++) {
        const size_t length = strnlen((const char *)data + at, size - at);
        const uint64_t call = lab.call;
        lab_send(&lab, call, 200, bytes_of(data + at, length / 2));
        lab_end(&lab, call, 200, bytes_of(data + at + length / 2, length - length / 2));
        at += length + 1;
        if (lab.proxy->phase == PROXY_ASKING) { /* a fallback asks at the next tick */
            lab_pass(&lab, 300000);
        }
    }
    if (serves) {
        lab_cancel(&lab, 1);
        check_results(&lab);
    }
    lab_close(&lab);
    return 0;
}
