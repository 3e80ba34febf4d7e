/* bench/chart.c: see chart.h. Colours and strokes are classes of bench/page's style sheet. */
#include "bench/chart.h"

#include <math.h>

#include "base/check.h"
#include "bench/page.h"

enum {
    WIDTH = 510,
    WIDE_WIDTH = 1074,
    HEIGHT = 250,
    LEFT = 64,
    RIGHT = 22,
    TOP = 14,
    BOTTOM = 42,
    TICKS_MAX = 32,
    X_TICK_PIXELS = 75,
    Y_TICKS = 5
};

/* Maps values to pixels. */
struct scale {
    const struct chart_axis *axis;
    double low, high;
    double from, to; /* the pixels of these */
    double ticks[TICKS_MAX];
    size_t ticks_count;
};

struct plot {
    struct buf *out;
    struct scale x, y;
};

/* ---- scales */

static bool fits(const struct scale *scale, double value)
{
    return isfinite(value) && (!scale->axis->is_log || value > 0);
}

static void cover(struct scale *scale, double value)
{
    if (fits(scale, value)) {
        scale->low = fmin(scale->low, value);
        scale->high = fmax(scale->high, value);
    }
}

static double pixel(const struct scale *scale, double value)
{
    const double share = scale->axis->is_log ? log(value / scale->low) / log(scale->high / scale->low)
                                             : (value - scale->low) / (scale->high - scale->low);
    return scale->from + share * (scale->to - scale->from);
}

/* The smallest round step that is at least `least`. */
static double round_step(double least, enum unit unit)
{
    static const double clock_steps[] = {5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200};
    for (size_t i = 0; i < COUNT_OF(clock_steps) && unit == UNIT_CLOCK && least > 2; i++) {
        if (clock_steps[i] >= least) {
            return clock_steps[i];
        }
    }
    const double base = unit == UNIT_CLOCK && least > 2 ? 86400 : 1;
    const double power = base * pow(10, floor(log10(least / base)));
    const double digit = least / power * (1 - 1e-9);
    return power * (digit <= 1 ? 1 : digit <= 2 ? 2 : digit <= 5 ? 5 : 10);
}

static void set_linear_ticks(struct scale *scale, double count, bool ends_on_ticks)
{
    const double step = round_step((scale->high - scale->low) / count, scale->axis->unit);
    if (ends_on_ticks) {
        scale->low = floor(scale->low / step + 1e-9) * step;
        scale->high = ceil(scale->high / step - 1e-9) * step;
    }
    const double first = ceil(scale->low / step - 1e-9);
    for (size_t i = 0; i < TICKS_MAX && (first + (double)i) * step <= scale->high + step * 1e-9; i++) {
        scale->ticks[scale->ticks_count++] = (first + (double)i) * step;
    }
}

/* The nth of 1, 2, 5, 10, 20 … */
static double log_tick(int n)
{
    const int decade = (int)floor(n / 3.0);
    return pow(10, decade) * (n == 3 * decade ? 1 : n == 3 * decade + 1 ? 2 : 5);
}

static void set_log_ticks(struct scale *scale, double count)
{
    int first = 3 * (int)floor(log10(scale->low));
    while (log_tick(first + 1) <= scale->low) {
        first++;
    }
    int last = first + 1;
    while (log_tick(last) < scale->high) {
        last++;
    }
    scale->low = log_tick(first);
    scale->high = log_tick(last);
    for (int n = first; n <= last && scale->ticks_count < TICKS_MAX; n++) {
        if (last - first <= count + 2 || n % 3 == 0) {
            scale->ticks[scale->ticks_count++] = log_tick(n);
        }
    }
}

static void set_ticks(struct scale *scale, double count, bool ends_on_ticks)
{
    for (size_t i = 0; i < CHART_MARKS_MAX; i++) {
        cover(scale, scale->axis->marks[i].label != NULL ? scale->axis->marks[i].at : NAN);
    }
    if (scale->low > scale->high) { /* there is nothing to show */
        scale->low = scale->high = scale->axis->is_log;
    }
    if (scale->axis->is_log) {
        set_log_ticks(scale, count);
        return;
    }
    if (scale->high - scale->low <= fabs(scale->high) * 1e-9) {
        scale->high = scale->low + fmax(fabs(scale->low), 1);
    }
    set_linear_ticks(scale, count, ends_on_ticks);
}

static void set_scales(struct plot *plot, const struct chart *chart, int width)
{
    plot->x = (struct scale){.axis = &chart->x, .low = INFINITY, .high = -INFINITY, .from = LEFT, .to = width - RIGHT};
    plot->y = (struct scale){.axis = &chart->y, .low = INFINITY, .high = -INFINITY, .from = HEIGHT - BOTTOM, .to = TOP};
    cover(&plot->y, chart->y.omits_zero ? NAN : 0);
    for (const struct chart_series *series = chart->series; series < chart->series + CHART_SERIES_MAX; series++) {
        for (size_t i = 0; series->points != NULL && i < series->count; i++) {
            cover(&plot->x, series->points[i].x);
            cover(&plot->y, series->points[i].y);
            cover(&plot->y, series->style == CHART_BAND ? series->points[i].y_high : NAN);
        }
    }
    if (chart->x.unit == UNIT_CLOCK && plot->x.low < plot->x.high / 8) {
        cover(&plot->x, 0);
    }
    set_ticks(&plot->x, (plot->x.to - plot->x.from) / X_TICK_PIXELS, chart->x.unit != UNIT_CLOCK);
    set_ticks(&plot->y, Y_TICKS, true);
}

/* ---- axes */

static void write_text(struct buf *out, const char *attributes, double x, double y, const char *text)
{
    buf_printf(out, "<text %s x=\"%.1f\" y=\"%.1f\">", attributes, x, y);
    page_escape(out, text);
    buf_append_text(out, "</text>");
}

static const char *tick_text(const struct units_text *text, double value, enum unit unit)
{
    return value == 0 && unit != UNIT_PERCENT ? "0" : text->text;
}

static void write_axes(const struct plot *plot)
{
    const struct scale *x = &plot->x;
    const struct scale *y = &plot->y;
    for (size_t i = 0; i < y->ticks_count; i++) {
        const double at = pixel(y, y->ticks[i]);
        const struct units_text text = units_write(y->ticks[i], y->axis->unit);
        buf_printf(plot->out, "<path class=\"grid\" d=\"M%.0f %.1fH%.0f\"/>", x->from, at, x->to);
        write_text(plot->out, "text-anchor=\"end\"", x->from - 8, at + 4, tick_text(&text, y->ticks[i], y->axis->unit));
    }
    for (size_t i = 0; i < x->ticks_count; i++) {
        const double at = pixel(x, x->ticks[i]);
        const struct units_text text = units_write(x->ticks[i], x->axis->unit);
        buf_printf(plot->out, "<path class=\"grid\" d=\"M%.1f %.0fv5\"/>", at, y->from);
        write_text(plot->out, "text-anchor=\"middle\"", at, y->from + 19, tick_text(&text, x->ticks[i], x->axis->unit));
    }
    if (x->axis->label != NULL) {
        write_text(plot->out, "text-anchor=\"middle\"", (x->from + x->to) / 2, HEIGHT - 4, x->axis->label);
    }
}

static void write_marks(const struct plot *plot)
{
    const struct scale *x = &plot->x;
    const struct scale *y = &plot->y;
    for (size_t i = 0; i < CHART_MARKS_MAX; i++) {
        const struct chart_mark *mark = &y->axis->marks[i];
        if (mark->label != NULL && fits(y, mark->at)) {
            const double at = pixel(y, mark->at);
            buf_printf(plot->out, "<path class=\"mark\" d=\"M%.0f %.1fH%.0f\"/>", x->from, at, x->to);
            write_text(plot->out, "class=\"label\"", x->from + 4, at < y->to + 8 ? at + 16 : at - 6, mark->label);
        }
        mark = &x->axis->marks[i];
        if (mark->label != NULL && fits(x, mark->at)) {
            const double at = pixel(x, mark->at);
            const bool is_left = at > (x->from + x->to) / 2;
            buf_printf(plot->out, "<path class=\"mark\" d=\"M%.1f %.0fV%.0f\"/>", at, y->from, y->to);
            write_text(plot->out, is_left ? "class=\"label\" text-anchor=\"end\"" : "class=\"label\"",
                       at + (is_left ? -6 : 6), y->from - 8 - 15 * (double)i, mark->label);
        }
    }
}

/* ---- series */

static bool is_drawn(const struct plot *plot, const struct chart_series *series, const struct chart_point *point)
{
    return fits(&plot->x, point->x) && fits(&plot->y, point->y) &&
           (series->style != CHART_BAND || fits(&plot->y, point->y_high));
}

static void trace_points(const struct plot *plot, const struct chart_point *points, size_t count, bool is_stepped)
{
    for (size_t i = 0; i < count; i++) {
        const double x = pixel(&plot->x, points[i].x);
        const double y = pixel(&plot->y, points[i].y);
        if (is_stepped && i > 0) {
            buf_printf(plot->out, "H%.1fV%.1f", x, y);
        } else {
            buf_printf(plot->out, "%c%.1f %.1f", i == 0 ? 'M' : 'L', x, y);
        }
    }
}

/* Points without a gap between them. */
static void write_stretch(const struct plot *plot, enum chart_style style, const struct chart_point *points,
                          size_t count)
{
    if (style == CHART_AREA || style == CHART_BAND) {
        buf_append_text(plot->out, "<path class=\"band\" d=\"");
        trace_points(plot, points, count, false);
        for (size_t i = count; i-- > 0;) {
            buf_printf(plot->out, "L%.1f %.1f", pixel(&plot->x, points[i].x),
                       style == CHART_BAND ? pixel(&plot->y, points[i].y_high) : plot->y.from);
        }
        buf_append_text(plot->out, "Z\"/>");
    }
    if (style != CHART_BAND && style != CHART_DOTS) {
        buf_printf(plot->out, "<path class=\"%s\" d=\"", style == CHART_DASHED ? "dashed" : "line");
        trace_points(plot, points, count, style == CHART_STEPS);
        buf_append_text(plot->out, "h0\"/>"); /* so that a point alone is seen */
    }
}

/* Every point tells its value under the pointer, also where it has no dot. */
static void write_dot(const struct plot *plot, const struct chart_series *series, const struct chart_point *point)
{
    const bool is_seen = series->style == CHART_DOTS || series->style == CHART_DOTTED_LINE;
    buf_printf(plot->out, "<circle%s cx=\"%.1f\" cy=\"%.1f\" r=\"4\"><title>", is_seen ? "" : " class=\"hint\"",
               pixel(&plot->x, point->x), pixel(&plot->y, point->y));
    page_escape(plot->out, series->name != NULL ? series->name : "");
    buf_printf(plot->out, "%s%s at %s</title></circle>", series->name != NULL ? ": " : "",
               UNITS(point->y, plot->y.axis->unit), UNITS(point->x, plot->x.axis->unit));
}

static void write_series(const struct plot *plot, const struct chart_series *series)
{
    buf_printf(plot->out, "\n<g class=\"c%d\">", series->colour);
    for (size_t first = 0, end = 0; first < series->count; first = ++end) {
        while (end < series->count && is_drawn(plot, series, &series->points[end])) {
            end++;
        }
        if (end > first) {
            write_stretch(plot, series->style, series->points + first, end - first);
        }
    }
    for (size_t i = 0; i < series->count && series->style != CHART_BAND; i++) {
        if (is_drawn(plot, series, &series->points[i])) {
            write_dot(plot, series, &series->points[i]);
        }
    }
    buf_append_text(plot->out, "</g>");
}

static void write_caption(struct buf *out, const struct chart *chart)
{
    buf_append_text(out, "<figcaption><b>");
    page_escape(out, chart->title);
    buf_append_text(out, "</b><small>");
    page_escape(out, chart->note != NULL ? chart->note : "");
    buf_append_text(out, "</small></figcaption><div class=\"legend\">");
    for (const struct chart_series *series = chart->series; series < chart->series + CHART_SERIES_MAX; series++) {
        if (series->points != NULL && series->name != NULL) {
            const char *look = series->style == CHART_BAND ? " band" : series->style == CHART_DASHED ? " dashed" : "";
            buf_printf(out, "<span><i class=\"c%d%s\"></i>", series->colour, look);
            page_escape(out, series->name);
            buf_append_text(out, "</span>");
        }
    }
    buf_append_text(out, "</div>\n");
}

void chart_write(struct buf *out, const struct chart *chart)
{
    const int width = chart->is_wide ? WIDE_WIDTH : WIDTH;
    struct plot plot = {.out = out};
    set_scales(&plot, chart, width);
    buf_append_text(out, chart->is_wide ? "<figure class=\"wide\">" : "<figure>");
    write_caption(out, chart);
    buf_printf(out, "<svg viewBox=\"0 0 %d %d\" role=\"img\" aria-label=\"", width, HEIGHT);
    page_escape(out, chart->title);
    buf_append_text(out, "\">");
    write_axes(&plot);
    for (const struct chart_series *series = chart->series; series < chart->series + CHART_SERIES_MAX; series++) {
        if (series->points != NULL) {
            write_series(&plot, series);
        }
    }
    write_marks(&plot);
    buf_append_text(out, "</svg></figure>\n");
}
