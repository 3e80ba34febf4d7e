/* worker/proxy/chat_probes.c: see chat_probes.h. */
#include "worker/proxy/chat_probes.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "proto/passed.h"

/* A template that drops this text leaves the prompt much shorter. Any tokenizer makes at least one token of each word. */
#define TWICE(text) text text
#define LONG_TEXT   TWICE(TWICE(TWICE(TWICE("q x z j k v "))))
enum { LONG_TEXT_TOKENS_MIN = 64 };

/* clang-format off */
#define SAYS(role, text) "{\"role\":\"" role "\",\"content\":\"" text "\"},"
#define CHAT(options, members, earlier) DRAWN_CHAT("\"temperature\":0," options, members, earlier)
#define DRAWN_CHAT(options, members, earlier) \
    "{" options "\n" members "\"messages\":[" earlier "{\"role\":\"user\",\"content\":\"a b c d e f g\"}]}"
#define SYSTEM SAYS("system", "a")
#define TURN   SAYS("user", "a") SAYS("assistant", "a")
#define LONG_TURN SAYS("user", TWICE(LONG_TEXT)) SAYS("assistant", "a")
/* For a template that gathers system messages at the front, this is the probe before it again, which the server has cached. */
#define REORDERED SYSTEM LONG_TURN SAYS("system", "b")
#define EFFORT "\"reasoning_effort\":\"low\","
#define SWITCH "\"chat_template_kwargs\":{\"enable_thinking\":false},"
#define THINKING(is) "\"chat_template_kwargs\":{\"thinking\":" is ",\"enable_thinking\":" is "},"
#define RESULT "{\"role\":\"assistant\",\"content\":\"\",\"tool_calls\":[{\"id\":\"call00001\",\"type\":\"function\"," \
    "\"function\":{\"name\":\"f\",\"arguments\":\"{}\"}}]},{\"role\":\"tool\",\"tool_call_id\":\"call00001\",\"content\":\"a\"},"

static const struct probe {
    unsigned form;        /* that it tries, */
    const char *endpoint; /* or else the dialect */
    const char *body;
} table[] = {
    {0, NULL, CHAT("", "", "")},
    {0, "/v1/chat/completions", CHAT("", "", SYSTEM)},
    {CHAT_VARIABLES, NULL, CHAT("", SWITCH, "")},
    {CHAT_UNUSED_EFFORT, NULL, CHAT("", EFFORT "\"chat_template_kwargs\":{" EFFORT "\"enable_thinking\":false},", "")},
    {CHAT_DEVELOPER, NULL, CHAT("", "", SYSTEM TURN SYSTEM SAYS("developer", LONG_TEXT))},
    {CHAT_LATE_SYSTEM, NULL, CHAT("", "", SYSTEM SYSTEM TURN SAYS("system", LONG_TEXT))},
    {CHAT_LATE_SYSTEM, NULL, CHAT("", "", SYSTEM SAYS("system", "b") LONG_TURN)},
    {CHAT_LATE_SYSTEM, NULL, CHAT("", "", REORDERED)},
    {CHAT_USER_ANYWHERE, NULL, CHAT("", "", SYSTEM SAYS("user", "a") RESULT SAYS("user", LONG_TEXT))},
    {CHAT_RESUMED, NULL, CHAT("", THINKING("true"), "")},
    {CHAT_RESUMED, NULL, CHAT("", THINKING("false"), "")},
    {0, "/v1/responses", CHAT("\"" PASSED_DEVELOPERS "\":[1],", "", SYSTEM SYSTEM)},
    {0, "/v1/messages", CHAT("", SWITCH, SYSTEM)},
    {0, NULL, DRAWN_CHAT("\"temperature\":1,\"top_p\":0.01,\"top_k\":2,", "", "")}, /* as in proxy_send_canary */
};
/* clang-format on */

const char *chat_probes_body(const struct chat_probes *probes)
{
    return table[probes->at].body;
}

bool chat_probes_cuts(const struct chat_probes *probes)
{
    return table[probes->at].form == CHAT_RESUMED;
}

unsigned chat_probes_lacks(const struct chat_probes *probes)
{
    return table[probes->at].form != 0 && !chat_probes_cuts(probes) ? 0 : probes->lacks;
}

static void note_failure(struct chat_probes *probes, const struct probe *probe, const struct error *error)
{
    const size_t used = strlen(probes->failed);
    probes->lacks |= probe->form;
    if (probe->endpoint != NULL) {
        (void)format_into(probes->failed + used, sizeof(probes->failed) - used, "%s%s", used > 0 ? ", " : "",
                          probe->endpoint);
        (void)format_into(probes->advice, sizeof(probes->advice),
                          "a test request with a system message fails on %s: %s", probes->failed, error->text);
    }
}

bool chat_probes_next(struct chat_probes *probes, unsigned cut_part, const struct error *error)
{
    const struct probe *probe = &table[probes->at];
    const bool is_short = probes->input_tokens < probes->plain_tokens + LONG_TEXT_TOKENS_MIN;
    if (error == NULL &&
        probe->form == 0) { /* the second replaces the first, which may have a long default system message */
        probes->plain_tokens = probes->input_tokens;
    } else if (error != NULL && error->status == STATUS_FULL) { /* that says nothing, and `system` is the safer role */
        probes->lacks |= probe->form & CHAT_DEVELOPER;
    } else if (error != NULL && !chat_probes_cuts(probes)) {
        note_failure(probes, probe, error);
    } else if (is_short && strstr(probe->body, LONG_TEXT) != NULL) {
        probes->lacks |= probe->form;
    } else if (strstr(probe->body, REORDERED) != NULL &&
               probes->cached_tokens + 2 * LONG_TEXT_TOKENS_MIN > probes->input_tokens) {
        probes->lacks |= CHAT_LATE_SYSTEM | CHAT_DEVELOPER;
    }
    if (error != NULL && error->status != STATUS_FULL && chat_probes_cuts(probes)) {
        (void)format_into(probes->why_no_resume, sizeof(probes->why_no_resume), "%s", error->text);
    }
    probes->misreads |= error != NULL ? cut_part : 0;
    probes->resumes = (probes->resumes | cut_part) & ~probes->misreads;
    do {
        probes->at = (probes->at + 1) % (unsigned)COUNT_OF(table);
    } while ((table[probes->at].form & probes->lacks) != 0);
    return probes->at > 0;
}
