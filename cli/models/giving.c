/* cli/models/giving.c: see giving.h. */
#include "cli/models/giving.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "cli/client/operator_dir.h"
#include "cli/models/model_files.h"
#include "hub/listing.h"
#include "proto/files.h"

enum { ID_BYTES = PROTO_FILES_ID_BYTES / 2, PART_BYTES = 512 << 10, OFFER_US = 1000000, HEARD_US = 3000000 };

struct given {
    char *model, *folder; /* its name; where its files lie */
    bool has_source;      /* nodes may get them there */
    struct hub_listing listing;
    uint8_t id[ID_BYTES];
    bool is_heard;  /* a leader knows of it, and has said: */
    uint64_t nodes; /* that have it */
};

struct giving {
    struct operator_channel *channel; /* the command's */
    struct operator_ear ear;
    uint8_t *part;
    size_t count;
    struct given *list;
};

/* ---- what coordinators ask --------------------------------------------------------------------------------------- */

static struct given *find(const struct giving *giving, struct bytes id)
{
    for (size_t i = 0; i < giving->count; i++) {
        if (bytes_equal(id, bytes_of(giving->list[i].id, ID_BYTES))) {
            return &giving->list[i];
        }
    }
    return NULL;
}

/* Of a file that the list has; 0: it can't be read any more. */
static size_t read_part(const struct giving *giving, const struct given *given, const struct proto_file_ask *ask)
{
    ssize_t got = 0;
    for (size_t i = 0; i < given->listing.count; i++) {
        if (!bytes_equal(ask->name, bytes_of_text(given->listing.list[i].name))) {
            continue;
        }
        char *path = file_join(given->folder, given->listing.list[i].name);
        const int fd = open(path, O_RDONLY | O_CLOEXEC);
        got = fd >= 0 ? pread(fd, giving->part, MIN_OF(ask->length, (uint64_t)PART_BYTES), (off_t)ask->at) : 0;
        if (fd >= 0) {
            close(fd);
        }
        mem_free(path);
        break;
    }
    return got > 0 ? (size_t)got : 0;
}

static void hear(void *context, size_t from, const struct proto_message *message)
{
    struct giving *giving = context;
    const struct proto_file_ask *ask = &message->any.file_ask;
    if (message->opcode == PROTO_OFFERED) {
        struct given *given = find(giving, message->any.offered.files);
        if (given != NULL) {
            given->nodes = message->any.offered.nodes;
            given->is_heard = true;
        }
    } else if (message->opcode == PROTO_FILE_ASK) {
        const struct given *given = find(giving, ask->files);
        const struct proto_file_part part = {
            .files = ask->files,
            .name = ask->name,
            .at = ask->at,
            .data = bytes_of(giving->part, given != NULL ? read_part(giving, given, ask) : 0),
            .asker = ask->asker};
        operator_tell(giving->channel, from, PROTO_FILE_PART, &part);
    }
}

static void offer(void *context)
{
    struct giving *giving = context;
    for (size_t i = 0; i < giving->count; i++) {
        const struct proto_offer offer = {.files = bytes_of(giving->list[i].id, ID_BYTES)};
        operator_tell(giving->channel, OPERATOR_ALL, PROTO_OFFER, &offer);
    }
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static void add(struct giving *giving, const struct proto_view_model *model)
{
    struct given *given = &giving->list[giving->count];
    char *path = mem_strndup((const char *)model->path.data, model->path.length), id[PROTO_FILES_ID_BYTES];
    proto_files_id(model->files, id);
    if (file_exists(path) && hub_listing_read(model->files, false, &given->listing, NULL) == STATUS_OK &&
        crypto_unhex(given->id, ID_BYTES, id) == STATUS_OK) {
        given->folder = hub_listing_folder(&given->listing, path);
        given->model = mem_strndup((const char *)model->name.data, model->name.length);
        given->has_source = model->source.length > 0;
        giving->count++;
    }
    mem_free(path);
}

static void free_giving(struct giving *giving)
{
    for (size_t i = 0; i < giving->count; i++) {
        hub_listing_free(&giving->list[i].listing);
        mem_free(giving->list[i].folder);
        mem_free(giving->list[i].model);
    }
    mem_free(giving->list);
    mem_free(giving->part);
    mem_free(giving);
}

static bool is_heard(const struct giving *giving)
{
    size_t i = 0;
    while (i < giving->count && giving->list[i].is_heard) {
        i++;
    }
    return i == giving->count;
}

struct giving *giving_open(struct manage *manage, const struct proto_view_model *const *models, size_t count)
{
    struct giving *giving = mem_new(struct giving);
    giving->list = mem_new_array(struct given, MAX_OF(count, (size_t)1));
    for (size_t i = 0; i < count && model_files_are_elsewhere(manage->dir); i++) {
        if (models[i]->files.length > 0) {
            add(giving, models[i]);
        }
    }
    if (giving->count == 0) {
        free_giving(giving);
        return NULL;
    }
    giving->part = mem_alloc(PART_BYTES);
    giving->channel = manage->channel;
    giving->ear = (struct operator_ear){.context = giving, .hear = hear, .due = offer};
    operator_listen(giving->channel, &giving->ear);
    const uint64_t begin_us = clock_mono_us();
    while (!is_heard(giving) && clock_mono_us() - begin_us < HEARD_US) {
        offer(giving);
        manage_pause(manage);
    }
    return giving;
}

void giving_close(struct giving *giving)
{
    if (giving != NULL) {
        operator_listen(giving->channel, NULL);
        free_giving(giving);
    }
}

static bool is_alone(const struct given *given)
{
    return given->is_heard && given->nodes == 0;
}

bool giving_is_alone(const struct giving *giving, struct bytes model)
{
    for (size_t i = 0; giving != NULL && i < giving->count; i++) {
        if (bytes_equal(model, bytes_of_text(giving->list[i].model))) {
            return is_alone(&giving->list[i]);
        }
    }
    return false;
}

bool giving_is_needed(const struct giving *giving, struct bytes model)
{
    bool is = false;
    for (size_t i = 0; giving != NULL && i < giving->count; i++) {
        const struct given *given = &giving->list[i];
        is = is || (bytes_equal(model, bytes_of_text(given->model)) && is_alone(given) && !given->has_source);
    }
    return is;
}

void giving_follow(struct manage *manage, const struct readiness *state, struct giving_progress *progress)
{
    const uint64_t limit_us = clock_mono_us() + (uint64_t)(manage->options->timeout_s * 1e6);
    const unsigned now =
        state->files_bytes > 0 ? (unsigned)((double)state->files_done / (double)state->files_bytes * 10) : 0;
    if (state->files_done != progress->seen) {
        manage->deadline_us = MAX_OF(manage->deadline_us, limit_us);
    }
    if (now > progress->tenths) {
        fprintf(stderr, "the nodes have %u %% of the model's files\n", now * 10);
    }
    progress->seen = state->files_done;
    progress->tenths = MAX_OF(now, progress->tenths);
}

enum status giving_hand_over(struct manage *manage, struct giving *giving, struct error *error)
{
    for (size_t i = 0; giving != NULL && i < giving->count; i++) {
        const struct given *given = &giving->list[i];
        struct giving_progress progress = {0};
        bool goes_on = !given->has_source;
        while (goes_on && is_alone(given)) {
            const struct proto_status *answer;
            struct readiness state = {0};
            const enum status status = manage_status(manage, &answer, error);
            if (status != STATUS_OK && !manage_is_late(manage)) {
                return status;
            }
            bool has_no_node = status != STATUS_OK;
            if (status == STATUS_OK) {
                readiness_read(answer, given->model, &state);
                giving_follow(manage, &state, &progress);
                has_no_node = answer->is_settled && (state.is_adapter ? state.ready + state.pending == 0
                                                                      : state.pending > 0 && state.files_bytes == 0);
            }
            if (has_no_node || manage_is_late(manage)) {
                fprintf(stderr,
                        "shoal %s: no node has fetched the files of %s, which exist only on this machine: run `shoal "
                        "model add` again to upload them\n",
                        manage->command, given->model);
            }
            goes_on = !has_no_node && !manage_is_late(manage) && !state.is_checking;
            manage_pause(manage);
        }
    }
    return STATUS_OK;
}
