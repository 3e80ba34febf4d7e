/* figures: see oracles.h. docs/internals/simulator.md lists them. */
#include <inttypes.h>
#include <string.h>

#include "base/check.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

static ARRAY(const struct client_request *) ended;

void figures_note(const struct client_request *request)
{
    *ARRAY_PUSH(&ended) = request;
}

static bool counts_towards(const struct client_request *request, struct bytes figure)
{
    if (bytes_is(figure, "good")) {
        return request->call.status == 200 && request->is_sound;
    }
    if (bytes_is(figure, "cached")) {
        return request->receipt.least[MEASURE_CACHED] > request->receipt.least[MEASURE_INPUT] / 2;
    }
    return request->attempts > 0 && (bytes_is(figure, request->node) || bytes_is(figure, request->model));
}

void figures_check(const char *tenant, uint64_t seconds, const char *figure, uint64_t least, uint64_t most)
{
    uint64_t all = 0, count = 0, longest_us = 0, sum_us = 0;
    CLUSTER_EACH (client_request, request, ended) {
        if (request->tenant == clients_tenant(tenant) && request->receipt.end_us + seconds * OS_SECOND > os.now_us) {
            all++;
            sum_us += request->receipt.end_us - request->receipt.begin_us;
            count += counts_towards(request, bytes_of_text(figure));
            longest_us = MAX_OF(longest_us, request->receipt.end_us - request->receipt.begin_us);
        }
    }
    CLUSTER_EACH (client_request, request, clients.open) {
        longest_us =
            MAX_OF(longest_us, request->tenant == clients_tenant(tenant) ? os.now_us - request->receipt.begin_us : 0);
    }
    const uint64_t sum = strcmp(figure, "mean") == 0 ? sum_us / 1000 : 100 * count;
    const uint64_t value = strcmp(figure, "ms") == 0 ? longest_us / 1000 : sum / MAX_OF(all, UINT64_C(1));
    os_log("measured %s of %s: %" PRIu64, figure, tenant, value);
    PROMISE("measured", all > 0 && value >= least && value <= most,
            "'%s' is %" PRIu64 " over %" PRIu64 " requests of %s, and should be %" PRIu64 " to %" PRIu64, figure, value,
            all, tenant, least, most);
}
