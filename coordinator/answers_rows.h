/* coordinator/answers_rows: what the files that make STATUS share. Everything that they add is in the answer's arena, and lives until
 * the answer is encoded. Private to answers*.c. */
#ifndef SHOAL_COORDINATOR_ANSWERS_ROWS_H
#define SHOAL_COORDINATOR_ANSWERS_ROWS_H

#include "base/arena.h"
#include "coordinator/answers.h"

enum { ROUTER_SILENT_AFTER_US = 2000000, ANSWER_ARENA_BYTES = 64 << 20 };

/* answers_rows.c */
void *answers_room(struct arena *arena, size_t count, size_t size);
struct proto_status_row *answers_add_row(struct proto_status *status, const char *role, const char *name,
                                         const char *address, const char *state);
struct proto_name *answers_labels(const struct labels *labels, struct arena *arena, size_t *count);
void answers_add_reason(struct proto_status_row *row, struct bytes reason, struct arena *arena);

/* answers_members.c */
void answers_add_coordinators(struct proto_status *status, const struct fsm *fsm, const struct answer_leader *leader,
                              uint64_t now_us);
void answers_add_routers(struct proto_status *status, const struct control *control, uint64_t now_us,
                         struct arena *arena);
void answers_add_names_of_routers(const struct roster *roster, struct arena *arena, struct proto_status *status);
void answers_add_outdated(const struct roster *roster, struct arena *arena, struct proto_status *status);

/* answers_nodes.c */
void answers_add_nodes(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                       uint64_t now_us, struct arena *arena);

/* answers_replicas.c */
void answers_add_replicas(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                          struct arena *arena);

#endif
