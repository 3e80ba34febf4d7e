/* worker/proxy/shell/foreign_state.c: how a foreign runner ends. */
#include <signal.h>

#include "net/child.h"
#include "proto/foreign/quotation.h"
#include "worker/proxy/shell/foreign_state.h"

/* A reason in `shoal status` names the server or the stage that it is about. */
static void name_source(const struct foreign *foreign, struct error *error)
{
    const struct shell_options *options = foreign->config.options;
    if (foreign_is_attached(foreign)) {
        error_prefix(error, "%s", options->url);
    } else if (options->stages > 1) {
        error_prefix(error, "stage %d at %s", (int)options->stage, options->link_host);
    }
}

void foreign_end(struct foreign *foreign, const struct error *error)
{
    if (foreign->phase == OVER) {
        return;
    }
    foreign->phase = OVER;
    foreign->last_report = report_new(error != NULL ? REPORT_FAILED : REPORT_ENDED);
    if (error != NULL) {
        foreign->last_report->error = *error;
        name_source(foreign, &foreign->last_report->error);
    }
    loop_timer_stop(&foreign->timer);
    if (foreign->child != NULL) {
        child_signal(foreign->child, SIGKILL);
    }
    foreign_wake_shell(foreign);
}

void foreign_fail_quoting(struct foreign *foreign, const struct error *error)
{
    const char *line = last_line_text(&foreign->last_line, foreign_now_us(foreign));
    struct error quoting;
    (void)error_set(&quoting, error->status, "%s%s%s", error->text, line[0] != '\0' ? "; " QUOTATION_OF_LOG : "", line);
    foreign_end(foreign, &quoting);
}
