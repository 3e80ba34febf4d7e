/* cli/models/giving: while a command runs, the models' files that are on this machine are there for nodes that find them nowhere else.
 *
 * They go by way of the coordinators (hub/swarm/relay), since that is how this machine and the nodes reach each other for
 * certain. One node takes them, and the others take them from it. It happens while the command waits for something else. */
#ifndef SHOAL_CLI_MODELS_GIVING_H
#define SHOAL_CLI_MODELS_GIVING_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"
#include "cli/client/manage.h"
#include "cli/client/readiness.h"
#include "proto/proto.h"

struct giving;

/* What nodes lack of these models, and is here, they get until giving_close. Returns when a leader has heard of it. NULL: there is
 * nothing to give. */
struct giving *giving_open(struct manage *manage, const struct proto_view_model *const *models, size_t count);
void giving_close(struct giving *giving); /* NULL is fine */
/* Whether no node has that model's files, as far as the leader knows. */
bool giving_is_alone(const struct giving *giving, struct bytes model);
bool giving_is_needed(const struct giving *giving, struct bytes model); /* … and they have no source */

/* How far files are, for people: a line for each tenth. Begins with zeros. */
struct giving_progress {
    uint64_t seen;
    unsigned tenths;
};
/* While files come to the nodes, the command's time limit waits. */
void giving_follow(struct manage *manage, const struct readiness *state, struct giving_progress *progress);

/* Waits until each model's files are on a node, or at their source. Where nobody takes them, it says so after a while: what was asked for stands. */
MUST_CHECK enum status giving_hand_over(struct manage *manage, struct giving *giving, struct error *error);

#endif
