/* worker/agent/agent_store.c: what an agent must remember over its own death, as JSON: the last assignment taken, and
 * per replica the job, the process that may still run it, and the highest epoch that this node ever ran. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/json/json.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "proto/settings.h"
#include "worker/agent/agent.h"

static void save_job(struct json_writer *json, const char *name, const struct agent_job *job)
{
    json_begin_object(json, name);
    for (const struct agent_field *field = agent_fields; field->name != NULL; field++) {
        const void *value = (const char *)job + field->offset;
        if (field->type == JOB_NUMBER) {
            json_add_count(json, field->name, *(const uint64_t *)value);
        } else if (field->type == JOB_BOOL) {
            json_add_bool(json, field->name, *(const bool *)value);
        } else if (field->type == JOB_TEXT) {
            json_add_text(json, field->name, value);
        } else {
            const struct agent_words *words = value;
            json_begin_array(json, field->name);
            for (size_t at = 0; at < words->bytes; at += strlen(words->text + at) + 1) {
                json_add_text(json, NULL, words->text + at);
            }
            json_end(json);
        }
    }
    if (job->has_session) {
        char session[2 * AGENT_TOKEN_BYTES + 1];
        crypto_hex(session, job->session, AGENT_TOKEN_BYTES);
        json_add_text(json, "session", session);
        crypto_wipe(session, sizeof(session));
    }
    json_end(json);
}

/* The monotonic clock lasts as long as the process. */
static void save_warm(struct json_writer *json, const struct agent_engine *engine)
{
    json_begin_object(json, "warm");
    json_add_text(json, "folder", engine->folder);
    json_add_bool(json, "is_sleeper", engine->warm.is_sleeper);
    json_add_bool(json, "is_asleep", engine->phase == AGENT_WARM);
    json_add_count(json, "since_us", engine->phase_us);
    json_add_count(json, "gpu_bytes", engine->warm.gpu_bytes);
    json_add_count(json, "host_bytes", engine->warm.host_bytes);
    json_add_count(json, "sleep_us", engine->warm.sleep_us);
    json_add_count(json, "wake_us", engine->warm.wake_us);
    json_end(json);
}

void agent_save(const struct agent *agent, struct buf *out)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_count(&json, "format", 1);
    json_add_count(&json, "assign_incarnation", agent->assign_incarnation);
    json_add_count(&json, "assign_index", agent->assign_index);
    json_begin_array(&json, "engines");
    for (size_t i = 0; i < agent->engines_count; i++) {
        const struct agent_engine *engine = agent->engines[i];
        char token[2 * AGENT_TOKEN_BYTES + 1];
        crypto_hex(token, engine->token, AGENT_TOKEN_BYTES);
        json_break(&json, "\n");
        json_begin_object(&json, NULL);
        save_job(&json, "job", &engine->job);
        save_job(&json, "running", &engine->running);
        json_add_bool(&json, "wanted", engine->wanted);
        json_add_bool(&json, "spent", engine->spent);
        json_add_integer(&json, "pid", engine->pid);
        json_add_count(&json, "start_ticks", engine->start_ticks);
        json_add_text(&json, "token", token);
        json_add_count(&json, "epoch_highest", engine->epoch_highest);
        json_add_count(&json, "exits", engine->exits);
        json_add_bytes(&json, "last_exit", agent_last_exit(engine));
        if (engine->folder[0] != '\0') {
            save_warm(&json, engine);
        }
        json_begin_array(&json, "needs");
        json_add_count(&json, NULL, engine->needs.shared_bytes);
        json_add_count(&json, NULL, engine->needs.pool_bytes);
        json_add_count(&json, NULL, engine->needs.work_bytes);
        json_end(&json);
        json_end(&json);
    }
    json_end(&json);
    json_end(&json);
    buf_append_u8(out, '\n');
}

static bool load_text(char *to, size_t to_size, const struct json *value)
{
    struct bytes text = json_string(value);
    if (text.length >= to_size) {
        return false;
    }
    memset(to, 0, to_size);
    if (text.length > 0) {
        memcpy(to, text.data, text.length);
    }
    return true;
}

static bool load_job(struct agent_job *job, const struct json *from)
{
    bool fits = json_count(json_get(from, "variables")) <= SETTING_VARIABLES_MAX;
    job->ranks = job->stages = 1; /* the oldest files have neither */
    for (const struct agent_field *field = agent_fields; fits && field->name != NULL; field++) {
        const struct json *value = json_get(from, field->name);
        void *to = (char *)job + field->offset;
        if (field->type == JOB_NUMBER) {
            *(int64_t *)to = json_integer(value, *(int64_t *)to);
        } else if (field->type == JOB_BOOL) {
            *(bool *)to = json_bool(value, false);
        } else if (field->type == JOB_TEXT) {
            fits = load_text(to, field->size, value);
        }
        for (size_t i = 0; fits && field->type == JOB_WORDS && i < json_count(value); i++) {
            fits = agent_words_add(to, json_string(json_at(value, i)));
        }
    }
    const char *session = json_text(json_get(from, "session"));
    job->has_session = session != NULL && crypto_unhex(job->session, AGENT_TOKEN_BYTES, session) == STATUS_OK;
    agent_name_job(job);
    return fits;
}

static bool load_warm(struct agent_engine *engine, const struct json *from, uint64_t now_us)
{
    if (!load_text(engine->folder, sizeof(engine->folder), json_get(from, "folder"))) {
        return false;
    }
    if (engine->folder[0] != '\0') {
        memcpy(engine->job.name, engine->folder, sizeof(engine->folder));
        memcpy(engine->running.name, engine->folder, sizeof(engine->folder));
    }
    if (engine->adopted) {
        engine->warm = (struct agent_warm){.is_sleeper = json_bool(json_get(from, "is_sleeper"), false),
                                           .gpu_bytes = (uint64_t)json_integer(json_get(from, "gpu_bytes"), 0),
                                           .host_bytes = (uint64_t)json_integer(json_get(from, "host_bytes"), 0),
                                           .sleep_us = (uint64_t)json_integer(json_get(from, "sleep_us"), 0),
                                           .wake_us = (uint64_t)json_integer(json_get(from, "wake_us"), 0)};
    }
    if (engine->warm.is_sleeper) {
        const bool is_asleep = json_bool(json_get(from, "is_asleep"), false);
        engine->phase = is_asleep ? AGENT_WARM : AGENT_SUSPENDING;
        engine->phase_us = is_asleep ? (uint64_t)json_integer(json_get(from, "since_us"), 0) : now_us;
        engine->heard_us = now_us;
    }
    return true;
}

static bool load_engine(struct agent_engine *engine, const struct json *from, uint64_t now_us,
                        bool (*alive)(int pid, uint64_t start_ticks))
{
    const char *token = json_text(json_get(from, "token"));
    if (!load_job(&engine->job, json_get(from, "job")) || !load_job(&engine->running, json_get(from, "running")) ||
        engine->job.replica[0] == '\0' || token == NULL ||
        crypto_unhex(engine->token, AGENT_TOKEN_BYTES, token) != STATUS_OK) {
        return false;
    }
    engine->wanted = json_bool(json_get(from, "wanted"), false);
    engine->epoch_highest = (uint64_t)json_integer(json_get(from, "epoch_highest"), 0);
    const struct json *needs = json_get(from, "needs"); /* absent in old state files */
    engine->needs.shared_bytes = (uint64_t)json_integer(json_at(needs, 0), 0);
    engine->needs.pool_bytes = (uint64_t)json_integer(json_at(needs, 1), 0);
    engine->needs.work_bytes = (uint64_t)json_integer(json_at(needs, 2), 0);
    int64_t pid = json_integer(json_get(from, "pid"), 0);
    uint64_t start_ticks = (uint64_t)json_integer(json_get(from, "start_ticks"), 0);
    if (pid < 0 || pid > INT32_MAX ||
        !load_text(engine->last_exit, sizeof(engine->last_exit), json_get(from, "last_exit"))) {
        return false;
    }
    engine->spent = json_bool(json_get(from, "spent"), false);
    engine->exits = (unsigned)json_integer(json_get(from, "exits"), 0);
    engine->phase = AGENT_WAITING;
    engine->phase_us = now_us;
    if (pid > 0 && alive((int)pid, start_ticks)) {
        engine->pid = (int)pid;
        engine->start_ticks = start_ticks;
        engine->adopted = engine->measured = true;
        engine->options = OPTIONS_UNKNOWN;
        engine->phase = AGENT_STARTING; /* until it reports to us */
    } else if (engine->spent) {
        engine->report.state = PROTO_ENGINE_FAILED;
        snprintf(engine->report_reason, sizeof(engine->report_reason), "it ended while no agent ran");
        engine->report.reason = bytes_of_text(engine->report_reason);
    }
    if (pid > 0 && !engine->adopted && engine->wanted && engine->running.epoch == engine->job.epoch) {
        engine->exits++;
        snprintf(engine->last_exit, sizeof(engine->last_exit), "it ended while no agent ran");
    }
    return load_warm(engine, json_get(from, "warm"), now_us);
}

enum status agent_load(struct agent *agent, struct bytes text, uint64_t now_us,
                       bool (*alive)(int pid, uint64_t start_ticks), struct error *error)
{
    CHECK(agent->engines_count == 0);
    struct json *root = NULL;
    enum status status = json_parse(text, &root, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct json *engines = json_get(root, "engines");
    if (json_integer(json_get(root, "format"), 0) != 1 || json_count(engines) > AGENT_ENGINES_MAX) {
        status = error_set(error, STATUS_CORRUPT, "not an agent state file of format 1");
    }
    for (size_t i = 0; status == STATUS_OK && i < json_count(engines); i++) {
        struct agent_engine *engine = mem_new(struct agent_engine);
        agent->engines[agent->engines_count++] = engine;
        if (!load_engine(engine, json_at(engines, i), now_us, alive)) {
            status = error_set(error, STATUS_CORRUPT, "engine %zu of the agent's state is damaged", i);
        }
    }
    if (status == STATUS_OK) {
        agent->assign_incarnation = (uint64_t)json_integer(json_get(root, "assign_incarnation"), 0);
        agent->assign_index = (uint64_t)json_integer(json_get(root, "assign_index"), 0);
    } else {
        agent_free(agent);
    }
    json_free(root);
    return status;
}
