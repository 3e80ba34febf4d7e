/* bench/page.c: see page.h. The page is one grid of twelve columns, so neighbours line up without being wrapped. */
#include "bench/page.h"

#include <stdarg.h>
#include <string.h>

enum { TEXT_BYTES_MAX = 1 << 16 };

static const char *const style[] = {
    ":root{color-scheme:light dark;--page:#f5f6f8;--card:#fff;--ink:#171b23;--soft:#5b6474;--line:#e2e5eb;"
    "--c0:#2563eb;--c1:#0d9488;--c2:#d97706;--c3:#7c3aed;--c4:#dc2626;--c5:#8a93a3;"
    "--good:#15803d;--warning:#b45309;--bad:#c81e1e}\n"
    "@media screen and (prefers-color-scheme:dark){:root{--page:#0e1116;--card:#171b23;--ink:#e8ebf0;--soft:#9aa3b2;"
    "--line:#2a303b;--c0:#6ba3ff;--c1:#2dd4bf;--c2:#fbbf24;--c3:#b197fc;--c4:#f87171;--c5:#7b8494;"
    "--good:#4ade80;--warning:#fbbf24;--bad:#f87171}}\n"
    "*{box-sizing:border-box;margin:0}\n"
    "body{background:var(--page);color:var(--ink);font:15px/1.5 system-ui,-apple-system,'Segoe UI',Roboto,sans-serif;"
    "font-variant-numeric:tabular-nums}\n"
    "main{max-width:1160px;margin:auto;padding:44px 24px 64px;display:grid;"
    "grid-template-columns:repeat(12,minmax(0,1fr));gap:16px}\n"
    "main>*{grid-column:1/-1;overflow-wrap:anywhere;break-inside:avoid}\n"
    "header{margin-bottom:10px}header b{color:var(--c0);font:600 14px ui-monospace,Menlo,Consolas,monospace}\n"
    "h1{font-size:29px;line-height:1.25;font-weight:650;letter-spacing:-.02em;margin:6px 0 8px}\n"
    "h2{font-size:19px;font-weight:650;letter-spacing:-.01em}section{margin-top:22px;break-after:avoid}\n"
    "header p,section p,small{color:var(--soft)}header p{white-space:pre-line}section "
    "p{max-width:88ch;margin-top:2px}\n"
    "small{display:block;font-size:13px}\n",

    ".figure,figure,.table,pre,.notice{background:var(--card);border:1px solid var(--line);border-radius:10px}\n"
    ".figure{grid-column:span 3;padding:16px 18px}.figure span{color:var(--soft);font-size:13px;font-weight:600}\n"
    ".figure strong{display:block;font-size:28px;line-height:1.4;font-weight:650;letter-spacing:-.02em}\n"
    ".good{--tone:var(--good)}.warning{--tone:var(--warning)}.bad{--tone:var(--bad)}\n"
    ".figure strong,td:last-child{color:var(--tone,inherit)}tr[class] td:last-child{font-weight:600}\n"
    ".notice{padding:10px 16px;border-left:4px solid var(--tone,var(--c0));border-radius:6px}\n"
    ".table{overflow-x:auto}table{width:100%;border-collapse:collapse;font-size:14px}\n"
    "th,td{padding:8px 18px;text-align:right;white-space:nowrap}th:first-child,td:first-child{text-align:left}\n"
    "th{color:var(--soft);font-size:13px;font-weight:600;padding-top:11px}td{border-top:1px solid var(--line)}\n"
    "pre{padding:14px 18px;white-space:pre-wrap;font:13.5px/1.6 ui-monospace,Menlo,Consolas,monospace;"
    "-webkit-user-select:all;user-select:all}\n",

    "figure{grid-column:span 6;padding:16px 18px 10px;display:flex;flex-direction:column}\n"
    "figure.wide{grid-column:1/-1}figcaption{flex:1}figcaption b{font-weight:600}\n"
    ".legend{display:flex;flex-wrap:wrap;gap:0 16px;min-height:20px;margin-top:6px;color:var(--soft);font-size:13px}\n"
    ".legend i{display:inline-block;width:10px;height:10px;margin-right:6px;border-radius:3px;background:var(--c)}\n"
    ".legend .band{opacity:.3}.legend .dashed{width:14px;height:4px;background:none;border-radius:0;"
    "border-top:2px dashed var(--c)}\n"
    "svg{display:block;width:100%;height:auto}svg text{fill:var(--soft);font-size:12px}\n"
    ".c0{--c:var(--c0)}.c1{--c:var(--c1)}.c2{--c:var(--c2)}.c3{--c:var(--c3)}.c4{--c:var(--c4)}.c5{--c:var(--c5)}\n"
    ".grid{stroke:var(--line)}.mark{stroke:var(--soft);stroke-dasharray:4 4}\n"
    "svg .label{fill:var(--ink);paint-order:stroke;stroke:var(--card);stroke-width:4px;stroke-linejoin:round}\n"
    "path.line,path.dashed{fill:none;stroke:var(--c);stroke-width:2;stroke-linejoin:round;stroke-linecap:round}\n"
    "path.dashed{stroke-dasharray:5 5}path.band{fill:var(--c);opacity:.15}\n"
    "circle{fill:var(--c);stroke:var(--card);stroke-width:1.5}circle.hint{opacity:0}circle.hint:hover{opacity:1}\n"
    "@media(max-width:820px){main{padding:24px 14px;gap:12px}h1{font-size:23px}figure{grid-column:1/-1}"
    ".figure{grid-column:span 6}.figure strong{font-size:22px}figure.wide{overflow-x:auto}.wide svg{min-width:700px}}\n"
    "@media print{body{background:none}main{padding:0}*{print-color-adjust:exact}}\n",
};

static const char *const tones[] = {"", "good", "warning", "bad"};

static void escape(struct buf *out, struct bytes text)
{
    for (size_t i = 0; i < text.length; i++) {
        if (strchr("<>&\"'", text.data[i]) != NULL) {
            buf_printf(out, "&#%d;", text.data[i]);
        } else {
            buf_append_u8(out, text.data[i]);
        }
    }
}

void page_escape(struct buf *out, const char *text)
{
    escape(out, bytes_of_text(text));
}

static void element(struct buf *out, const char *tag, const char *text)
{
    if (text != NULL) {
        buf_printf(out, "<%s>", tag);
        page_escape(out, text);
        buf_printf(out, "</%s>", tag);
    }
}

void page_begin(struct buf *out, const char *command, const char *title, const char *subtitle)
{
    buf_append_text(out, "<!DOCTYPE html>\n<html lang=\"en\">\n<head>\n<meta charset=\"utf-8\">\n"
                         "<meta name=\"viewport\" content=\"width=device-width,initial-scale=1\">\n");
    element(out, "title", title);
    buf_printf(out, "\n<style>\n%s%s%s</style>\n</head>\n<body>\n<main>\n<header>", style[0], style[1], style[2]);
    element(out, "b", command);
    element(out, "h1", title);
    element(out, "p", subtitle);
    buf_append_text(out, "</header>\n");
}

void page_end(struct buf *out)
{
    buf_append_text(out, "</main>\n</body>\n</html>\n");
}

void page_figure(struct buf *out, enum page_tone tone, const char *label, const char *value, const char *note_format,
                 ...)
{
    struct buf note;
    va_list args;
    buf_init(&note, TEXT_BYTES_MAX);
    if (note_format != NULL) {
        va_start(args, note_format);
        buf_vprintf(&note, note_format, args);
        va_end(args);
    }
    buf_printf(out, "<div class=\"figure %s\">", tones[tone]);
    element(out, "span", label);
    element(out, "strong", value);
    element(out, "small", buf_text(&note));
    buf_append_text(out, "</div>\n");
    buf_free(&note);
}

void page_notice(struct buf *out, enum page_tone tone, const char *text)
{
    buf_printf(out, "<p class=\"notice %s\">", tones[tone]);
    page_escape(out, text);
    buf_append_text(out, "</p>\n");
}

void page_section(struct buf *out, const char *heading, const char *text)
{
    buf_append_text(out, "<section>");
    element(out, "h2", heading);
    element(out, "p", text);
    buf_append_text(out, "</section>\n");
}

void page_command(struct buf *out, const char *command_line)
{
    element(out, "pre", command_line);
    buf_append_u8(out, '\n');
}

static void write_cells(struct buf *out, const char *tag, const char *cells)
{
    for (const char *at = cells;; at++) {
        const size_t length = strcspn(at, "\t");
        buf_printf(out, "<%s>", tag);
        escape(out, bytes_of(at, length));
        buf_printf(out, "</%s>", tag);
        at += length;
        if (*at == '\0') {
            break;
        }
    }
    buf_append_text(out, "</tr>\n");
}

void page_table_begin(struct buf *out, const char *cells)
{
    buf_append_text(out, "<div class=\"table\"><table>\n<tr>");
    write_cells(out, "th", cells);
}

void page_row(struct buf *out, enum page_tone tone, const char *cells_format, ...)
{
    struct buf cells;
    va_list args;
    buf_init(&cells, TEXT_BYTES_MAX);
    va_start(args, cells_format);
    buf_vprintf(&cells, cells_format, args);
    va_end(args);
    if (tone == PAGE_PLAIN) {
        buf_append_text(out, "<tr>");
    } else {
        buf_printf(out, "<tr class=\"%s\">", tones[tone]);
    }
    write_cells(out, "td", buf_text(&cells));
    buf_free(&cells);
}

void page_table_end(struct buf *out)
{
    buf_append_text(out, "</table></div>\n");
}
