/* transfers: see transfers.h. */
#include "coordinator/consensus/transfers.h"

#include "base/check.h"
#include "coordinator/consensus/raft_view.h"

static struct transfer *entry_of(struct transfers *transfers, raft_id to)
{
    for (size_t i = 0; i < COUNT_OF(transfers->list); i++) {
        if (transfers->list[i].to == to)
            return &transfers->list[i];
    }
    return NULL;
}

/* The server's own entry, or one that is free or of a server that is not a member any more. */
static struct transfer *entry_for(struct transfers *transfers, const struct raft *raft, raft_id to)
{
    struct transfer *found = entry_of(transfers, to);
    for (size_t i = 0; found == NULL && i < COUNT_OF(transfers->list); i++) {
        if (transfers->list[i].to == 0 || raft_view_progress(raft, transfers->list[i].to) == NULL)
            found = &transfers->list[i];
    }
    CHECK(found != NULL);
    return found;
}

void transfers_begin(struct transfers *transfers, const struct raft *raft, const struct raft_message *install,
                     const void *sending)
{
    struct transfer *transfer = entry_for(transfers, raft, install->server_id);
    *transfer = (struct transfer){.to = install->server_id,
                                  .term = install->install_snapshot.term,
                                  .last_index = install->install_snapshot.last_index,
                                  .last_term = install->install_snapshot.last_term,
                                  .sending = sending};
}

bool transfers_sent(struct transfers *transfers, raft_id to, const void *sending, bool well)
{
    struct transfer *transfer = entry_of(transfers, to);
    if (transfer == NULL || transfer->sending != sending)
        return false;
    transfer->sending = NULL;
    if (!well)
        transfer->to = 0;
    return true;
}

struct transfer *transfers_find(struct transfers *transfers, const struct raft *raft, raft_id to)
{
    struct transfer *transfer = raft->state == RAFT_LEADER && to != 0 ? entry_of(transfers, to) : NULL;
    if (transfer == NULL || transfer->term != raft->current_term)
        return NULL;
    const struct raft_progress *progress = raft_view_progress(raft, to);
    return progress != NULL && progress->snapshot_index != 0 ? transfer : NULL;
}

void transfers_reconnected(struct transfers *transfers, raft_id to)
{
    struct transfer *transfer = entry_of(transfers, to);
    if (transfer != NULL)
        transfer->asked = false;
}

void transfer_plain_heartbeat(struct raft_append_entries *heartbeat)
{
    heartbeat->prev_log_index = 0;
    heartbeat->prev_log_term = 0;
}

bool transfer_question(struct transfer *transfer, raft_time now, unsigned patience,
                       struct raft_append_entries *heartbeat)
{
    if (transfer->sending != NULL || (transfer->asked && now - transfer->asked_at < patience))
        return false;
    transfer->asked = true;
    transfer->asked_at = now;
    heartbeat->prev_log_index = transfer->last_index;
    heartbeat->prev_log_term = transfer->last_term;
    return true;
}

/* libraft leaves its snapshot mode with an answer that raises the match index, and with a refusal. A follower that was
 * known to match further than the snapshot reaches only repeats itself: its second answer, when libraft has noted from
 * where to go on, becomes a refusal. */
static bool never_ends(const struct raft_progress *progress, const struct raft_append_entries_result *result)
{
    return result->last_log_index >= progress->snapshot_index && result->last_log_index <= progress->match_index &&
           progress->next_index > progress->snapshot_index;
}

void transfer_judge(struct transfer *transfer, const struct raft *raft, struct raft_append_entries_result *result)
{
    const struct raft_progress *progress = raft_view_progress(raft, transfer->to);
    if (result->term != raft->current_term)
        return;
    bool lost = result->rejected != 0 && transfer->asked && result->rejected == transfer->last_index;
    if (lost || (result->rejected == 0 && never_ends(progress, result))) {
        /* libraft's name for it: a snapshot that was taken meanwhile may have been sent in its place */
        result->rejected = progress->snapshot_index;
        transfer->to = 0;
    } else if (result->rejected != 0) { /* an answer from before the snapshot */
        result->rejected = 0;
        result->last_log_index = 0;
    }
}
