/* opts_file: options of a program from its configuration file. base/options/opts.c reads it; nobody else needs this header.
 *
 *   # a comment
 *   listen = 0.0.0.0:8000     # another one, after a blank
 *   advertise = "https://llm.example.com/#top"
 *
 * The keys are the names of the option table, each at most once; flags are true or false. Lines instead of JSON: that is
 * what operators of daemons know, templates need no quoting for it, and an error has a line. The text may have a
 * byte-order mark and any system's line ends (input.h). Whatever is wrong is refused with file, line and what to do. */
#ifndef SHOAL_BASE_OPTIONS_OPTS_FILE_H
#define SHOAL_BASE_OPTIONS_OPTS_FILE_H

#include "base/buf.h"
#include "base/options/opts.h"

enum { OPTS_FILE_BYTES_MAX = 1 << 20, OPTS_FILE_KEYS_MAX = 64 };

/* Sets the fields of *into that the file names. Texts point into `text`, which is empty before. lines[i] becomes the
 * line that has the table's entry i; the others stay. */
MUST_CHECK enum status opts_file_read(const struct opts *opts, const char *path, void *into, struct buf *text,
                                      unsigned lines[OPTS_FILE_KEYS_MAX], struct error *error);
/* Makes "--listen is …" an error of that line: "FILE:7: listen is …". */
void opts_file_blame(const char *path, unsigned line, struct error *error);

#endif
