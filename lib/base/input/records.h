/* base/input/records: requests that come piece by piece: JSON lines, and the forms that people give instead of them.
 *
 *   START ──"[ {", or "{" alone on its line──▶ VALUES ──"]"──▶ LINES
 *     ├──a first line that ends in a carriage return alone──▶ MAC_LINES
 *     └──anything else──▶ LINES
 *
 * The form is settled by the input's first characters, and only where they can't begin a line of JSON. Encodings are
 * base/input/input's. The owner reads into records_room, says how much came, and takes what is whole; no system call is made
 * here. Bounded by the longest record. */
#ifndef SHOAL_BASE_INPUT_RECORDS_H
#define SHOAL_BASE_INPUT_RECORDS_H

#include "base/buf.h"
#include "base/input/input.h"
#include "base/json/json.h"
#include "base/status.h"

enum records_form { RECORDS_START, RECORDS_LINES, RECORDS_MAC_LINES, RECORDS_VALUES };

struct records {
    struct buf raw;  /* as it came: while the encoding is open, and UTF-16 */
    struct buf text; /* UTF-8 */
    size_t begin;    /* of what was not taken, in `text` */
    size_t scanned;  /* behind it, without a record's end */
    size_t record_max;
    bool is_decided; /* encoding */
    enum input_encoding encoding;
    enum records_form form;
    size_t depth; /* VALUES: brackets open at `scanned` */
    bool in_string, in_array;
    bool at_end;
    uint64_t lines; /* that ended before `begin` */
    uint64_t line;  /* where the record begins that was taken last, from 1 */
};

void records_init(struct records *records, size_t record_max);
void records_free(struct records *records);
/* Where to read up to `length` bytes to; NULL: one record has more than record_max. */
uint8_t *records_room(struct records *records, size_t length);
/* So many came; 0: the input has ended. */
MUST_CHECK enum status records_took(struct records *records, size_t length, struct error *error);
/* The next record that is not blank, until the next call of any function here. AGAIN: read on. CLOSED: that was all.
 * An array that is never closed ends with an empty record, which records_json refuses. */
MUST_CHECK enum status records_next(struct records *records, struct bytes *record);
/* input_json, and what is wrong with a record whose JSON goes on on the next line. */
MUST_CHECK enum status records_json(const struct records *records, struct bytes record, struct json **out,
                                    struct error *error);
/* Says in front of an error about the last record where that is in the input: "line N: ". */
void records_place(const struct records *records, struct error *error);
/* Returns that line instead, and takes the record's own count of lines out of the error. */
uint64_t records_take_line(const struct records *records, struct error *error);

#endif
