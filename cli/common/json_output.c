/* cli/common/json_output: a writer and its buf are one allocation, which begins with the writer. */
#include "cli/common/json_output.h"

#include "base/mem.h"
#include "proto/proto.h"

enum { OUTPUT_BYTES_MAX = 256 << 20 };

struct json_writer *json_output_new(enum json_spacing spacing)
{
    struct {
        struct json_writer json;
        struct buf text;
    } *output = mem_alloc(sizeof(*output));
    buf_init(&output->text, OUTPUT_BYTES_MAX);
    output->json = json_writer_of(&output->text, spacing);
    return &output->json;
}

struct json_writer *json_output_object(void)
{
    struct json_writer *json = json_output_new(JSON_SPACED);
    json_begin_object(json, NULL);
    return json;
}

struct json_writer *json_output_list(void)
{
    struct json_writer *json = json_output_new(JSON_SPACED);
    json_begin_array(json, NULL);
    return json;
}

void json_output_print(struct json_writer *json, FILE *to)
{
    while (json->depth > 0) {
        json_end(json);
    }
    if (to != NULL) {
        fprintf(to, "%s\n", buf_text(json->out));
    }
    buf_free(json->out);
    mem_free(json);
}

void json_output_line(struct json_writer *json)
{
    json_break(json, json->needs_comma ? "\n " : "");
}

void json_output_names(struct json_writer *json, const char *key, const struct proto_name *names, size_t count)
{
    json_begin_array(json, key);
    for (size_t i = 0; i < count; i++) {
        json_add_bytes(json, NULL, names[i].name);
    }
    json_end(json);
}

void json_output_nonzero(struct json_writer *json, const char *key, uint64_t count)
{
    if (count != 0) {
        json_add_count(json, key, count);
    } else {
        json_add_null(json, key);
    }
}

void json_output_if_any(struct json_writer *json, const char *key, struct bytes text)
{
    if (text.length > 0) {
        json_add_bytes(json, key, text);
    }
}
