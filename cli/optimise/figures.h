/* cli/optimise/figures: perplexity, KL divergence and top-1 agreement as `shoal eval` and `shoal quantize` print them. */
#ifndef SHOAL_CLI_OPTIMISE_FIGURES_H
#define SHOAL_CLI_OPTIMISE_FIGURES_H

#include "base/json/writer.h"
#include "optimise/compare.h"

struct figures_row {
    const char *name; /* of the text */
    struct compare_figures figures;
};

/* One row for each text, on standard output. Without a reference there is only the perplexity. */
void figures_print(const struct figures_row *rows, size_t count, bool has_reference);
/* Members of a JSON object: those of all texts together, then "texts". */
void figures_write(const struct compare_figures *all, const struct figures_row *rows, size_t count, bool has_reference,
                   struct json_writer *json);

#endif
