/* worker/proxy/chat_probes: what a server's chat template takes, found by a few short requests at its start.
 *
 * The first probe is a plain chat, which the server must answer. Some others each try a form of conversation that some templates refuse
 * or drop, and spelling.h then avoids those forms. The rest are the bodies that routers write for a usual request of each dialect. If
 * one of those fails, `status` names the dialect, and the model stays in service. Pure. */
#ifndef SHOAL_WORKER_PROXY_CHAT_PROBES_H
#define SHOAL_WORKER_PROXY_CHAT_PROBES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/status.h"

enum chat_form {
    CHAT_VARIABLES = 1,      /* chat_template_kwargs */
    CHAT_DEVELOPER = 2,      /* the role `developer`, anywhere, and beside later system messages */
    CHAT_LATE_SYSTEM = 4,    /* a system message after another message, shown in its place */
    CHAT_USER_ANYWHERE = 8,  /* a user's message after a tool's result, or after another of the user's */
    CHAT_UNUSED_EFFORT = 16, /* a reasoning effort while thinking is off */
    CHAT_RESUMED = 32        /* an answer that is cut after its first output, and goes on in another call: resume.h */
};

enum { CHAT_CUT_TOKENS = 24 };

/* Zeroed at first. Forms that the caller puts into `lacks` are not tried. */
struct chat_probes {
    unsigned at;                 /* the probe under way; 0 also after the last one */
    unsigned lacks;              /* enum chat_form */
    unsigned resumes;            /* enum resume_part: where a probe was cut and went on rightly, */
    unsigned misreads;           /* and where one did not, which rules that part out */
    uint32_t input_tokens;       /* the server's count for that probe, which the caller sets */
    uint32_t cached_tokens;      /* of those, likewise; 0 unless the server has told */
    uint32_t plain_tokens;       /* and for a short chat */
    bool counts_late;            /* a probe or a later chat had output before any count */
    char why_no_resume[200];     /* the last failure of a probe that was cut; "": none has failed */
    char failed[64];             /* the endpoints whose probes have failed */
    char advice[ERROR_TEXT_MAX]; /* for the operator; "": none has */
};

/* In the form in which routers write bodies. */
const char *chat_probes_body(const struct chat_probes *probes);
bool chat_probes_cuts(
    const struct chat_probes *probes); /* it is a probe of CHAT_RESUMED, which needs CHAT_CUT_TOKENS */
/* The forms to avoid in the next body. */
unsigned chat_probes_lacks(const struct chat_probes *probes);
/* The probe has ended, with `error` unless that is NULL. False: it was the last one. */
bool chat_probes_next(struct chat_probes *probes, unsigned cut_part, const struct error *error);

#endif
