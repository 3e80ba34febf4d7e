/* text/jinja/fault: one name a kind. */
#include "text/jinja/fault.h"

#include "base/check.h"

const char *template_fault_name(enum template_fault fault)
{
    static const char *const names[TEMPLATE_FAULT_COUNT] = {
        [TEMPLATE_OK] = "ok",
        [TEMPLATE_SYNTAX] = "TemplateSyntaxError",
        [TEMPLATE_RAISED] = "TemplateError",
        [TEMPLATE_UNDEFINED] = "UndefinedError",
        [TEMPLATE_TYPE] = "TypeError",
        [TEMPLATE_BOUNDS] = "BoundsError",
        [TEMPLATE_UNSUPPORTED] = "UnsupportedError",
        [TEMPLATE_VALUE] = "ValueError",
        [TEMPLATE_RUNTIME] = "TemplateRuntimeError",
        [TEMPLATE_SECURITY] = "SecurityError",
        [TEMPLATE_DIVISION] = "ZeroDivisionError",
        [TEMPLATE_OVERFLOW] = "OverflowError",
        [TEMPLATE_ATTRIBUTE] = "AttributeError",
        [TEMPLATE_ARGUMENT] = "FilterArgumentError",
        [TEMPLATE_INDEX] = "IndexError",
        [TEMPLATE_JUMP] = "SyntaxError",
        [TEMPLATE_CHECK] = "AssertionError",
        [TEMPLATE_ASSERTION] = "TemplateAssertionError",
    };
    CHECK(fault < TEMPLATE_FAULT_COUNT);
    return names[fault];
}
