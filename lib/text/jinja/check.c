/* jinja_check: what the reference finds wrong when it compiles a template that it could parse. */
#include "text/jinja/ast.h"

struct place {
    bool soft; /* in an if: unknown names wait until they are reached */
    bool top;  /* in no frame but the template's own: extends may stand here */
};

static const struct node *check(const struct node *node, struct place place);

static const struct node *check_list(const struct node_list *list, struct place place)
{
    const struct node *found = NULL;
    for (size_t i = 0; i < list->count && found == NULL; i++)
        found = check(list->data[i], place);
    return found;
}

static const struct node *check_call(const struct call_node *call, struct place place)
{
    if (call == NULL)
        return NULL;
    const struct node *found = check_list(&call->positional, place);
    for (size_t i = 0; i < call->keywords_count && found == NULL; i++)
        found = check(call->keywords[i].value, place);
    if (found == NULL)
        found = check(call->star, place);
    return found != NULL ? found : check(call->star_star, place);
}

/* These have a frame of their own in the reference, which is not soft whatever is around it. */
static bool has_frame(enum node_kind kind)
{
    return kind == NODE_FOR || kind == NODE_MACRO || kind == NODE_CALL_BLOCK || kind == NODE_FILTER_BLOCK ||
           kind == NODE_SET_BLOCK || kind == NODE_WITH || kind == NODE_GENERATION || kind == NODE_BLOCK;
}

/* The tree's height is bounded by the parser. */
static const struct node *check(const struct node *node, struct place place)
{
    if (node == NULL)
        return NULL;
    if (node->kind == NODE_IF || node->kind == NODE_CONDITION)
        place.soft = true;
    struct place inner = has_frame(node->kind) ? (struct place){.top = false} : place;
    bool named = node->kind == NODE_FILTER || node->kind == NODE_TEST;
    if (named ? node->function == NULL && !place.soft : node->kind == NODE_LOAD && node->text.length > 0 && !place.top)
        return node;
    const struct node *found =
        check(node->a, node->kind == NODE_FILTER_BLOCK || node->kind == NODE_SET_BLOCK ? inner : place);
    if (found == NULL)
        found = check(node->b, inner);
    if (found == NULL)
        found = check(node->c, place);
    if (found == NULL)
        found = check_call(node->call, place);
    if (found == NULL)
        found = check_list(&node->items, place);
    if (found == NULL)
        found = check_list(&node->values, place);
    if (found == NULL && node->params != NULL)
        found = check_list(&node->params->defaults, inner);
    for (size_t i = 0; node->bodies != NULL && i < node->items.count && found == NULL; i++)
        found = check_list(&node->bodies[i], inner);
    if (found == NULL)
        found = check_list(&node->body, inner);
    return found != NULL ? found : check_list(&node->otherwise, inner);
}

const struct node *jinja_unknown_name(const struct node_list *body)
{
    return check_list(body, (struct place){.top = true});
}

static const struct node *stray(const struct node_list *list, bool in_loop)
{
    const struct node *found = NULL;
    for (size_t i = 0; i < list->count && found == NULL; i++) {
        const struct node *node = list->data[i];
        bool function = node->kind == NODE_MACRO || node->kind == NODE_CALL_BLOCK || node->kind == NODE_GENERATION ||
                        node->kind == NODE_BLOCK;
        if ((node->kind == NODE_BREAK || node->kind == NODE_CONTINUE) && !in_loop)
            return node;
        for (size_t k = 0; node->bodies != NULL && k < node->items.count && found == NULL; k++)
            found = stray(&node->bodies[k], in_loop);
        if (found == NULL)
            found = stray(&node->body, node->kind == NODE_FOR || (in_loop && !function));
        if (found == NULL)
            found = stray(&node->otherwise, in_loop && !node->recursive); /* a recursive loop is a function */
    }
    return found;
}

const struct node *jinja_stray_jump(const struct node_list *body)
{
    return stray(body, false);
}
