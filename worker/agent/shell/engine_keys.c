/* worker/agent/shell/engine_keys.c: the key pair of this node's engines.
 *
 * It is the key that the agent had when it last started with no engine running. Engines outlive agents, and routers
 * dial them by this key even after the agent has rotated its own. It is saved in the state folder as engines.key;
 * heartbeats carry its public half. */
#include "base/buf.h"
#include "base/file.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { KEY_FILE_MAX = 4096 };

/* An equal copy is left alone, so that the agent starts on a full disk. */
static enum status copy_key(const char *from, const char *to, struct error *error)
{
    struct buf text, kept;
    buf_init(&kept, KEY_FILE_MAX);
    buf_init(&text, KEY_FILE_MAX);
    enum status status = file_read(from, KEY_FILE_MAX, &text, error);
    if (status == STATUS_OK && (file_read(to, KEY_FILE_MAX, &kept, &(struct error){0}) != STATUS_OK ||
                                !bytes_equal(buf_bytes(&kept), buf_bytes(&text)))) {
        status = file_write_atomic(to, buf_bytes(&text), 0600, error);
    }
    crypto_wipe(text.data, text.length);
    buf_free(&text);
    if (kept.length > 0) {
        crypto_wipe(kept.data, kept.length);
    }
    buf_free(&kept);
    return status;
}

enum status shell_open_engine_keys(struct shell *shell, struct error *error)
{
    enum status status = STATUS_OK;
    shell->engines_key = file_join(shell->options.state, "engines.key");
    if (shell->agent.engines_count == 0 || !file_exists(shell->engines_key)) {
        status = copy_key(shell->options.identity, shell->engines_key, error);
    }
    return status == STATUS_OK ? identity_read(shell->engines_key, &shell->engines_identity, error) : status;
}

void shell_close_engine_keys(struct shell *shell)
{
    crypto_wipe(&shell->engines_identity, sizeof(shell->engines_identity));
    mem_free(shell->engines_key);
}
