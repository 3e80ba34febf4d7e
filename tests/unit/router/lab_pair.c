/* lab_pair: see lab_pair.h. */
#include "tests/unit/router/lab_pair.h"

#include <stdlib.h>
#include <string.h>

void lab_offer_view(struct lab *lab, struct proto_view view)
{
    struct buf frame;
    struct error why;
    view.index = ++lab->view_index;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    assert_int_equal(proto_encode(&frame, PROTO_VIEW, &view, &why), STATUS_OK);
    lab_step(lab, &(struct router_event){.kind = ROUTER_VIEW, .frame = buf_bytes(&frame)});
    buf_free(&frame);
}

void pair_view(struct pair *pair)
{
    struct proto_view view = *router_view(pair->lab->router);
    struct proto_view_replica replicas[2] = {view.replicas[0], view.replicas[0]};
    for (size_t i = 0; i < 2; i++) {
        pair->tenants[i].name = view.tenants[i].name;
        pair->tenants[i].secret = view.tenants[i].secret;
    }
    replicas[1].name = BYTES_LITERAL("o/0");
    replicas[1].model = BYTES_LITERAL("o");
    replicas[1].endpoint = bytes_of_text(pair->lab->engines[1].endpoint);
    replicas[1].epoch = pair->lab->engines[1].epoch;
    view.models = pair->models;
    view.models_count = 2;
    view.replicas = replicas;
    view.replicas_count = 2;
    view.tenants = pair->tenants;
    lab_offer_view(pair->lab, view);
}

void pair_open(struct pair *pair)
{
    static const uint8_t salt[32];
    struct lab *lab = lab_new(1);
    *pair = (struct pair){.lab = lab,
                          .models = {{.name = BYTES_LITERAL("m"), .path = BYTES_LITERAL("/m.gguf")},
                                     {.name = BYTES_LITERAL("o"), .path = BYTES_LITERAL("/o.gguf")}}};
    pair_view(pair);
    lab_step(lab, &(struct router_event){.kind = ROUTER_LINK_UP, .target = lab->engines[1].link});
    const struct proto_hello hello = {.replica = BYTES_LITERAL("o/0"),
                                      .model = BYTES_LITERAL("o"),
                                      .epoch = lab->engines[1].epoch,
                                      .incarnation = lab->engines[1].incarnation,
                                      .class_id = 5,
                                      .context_tokens = LAB_CONTEXT,
                                      .pool_tokens = LAB_CONTEXT,
                                      .block_tokens = 16,
                                      .cache_salt = bytes_of(salt, sizeof(salt)),
                                      .features = PROTO_FEATURE_RULES};
    lab_frame(lab, 1, PROTO_HELLO, &hello);
    lab_load(lab, 1, false);
}

size_t pair_answer(struct pair *pair, uint64_t request, const char *text, enum proto_finish reason)
{
    const size_t engine = lab_where(pair->lab, request);
    assert_in_range(engine, 0, 1);
    lab_tokens(pair->lab, engine, request, 0, text);
    lab_finished(pair->lab, engine, request, reason, 0);
    assert_int_equal(lab_of(pair->lab, request)->status, 200);
    return engine;
}

double pair_metric(struct pair *pair, const char *series)
{
    struct buf page;
    buf_init(&page, 1 << 20);
    router_print_metrics(pair->lab->router, pair->lab->now_us, &page);
    const char *line = strstr(buf_text(&page), series);
    const double value = line != NULL ? strtod(line + strlen(series), NULL) : -1;
    buf_free(&page);
    return value;
}
