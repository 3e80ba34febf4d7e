/* text/jinja/fault: the kinds of failures of a template, named as the exceptions of the Python package jinja2. */
#ifndef SHOAL_TEXT_JINJA_FAULT_H
#define SHOAL_TEXT_JINJA_FAULT_H

enum template_fault {
    TEMPLATE_OK,
    TEMPLATE_SYNTAX,
    TEMPLATE_RAISED,
    TEMPLATE_UNDEFINED,
    TEMPLATE_TYPE,
    TEMPLATE_BOUNDS,
    TEMPLATE_UNSUPPORTED,
    TEMPLATE_VALUE,
    TEMPLATE_RUNTIME,
    TEMPLATE_SECURITY,
    TEMPLATE_DIVISION,
    TEMPLATE_OVERFLOW,
    TEMPLATE_ATTRIBUTE,
    TEMPLATE_ARGUMENT,
    TEMPLATE_INDEX,
    TEMPLATE_ASSERTION,
    TEMPLATE_CHECK,
    TEMPLATE_JUMP,
    TEMPLATE_FAULT_COUNT
};
const char *template_fault_name(enum template_fault fault); /* TemplateSyntaxError, TemplateError, UndefinedError, … */

#endif
