/* proto/foreign/abilities: what a replica's probes have found out about its server.
 *
 * A replica has an ability, or lacks it although its settings call for it, or has no use for it. For example, only a passed chat needs
 * `resumption`. So a change of settings loses nothing by itself: a loss is what an old replica has and a new one lacks. Replicas of
 * shoal's own engine and of 0.8.0 tell of none. Pure. */
#ifndef SHOAL_PROTO_FOREIGN_ABILITIES_H
#define SHOAL_PROTO_FOREIGN_ABILITIES_H

#include "base/buf.h"
#include "proto/proto.h"

#define ABILITY_WORDS "token-ids|resumption|kv-events|load|host-tier" /* in the order of enum proto_ability's bits */

/* Those that the old replicas `had` and a new one `lacks`, unless the model may lack them. */
uint64_t abilities_lost(const struct proto_view_model *model, uint64_t had, uint64_t lacks);
void abilities_write(struct buf *out, uint64_t abilities, const char *separator);
/* Completes a sentence about a new replica, with the way to accept the loss. `why` is that replica's reason. */
void abilities_explain_loss(const struct proto_view_model *model, uint64_t lost, struct bytes why, char *out,
                            size_t out_size);

#endif
