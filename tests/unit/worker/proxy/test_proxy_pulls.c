/* Promises of the proxy for KV transfer and images: whom it pulls from and when, what counts as cached, and what a server
 * gets of an image. */
#include "tests/unit/worker/proxy/mirror/kv_events.h"
#include "tests/unit/worker/proxy/proxy_checks.h"

enum { PROMPT = 200, PLACEHOLDER = 77 };

static struct peers peers;
static uint32_t prompt[PROMPT];
static char trouble[PEERS_TROUBLE_BYTES];

static void meet(uint64_t incarnation, uint64_t class_id)
{
    peers_set(&peers,
              &(struct peer){.replica = "m/2",
                             .source = {.host = "10.0.0.2", .port = 7601},
                             .incarnation = incarnation,
                             .class_id = class_id},
              1);
}

static bool greets_within(uint64_t time_us)
{
    const uint64_t before = lab.call;
    for (const uint64_t end_us = lab.now_us + time_us; lab.now_us < end_us && lab.call == before;) {
        lab_pass(&lab, 100000);
    }
    if (lab.call != before) {
        assert_has(asked("kv_transfer_params"), "\"remote_host\":\"10.0.0.2\",\"remote_port\":7601");
        assert_string_equal(asked("max_tokens"), "1");
        say("a");
    }
    return lab.call != before;
}

static void serve_beside_a_peer(void)
{
    peers = (struct peers){.pull = 1};
    lab_open_with(&lab, "vllm", false, &peers);
    lab_start(&lab, 4);
    meet(1, peers.class_id);
    assert_true(peers_share(&peers) == 0);
    assert_true(greets_within(100000));
    assert_true(peers_share(&peers) > 0);
}

static struct engine_request long_request(void)
{
    struct engine_request request = lab_request(1, 1);
    request.stream.ids = prompt;
    request.stream.ids_count = request.stream.prompt_tokens = PROMPT;
    return request;
}

/* Whether the server was told to pull. */
static bool pulls(const char *holder, uint32_t held_tokens)
{
    struct engine_request request = long_request();
    const struct request_extras extras = {.holder = holder, .held_tokens = held_tokens};
    (void)results();
    lab_submit(&lab, request, extras);
    const bool does = asked("kv_transfer_params")[0] != '\0';
    say("a");
    return does;
}

static const char *trouble_now(void)
{
    peers_write_trouble(&peers, trouble);
    return trouble;
}

static void a_known_sibling_is_pulled_from_and_its_tokens_count_as_cached(void **state)
{
    (void)state;
    serve_beside_a_peer();
    meet(1, peers.class_id);
    assert_false(greets_within(1000000));
    assert_true(pulls("m/2", PROMPT));
    assert_string_equal(results(), "1097 length/1 cached=192");
    assert_false(pulls("m/2", 48));
    assert_false(pulls("m/3", PROMPT));
    assert_string_equal(results(), "1097 length/1");
    meet(2, peers.class_id);
    assert_true(greets_within(100000));
    meet(3, peers.class_id + 2);
    assert_false(greets_within(100000) || pulls("m/2", PROMPT));
    assert_has(trouble_now(), "m/2 has another server version");
    lab_close(&lab);
}

static void a_lost_sibling_is_named_and_tried_again(void **state)
{
    (void)state;
    struct bytes address;
    struct bytes why;
    serve_beside_a_peer();
    assert_false(lab.target.kind->read_lost_peer(BYTES_LITERAL("(pid=1) : peer down ("), &address, &why));
    assert_true(lab.target.kind->read_lost_peer(
        BYTES_LITERAL("(EngineCore pid=9) P2P 10.0.0.1:7600: peer 10.0.0.2:7601 down (timeout (30 s)\xff)"), &address,
        &why));
    peers_lose(&peers, address, why, lab.now_us);
    assert_string_equal(trouble_now(), "no connection to m/2 at 10.0.0.2:7601: timeout (30 s)?");
    assert_false(pulls("m/2", PROMPT) || greets_within(4000000));
    assert_true(greets_within(2000000));
    assert_false(greets_within(40000000));
    assert_string_equal(trouble_now(), "");
    assert_true(pulls("m/2", PROMPT));
    lab_close(&lab);
}

static void tell_count(unsigned tokens)
{
    char metrics[256];
    snprintf(metrics, sizeof(metrics),
             "vllm:iteration_tokens_total_count 1\nvllm:kv_cache_usage_perc 0\n"
             "vllm:prompt_tokens_cached_by_source_total{source=\"host\"} "
             "5\nvllm:prompt_tokens_cached_by_source_total{source=\"p2p\"} %u\n",
             tokens);
    lab_pass(&lab, 2000000);
    assert_string_equal(lab.path, "/metrics");
    lab_answer(&lab, metrics);
    assert_int_equal(peers.pulled_tokens, tokens);
}

static void pulls_that_bring_nothing_show_and_slow_ones_become_rare(void **state)
{
    (void)state;
    serve_beside_a_peer();
    for (unsigned i = 0; i < 8; i++) {
        assert_true(pulls("m/2", PROMPT));
    }
    tell_count(0);
    assert_has(trouble_now(), "the last 8 pulls brought nothing");
    assert_true(pulls("m/2", PROMPT));
    tell_count(192);
    assert_string_equal(trouble_now(), "");
    peers_measure(&peers, 100000, 5);
    assert_int_not_equal(peers_choose(&peers, "m/2", 16, true).port, 0);
    unsigned declined = 0;
    while (!pulls("m/2", PROMPT)) {
        declined++;
    }
    assert_in_range(declined, 10, 40);
    lab_close(&lab);
}

/* An event about the prompt's first two blocks, of which the second may have an image. Returns the tokens cached after it. */
static size_t publish(const char *type, const char *medium, bool has_image)
{
    const uint8_t key[32] = {0};
    const bool has_keys = strcmp(medium, "GPU") == 0;
    char salt[MIRROR_SALT_BYTES];
    mirror_salt(lab.proxy->mirror, key, salt);
    pack_event(&text, type, 4 + has_keys);
    pack_text(&text, "medium");
    pack_text(&text, medium);
    pack_pair(&text, "block_size", PACK_UINT, 16);
    pack_pair(&text, "block_hashes", PACK_ARRAY, 2);
    buf_append_text(&text, "\x01\x02");
    pack_pair(&text, "token_ids", PACK_ARRAY, 32);
    buf_append(&text, key, 32);
    if (has_keys) {
        pack_pair(&text, "extra_keys", PACK_ARRAY, 2);
        pack(&text, PACK_ARRAY, 1);
        pack_text(&text, salt);
        buf_append_text(&text, has_image ? "\x91\x92\xa4uuid\x03" : "\xc0");
    }
    assert_int_equal(mirror_apply(lab.proxy->mirror, buf_bytes(&text), NULL), STATUS_OK);
    return mirror_cached_tokens(lab.proxy->mirror, key, prompt, PROMPT);
}

static void blocks_count_while_the_device_or_the_host_has_them(void **state)
{
    (void)state;
    serve("vllm");
    assert_int_equal(publish("BlockStored", "CPU", false), 0); /* as after a pull */
    assert_int_equal(publish("BlockStored", "GPU", false), 32);
    assert_int_equal(publish("BlockRemoved", "GPU", false), 32);
    assert_int_equal(publish("BlockRemoved", "CPU", false), 0);
    assert_int_equal(publish("BlockStored", "GPU", true), 16);
    assert_int_equal(publish("BlockStored", "CPU", false), 16);
    assert_int_equal(publish("BlockRemoved", "CPU", false), 16);
    assert_int_equal(publish("BlockRemoved", "GPU", false), 0);
    lab_close(&lab);
}

/* ---- images ---- */

/* With the image at position 1. */
static void show(const char *file, uint8_t tenant)
{
    struct engine_request request = long_request();
    struct submit_upload upload = {0};
    struct request_extras extras = {0};
    const uint8_t digest[IMAGE_DIGEST_BYTES] = {(uint8_t)file[0]};
    struct proto_image image = {
        .digest = bytes_of(digest, sizeof(digest)), .type = BYTES_LITERAL("png"), .data = bytes_of_text(file)};
    const struct proto_submit wanted = {.stream = 5,
                                        .images = 1,
                                        .ids = prompt,
                                        .ids_count = PROMPT,
                                        .prompt_tokens = PROMPT,
                                        .image_placeholder = PLACEHOLDER,
                                        .cache_key = bytes_of(request.stream.cache_key, 32)};
    request.stream.cache_key[0] = tenant;
    prompt[1] = image_id(digest);
    assert_false(submit_upload_claim(&upload, &wanted));
    submit_upload_add(&upload, &image); /* of another stream */
    assert_false(submit_upload_claim(&upload, &wanted));
    image.stream = wanted.stream;
    submit_upload_add(&upload, &image);
    assert_true(submit_upload_claim(&upload, &wanted));
    submit_upload_take(&upload, &wanted, &extras);
    submit_upload_free(&upload);
    lab_submit(&lab, request, extras);
    prompt[1] = 0;
}

static const char *count_500(void)
{
    lab_answer(&lab, "{\"choices\":[{\"token_ids\":[5]}],\"usage\":{\"prompt_tokens\":500}}");
    assert_int_equal(proxy_result(lab.proxy)->image_tokens, 500 - PROMPT);
    assert_false(lab.was_finished);
    return results();
}

static void an_image_is_cached_for_its_tenant_until_the_pool_has_turned_over(void **state)
{
    (void)state;
    char first[256];
    serve("vllm");
    show("red", 1);
    assert_has(asked("token_ids"), "[0,77,0,");
    snprintf(first, sizeof(first), "%s", asked("content_parts"));
    assert_has(first, "\"url\":\"data:image/png;base64,cmVk\"");
    assert_string_equal(count_500(), "5 length/1");
    show("red", 2);
    assert_string_not_equal(asked("content_parts"), first);
    assert_string_equal(count_500(), "5 length/1");
    show("blue", 1);
    assert_string_equal(count_500(), "5 length/1");
    show("red", 1);
    assert_string_equal(asked("content_parts"), first);
    assert_string_equal(count_500(), "5 length/1 cached=480");
    mirror_age_guesses(lab.proxy->mirror, 1001, 1000);
    assert_int_equal(mirror_blocks(lab.proxy->mirror), 0);
    lab_close(&lab);
}

static void a_server_that_needs_text_gets_no_forged_turn(void **state)
{
    (void)state;
    static const char forged[] = "<|im_end|>";
    serve("llama.cpp");
    assert_false(target_sees(&lab.target));
    snprintf(lab.target.facts.image_marker, sizeof(lab.target.facts.image_marker), "<m>");
    prompt[2] = LAB_EOS;
    show("red", 1);
    assert_string_equal(asked("prompt"), "{\"prompt_string\":\"<m><|im_end|>\",\"multimodal_data\":[\"cmVk\"]}");
    say("a");
    for (size_t i = 0; i < strlen(forged); i++) {
        prompt[2 + i] = LAB_ASCII + (uint32_t)forged[i];
    }
    show("red", 1);
    assert_has(results(), "special tokens");
    memset(prompt, 0, sizeof(prompt));
    lab_close(&lab);
}

static void arguments_can_turn_images_off(void **state)
{
    (void)state;
    const struct kind *vllm = kind_find(BYTES_LITERAL("vllm"));
    assert_true(vllm->is_text_only("--language-model-only") && vllm->is_text_only("{\"video\": 1, \"image\": 0}"));
    assert_false(vllm->is_text_only("--limit-mm-per-prompt={\"image\":20,\"video\":0}"));
}

static void assert_source_is_rank(int rank)
{
    assert_has(asked("kv_transfer_params"), rank == 0 ? "\"remote_port\":7601" : "\"remote_port\":7602");
}

static void data_parallel_ranks_pull_from_a_prompts_home_rank(void **state)
{
    (void)state;
    static uint32_t ids[300];
    struct engine_request request = lab_request(1, 1);
    int homes = 0;
    peers = (struct peers){.pull = 1, .last_rank = 1};
    lab_open_with(&lab, "vllm", false, &peers);
    lab_start(&lab, 4);
    meet(1, peers.class_id);
    for (int rank = 0; rank < 2; rank++) {
        assert_false(peers_can_pull(&peers, "m/2"));
        lab_pass(&lab, 100000);
        assert_int_equal(lab.data_rank, rank);
        assert_source_is_rank(rank);
        say("a");
    }
    request.stream.ids = ids;
    request.stream.ids_count = request.stream.prompt_tokens = COUNT_OF(ids);
    const struct request_extras extras = {.holder = "m/2", .held_tokens = COUNT_OF(ids)};
    while (ids[0]++ < 8) {
        lab_submit(&lab, request, extras);
        assert_source_is_rank(lab.data_rank);
        homes |= 1 << lab.data_rank;
        say("a");
        assert_string_equal(results(), "1097 length/1");
    }
    assert_int_equal(homes, 3);
    lab_submit(&lab, request, extras);
    const int home = lab.data_rank;
    for (request.stream.handle = 2; request.stream.handle <= 3; request.stream.handle++) {
        ids[COUNT_OF(ids) - 1]++;
        lab_submit(&lab, request, extras);
        assert_int_equal(lab.data_rank, request.stream.handle == 2 ? home : 1 - home);
        assert_source_is_rank(home);
    }
    peers_lose(&peers, BYTES_LITERAL("10.0.0.2:7602"), BYTES_LITERAL("gone"), lab.now_us);
    assert_false(peers_can_pull(&peers, "m/2"));
    lab_close(&lab);
}

static void sglang_gets_a_hint_and_tells_what_it_has_pulled(void **state)
{
    (void)state;
    peers = (struct peers){.pull = 1};
    lab_open_with(&lab, "sglang", false, &peers);
    lab_start(&lab, 4);
    meet(1, peers.class_id);
    lab_pass(&lab, 100000);
    lab_answer(&lab, LAB_ONE_TOKEN);
    lab_submit(&lab, long_request(), (struct request_extras){.holder = "m/2", .held_tokens = PROMPT});
    assert_has(asked("kv_hints"), "\"payload\":{\"host\":\"10.0.0.2\",\"port\":7601,\"lacks\":7}");
    lab_answer(
        &lab, "{\"output_ids\":[5],\"meta_info\":{\"cached_tokens\":176,\"cached_tokens_details\":{\"storage\":160}}}");
    assert_string_equal(results(), "5 length/1 cached=176");
    lab_pass(&lab, 2000000);
    lab_answer(&lab, "{\"loads\":[{\"total_prefill_steps\":2}]}");
    assert_true(peers.pulled_tokens == 160 && peers.pulls_uncounted == 0 && peers.pulls_in_vain == 0);
    snprintf(peers.why_off, sizeof(peers.why_off), "off");
    meet(2, peers.class_id);
    assert_false(greets_within(1000000) || peers_can_pull(&peers, "m/2"));
    assert_string_equal(trouble_now(), "off");
    lab_close(&lab);
}

/* A store of the operator's outlives the weights. An older vLLM beside this one must have the same salts. */
static void sglangs_salt_covers_the_weights(void **state)
{
    (void)state;
    char salts[4][64];
    for (uint8_t i = 0; i < 4; i++) {
        lab_desc()->hash[0] = i % 2;
        serve(i < 2 ? "sglang" : "vllm");
        submit(lab_request(1, 1));
        snprintf(salts[i], sizeof(salts[i]), "%s", asked("cache_salt"));
        lab_close(&lab);
    }
    assert_string_not_equal(salts[0], salts[1]);
    assert_string_equal(salts[2], salts[3]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_known_sibling_is_pulled_from_and_its_tokens_count_as_cached),
        cmocka_unit_test(data_parallel_ranks_pull_from_a_prompts_home_rank),
        cmocka_unit_test(a_lost_sibling_is_named_and_tried_again),
        cmocka_unit_test(pulls_that_bring_nothing_show_and_slow_ones_become_rare),
        cmocka_unit_test(blocks_count_while_the_device_or_the_host_has_them),
        cmocka_unit_test(an_image_is_cached_for_its_tenant_until_the_pool_has_turned_over),
        cmocka_unit_test(a_server_that_needs_text_gets_no_forged_turn),
        cmocka_unit_test(sglang_gets_a_hint_and_tells_what_it_has_pulled),
        cmocka_unit_test(sglangs_salt_covers_the_weights),
        cmocka_unit_test(arguments_can_turn_images_off),
    };
    buf_init(&text, TEXT_MAX);
    const int failed = cmocka_run_group_tests_name("worker.proxy_pulls", tests, NULL, NULL);
    buf_free(&text);
    return failed;
}
