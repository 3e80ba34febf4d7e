/* progress: see progress.h. */
#include "router/batches/progress.h"

#include <inttypes.h>

#include "base/format.h"
#include "base/json/line.h"
#include "base/json/writer.h"
#include "base/mem.h"

#define STORAGE_FULL "The tenant's files, or the router's disk, left no room for more results."
#define DEADLY_CODE  "batch_quarantined"
#define DEADLY       "The batch was stopped because its requests keep crashing the model's servers. Check their parameters."

static void keep_receipts(struct progress *progress)
{
    struct proto_kept_batch *record = &progress->record;
    size_t count = record->charges_count > 0;
    progress->receipts[0] = (struct proto_batch_receipt){
        .receipt = record->receipt, .charges = record->charges, .charges_count = record->charges_count};
    for (size_t i = 0; i < record->receipts_count && count < COUNT_OF(progress->receipts); i++) {
        progress->receipts[count++] = record->receipts[i];
    }
    record->receipts = progress->receipts;
    record->receipts_count = count;
}

bool progress_open(struct progress *progress, struct bytes frame)
{
    struct proto_message message;
    struct proto_kept_batch *record = &progress->record;
    *progress = (struct progress){0};
    buf_init(&progress->frame, PROTO_FRAME_BYTES_MAX);
    buf_init(&progress->errors, BATCH_ERRORS_BYTES_MAX);
    buf_init(&progress->output_lines, SIZE_MAX / 4);
    buf_init(&progress->error_lines, SIZE_MAX / 4);
    arena_init(&progress->arena, PROTO_FRAME_BYTES_MAX);
    buf_append_bytes(&progress->frame, frame);
    if (proto_decode(buf_bytes(&progress->frame), &progress->arena, &message, NULL) != STATUS_OK ||
        message.opcode != PROTO_KEPT_BATCH || !object_is_id(message.any.kept_batch.id, OBJECT_BATCH) ||
        message.any.kept_batch.total > BATCH_LINES_MAX) {
        return false;
    }
    *record = message.any.kept_batch;
    keep_receipts(progress);
    if (record->done.length > 0) {
        memcpy(progress->done, record->done.data, record->done.length);
    }
    buf_append_bytes(&progress->errors, record->errors);
    return true;
}

void progress_close(struct progress *progress)
{
    buf_free(&progress->frame);
    buf_free(&progress->errors);
    buf_free(&progress->output_lines);
    buf_free(&progress->error_lines);
    arena_free(&progress->arena);
    mem_free(progress->charges.items);
}

void progress_validated(struct progress *progress, const struct batch_input *input, uint64_t wall_s)
{
    struct proto_kept_batch *record = &progress->record;
    progress->is_changed = true;
    if (input->errors_count == 0) {
        record->state = PROTO_JOB_RUNNING;
        record->started_s = wall_s;
        record->total = input->count;
        memcpy(progress->model, input->models[0].name, sizeof(progress->model));
        record->model = bytes_of_text(input->models_count == 1 ? progress->model : "");
        return;
    }
    record->outcome = PROTO_JOB_FAILED;
    buf_append_bytes(&progress->errors, buf_bytes(&input->errors));
    if (input->errors_count > BATCH_ERRORS_MAX) {
        char more[64];
        (void)format_into(more, sizeof(more), "%" PRIu64 " more errors are not listed.",
                          input->errors_count - BATCH_ERRORS_MAX);
        object_write_error(&progress->errors, "too_many_errors", 0, "", more);
    }
}

/* False: it has stopped already, or has nothing left to do. */
static bool stop(struct progress *progress, enum proto_job_outcome outcome, uint64_t wall_s)
{
    struct proto_kept_batch *record = &progress->record;
    const bool has_work = record->state == PROTO_JOB_VALIDATING || record->completed + record->failed < record->total;
    if (record->outcome != PROTO_JOB_COMPLETED || !has_work) {
        return false;
    }
    progress->is_changed = true;
    record->outcome = outcome;
    record->cancelling_s = outcome == PROTO_JOB_CANCELLED ? wall_s : 0;
    return true;
}

void progress_stop_deadly(struct progress *progress)
{
    if (stop(progress, PROTO_JOB_FAILED, 0)) {
        object_write_error(&progress->errors, DEADLY_CODE, 0, "", DEADLY);
    }
}

void progress_stop(struct progress *progress, enum proto_job_outcome outcome, uint64_t wall_s)
{
    if (stop(progress, outcome, wall_s) && outcome == PROTO_JOB_FAILED) {
        object_write_error(&progress->errors, "storage_full", 0, "", STORAGE_FULL);
    }
}

void progress_advance(struct progress *progress, uint64_t wall_s)
{
    struct proto_kept_batch *record = &progress->record;
    const bool is_done = record->state == PROTO_JOB_VALIDATING ? record->outcome != PROTO_JOB_COMPLETED
                                                               : record->completed + record->failed == record->total;
    if (record->state == PROTO_JOB_FINALIZING && !progress->is_changed) {
        record->state = PROTO_JOB_OVER;
        record->ended_s = wall_s;
        record->removed_s = wall_s + record->removed_s - record->expires_s;
        progress->is_changed = true;
    } else if (record->state < PROTO_JOB_FINALIZING && is_done) {
        record->state = PROTO_JOB_FINALIZING;
        record->finalizing_s = record->total > 0 ? wall_s : 0;
        object_result_id(progress->output_file, record->id, wall_s, 0);
        object_result_id(progress->error_file, record->id, wall_s, 1);
        record->output_file = bytes_of_text(record->completed > 0 ? progress->output_file : "");
        record->error_file = bytes_of_text(record->failed > 0 ? progress->error_file : "");
        progress->is_changed = true;
    }
}

/* ---- results */

void progress_line_id(const struct progress *progress, const struct batch_line *line, char *out, size_t out_size)
{
    const struct bytes id = progress->record.id;
    (void)format_into(out, out_size, "batch_req_%.*s%04x", (int)(id.length - strlen(OBJECT_BATCH)),
                      (const char *)id.data + strlen(OBJECT_BATCH), (unsigned)line->index);
}

static struct json_writer begin_result(struct progress *progress, const struct batch_line *line, const char *id,
                                       bool is_fine)
{
    struct buf *out = is_fine ? &progress->output_lines : &progress->error_lines;
    CHECK((progress->done[line->index / 8] >> line->index % 8 & 1) == 0);
    progress->done[line->index / 8] |= (uint8_t)(1U << line->index % 8);
    progress->record.completed += is_fine;
    progress->record.failed += !is_fine;
    progress->is_changed = true;
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", id);
    json_line_append(json_add_raw(&json, "custom_id"), buf_bytes(&line->custom_id));
    return json;
}

static void add_charge(struct progress *progress, const struct book_row *charge)
{
    size_t i = 0;
    while (i < progress->charges.count &&
           memcmp(&progress->charges.items[i].whose, &charge->whose, sizeof(charge->whose)) != 0) {
        i++;
    }
    if (i == progress->charges.count) {
        ARRAY_PUSH(&progress->charges)->whose = charge->whose;
    }
    book_row_add(&progress->charges.items[i], charge);
    progress->record.input_tokens += charge->input_tokens;
    progress->record.cached_tokens += charge->cached_tokens;
    progress->record.output_tokens += charge->output_tokens;
}

void progress_answer(struct progress *progress, const struct batch_line *line, const struct progress_answer *answer)
{
    char id[64];
    const struct bytes body = bytes_trim_end(answer->body, "\n");
    progress_line_id(progress, line, id, sizeof(id));
    struct json_writer json = begin_result(progress, line, id, answer->http_status == 200);
    json_begin_object(&json, "response");
    json_add_count(&json, "status_code", answer->http_status);
    json_add_text(&json, "request_id", id);
    json_line_append(json_add_raw(&json, "body"), body);
    if (answer->ignored != NULL && answer->ignored->count > 0) {
        struct buf names;
        buf_init(&names, JSON_LENGTH_MAX);
        openai_ignored_write(answer->ignored, &names);
        json_begin_object(&json, "headers");
        json_add_bytes(&json, "x-shoal-ignored", buf_bytes(&names));
        json_end(&json);
        buf_free(&names);
    }
    json_end(&json);
    json_add_null(&json, "error");
    json_end(&json);
    buf_append_u8(json.out, '\n');
    if (answer->charge != NULL) {
        add_charge(progress, answer->charge);
        progress->record.reasoning_tokens += answer->reasoning_tokens;
    }
}

void progress_skip(struct progress *progress, const struct batch_line *line)
{
    static const char *const reasons[][2] = {
        [PROTO_JOB_FAILED] = {"storage_full", STORAGE_FULL},
        [PROTO_JOB_EXPIRED] = {"batch_expired", "The batch expired before this request was answered."},
        [PROTO_JOB_CANCELLED] = {"batch_cancelled", "The batch was cancelled before this request was answered."},
    };
    static const char *const deadly[] = {DEADLY_CODE, DEADLY};
    const char *const *reason =
        strstr(buf_text(&progress->errors), DEADLY_CODE) != NULL ? deadly : reasons[progress->record.outcome];
    char id[64];
    CHECK(reason[0] != NULL);
    progress_line_id(progress, line, id, sizeof(id));
    struct json_writer json = begin_result(progress, line, id, false);
    json_add_null(&json, "response");
    json_begin_object(&json, "error");
    json_add_text(&json, "code", reason[0]);
    json_add_text(&json, "message", reason[1]);
    json_end(&json);
    json_end(&json);
    buf_append_u8(json.out, '\n');
}

static void swap(struct buf *a, struct buf *b)
{
    const struct buf was = *a;
    *a = *b;
    *b = was;
}

void progress_commit(struct progress *progress, uint64_t receipt, struct store_job *job)
{
    struct proto_kept_batch *record = &progress->record;
    struct error error;
    record->output_bytes += progress->output_lines.length;
    record->error_bytes += progress->error_lines.length;
    swap(&job->data, &progress->output_lines);
    swap(&job->errors, &progress->error_lines);
    record->done = bytes_of(progress->done, record->state < PROTO_JOB_FINALIZING ? (record->total + 7) / 8 : 0);
    record->errors = buf_bytes(&progress->errors);
    record->receipt = receipt;
    record->charges = mem_new_array(struct proto_usage_row, progress->charges.count);
    record->charges_count = progress->charges.count;
    for (size_t i = 0; i < progress->charges.count; i++) {
        record->charges[i] = book_row_message(&progress->charges.items[i]);
    }
    CHECK(proto_encode(&job->record, PROTO_KEPT_BATCH, record, &error) == STATUS_OK);
    mem_free(record->charges);
    record->charges = NULL;
    record->charges_count = progress->charges.count = 0;
    progress->is_changed = false;
}
