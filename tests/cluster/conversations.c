/* conversations: stored responses. See clients.h. */
#include <stdio.h>

#include "base/mem.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

static void check_isolated(const struct tenant *owner, const char *router)
{
    char target[128];
    snprintf(target, sizeof(target), "/v1/responses/%s", owner->response);
    CLUSTER_EACH (tenant, reader, clients.tenants) {
        const unsigned status = clients_call(reader, router, target, "", NULL)->status;
        PROMISE("isolated", (status == 200) == (reader == owner), "%s gets %u for a response of %s", reader->name,
                status, owner->name);
    }
}

void conversations_go_on(const char *tenant, const char *model, const char *router)
{
    struct tenant *owner = clients_tenant(tenant);
    const char *quote = owner->response != NULL ? "\"" : "";
    char body[512];
    snprintf(
        body, sizeof(body),
        "{\"model\":\"%s\",\"input\":\"[user %s] Go on.\",\"max_output_tokens\":16,\"previous_response_id\":%s%s%s}",
        model, tenant, quote, owner->response != NULL ? owner->response : "null", quote);
    struct receipt receipt = clients_receipt(router, 0, 0);
    const struct simulated_call *call = clients_call(owner, router, "/v1/responses", "application/json", body);
    struct json *answer = NULL;
    PROMISE("whole", call->status == 200 && json_parse(buf_bytes(&call->answer), &answer, NULL) == STATUS_OK,
            "a turn of %s gets %u", tenant, call->status);
    const struct json *usage = json_get(answer, "usage");
    const struct json *counts[] = {[MEASURE_INPUT] = json_get(usage, "input_tokens"),
                                   [MEASURE_CACHED] =
                                       json_get(json_get(usage, "input_tokens_details"), "cached_tokens"),
                                   [MEASURE_OUTPUT] = json_get(usage, "output_tokens")};
    for (size_t i = 0; i <= MEASURE_OUTPUT; i++) {
        receipt.least[i] = receipt.most[i] = (uint64_t)json_integer(counts[i], 0);
    }
    receipt.model = model;
    receipt.end_us = os.now_us;
    receipt.has_usage = true;
    charges_add(owner, receipt);
    PROMISE("whole", receipt.least[MEASURE_INPUT] > owner->response_tokens, "%s has lost earlier turns", tenant);
    if (json_bool(json_get(answer, "store"), false)) {
        owner->response = mem_strdup(json_text(json_get(answer, "id")));
        owner->response_tokens = receipt.least[MEASURE_INPUT] + receipt.least[MEASURE_OUTPUT];
    }
    PROMISE("whole", owner->response != NULL, "the first turn of %s was not stored", tenant);
    check_isolated(owner, router);
    json_free(answer);
}
