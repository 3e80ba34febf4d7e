/* template_content: see template_content.h. */
#include "text/chat/template_content.h"

#include "base/check.h"

/* ---- what the template does with content */

struct scan {
    const struct jinja_template *template;
    bool is_content[JINJA_SYMBOLS_MAX]; /* variables named `content`, or set to some message's */
    bool loops, asks;
};

static bool is_content(const struct scan *scan, const struct node *node)
{
    static const struct bytes content = {(const uint8_t *)"content", 7};
    switch (node->kind) {
    case NODE_ATTRIBUTE:
        return bytes_equal(node->text, content);
    case NODE_ITEM:
        return node->b->kind == NODE_STRING && bytes_equal(node->b->text, content);
    case NODE_NAME:
        return scan->is_content[node->symbol];
    case NODE_FILTER:
        return node->a != NULL && is_content(scan, node->a);
    default:
        return false;
    }
}

static void scan_node(struct scan *scan, const struct node *node);

static void scan_list(struct scan *scan, const struct node_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        scan_node(scan, list->data[i]);
}

static void scan_call(struct scan *scan, const struct call_node *call)
{
    if (call == NULL)
        return;
    scan_list(scan, &call->positional);
    for (size_t i = 0; i < call->keywords_count; i++)
        scan_node(scan, call->keywords[i].value);
}

static bool asks_kind(struct bytes test)
{
    static const char *const names[] = {"string", "iterable", "sequence", "mapping"};
    for (size_t i = 0; i < COUNT_OF(names); i++)
        if (bytes_equal(test, bytes_of_text(names[i])))
            return true;
    return false;
}

/* The tree's height is bounded by the parser. */
static void scan_node(struct scan *scan, const struct node *node)
{
    if (node == NULL)
        return;
    if (node->kind == NODE_SET && node->target->symbol != NO_SYMBOL && node->target->attribute.length == 0 &&
        is_content(scan, node->a))
        scan->is_content[node->target->symbol] = true;
    if (node->kind == NODE_FOR && is_content(scan, node->a))
        scan->loops = true;
    if (node->kind == NODE_TEST && asks_kind(node->text) && is_content(scan, node->a))
        scan->asks = true;
    scan_node(scan, node->a);
    scan_node(scan, node->b);
    scan_node(scan, node->c);
    scan_list(scan, &node->items);
    scan_list(scan, &node->values);
    for (size_t i = 0; node->bodies != NULL && i < node->items.count; i++)
        scan_list(scan, &node->bodies[i]);
    scan_list(scan, &node->body);
    scan_list(scan, &node->otherwise);
    scan_call(scan, node->call);
}

enum content_form content_form_of(const struct jinja_template *template)
{
    struct scan scan = {.template = template};
    symbol_id content = jinja_symbol(template, "content");
    if (content != NO_SYMBOL)
        scan.is_content[content] = true;
    scan_list(&scan, &template->body);
    return !scan.loops ? CONTENT_TEXT : scan.asks ? CONTENT_EITHER : CONTENT_PARTS;
}

/* ---- making it so */

static bool join_parts(struct render *render, struct value *content)
{
    struct builder builder;
    builder_init(&builder, render);
    const struct list *parts = content->as.list;
    for (size_t i = 0; i < parts->count; i++) {
        const struct value *part = &parts->items[i];
        const struct value *text =
            part->kind == VALUE_DICT ? dict_get_name(part->as.dict, BYTES_LITERAL("text")) : NULL;
        if (text == NULL || text->kind != VALUE_TEXT)
            return render_fail(render, TEMPLATE_TYPE, "content part %zu has no text", i);
        if ((i > 0 && !builder_add(&builder, BYTES_LITERAL("\n"), true)) || !builder_add_text(&builder, text->as.text))
            return false;
    }
    return builder_finish(&builder, content);
}

static bool split_text(struct render *render, struct value *content)
{
    struct value key, type;
    struct dict *part = dict_new(render);
    struct list *list = list_new(render, LIST_LIST, 1);
    if (part == NULL || list == NULL || !value_from_bytes(render, BYTES_LITERAL("type"), false, &key) ||
        !value_from_bytes(render, BYTES_LITERAL("text"), false, &type) || !dict_put(render, part, key, type) ||
        !dict_put(render, part, type, *content))
        return false;
    list->items[0] = (struct value){.kind = VALUE_DICT, .as.dict = part};
    *content = value_list(list);
    return true;
}

bool content_fit(struct render *render, enum content_form form, bool fill_null, const struct value *message)
{
    struct value *content =
        message->kind == VALUE_DICT ? dict_get_name(message->as.dict, BYTES_LITERAL("content")) : NULL;
    if (content == NULL)
        return true;
    if (fill_null && content->kind == VALUE_NONE && !value_from_bytes(render, bytes_of(NULL, 0), true, content))
        return false;
    if (form == CONTENT_TEXT && content->kind == VALUE_LIST)
        return join_parts(render, content);
    return form != CONTENT_PARTS || content->kind != VALUE_TEXT || split_text(render, content);
}
