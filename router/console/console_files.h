/* router/console/console_files: the web console's files in this folder, which the build embeds. */
#ifndef SHOAL_ROUTER_CONSOLE_CONSOLE_FILES_H
#define SHOAL_ROUTER_CONSOLE_CONSOLE_FILES_H

#include "base/bytes.h"

/* Scripts, styles and connections only from the same origin, and no way from a string to markup. */
#define CONSOLE_POLICY                                                                                                 \
    "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; "         \
    "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; "                                \
    "require-trusted-types-for 'script'; trusted-types 'none'\r\n"

struct bytes console_file_html(void);
struct bytes console_file_css(void);
struct bytes console_file_js(void);
struct bytes console_file_svg(void);
struct bytes console_file_json(void); /* the components of the routers' OpenAPI description */

#endif
