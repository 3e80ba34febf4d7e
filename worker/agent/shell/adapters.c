/* worker/agent/shell/adapters.c: the LoRA adapters of the models that run here. Each is copied or fetched into a folder of our own
 * as soon as it is assigned (supply.c), so that it stays as it is when the next training overwrites the original. Then a link
 * in adapters/, named by its digest, shows it to the engines, which load it when a request needs it.
 *
 * The link goes only with the files, some time after the adapter was last assigned, so streams of an old version can still fail
 * over to this node. */
#include <errno.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { PAUSE_FIRST_US = 1000000, PAUSE_MAX_US = 30000000, ID_BYTES = PROTO_FILES_ID_BYTES / 2, LINK_BYTES = 8192 };

enum adapter_state { ADAPTER_WANTED, ADAPTER_COMING, ADAPTER_HERE };

struct shell_adapter {
    struct proto_assigned_adapter assigned; /* its texts are owned */
    char files[PROTO_FILES_ID_BYTES];
    uint8_t id[ID_BYTES];
    enum adapter_state state;
    uint64_t again_us, pause_us; /* WANTED: not before then; and the wait after the last failure */
    char reason[401];            /* of that; "": there was none */
};

static struct shell_adapter *find(const struct shell_adapters *adapters, const char *files)
{
    for (size_t i = 0; i < adapters->count; i++) {
        if (strcmp(adapters->list[i].files, files) == 0) {
            return &adapters->list[i];
        }
    }
    return NULL;
}

bool shell_adapter_is_assigned(const struct shell *shell, const char *files)
{
    return find(&shell->adapters, files) != NULL;
}

bool shell_adapter_is_here(const struct shell *shell, const char *files)
{
    const struct shell_adapter *adapter = find(&shell->adapters, files);
    return adapter != NULL && adapter->state == ADAPTER_HERE;
}

/* ---- what is assigned -------------------------------------------------------------------------------------------- */

static struct bytes copy_of(struct bytes text)
{
    return bytes_of(mem_strndup(text.length > 0 ? (const char *)text.data : "", text.length), text.length);
}

static void free_list(struct shell_adapters *adapters)
{
    for (size_t i = 0; i < adapters->count; i++) {
        const struct proto_assigned_adapter *assigned = &adapters->list[i].assigned;
        mem_free((void *)assigned->name.data);
        mem_free((void *)assigned->path.data);
        mem_free((void *)assigned->source.data);
        mem_free((void *)assigned->files.data);
    }
    mem_free(adapters->list);
}

void shell_open_adapters(struct shell *shell)
{
    shell->adapters.folder = file_join(shell->models, "adapters");
    buf_init(&shell->adapters.here, PROTO_FRAME_BYTES_MAX);
}

void shell_close_adapters(struct shell *shell)
{
    shell_close_fits(shell);
    free_list(&shell->adapters);
    buf_free(&shell->adapters.here);
    mem_free(shell->adapters.folder);
}

/* Adapters with equal files share an entry. One whose location has changed is retried at once. */
void shell_take_adapters(struct shell *shell, const struct proto_assign *assign)
{
    struct shell_adapters before = shell->adapters, *adapters = &shell->adapters;
    adapters->list = mem_new_array(struct shell_adapter, assign->adapters_count + 1);
    adapters->count = 0;
    for (size_t n = 0; n < assign->adapters_count; n++) {
        const struct proto_assigned_adapter *from = &assign->adapters[n];
        struct shell_adapter next = {0};
        proto_files_id(from->files, next.files);
        if (crypto_unhex(next.id, ID_BYTES, next.files) != STATUS_OK || find(adapters, next.files) != NULL) {
            continue;
        }
        const struct shell_adapter *known = find(&before, next.files);
        if (known != NULL && (known->state != ADAPTER_WANTED || (bytes_equal(known->assigned.path, from->path) &&
                                                                 bytes_equal(known->assigned.source, from->source)))) {
            next = *known;
        }
        next.assigned = (struct proto_assigned_adapter){.name = copy_of(from->name),
                                                        .path = copy_of(from->path),
                                                        .source = copy_of(from->source),
                                                        .files = copy_of(from->files)};
        adapters->list[adapters->count++] = next;
    }
    free_list(&before);
    shell_take_fits(shell, assign);
    shell_adapters_tick(shell);
}

/* ---- its files --------------------------------------------------------------------------------------------------- */

void shell_adapters_tick(struct shell *shell)
{
    struct shell_adapters *adapters = &shell->adapters;
    for (size_t i = 0; i < adapters->count && adapters->fetches < SHELL_ADAPTER_FETCHES_MAX && !shell->stopping; i++) {
        struct shell_adapter *adapter = &adapters->list[i];
        if (adapter->state == ADAPTER_WANTED && loop_now_us(&shell->loop) >= adapter->again_us) {
            adapter->state = ADAPTER_COMING;
            adapters->fetches++;
            shell_supply_adapter(shell, &adapter->assigned);
        }
    }
    shell_fits_tick(shell);
}

static char *link_of(const struct shell *shell, const struct shell_adapter *adapter)
{
    uint8_t digest[CRYPTO_HASH_BYTES];
    char name[2 * sizeof(digest) + 1];
    proto_files_digest(adapter->assigned.files, digest);
    crypto_hex(name, digest, sizeof(digest));
    return file_join(shell->adapters.folder, name);
}

static enum status show_to_engines(const struct shell *shell, const struct shell_adapter *adapter, const char *opens,
                                   struct error *error)
{
    char target[LINK_BYTES], *link = link_of(shell, adapter);
    (void)format_into(target, sizeof(target), "../%s",
                      opens + strlen(shell->models) + (opens[strlen(shell->models)] == '/'));
    enum status status = file_make_dirs(shell->adapters.folder, 0755, error);
    if (status == STATUS_OK && !file_exists(link) &&
        ((unlink(link) != 0 && errno != ENOENT) || symlink(target, link) != 0)) {
        status = error_set_errno(error, STATUS_IO, errno, "can't create the link %s", link);
    }
    mem_free(link);
    return status;
}

void shell_adapter_reason(char *out, size_t out_size, const char *why)
{
    (void)format_into(out, out_size, "%s", why);
    for (size_t end = strlen(out); end > 0 && (uint8_t)out[end - 1] >= 0x80; end--) {
        out[end - 1] = '\0';
    }
}

static void note_failure(struct shell *shell, struct shell_adapter *adapter, const char *why)
{
    LOG_W("agent", "adapter_missing", "adapter=%s detail=%s", (const char *)adapter->assigned.name.data,
          log_quoted(why));
    shell_adapter_reason(adapter->reason, sizeof(adapter->reason), why);
    adapter->pause_us = MIN_OF(MAX_OF(2 * adapter->pause_us, (uint64_t)PAUSE_FIRST_US), (uint64_t)PAUSE_MAX_US);
    adapter->again_us = loop_now_us(&shell->loop) + adapter->pause_us;
}

void shell_adapter_supplied(struct shell *shell, const char *files, const char *opens, const struct error *error)
{
    struct shell_adapter *adapter = find(&shell->adapters, files);
    struct error why = *error;
    shell->adapters.fetches--;
    if (adapter != NULL && opens != NULL && show_to_engines(shell, adapter, opens, &why) == STATUS_OK) {
        adapter->state = ADAPTER_HERE;
        adapter->reason[0] = '\0';
    } else if (adapter != NULL && adapter->state == ADAPTER_COMING) {
        adapter->state = ADAPTER_WANTED;
        if (why.status != STATUS_CANCELLED) {
            note_failure(shell, adapter, why.text);
        }
    }
    shell_adapters_tick(shell);
}

void shell_adapters_sweep(struct shell *shell)
{
    for (size_t i = 0; i < shell->adapters.count; i++) {
        struct shell_adapter *adapter = &shell->adapters.list[i];
        char *link = link_of(shell, adapter);
        adapter->state = adapter->state == ADAPTER_HERE && !file_exists(link) ? ADAPTER_WANTED : adapter->state;
        mem_free(link);
    }
}

void shell_adapters_tell(struct shell *shell, struct proto_adapter_fault *faults, struct proto_heartbeat *heartbeat)
{
    struct shell_adapters *adapters = &shell->adapters;
    buf_clear(&adapters->here);
    heartbeat->adapter_faults = faults;
    for (const struct shell_adapter *adapter = adapters->list;
         adapters->count > 0 && adapter < adapters->list + adapters->count; adapter++) {
        if (adapter->state == ADAPTER_HERE) {
            buf_append(&adapters->here, adapter->id, ID_BYTES);
        } else if (adapter->reason[0] != '\0' && heartbeat->adapter_faults_count < SHELL_ADAPTER_FAULTS_MAX) {
            faults[heartbeat->adapter_faults_count++] = (struct proto_adapter_fault){
                .files = bytes_of(adapter->id, ID_BYTES), .reason = bytes_of_text(adapter->reason)};
        }
    }
    heartbeat->adapters = buf_bytes(&adapters->here);
}
