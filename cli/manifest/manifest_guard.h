/* cli/manifest/manifest_guard: what `shoal apply` refuses, or asks about first, because it would take something away or open it.
 * Of settings, their rows say which changes do (enum setting_risk). */
#ifndef SHOAL_CLI_MANIFEST_MANIFEST_GUARD_H
#define SHOAL_CLI_MANIFEST_MANIFEST_GUARD_H

#include "cli/client/manage.h"
#include "operate/cost/cost_sum.h"
#include "operate/manifest/manifest_changes.h"

struct manifest_guard {
    struct cost_sum spent; /* this month, by tenant */
    bool lacks_usage;      /* some of its rows can't be read */
    struct guard_budget *budgets;
    size_t budgets_count;
};

/* Asks the coordinators what is spent, before the state that changes are reckoned from. To be freed also on failure.
 * prune: whether tenants may go. */
MUST_CHECK enum status manifest_guard_open(struct manage *manage, bool prune, struct manifest_guard *out,
                                           struct error *error);
void manifest_guard_free(struct manifest_guard *guard);
/* Appends a line for each setting that moves in its dangerous direction. */
void manifest_guard_risks(const struct manifest_changes *changes, struct buf *what);
/* DENIED: a tenant that spent money this month would go. CANCELLED: the operator did not say yes. */
MUST_CHECK enum status manifest_guard_ask(struct manage *manage, const struct manifest_guard *guard,
                                          const struct manifest_changes *changes, struct error *error);

#endif
