/* A model's answer: whatever it says, the parser ends, holds only what it may, and gives the same cut in two. The first
 * byte chooses the formats of calls and of reasoning, the second where the text is cut. */
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "text/chat/reasoning.h"
#include "text/chat/toolcall.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void on_content(void *owner, struct bytes text)
{
    buf_append_bytes(owner, text);
}

static void on_begin(void *owner, size_t index, struct bytes name)
{
    buf_printf(owner, "<%zu>", index);
    buf_append_bytes(owner, name);
}

static void on_arguments(void *owner, size_t index, struct bytes piece)
{
    (void)index;
    buf_append_bytes(owner, piece);
}

/* Parameters of several types, so that every way to read a value is taken. */
static struct json *types_new(void)
{
    struct json *schema = NULL, *types = json_new_object();
    struct error error;
    CHECK(json_parse(BYTES_LITERAL("{\"properties\": {\"s\": {\"type\": \"string\"}, \"l\": {\"type\": \"array\"}}}"),
                     &schema, &error) == STATUS_OK);
    json_put(types, BYTES_LITERAL("f"), toolcall_types_new(schema));
    json_free(schema);
    return types;
}

static void parse(enum toolcall_format format, enum reasoning_format thinking, struct bytes text, size_t cut,
                  struct buf *out)
{
    static const struct bytes names[] = {{(const uint8_t *)"f", 1}};
    struct json *types = types_new();
    const struct toolcall_options options = {.format = format, .names = names, .names_count = 1, .types = types};
    const struct toolcall_out parts = {out, on_content, on_begin, on_arguments};
    struct toolcall toolcall;
    struct reasoning reasoning;
    struct buf thoughts, content;
    buf_init(&thoughts, 1 << 20);
    buf_init(&content, 1 << 20);
    reasoning_init(&reasoning, thinking, false);
    reasoning_push(&reasoning, bytes_of(text.data, cut), &thoughts, &content);
    size_t split = content.length;
    reasoning_push(&reasoning, bytes_of(text.data + cut, text.length - cut), &thoughts, &content);
    reasoning_finish(&reasoning, &thoughts, &content);
    CHECK(thoughts.length + content.length <=
          (thinking == REASONING_HARMONY ? 3 : 1) * text.length); /* it rewrites headers */
    toolcall_init(&toolcall, &options, &parts);
    const char *said = buf_text(&content);
    toolcall_push(&toolcall, bytes_of(said, split));
    toolcall_push(&toolcall, bytes_of(said + split, content.length - split));
    toolcall_finish(&toolcall, false);
    if (toolcall.calls == 0)
        CHECK(bytes_equal(buf_bytes(out), buf_bytes(&content)));
    buf_append_bytes(out, buf_bytes(&thoughts));
    toolcall_free(&toolcall);
    reasoning_free(&reasoning);
    json_free(types);
    buf_free(&thoughts);
    buf_free(&content);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2 || size > 4096)
        return 0;
    enum toolcall_format format = data[0] % TOOLCALL_FORMAT_COUNT;
    enum reasoning_format thinking = (REASONING_THINK + data[0] / TOOLCALL_FORMAT_COUNT) % REASONING_FORMAT_COUNT;
    struct bytes text = bytes_of(data + 2, size - 2);
    struct buf whole, cut;
    buf_init(&whole, 1 << 20);
    buf_init(&cut, 1 << 20);
    parse(format, thinking, text, text.length, &whole);
    parse(format, thinking, text, text.length * data[1] / 256, &cut);
    CHECK(bytes_equal(buf_bytes(&whole), buf_bytes(&cut)));
    buf_free(&whole);
    buf_free(&cut);
    return 0;
}
