/* source: a file of data, read through a window: golden sets, data sets and traces all come this way.
 *
 * It unpacks gzip, decodes UTF-16 and refuses by name what is not text. The caller looks at `text` to choose a form, and then
 * takes lines, JSON values or a table's rows. Time is linear in the unpacked file, and memory is a few times `record_max`,
 * whatever the file's size. The caller adds `name` and `line` to errors. Pure if it is given bytes. */
#ifndef SHOAL_BASE_INPUT_SOURCE_H
#define SHOAL_BASE_INPUT_SOURCE_H

#include "base/input/records.h"
#include "base/input/tabular.h"

enum { SOURCE_RECORD_BYTES_MAX = 32 << 20, SOURCE_GIB_MAX = 16 };

struct source_config {
    const char *path;   /* "-": standard input; NULL: `bytes` */
    struct bytes bytes; /* outlive the source */
    uint64_t bytes_max; /* unpacked; 0: SOURCE_GIB_MAX */
    size_t record_max;  /* 0: SOURCE_RECORD_BYTES_MAX */
};

struct source {
    const char *name;     /* for messages; "" for bytes */
    struct bytes text;    /* what comes next: all of it, or more than record_max */
    bool is_json;         /* it begins like JSON, perhaps under comments, which `text` is past */
    size_t comments;      /* those */
    size_t line;          /* of what was taken last, or of the error */
    size_t skipped;       /* records that the caller could not use; it counts them */
    struct json *value;   /* after source_value */
    bool repeats;         /* set it to get that value once more */
    struct tabular table; /* after source_table */
    struct records records;
    /* Private: */
    struct source_config config; /* its bytes are those not unpacked yet */
    int fd;
    struct gzip *gzip;
    enum input_encoding encoding;
    struct buf piece, raw, window; /* as read, unpacked, and decoded */
    uint64_t unpacked;
    bool has_ended;
};

/* This error names the file itself. The source is to be closed in any case. */
MUST_CHECK enum status source_open(struct source *source, struct source_config config, struct error *error);
void source_close(struct source *source);

/* These return CLOSED at the end. What they yield lasts until the next call. */
MUST_CHECK enum status source_line(struct source *source, struct bytes *line, struct error *error);
MUST_CHECK enum status source_whole(struct source *source, struct bytes *text, struct error *error);
MUST_CHECK enum status source_value(struct source *source, struct error *error);
MUST_CHECK enum status source_row(struct source *source, struct error *error);
/* Finds the header, before source_row. After NOT_FOUND other columns may be tried. */
MUST_CHECK enum status source_table(struct source *source, const struct tabular_column *columns, size_t count,
                                    struct error *error);
/* Appends "; ignored …" for the comments, titles and columns that were passed over. */
void source_describe(const struct source *source, struct buf *out);

#endif
