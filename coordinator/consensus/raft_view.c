/* raft_view: see raft_view.h. */
#include "coordinator/consensus/raft_view.h"

raft_term raft_view_term(const struct raft *raft, raft_index index)
{
    const struct raft_log *log = &raft->log;
    size_t count = log->front <= log->back ? log->back - log->front : log->size - log->front + log->back;
    if (index > log->offset && index <= log->offset + count)
        return log->entries[(log->front + (index - 1 - log->offset)) % log->size].term;
    return index == log->snapshot.last_index ? log->snapshot.last_term : 0;
}

raft_index raft_view_conflict(const struct raft *raft, const struct raft_append_entries *append)
{
    if (append->term < raft->current_term ||
        (append->prev_log_index > 0 && raft_view_term(raft, append->prev_log_index) != append->prev_log_term))
        return 0;
    for (unsigned i = 0; i < append->n_entries; i++) {
        raft_index index = append->prev_log_index + 1 + i;
        raft_term term = raft_view_term(raft, index);
        if (term != 0 && term != append->entries[i].term)
            return index;
    }
    return 0;
}

unsigned raft_view_voters(const struct raft *raft)
{
    unsigned count = 0;
    for (unsigned i = 0; i < raft->configuration.n; i++)
        count += raft->configuration.servers[i].role == RAFT_VOTER;
    return count;
}

const struct raft_progress *raft_view_progress(const struct raft *raft, raft_id id)
{
    for (unsigned i = 0; i < raft->configuration.n; i++) {
        if (raft->configuration.servers[i].id == id)
            return &raft->leader_state.progress[i];
    }
    return NULL;
}

bool raft_view_keeps_up(const struct raft *raft, raft_id id)
{
    enum { PIPELINE = 1 }; /* of raft_progress.state */
    const struct raft_progress *progress = raft_view_progress(raft, id);
    return progress != NULL && progress->state == PIPELINE;
}
