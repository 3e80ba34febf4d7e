/* router/console/console_reasons: takes out of the reasons for failures what only operators may see.
 *
 * A reason loses the words of another server that it quotes, absolute paths, URLs, and its model's engine arguments and
 * environment values of 8 bytes or more. The names of flags and variables stay. Pure. */
#ifndef SHOAL_ROUTER_CONSOLE_CONSOLE_REASONS_H
#define SHOAL_ROUTER_CONSOLE_CONSOLE_REASONS_H

#include "router/fleet/view.h"

/* `model` may be NULL. The result is in the arena, or empty if that is full. */
struct bytes console_reason(const struct proto_view_model *model, struct bytes reason, struct arena *arena);
/* In place, for any answer that the console gets. */
void console_reasons_redact(const struct view *view, struct proto_message *message, struct arena *arena);

#endif
