/* proxy_lab: worker/proxy on virtual time, with the test as its server. For the unit test and the fuzz target.
 *
 * The vocabulary is as large as that of the recorded exchanges, and has their tokens for a crab emoji. The ASCII
 * character c is the id LAB_ASCII + c. */
#ifndef SHOAL_TESTS_SUPPORT_PROXY_LAB_H
#define SHOAL_TESTS_SUPPORT_PROXY_LAB_H

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "worker/proxy/proxy.h"

enum {
    LAB_IDS = 49152,
    LAB_ASCII = 1000,
    LAB_EOS = 2,
    LAB_CONTEXT = 4096,
    LAB_CALLS_MAX = 256,
    LAB_STALL_US = 5000000
};

struct lab {
    bool was_finished; /* the call that was closed last */
    struct target target;
    struct proxy *proxy;
    uint64_t now_us;
    uint64_t call; /* the newest */
    const char *path;
    int data_rank;
    struct json *body; /* of the newest call; NULL: it has none */
    bool is_open[LAB_CALLS_MAX];
    const char *paths[LAB_CALLS_MAX];
};

static inline struct model_desc *lab_desc(void)
{
    static struct vocab_token tokens[LAB_IDS];
    static struct vocab vocab = {tokens, LAB_IDS};
    static struct model_desc desc = {.vocab = &vocab, .vocab_size = LAB_IDS, .eos_ids = {LAB_EOS}, .eos_count = 1};
    static uint8_t ascii[128];
    for (size_t c = 1; c < sizeof(ascii); c++) {
        ascii[c] = (uint8_t)c;
        tokens[LAB_ASCII + c].bytes = bytes_of(&ascii[c], 1);
    }
    tokens[LAB_EOS] = (struct vocab_token){.kind = VOCAB_CONTROL, .piece = BYTES_LITERAL("<|im_end|>")};
    tokens[6403].bytes = BYTES_LITERAL("Once");
    tokens[1980].bytes = BYTES_LITERAL(" upon");
    tokens[15107].bytes = BYTES_LITERAL(" \xf0\x9f");
    tokens[10813].bytes = BYTES_LITERAL("\xf0\x9f");
    tokens[116].bytes = BYTES_LITERAL("\xa6");
    tokens[218].bytes = BYTES_LITERAL("\x80");
    return &desc;
}

static inline void lab_opened(struct lab *lab, uint64_t call, const char *path, struct bytes body, int data_rank)
{
    CHECK(call < LAB_CALLS_MAX);
    json_free(lab->body);
    lab->body = NULL;
    CHECK(body.length == 0 || json_parse(body, &lab->body, NULL) == STATUS_OK);
    lab->call = call;
    lab->path = lab->paths[call] = path;
    lab->data_rank = data_rank;
    lab->is_open[call] = true;
}

static inline void lab_closed(struct lab *lab, uint64_t call, bool is_finished)
{
    CHECK(lab->is_open[call]);
    lab->is_open[call] = false;
    lab->was_finished = is_finished;
}

/* After each of the proxy's events. */
static inline void lab_perform(struct lab *lab)
{
    for (struct proxy_action action; proxy_next_action(lab->proxy, &action); buf_free(&action.body)) {
        if (action.kind == PROXY_OPEN) {
            lab_opened(lab, action.call, action.path, buf_bytes(&action.body), action.data_rank);
        } else {
            lab_closed(lab, action.call, action.is_finished);
        }
    }
}

static inline void lab_submit(struct lab *lab, struct engine_request request, struct request_extras extras)
{
    proxy_submit(lab->proxy, &request, &extras, lab->now_us);
    lab_perform(lab);
}

static inline void lab_cancel(struct lab *lab, uint64_t handle)
{
    proxy_cancel(lab->proxy, handle, lab->now_us);
    lab_perform(lab);
}

static inline void lab_pass(struct lab *lab, uint64_t time_us)
{
    for (const uint64_t end_us = lab->now_us + time_us; lab->now_us < end_us;) {
        lab->now_us += 100000;
        proxy_tick(lab->proxy, lab->now_us);
        lab_perform(lab);
    }
}

static inline void lab_send(struct lab *lab, uint64_t call, unsigned status, struct bytes part)
{
    if (lab->is_open[call] && part.length > 0) {
        proxy_received(lab->proxy, call, status, part, lab->now_us);
        lab_perform(lab);
    }
}

/* The rest of a call's answer. */
static inline void lab_end(struct lab *lab, uint64_t call, unsigned status, struct bytes part)
{
    lab_send(lab, call, status, part);
    if (lab->is_open[call]) {
        proxy_ended(lab->proxy, call, status, NULL, lab->now_us);
        lab_perform(lab);
    }
}

static inline void lab_answer(struct lab *lab, const char *text)
{
    lab_end(lab, lab->call, 200, bytes_of_text(text));
}

/* Up to the first question. */
static inline void lab_open_with(struct lab *lab, const char *kind, bool is_attached, struct peers *peers)
{
    static uint32_t probe[] = {LAB_ASCII + 'a'};
    static struct pieces pieces;
    if (pieces.vocab == NULL) {
        CHECK(crypto_init() == STATUS_OK);
        pieces_init(&pieces, lab_desc()->vocab);
    }
    *lab = (struct lab){.target = {.kind = kind_find(bytes_of_text(kind)),
                                   .desc = lab_desc(),
                                   .caches = kind_find(bytes_of_text(kind))->features & KIND_CACHE_SALT,
                                   .embeds = lab_desc()->pooling != MODEL_POOLING_NONE,
                                   .ids_end = LAB_IDS,
                                   .probe = {.data = probe, .count = 1},
                                   .pieces = pieces}};
    lab->proxy = proxy_new(&(struct proxy_config){.target = &lab->target,
                                                  .peers = peers,
                                                  .data_ranks = peers != NULL ? (uint32_t)peers->last_rank + 1 : 0,
                                                  .lacks_events = peers != NULL && peers->last_rank > 0,
                                                  .stall_us = LAB_STALL_US,
                                                  .is_attached = is_attached});
    lab_pass(lab, 300000);
}

static inline void lab_open_as(struct lab *lab, const char *kind, bool is_attached)
{
    lab_open_with(lab, kind, is_attached, NULL);
}

static inline void lab_open(struct lab *lab, const char *kind)
{
    lab_open_as(lab, kind, false);
}

#define LAB_ONE_TOKEN                                                                                                  \
    "{\"choices\":[{\"token_ids\":[5]}],\"tokens\":[5],\"stop\":false,\"output_ids\":[5],"                             \
    "\"meta_info\":{},\"data\":[{\"embedding\":[1,0]}]}"

/* Gives good answers to at most that many questions, of which the warm-up is the last. Each has the fields of all kinds. */
static inline void lab_start(struct lab *lab, unsigned questions)
{
    for (unsigned i = 0; i < questions && lab->proxy->phase != PROXY_SERVING; i++) {
        const char *answer = LAB_ONE_TOKEN;
        if (strstr(lab->path, "/tokenize") != NULL) {
            answer = "{\"tokens\":[1097],\"max_model_len\":4096}";
        } else if (strcmp(lab->path, "/metrics") == 0) {
            answer = "vllm:iteration_tokens_total_count 1\nvllm:kv_cache_usage_perc 0\nllamacpp:n_decode_total 1\n";
        } else if (lab->body == NULL) {
            answer = "{\"version\":\"1.2.0\",\"build_info\":\"b9222-0\",\"total_slots\":2,"
                     "\"default_generation_settings\":{\"n_ctx\":4096},\"max_req_input_len\":4095,"
                     "\"incremental_streaming_output\":true,\"loads\":[{\"total_prefill_steps\":1}],"
                     "\"data\":[{\"id\":\"lab\",\"max_model_len\":4096}]}";
        }
        lab_answer(lab, answer);
    }
}

/* After a stream's fault, the server shows that it still works. */
static inline void lab_survive(struct lab *lab)
{
    const uint64_t before = lab->call;
    lab_pass(lab, 300000);
    if (lab->call != before) {
        lab_answer(lab, LAB_ONE_TOKEN);
    }
}

static inline void lab_close(struct lab *lab)
{
    proxy_stop(lab->proxy);
    lab_perform(lab);
    proxy_free(lab->proxy);
    json_free(lab->body);
    CHECK(memchr(lab->is_open, true, sizeof(lab->is_open)) == NULL);
}

/* Greedy, with a prompt of three ids. */
static inline struct engine_request lab_request(uint64_t handle, uint32_t max_tokens)
{
    static const uint32_t prompt[] = {7, 8, 9};
    return (struct engine_request){
        .stream = {.handle = handle, .ids = prompt, .ids_count = 3, .prompt_tokens = 3, .max_tokens = max_tokens},
        .sampling = {.top_p = 1}};
}

/* Binds the request's output to a pattern, after the trigger if that isn't empty. */
static inline void lab_bind(struct engine_request *request, const char *pattern, const char *trigger)
{
    static struct grammar_maker *maker;
    maker = maker != NULL ? maker : grammar_maker_new(lab_desc(), 4);
    const struct binding_request wanted = {.kind = GRAMMAR_REGEX,
                                           .source = bytes_of_text(pattern),
                                           .trigger = bytes_of_text(trigger),
                                           .ids = request->stream.ids,
                                           .ids_count = request->stream.ids_count,
                                           .from = request->stream.prompt_tokens};
    struct error error;
    CHECK(binding_new(maker, lab_desc(), &wanted, &request->binding, &error) == STATUS_OK);
}

#endif
