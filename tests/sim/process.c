/* process: what surrounds a coordinator's program: its end, its files, chance and its journal. The linker gives calls of
 * these functions to us (--wrap, CMakeLists.txt). Besides, this is where safety measures are taken out. */
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/consensus/outbox.h"
#include "coordinator/consensus/safe.h"
#include "coordinator/state/fsm_rules.h"
#include "tests/sim/world.h"

enum { SEGMENT_BYTES = 32 << 10 };

/* ---- its end ----------------------------------------------------------------------------------------------------- */

_Noreturn void __real__exit(int code);
_Noreturn void __wrap__exit(int code);

_Noreturn void __wrap__exit(int code)
{
    if (world.current == NULL) {
        __real__exit(code);
    }
    world_note("%s ends itself", world.current->name);
    world_exit();
}

/* ---- its files --------------------------------------------------------------------------------------------------- */

enum status __wrap_identity_read(const char *path, struct identity *out, struct error *error);
enum status __wrap_members_read(const char *path, struct members *out, struct error *error);
enum status __wrap_file_make_dirs(const char *path, unsigned mode, struct error *error);
enum status __wrap_file_write_atomic(const char *path, struct bytes content, unsigned mode, struct error *error);
bool __wrap_file_exists(const char *path);
enum status __wrap_file_read(const char *path, size_t length_max, struct buf *out, struct error *error);

enum status __wrap_identity_read(const char *path, struct identity *out, struct error *error)
{
    const struct world_host *host = world_host_named(path);
    (void)error;
    *out = (struct identity){0};
    snprintf(out->name, sizeof(out->name), "%s", host->name);
    memcpy(out->keys.public_key, host->key, CURVE_KEY_BYTES);
    return STATUS_OK;
}

enum status __wrap_members_read(const char *path, struct members *out, struct error *error)
{
    (void)path;
    (void)error;
    *out = (struct members){.cluster_id = "simulated", .count = world.hosts_count};
    out->list = mem_new_array(struct member, out->count);
    for (unsigned i = 0; i < world.hosts_count; i++) {
        struct member *member = &out->list[i];
        member->role = i < world.coordinators ? MEMBER_COORDINATOR : MEMBER_OPERATOR;
        member->raft_id = i < world.coordinators ? i + 1 : 0;
        snprintf(member->name, sizeof(member->name), "%s", world.hosts[i].name);
        snprintf(member->endpoint, sizeof(member->endpoint), "tcp://%s", world.hosts[i].name);
        memcpy(member->public_key, world.hosts[i].key, CURVE_KEY_BYTES);
        crypto_z85_encode(member->key_text, member->public_key);
    }
    return STATUS_OK;
}

enum status __wrap_file_make_dirs(const char *path, unsigned mode, struct error *error)
{
    (void)path;
    (void)mode;
    (void)error;
    return STATUS_OK;
}

/* Two are there again: the mark that the log was made, and its claim. */
static bool is_mark(const char *path)
{
    return strstr(path, "first-start") != NULL;
}

static bool is_claim(const char *path)
{
    return strstr(path, "claim") != NULL;
}

enum status __wrap_file_write_atomic(const char *path, struct bytes content, unsigned mode, struct error *error)
{
    struct world_host *host = world.current;
    (void)mode;
    (void)error;
    host->was_made |= is_mark(path);
    if (is_claim(path)) {
        CHECK(content.length == sizeof(host->claim));
        host->has_claim = true;
        memcpy(host->claim, content.data, sizeof(host->claim));
    }
    return STATUS_OK;
}

enum status __wrap_file_read(const char *path, size_t length_max, struct buf *out, struct error *error)
{
    (void)error;
    CHECK(is_claim(path) && length_max >= sizeof(world.current->claim));
    buf_append(out, world.current->claim, sizeof(world.current->claim));
    return STATUS_OK;
}

bool __wrap_file_exists(const char *path)
{
    return (is_mark(path) && world.current->was_made) || (is_claim(path) && world.current->has_claim);
}

/* ---- chance and journal ------------------------------------------------------------------------------------------ */

void __wrap_crypto_random(void *out, size_t length);
void __wrap_log_event(enum log_level level, const char *room, const char *event, const char *format, ...);

void __wrap_crypto_random(void *out, size_t length)
{
    for (size_t i = 0; i < length; i++) {
        ((uint8_t *)out)[i] = (uint8_t)world_below(256);
    }
}

void __wrap_log_event(enum log_level level, const char *room, const char *event, const char *format, ...)
{
    if (!world.is_loud || level == LOG_DEBUG) {
        return;
    }
    char text[512];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    fprintf(stderr, "%8.3f %s %s %s %s\n", (double)world.now_us / 1e6,
            world.current != NULL ? world.current->name : "--", room, event, text);
}

/* ---- the log, and what is taken out ------------------------------------------------------------------------------ */

enum status __real_replog_open(const struct replog_config *config, struct replog **out, struct error *error);
enum status __wrap_replog_open(const struct replog_config *config, struct replog **out, struct error *error);
void __real_safe_init(struct safe *safe, struct raft_io *inner, const struct safe_config *config);
void __wrap_safe_init(struct safe *safe, struct raft_io *inner, const struct safe_config *config);
void __real_safe_prepare(struct safe *safe);
void __wrap_safe_prepare(struct safe *safe);
int __real_outbox_add(struct outbox *outbox, enum replog_channel channel, const struct raft_message *message,
                      uint64_t ticket, struct raft_io_send *request, raft_io_send_cb cb);
int __wrap_outbox_add(struct outbox *outbox, enum replog_channel channel, const struct raft_message *message,
                      uint64_t ticket, struct raft_io_send *request, raft_io_send_cb cb);
void __real_fsm_apply_once(struct fsm *fsm, const struct proto_cmd_once *command, const struct fsm_entry *outer,
                           struct fsm_outcome *outcome);
void __wrap_fsm_apply_once(struct fsm *fsm, const struct proto_cmd_once *command, const struct fsm_entry *outer,
                           struct fsm_outcome *outcome);

bool __real_shell_delay_read(struct shell *shell, const struct bus_peer *from, struct bytes question);
bool __wrap_shell_delay_read(struct shell *shell, const struct bus_peer *from, struct bytes question);

bool __real_shell_asks_first(struct shell *shell);
bool __wrap_shell_asks_first(struct shell *shell);

/* Without a writer's thread, and with small files, so that many are begun. */
enum status __wrap_replog_open(const struct replog_config *config, struct replog **out, struct error *error)
{
    struct replog_config simulated = *config;
    simulated.disk_inline = true;
    simulated.segment_bytes = SEGMENT_BYTES;
    simulated.seed = 1 + world_below(UINT32_MAX);
    return __real_replog_open(&simulated, out, error);
}

void __wrap_safe_prepare(struct safe *safe)
{
    world.current->raft = safe->io.data;
    __real_safe_prepare(safe);
}

void __wrap_safe_init(struct safe *safe, struct raft_io *inner, const struct safe_config *config)
{
    struct safe_config without = *config;
    without.disabled = world.without.safe;
    __real_safe_init(safe, inner, &without);
}

int __wrap_outbox_add(struct outbox *outbox, enum replog_channel channel, const struct raft_message *message,
                      uint64_t ticket, struct raft_io_send *request, raft_io_send_cb cb)
{
    return __real_outbox_add(outbox, channel, message, world.without.hard_state ? 0 : ticket, request, cb);
}

void __wrap_fsm_apply_once(struct fsm *fsm, const struct proto_cmd_once *command, const struct fsm_entry *outer,
                           struct fsm_outcome *outcome)
{
    if (!world.without.once) {
        __real_fsm_apply_once(fsm, command, outer, outcome);
        return;
    }
    const struct fsm_entry entry = {.wall_s = command->wall_s, .arena = outer->arena, .is_inner = true, .who = ""};
    fsm_apply_frame(fsm, command->command, &entry, outcome);
}

bool __wrap_shell_delay_read(struct shell *shell, const struct bus_peer *from, struct bytes question)
{
    return !world.without.reads_barrier && __real_shell_delay_read(shell, from, question);
}

bool __wrap_shell_asks_first(struct shell *shell)
{
    return !world.without.founding && __real_shell_asks_first(shell);
}
