/* bench/chart: a chart on a page (bench/page), as inline SVG with a title and a legend.
 *
 * Axes get round ticks that cover all series and marks; a linear y axis begins at 0. A point with a NAN is a gap. Give a
 * series a few hundred points at most: each is written out. Pure. */
#ifndef SHOAL_BENCH_CHART_H
#define SHOAL_BENCH_CHART_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "bench/units.h"

enum { CHART_SERIES_MAX = 8, CHART_MARKS_MAX = 3 };

enum chart_style {
    CHART_LINE,
    CHART_DASHED,
    CHART_DOTTED_LINE, /* a line with a dot at each point */
    CHART_DOTS,
    CHART_AREA,  /* a line, filled below */
    CHART_STEPS, /* each y holds until the next x */
    CHART_BAND   /* filled from y to y_high */
};

enum chart_colour { CHART_BLUE, CHART_TEAL, CHART_AMBER, CHART_VIOLET, CHART_RED, CHART_GREY };

struct chart_point {
    double x, y, y_high;
};

struct chart_series {
    const char *name; /* NULL: not in the legend */
    enum chart_style style;
    enum chart_colour colour;
    const struct chart_point *points; /* NULL: there is no such series */
    size_t count;
};

/* A labelled line across the chart, such as a target. */
struct chart_mark {
    const char *label; /* NULL: there is no such mark */
    double at;
};

struct chart_axis {
    const char *label; /* of x only; a chart's title names y */
    enum unit unit;
    bool is_log;
    bool omits_zero; /* of y */
    struct chart_mark marks[CHART_MARKS_MAX];
};

struct chart {
    const char *title, *note;
    bool is_wide; /* the page's whole width, not half of it */
    struct chart_axis x, y;
    struct chart_series series[CHART_SERIES_MAX];
};

void chart_write(struct buf *out, const struct chart *chart);

#endif
