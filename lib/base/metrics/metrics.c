/* metrics: see metrics.h. Doubles are kept as their bits in atomic words; a histogram is one counter per bucket and a
 * sum, and its count is the buckets' total, so a printed snapshot always adds up. A mutex guards the registry's lists,
 * never the updates. */
#include "base/metrics/metrics.h"

#include <inttypes.h>
#include <math.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/map.h"
#include "base/mem.h"

enum {
    LABELS_BYTES_MAX = 4096, /* of a series, or of a family's label names */
    FAMILIES_MAX = 4096,     /* the program's own */
};

static const char *const kind_names[] = {"counter", "gauge", "histogram"};

static const double bounds[] = {0.0001, 0.00018, 0.00032, 0.00056, 0.001, 0.0018, 0.0032, 0.0056, 0.01,
                                0.018,  0.032,   0.056,   0.1,     0.18,  0.32,   0.56,   1,      1.8,
                                3.2,    5.6,     10,      18,      32,    56,     100};

enum { BUCKETS_COUNT = COUNT_OF(bounds) + 1 }; /* the last one is +Inf */
_Static_assert((int)BUCKETS_COUNT == METRICS_BUCKETS, "the header has the number");

struct metric {
    struct metric *next;
    enum metric_kind kind;
    char *labels;                 /* as they are printed, without braces; "": none */
    _Atomic uint64_t number_bits; /* a double: the counter, the gauge, the histogram's sum */
    _Atomic uint64_t *buckets;    /* histograms only */
};

struct family {
    struct family *next;
    enum metric_kind kind;
    char *name, *help;
    char *label_names; /* joined by commas */
    struct metric *series, **series_end;
    struct map by_labels;
};

struct metrics {
    pthread_mutex_t lock;
    struct map by_name;
    struct family *families, **families_end;
};

static double double_of(uint64_t bits)
{
    double value;
    memcpy(&value, &bits, sizeof value);
    return value;
}

static uint64_t bits_of(double value)
{
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    return bits;
}

struct metrics *metrics_new(void)
{
    struct metrics *metrics = mem_new(struct metrics);
    int failed = pthread_mutex_init(&metrics->lock, NULL);
    CHECK(!failed);
    map_init(&metrics->by_name, FAMILIES_MAX);
    metrics->families_end = &metrics->families;
    return metrics;
}

static void metric_free(struct metric *metric)
{
    mem_free(metric->buckets);
    mem_free(metric->labels);
    mem_free(metric);
}

static void family_free(struct family *family)
{
    for (struct metric *metric = family->series, *next; metric != NULL; metric = next) {
        next = metric->next;
        metric_free(metric);
    }
    map_free(&family->by_labels);
    mem_free(family->name);
    mem_free(family->help);
    mem_free(family->label_names);
    mem_free(family);
}

void metrics_free(struct metrics *metrics)
{
    if (metrics == NULL)
        return;
    for (struct family *family = metrics->families, *next; family != NULL; family = next) {
        next = family->next;
        family_free(family);
    }
    map_free(&metrics->by_name);
    pthread_mutex_destroy(&metrics->lock);
    mem_free(metrics);
}

static bool name_is_valid(const char *name)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_:0123456789";
    return name[0] != '\0' && (name[0] < '0' || name[0] > '9') && name[strspn(name, allowed)] == '\0';
}

/* Escapes as the text format wants it: backslash and line feed, and quotes in label values. */
static void print_escaped(struct buf *out, const char *text, bool quotes)
{
    for (;; text++) {
        const size_t plain = strcspn(text, quotes ? "\\\n\"" : "\\\n");
        buf_append(out, text, plain);
        text += plain;
        if (*text == '\0')
            return;
        buf_append_u8(out, '\\');
        buf_append_u8(out, *text == '\n' ? 'n' : (uint8_t)*text);
    }
}

/* `value` instead of the labels' own, unless it is NULL. */
static void print_labels(struct buf *out, const struct metrics_label *labels, size_t count, const char *value)
{
    for (size_t i = 0; i < count; i++) {
        buf_append_text(out, i > 0 ? "," : "");
        buf_append_text(out, labels[i].name);
        buf_append_text(out, "=\"");
        print_escaped(out, value != NULL ? value : labels[i].value, true);
        buf_append_u8(out, '"');
    }
    CHECK(!out->overflow);
}

static bool has_label_names(const struct family *family, const struct metrics_label *labels, size_t count)
{
    const char *at = family->label_names;
    for (size_t i = 0; i < count; i++) {
        const size_t length = strlen(labels[i].name);
        if ((i > 0 && *at++ != ',') || strncmp(at, labels[i].name, length) != 0)
            return false;
        at += length;
    }
    return *at == '\0';
}

static struct family *make_family(struct metrics *metrics, enum metric_kind kind, const char *name, const char *help,
                                  const struct metrics_label *labels, size_t labels_count)
{
    struct buf names;
    buf_init(&names, LABELS_BYTES_MAX);
    for (size_t i = 0; i < labels_count; i++) {
        CHECK(name_is_valid(labels[i].name));
        buf_printf(&names, "%s%s", i > 0 ? "," : "", labels[i].name);
    }
    CHECK(name_is_valid(name));
    struct family *family = mem_new(struct family);
    family->kind = kind;
    family->name = mem_strdup(name);
    family->help = mem_strdup(help);
    family->label_names = mem_strdup(buf_text(&names));
    family->series_end = &family->series;
    map_init(&family->by_labels, METRICS_SERIES_MAX + 1);
    *metrics->families_end = family;
    metrics->families_end = &family->next;
    const enum status status = map_put(&metrics->by_name, bytes_of_text(name), family);
    CHECK(status == STATUS_OK);
    buf_free(&names);
    return family;
}

static struct metric *find_series(struct family *family, const struct metrics_label *labels, size_t labels_count)
{
    struct buf text;
    buf_init(&text, LABELS_BYTES_MAX);
    print_labels(&text, labels, labels_count, NULL);
    struct metric *metric = map_get(&family->by_labels, buf_bytes(&text));
    if (metric == NULL && family->by_labels.count >= METRICS_SERIES_MAX) {
        buf_clear(&text);
        print_labels(&text, labels, labels_count, "other");
        metric = map_get(&family->by_labels, buf_bytes(&text));
    }
    if (metric == NULL) {
        metric = mem_new(struct metric);
        metric->kind = family->kind;
        metric->labels = mem_strdup(buf_text(&text));
        if (metric->kind == METRIC_HISTOGRAM)
            metric->buckets = mem_new_array(_Atomic uint64_t, BUCKETS_COUNT);
        *family->series_end = metric;
        family->series_end = &metric->next;
        enum status status = map_put(&family->by_labels, buf_bytes(&text), metric);
        CHECK(status == STATUS_OK);
    }
    buf_free(&text);
    return metric;
}

struct metric *metrics_series(struct metrics *metrics, enum metric_kind kind, const char *name, const char *help,
                              const struct metrics_label *labels, size_t labels_count)
{
    pthread_mutex_lock(&metrics->lock);
    struct family *family = map_get(&metrics->by_name, bytes_of_text(name));
    if (family == NULL)
        family = make_family(metrics, kind, name, help, labels, labels_count);
    CHECK(family->kind == kind && has_label_names(family, labels, labels_count));
    struct metric *metric = find_series(family, labels, labels_count);
    pthread_mutex_unlock(&metrics->lock);
    return metric;
}

/* A quote inside a value has a backslash in front of it, so the pair is found as a label or not at all. */
static bool has_label(const struct metric *metric, const char *pair)
{
    const size_t length = strlen(pair);
    for (const char *at = metric->labels; (at = strstr(at, pair)) != NULL; at++) {
        if ((at == metric->labels || at[-1] == ',') && (at[length] == ',' || at[length] == '\0'))
            return true;
    }
    return false;
}

void metrics_remove(struct metrics *metrics, const char *label, const char *value)
{
    struct buf pair;
    buf_init(&pair, LABELS_BYTES_MAX);
    print_labels(&pair, &(struct metrics_label){label, value}, 1, NULL);
    pthread_mutex_lock(&metrics->lock);
    for (struct family *family = metrics->families; family != NULL; family = family->next) {
        struct metric **at = &family->series;
        while (*at != NULL) {
            struct metric *metric = *at;
            if (!has_label(metric, buf_text(&pair))) {
                at = &metric->next;
                continue;
            }
            (void)map_remove(&family->by_labels, bytes_of_text(metric->labels));
            *at = metric->next;
            metric_free(metric);
        }
        family->series_end = at;
    }
    pthread_mutex_unlock(&metrics->lock);
    buf_free(&pair);
}

static struct metric *one_label(struct metrics *metrics, enum metric_kind kind, const char *name, const char *help,
                                const char *label, const char *value)
{
    CHECK((label == NULL) == (value == NULL));
    return metrics_series(metrics, kind, name, help, &(struct metrics_label){label, value}, label != NULL ? 1 : 0);
}

struct metric *metrics_counter(struct metrics *metrics, const char *name, const char *help, const char *label,
                               const char *value)
{
    return one_label(metrics, METRIC_COUNTER, name, help, label, value);
}

struct metric *metrics_gauge(struct metrics *metrics, const char *name, const char *help, const char *label,
                             const char *value)
{
    return one_label(metrics, METRIC_GAUGE, name, help, label, value);
}

struct metric *metrics_histogram(struct metrics *metrics, const char *name, const char *help, const char *label,
                                 const char *value)
{
    return one_label(metrics, METRIC_HISTOGRAM, name, help, label, value);
}

static void add_to_number(struct metric *metric, double amount)
{
    uint64_t old = atomic_load_explicit(&metric->number_bits, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&metric->number_bits, &old, bits_of(double_of(old) + amount),
                                                  memory_order_relaxed, memory_order_relaxed))
        continue;
}

void metric_add(struct metric *metric, double amount)
{
    CHECK(metric->kind == METRIC_GAUGE || (metric->kind == METRIC_COUNTER && amount >= 0));
    add_to_number(metric, amount);
}

void metric_set(struct metric *metric, double value)
{
    CHECK(metric->kind == METRIC_GAUGE);
    atomic_store_explicit(&metric->number_bits, bits_of(value), memory_order_relaxed);
}

void metric_observe(struct metric *metric, double seconds)
{
    metric_observe_many(metric, seconds, 1);
}

void metric_observe_many(struct metric *metric, double seconds, uint64_t count)
{
    CHECK(metric->kind == METRIC_HISTOGRAM);
    size_t bucket = 0;
    while (bucket < COUNT_OF(bounds) && seconds > bounds[bucket])
        bucket++;
    atomic_fetch_add_explicit(&metric->buckets[bucket], count, memory_order_relaxed);
    add_to_number(metric, seconds * (double)count);
}

double metric_value(const struct metric *metric)
{
    if (metric->kind != METRIC_HISTOGRAM)
        return double_of(atomic_load_explicit(&metric->number_bits, memory_order_relaxed));
    uint64_t count = 0;
    for (size_t i = 0; i < BUCKETS_COUNT; i++)
        count += atomic_load_explicit(&metric->buckets[i], memory_order_relaxed);
    return (double)count;
}

void metric_buckets(const struct metric *metric, uint32_t out[METRICS_BUCKETS])
{
    CHECK(metric->kind == METRIC_HISTOGRAM);
    for (size_t i = 0; i < BUCKETS_COUNT; i++)
        out[i] = (uint32_t)atomic_load_explicit(&metric->buckets[i], memory_order_relaxed);
}

double metrics_quantile(const uint32_t counts[METRICS_BUCKETS], double share)
{
    double rank = 0;
    for (size_t i = 0; i < BUCKETS_COUNT; i++)
        rank += share * counts[i];
    if (rank == 0)
        return 0;
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        const double lower = i > 0 ? bounds[i - 1] : 0;
        if (rank <= counts[i])
            return lower + (bounds[i] - lower) * rank / counts[i];
        rank -= counts[i];
    }
    return bounds[COUNT_OF(bounds) - 1];
}

static void print_number(struct buf *out, double value)
{
    if (isnan(value))
        buf_append_text(out, "NaN");
    else if (isinf(value))
        buf_append_text(out, value > 0 ? "+Inf" : "-Inf");
    else
        json_write_number(out, value);
}

/* name_suffix{label="value",…,le="bound"}, up to the space in front of the number; `le` may be NULL. */
static void print_series(struct buf *out, const struct family *family, const struct metric *metric, const char *suffix,
                         const char *le)
{
    const bool has_labels = metric->labels[0] != '\0';
    buf_printf(out, "%s%s", family->name, suffix);
    if (has_labels || le != NULL)
        buf_printf(out, "{%s%s", metric->labels, has_labels && le != NULL ? "," : "");
    if (le != NULL)
        buf_printf(out, "le=\"%s\"", le);
    if (has_labels || le != NULL)
        buf_append_u8(out, '}');
    buf_append_u8(out, ' ');
}

static void print_histogram(struct buf *out, const struct family *family, const struct metric *metric)
{
    uint64_t count = 0;
    for (size_t i = 0; i < BUCKETS_COUNT; i++) {
        char le[32] = "+Inf";
        if (i < COUNT_OF(bounds))
            snprintf(le, sizeof le, "%g", bounds[i]);
        count += atomic_load_explicit(&metric->buckets[i], memory_order_relaxed);
        print_series(out, family, metric, "_bucket", le);
        buf_printf(out, "%" PRIu64 "\n", count);
    }
    print_series(out, family, metric, "_sum", NULL);
    print_number(out, double_of(atomic_load_explicit(&metric->number_bits, memory_order_relaxed)));
    buf_append_u8(out, '\n');
    print_series(out, family, metric, "_count", NULL);
    buf_printf(out, "%" PRIu64 "\n", count);
}

static void print_family(struct buf *out, const struct family *family)
{
    if (family->series == NULL)
        return;
    buf_printf(out, "# HELP %s ", family->name);
    print_escaped(out, family->help, false);
    buf_printf(out, "\n# TYPE %s %s\n", family->name, kind_names[family->kind]);
    for (const struct metric *metric = family->series; metric != NULL; metric = metric->next) {
        if (metric->kind == METRIC_HISTOGRAM) {
            print_histogram(out, family, metric);
            continue;
        }
        print_series(out, family, metric, "", NULL);
        print_number(out, metric_value(metric));
        buf_append_u8(out, '\n');
    }
}

void metrics_print(const struct metrics *metrics, struct buf *out)
{
    pthread_mutex_t *lock = (pthread_mutex_t *)(uintptr_t)&metrics->lock;
    pthread_mutex_lock(lock);
    for (const struct family *family = metrics->families; family != NULL; family = family->next)
        print_family(out, family);
    pthread_mutex_unlock(lock);
}
