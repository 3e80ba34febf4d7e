/* worker/agent/exam.c: see exam.h. */
#include "worker/agent/exam.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"

enum { READING_COUNTS_US = 30000000, FAILED_AGAIN_US = 60000000, DISTURBED_AGAIN_US = 300000000 };

static bool read_level(const struct json *row, uint64_t *level)
{
    static const char *const names[] = {"ok", "warn", "fail"};
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        if (json_is_string(json_get(row, "result"), names[i])) {
            *level = i;
            return true;
        }
    }
    return false;
}

static bool read_check(const struct json *row, struct exam_check *check)
{
    const char *name = json_text(json_get(row, "check")), *found = json_text(json_get(row, "found")),
               *advice = json_text(json_get(row, "advice"));
    if (!read_level(row, &check->level) || name == NULL || found == NULL || advice == NULL) {
        return false;
    }
    /* A text that is cut must not be cut inside a character. */
    if (strlen(name) >= sizeof(check->name) || strlen(found) >= sizeof(check->found) ||
        strlen(advice) >= sizeof(check->advice)) {
        return false;
    }
    snprintf(check->name, sizeof(check->name), "%s", name);
    snprintf(check->found, sizeof(check->found), "%s", found);
    snprintf(check->advice, sizeof(check->advice), "%s", advice);
    return true;
}

enum status exam_read(struct exam *exam, struct bytes text, struct error *error)
{
    struct json *root = NULL;
    enum status status = json_parse(text, &root, error);
    if (status != STATUS_OK) {
        return error_set(error, STATUS_INVALID, "the preflight result is not valid JSON");
    }
    const struct json *rows = json_get(root, "rows");
    struct exam read = {.fitness = PROTO_FITNESS_FIT,
                        .checks_count = json_count(rows),
                        .disturbed = json_bool(json_get(root, "disturbed"), false)};
    bool good = read.checks_count > 0 && read.checks_count <= EXAM_CHECKS_MAX;
    for (size_t i = 0; good && i < read.checks_count; i++) {
        good = read_check(json_at(rows, i), &read.checks[i]);
        read.fitness = read.checks[i].level == 2 ? PROTO_FITNESS_UNFIT : read.fitness;
    }
    json_free(root);
    if (!good) {
        return error_set(error, STATUS_INVALID, "the preflight result has no rows, too many, or an incomplete row");
    }
    *exam = read;
    return STATUS_OK;
}

void exam_tell(const struct exam *exam, struct proto_check *checks, struct proto_inventory *inventory)
{
    for (size_t i = 0; i < exam->checks_count; i++) {
        checks[i] = (struct proto_check){.level = exam->checks[i].level,
                                         .name = bytes_of_text(exam->checks[i].name),
                                         .found = bytes_of_text(exam->checks[i].found),
                                         .advice = bytes_of_text(exam->checks[i].advice)};
    }
    inventory->checks = checks;
    inventory->checks_count = exam->checks_count;
}

bool exam_is_due(const struct exam *exam, uint64_t waited_us, bool at_rest)
{
    return exam->fitness == PROTO_FITNESS_UNFIT ? waited_us > FAILED_AGAIN_US
                                                : exam->disturbed && at_rest && waited_us > DISTURBED_AGAIN_US;
}

void clock_probe_asked(struct clock_probe *probe, uint64_t sequence, uint64_t wall_us)
{
    probe->sequence = sequence;
    probe->asked_us = wall_us;
}

void clock_probe_answered(struct clock_probe *probe, uint64_t sequence, uint64_t leader_wall_us, uint64_t wall_us)
{
    if (sequence != probe->sequence || probe->asked_us == 0 || wall_us < probe->asked_us) {
        return; /* an old answer, a second one, or our clock was set back meanwhile */
    }
    uint64_t trip_us = wall_us - probe->asked_us;
    bool stale = !probe->known || wall_us - probe->read_us > READING_COUNTS_US || wall_us < probe->read_us;
    if (stale || trip_us <= probe->trip_us) {
        /* 2^53 µs are 285 years: differences of two clocks are exact in a double. */
        probe->offset_s = ((double)probe->asked_us + (double)trip_us / 2 - (double)leader_wall_us) * 1e-6;
        probe->trip_us = trip_us;
        probe->read_us = wall_us;
        probe->known = true;
    }
    probe->asked_us = 0;
}

void clock_probe_forget(struct clock_probe *probe)
{
    *probe = (struct clock_probe){0};
}
