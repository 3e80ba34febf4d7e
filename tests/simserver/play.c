/* simserver-play FILE: plays a load directly on the simulated server, and prints what the client of each request got.
 *
 * FILE has {"kind", "slots", "step_tokens", "pool_tokens", the prices of tests/engines/paced, "requests"}. The requests are in the order
 * of their times, as {"at_s", "prompt", "tokens", "priority"}. */
#include <math.h>
#include <stdio.h>

#include "base/array.h"
#include "base/check.h"
#include "base/file.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "tests/simserver/simserver.h"

struct got {
    double sent_s, ttft_s, gap_s, finish_s;
    uint32_t output, cached;
};

static double number_of(const struct json *object, const char *key)
{
    return json_number(json_get(object, key), 0);
}

static struct simserver *new_server(const struct json *load)
{
    struct simserver *server = simserver_new(&(struct simserver_config){
        .kind = json_is_string(json_get(load, "kind"), "sglang") ? SIMSERVER_SGLANG : SIMSERVER_VLLM,
        .slots = (uint32_t)number_of(load, "slots"),
        .step_tokens = (uint32_t)number_of(load, "step_tokens"),
        .pool_tokens = (uint32_t)number_of(load, "pool_tokens"),
        .context_tokens = UINT32_MAX,
        .plans_ahead = true,
        .pace = {.step_s = number_of(load, "step_s"),
                 .token_s = number_of(load, "token_s"),
                 .prefill_kv_s = number_of(load, "prefill_kv_s"),
                 .decode_kv_s = number_of(load, "decode_kv_s")}});
    simserver_set_faults(server, (struct simserver_faults){.slowdown = number_of(load, "times")}, 0);
    return server;
}

static void submit(struct simserver *server, uint64_t call, const struct json *request)
{
    const struct json *given = json_get(request, "prompt");
    uint32_t *ids = mem_new_array(uint32_t, json_count(given));
    for (size_t i = 0; i < json_count(given); i++) {
        ids[i] = (uint32_t)json_integer(json_at(given, i), 0);
    }
    const struct simserver_prompt prompt = {.ids = ids,
                                            .ids_count = (uint32_t)json_count(given),
                                            .max_tokens = (uint32_t)number_of(request, "tokens"),
                                            .priority = (int64_t)number_of(request, "priority")};
    simserver_submit(server, call, &prompt, (uint64_t)(1e6 * number_of(request, "at_s")));
    mem_free(ids);
}

static void hear(struct got *got, const struct simserver_output *output)
{
    const double after_s = (double)output->at_us / 1e6 - got->sent_s;
    if (got->output == 0) {
        got->ttft_s = got->finish_s = after_s;
        got->cached = output->cached_tokens;
    }
    got->gap_s = fmax(got->gap_s, after_s - got->finish_s);
    got->finish_s = after_s;
    got->output += output->tokens;
}

int main(int count, char **words)
{
    struct error error = {.text = "name one file with a load"};
    struct json *load = NULL;
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    if (count != 2 || file_read(words[1], JSON_LENGTH_MAX, &text, &error) != STATUS_OK ||
        json_parse(buf_bytes(&text), &load, &error) != STATUS_OK) {
        fprintf(stderr, "simserver-play: %s\n", error.text);
        return 2;
    }
    const struct json *requests = json_get(load, "requests");
    struct simserver *server = new_server(load);
    struct got *all = mem_new_array(struct got, json_count(requests));
    for (size_t i = 0; i < json_count(requests); i++) {
        all[i].sent_s = number_of(json_at(requests, i), "at_s");
        submit(server, i, json_at(requests, i));
    }
    for (struct simserver_output output; simserver_next(server, UINT64_MAX / 2, &output);) {
        hear(&all[output.call], &output);
    }
    for (const struct got *got = all; got < all + json_count(requests); got++) {
        printf("{\"sent_s\":%f,\"ttft_s\":%f,\"gap_s\":%f,\"finish_s\":%f,\"output\":%u,\"cached\":%u}\n", got->sent_s,
               got->ttft_s, got->gap_s, got->finish_s, got->output, got->cached);
    }
    simserver_free(server);
    mem_free(all);
    json_free(load);
    buf_free(&text);
    return 0;
}
