/* cli/tenants/cost_focus: what was used as rows of the FinOps Open Cost and Usage Specification, FOCUS 1.2
 * (https://focus.finops.org/focus-specification/v1-2/), in CSV: one for each day, tenant, key and model.
 *
 * A tenant is a billing account, its keys are sub accounts, a model is a resource. All mandatory columns are there, and the
 * conditional ones whose condition holds. shoal publishes no price list and writes no invoices, so that those about SKUs,
 * unit prices and invoices are not. */
#ifndef SHOAL_CLI_TENANTS_COST_FOCUS_H
#define SHOAL_CLI_TENANTS_COST_FOCUS_H

#include "cli/common/csv.h"
#include "cli/tenants/cost_sum.h"

void cost_focus_head(struct csv *csv);
/* label: of the row's key, empty where it has none. currency: three letters of ISO 4217. */
void cost_focus_row(struct csv *csv, const struct cost_row *row, struct bytes label, const char *currency);

#endif
