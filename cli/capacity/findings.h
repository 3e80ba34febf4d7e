/* cli/capacity/findings: all that `shoal capacity` found, and the three ways to show it. The table and the page have the
 * same sentences. Pure but for the table, which is printed. */
#ifndef SHOAL_CLI_CAPACITY_FINDINGS_H
#define SHOAL_CLI_CAPACITY_FINDINGS_H

#include <stdio.h>

#include "base/buf.h"
#include "sim/capacity.h"

#define FINDINGS_MONTH_H 730.0

enum { FINDINGS_LINES_MAX = 12, FINDINGS_TEXT_BYTES = 400 };

/* The same requests, simulated and sent. */
struct findings_check {
    size_t requests, failed; /* 0 requests: there was no check */
    uint32_t replicas;
    double seconds, part; /* the share of the workload's requests that was sent */
    struct capacity_run predicted, measured;
};

struct findings {
    const char *command_line, *workload;
    struct capacity_load load;
    struct calibration replica;
    struct capacity_question question;
    struct capacity capacity;
    struct findings_check check;
    bool is_interrupted;
};

struct findings_lines {
    struct {
        const char *label;
        char text[FINDINGS_TEXT_BYTES];
    } list[FINDINGS_LINES_MAX];
    size_t count;
};

/* NAN: not known. */
struct findings_figures {
    uint32_t replicas;     /* with spares */
    double rate, rate_max; /* mean requests a second, and the highest that the replicas without spares carry */
    double month, million_tokens, million_answer_tokens; /* money */
    double scaled_replicas, scaled_month, saving;        /* the last is a share */
};

struct findings_figures findings_figures(const struct findings *findings);
void findings_headline(const struct findings *findings, char out[FINDINGS_TEXT_BYTES]);
void findings_facts(const struct findings *findings, struct findings_lines *out);
void findings_warnings(const struct findings *findings, struct findings_lines *out);
const char *findings_limit_name(enum capacity_limit limit); /* "KV memory" */

/* Tables as rows of cells with tabs between them; the first is the header. */
void findings_sizes(const struct findings *findings, struct findings_lines *out);
void findings_checked(const struct findings *findings, struct findings_lines *out, char caption[FINDINGS_TEXT_BYTES]);

void findings_print(const struct findings *findings, FILE *to);
void findings_write_json(const struct findings *findings, struct buf *out);
void findings_write_page(const struct findings *findings, struct buf *out);

#endif
