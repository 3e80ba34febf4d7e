/* relabel: joins other programs' pages in the Prometheus text format (0.0.4) into one, with labels that tell them apart.
 *
 * One bad line makes Prometheus discard a whole page, so only well-formed samples are taken. Series named shoal_* and process_* are
 * left out, since our own page has those. A family stands together, with the HELP and TYPE of the first page that has it. Pure. */
#ifndef SHOAL_BASE_METRICS_RELABEL_H
#define SHOAL_BASE_METRICS_RELABEL_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/metrics/metrics.h"

enum { RELABEL_FAMILIES_MAX = 4096, RELABEL_LABELS_MAX = 128 /* of a sample */ };

struct relabel;

struct relabel *relabel_new(size_t bytes_max); /* of what it prints */
void relabel_free(struct relabel *relabel);
/* Gives each sample of the page these labels, at least one, in place of its own of the same names.
 * False: the page does not fit, and nothing of it was taken. */
bool relabel_add(struct relabel *relabel, struct bytes page, const struct metrics_label *labels, size_t labels_count);
void relabel_print(const struct relabel *relabel, struct buf *out);

#endif
