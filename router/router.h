/* router: the whole of a router as one pure core: events in, actions out.
 *
 * HTTP requests and clients' fates come in with numbers that the shell gives; frames of engines come with the link's
 * number that the core gave in DIAL; views come as frames. What is to be done goes out as struct router_actions. No
 * clock, socket, file, thread or randomness: times and random numbers are in the events.
 *
 * The request's way: api (endpoint, key → tenant; when its head is in, and again with its body) → PARSE →
 * the gates of admission, ENCODE among them → queue → SUBMIT → TOKENS → stream_take → server-sent events. What
 * happens to a stream in between is in stream.h's diagram. */
#ifndef SHOAL_ROUTER_ROUTER_H
#define SHOAL_ROUTER_ROUTER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "router/core/router_events.h"
#include "router/endpoints/api.h"
#include "router/fleet/actions.h"
#include "router/fleet/view.h"

struct router;

struct router *router_new(const struct router_config *config);
void router_free(struct router *router); /* no PARSE, ENCODE or NEXT_TURN may be out */
void router_step(struct router *router, const struct router_event *event, struct router_actions *actions);

/* The page of /metrics, in Prometheus' text format. */
void router_print_metrics(struct router *router, uint64_t now_us, struct buf *out);

bool router_wants_turn(const struct router *router); /* after a step: the shell owes it a ROUTER_TURN */
/* For the question to the coordinators, and for status. */
/* Sets the fields about its pages of keys, which point into `page_indexes`, and about a restore. */
void router_tell_view(const struct router *router, uint8_t page_indexes[KEY_PAGES_INDEXES_BYTES],
                      struct proto_view_ask *ask);
uint64_t router_view_incarnation(const struct router *router);
uint64_t router_view_index(const struct router *router); /* 0: no view yet */
size_t router_open_requests(const struct router *router);
/* What it can't do yet that a running router can, for people; NULL: nothing. */
const char *router_lacks(const struct router *router);
/* Which models it can't serve and why, for `shoal status`; "": none. */
void router_warn(const struct router *router, char *out, size_t out_size);
/* Whether to ask the leader for the other routers; its view_same is then SAID. */
bool router_wants_routers(const struct router *router);
/* The coordinators have all that was counted, and what budgets had lent. */
bool router_usage_is_told(const struct router *router);
/* The coordinators as the view names them. */
/* What the leader has to know while a change rolls, for a router_report. Returns how many. */
size_t router_report_versions(const struct router *router, struct proto_version_report *out, size_t count_max);
/* What the leader scales models by. `room`: [the view's models], for the report's list. */
void router_report_traffic(const struct router *router, struct proto_model_traffic *room,
                           struct proto_router_report *out);
size_t router_report_suspects(const struct router *router, struct proto_suspect *out); /* [QUARANTINE_MAX] */
size_t router_report_rollouts(const struct router *router, struct proto_rollout_report *out, size_t count_max);
void router_report_counts(struct router *router, struct proto_router_report *out);
/* The caller frees out->unreached and out->findings. */
void router_report_unreached(const struct router *router,
                             struct proto_router_report *out); /* the caller frees out->counts */
/* These append a SHAPES and a REQUESTS frame. */
MUST_CHECK enum status router_tell_shapes(struct router *router, const struct proto_shapes_ask *ask, uint64_t wall_us,
                                          struct buf *out, struct error *error);
MUST_CHECK enum status router_tell_requests(struct router *router, const struct proto_requests_ask *ask,
                                            struct buf *out, struct error *error);
/* The shell has refused a request by itself. */
void router_note_unread(struct router *router, const struct api_http *http, const struct openai_error *error);
const struct proto_view *router_view(const struct router *router);
const struct view *router_kept_view(const struct router *router); /* with its pages of keys */

#endif
