/* bench/page: a report as one HTML file that needs nothing else: no script, font or image. It follows the reader's light
 * or dark theme, and prints. bench/chart draws the charts.
 *
 * Call page_begin, then the others in the order of the page, then page_end. Every text is plain and is escaped here; NULL
 * leaves an optional one out. Pure. */
#ifndef SHOAL_BENCH_PAGE_H
#define SHOAL_BENCH_PAGE_H

#include <stddef.h>

#include "base/buf.h"
#include "base/status.h"

enum page_tone { PAGE_PLAIN, PAGE_GOOD, PAGE_WARNING, PAGE_BAD };

/* `command` is "shoal bench"; `title` says the result in one line. */
void page_begin(struct buf *out, const char *command, const char *title, const char *subtitle);
void page_end(struct buf *out);

/* Headline figures. Consecutive ones stand in a row, as consecutive charts stand two abreast. */
void page_figure(struct buf *out, enum page_tone tone, const char *label, const char *value, const char *note_format,
                 ...) PRINTF_LIKE(5, 6);
void page_notice(struct buf *out, enum page_tone tone, const char *text);
void page_section(struct buf *out, const char *heading, const char *text);
void page_command(struct buf *out, const char *command_line);

/* `cells` has tabs between them. The first column is aligned left and the others right. The tone colours a row's last cell. */
void page_table_begin(struct buf *out, const char *cells);
void page_row(struct buf *out, enum page_tone tone, const char *cells_format, ...) PRINTF_LIKE(3, 4);
void page_table_end(struct buf *out);

void page_escape(struct buf *out, const char *text);

#endif
