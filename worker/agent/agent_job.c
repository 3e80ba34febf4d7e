/* worker/agent/agent_job.c: a job's name, its processes, and its fields (agent_job.def). */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "proto/settings.h"
#include "worker/agent/agent.h"

_Static_assert((int)AGENT_WORDS_BYTES >= (int)SETTING_ARGUMENTS_BYTES_MAX &&
                   AGENT_WORDS_BYTES >= SETTING_VARIABLES_MAX * (SETTING_VARIABLE_BYTES_MAX + 1),
               "a job holds what a model may have");

const struct agent_field agent_fields[] = {
#define JOB_FIELD(name, type, size, change, flag, value)                                                               \
    {#name, flag, JOB_##type, JOB_##change, offsetof(struct agent_job, name), sizeof(JOB_TYPE_##type size)},
#include "worker/agent/agent_job.def"
    {0}};

void agent_name_job(struct agent_job *job)
{
    if (job->stages > 1) {
        snprintf(job->name, sizeof(job->name), "%s.s%u", job->replica, (unsigned)job->stage);
    } else {
        snprintf(job->name, sizeof(job->name), "%s", job->replica);
    }
}

bool agent_job_is_foreign(const struct agent_job *job)
{
    return job->kind[0] != '\0';
}

bool agent_job_is_attached(const struct agent_job *job)
{
    return job->url[0] != '\0';
}

bool agent_job_has_launcher(const struct agent_job *job)
{
    return job->ranks > 1 && !agent_job_is_foreign(job);
}

bool agent_words_add(struct agent_words *words, struct bytes word)
{
    if (word.length >= sizeof(words->text) - words->bytes) {
        return false;
    }
    bytes_to_text(words->text + words->bytes, word.length + 1, word);
    words->bytes += word.length + 1;
    return true;
}

#define TAKE_NUMBER(to, value) (to) = (value);
#define TAKE_BOOL(to, value)   (to) = (value);
#define TAKE_TEXT(to, value)   bytes_to_text(to, sizeof(to), value);
#define TAKE_WORDS(to, list)                                                                                           \
    for (size_t i = 0; i < list##_count; i++) {                                                                        \
        CHECK(agent_words_add(&(to), (list)[i].name));                                                                 \
    }

void agent_job_take(struct agent_job *job, const struct proto_assignment *from)
{
    char files_id[PROTO_FILES_ID_BYTES];
    proto_files_id(from->files, files_id);
    *job = (struct agent_job){.is_outgoing = from->is_outgoing,
                              .has_session = from->session_token.length == sizeof(job->session)};
#define JOB_FIELD(name, type, size, change, flag, value) TAKE_##type(job->name, value)
#include "worker/agent/agent_job.def"
    if (job->has_session) {
        memcpy(job->session, from->session_token.data, sizeof(job->session));
    }
    agent_name_job(job);
}

/* Whether the jobs agree in every field whose change does at least that much. */
static bool agree(const struct agent_job *a, const struct agent_job *b, enum agent_change change)
{
    for (const struct agent_field *field = agent_fields; field->name != NULL; field++) {
        const char *in_a = (const char *)a + field->offset, *in_b = (const char *)b + field->offset;
        if (field->change >= change &&
            (field->type == JOB_TEXT ? strcmp(in_a, in_b) : memcmp(in_a, in_b, field->size)) != 0) {
            return false;
        }
    }
    return true;
}

bool agent_jobs_equal(const struct agent_job *a, const struct agent_job *b)
{
    return agree(a, b, JOB_RESTARTS);
}

/* Whether an engine of job `a` opens the same files in the same way as one of `b`. */
bool agent_loads_alike(const struct agent_job *a, const struct agent_job *b)
{
    return !agent_has_other_files(a, b) && agree(a, b, JOB_RELOADS);
}
