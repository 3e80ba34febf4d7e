/* cli/common/json_output: the document that a command prints for `-o json`, in the layout that the commands share.
 *
 * Begin one, fill it with base/json/writer.h, and print it. Beyond 256 MiB, json->out records an overflow. */
#ifndef SHOAL_CLI_COMMON_JSON_OUTPUT_H
#define SHOAL_CLI_COMMON_JSON_OUTPUT_H

#include <stdio.h>

#include "base/json/writer.h"

struct proto_name;

/* A new document: an empty one, an open object, or an open array. */
struct json_writer *json_output_new(enum json_spacing spacing);
struct json_writer *json_output_object(void);
struct json_writer *json_output_list(void);
/* Closes what is still open, prints the document and a newline, and frees it. `to` NULL: only frees it. */
void json_output_print(struct json_writer *json, FILE *to);

/* Puts the next item of a list on a new line, unless it is the first. */
void json_output_line(struct json_writer *json);
void json_output_names(struct json_writer *json, const char *key, const struct proto_name *names, size_t count);
void json_output_nonzero(struct json_writer *json, const char *key, uint64_t count);   /* 0 is null */
void json_output_if_any(struct json_writer *json, const char *key, struct bytes text); /* empty: no member */

#endif
