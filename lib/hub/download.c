/* download: see download.h. */
#include "hub/download.h"

#include "base/check.h"

enum { IDLE_MAX = 5, WAIT_FIRST_MS = 250, WAIT_ASKED_S_MAX = 330 }; /* the hub's rate limits have windows of 300 s */

void hub_download_init(struct hub_download *download, uint64_t size, uint64_t have)
{
    *download = (struct hub_download){.size = size, .have = have > size || size == HUB_SIZE_UNKNOWN ? 0 : have};
    download->best = download->have;
}

uint64_t hub_download_until(const struct hub_download *download)
{
    if (download->size == HUB_SIZE_UNKNOWN || (!download->bounded && download->size <= HUB_RANGE_BYTES_MAX))
        return 0;
    return download->have + MIN_OF(download->size - download->have, HUB_RANGE_BYTES_MAX);
}

enum hub_download_body hub_download_answer(struct hub_download *download, const struct hub_head *head)
{
    const bool is_part = head->code == 206, is_rest = is_part && head->from == download->have;
    const bool anew = download->have > 0 && !is_rest;
    if (download->size == HUB_SIZE_UNKNOWN)
        download->size = is_part ? head->total : head->length;
    if (anew)
        download->have = 0;
    download->useless = is_part && !is_rest;
    return download->useless ? HUB_BODY_USELESS : anew ? HUB_BODY_ANEW : HUB_BODY_APPEND;
}

bool hub_download_take(struct hub_download *download, uint64_t bytes)
{
    if (bytes > download->size - download->have)
        return false;
    download->have += bytes;
    return true;
}

bool hub_download_patience(enum status status, const struct hub_head *head, unsigned idle, uint64_t *wait_ms)
{
    const bool later =
        status == STATUS_CLOSED || status == STATUS_UNREACHABLE ||
        (status == STATUS_OK && (head->code == 429 || head->code == 408 || (head->code >= 500 && head->code != 501)));
    const uint64_t asked_s = head->code == 429 || head->code == 503 ? head->wait_s : 0;
    *wait_ms = MAX_OF((uint64_t)WAIT_FIRST_MS << idle, asked_s * 1000);
    return later && idle < IDLE_MAX && asked_s <= WAIT_ASKED_S_MAX;
}

enum hub_download_next hub_download_over(struct hub_download *download, enum status status, const struct hub_head *head,
                                         uint64_t *wait_ms)
{
    const bool answered = status == STATUS_OK && head->code / 100 == 2, useless = download->useless;
    *wait_ms = 0;
    download->useless = false;
    if (!useless && (download->have == download->size || (answered && download->size == HUB_SIZE_UNKNOWN)))
        return HUB_DOWNLOAD_DONE;
    if (status == STATUS_OK && head->code == 400 && !download->bounded) {
        download->bounded = true;
        return HUB_DOWNLOAD_AGAIN;
    }
    if (download->have > download->best) {
        download->best = download->have;
        download->idle = 0;
    } else {
        download->idle++;
    }
    if (status == STATUS_OK && head->code == 416) /* it has no such bytes: it became another file */
        download->have = 0;
    else if (!answered && !useless && (download->idle > 0 || status == STATUS_OK))
        return hub_download_patience(status, head, download->idle, wait_ms) ? HUB_DOWNLOAD_AGAIN : HUB_DOWNLOAD_FAILED;
    else if (status == STATUS_CANCELLED && !useless)
        return HUB_DOWNLOAD_FAILED;
    *wait_ms = download->idle > 0 ? (uint64_t)WAIT_FIRST_MS << download->idle : 0;
    return download->idle < IDLE_MAX ? HUB_DOWNLOAD_AGAIN : HUB_DOWNLOAD_FAILED;
}

bool hub_pace_trickles(struct hub_pace *pace, uint64_t bytes, uint64_t now_us)
{
    enum { SECOND_US = 1000000, PERIOD_S = 10, SLOWER = 50, LEAST_PER_S = 1024 };
    if (pace->since_us == 0) {
        pace->since_us = now_us;
        pace->bytes = 0;
    }
    pace->bytes += bytes;
    const uint64_t seconds = (now_us - pace->since_us) / SECOND_US;
    if (seconds == 0 || seconds < (uint64_t)PERIOD_S << pace->trickles)
        return false;
    const uint64_t per_s = pace->bytes / seconds;
    const bool trickles = per_s < MAX_OF(pace->best_per_s / SLOWER, (uint64_t)LEAST_PER_S);
    *pace = (struct hub_pace){.since_us = now_us,
                              .best_per_s = trickles ? 0 : MAX_OF(pace->best_per_s, per_s),
                              .trickles = pace->trickles + trickles};
    return trickles;
}
