/* own_adapters: see own_adapters.h. A note is a mark that no kind of pull_note has, then the digest or one byte. */
#include "worker/shell/own_adapters.h"

#include <string.h>

#include "base/mem.h"
#include "worker/engine/ranks.h"

#define MARK "LoRA"

enum { MARK_BYTES = sizeof(MARK) - 1 };

static bool is_note(struct bytes note, size_t bytes)
{
    return note.length == MARK_BYTES + bytes && bytes_starts_with(note, BYTES_LITERAL(MARK));
}

enum status own_adapters_ask(struct own_runner *runner, const struct engine_request *request, struct error *error)
{
    uint8_t note[MARK_BYTES + ADAPTER_DIGEST_BYTES] = MARK;
    runner->stages_asked = runner->stages_lacking = 0;
    if (request->adapter_path == NULL || engine_holds_adapter(runner->replica.engine, request->adapter)) {
        return STATUS_OK;
    }
    memcpy(note + MARK_BYTES, request->adapter, ADAPTER_DIGEST_BYTES);
    for (unsigned stage = 1; stage < runner->chain.config.stages; stage++) {
        chain_order(&runner->chain, stage, bytes_of(note, sizeof(note)));
        runner->stages_asked++;
    }
    while (runner->stages_asked > 0 && chain_failure(&runner->chain, error) == STATUS_OK) {
        own_await_notes(runner);
    }
    return runner->stages_asked + runner->stages_lacking == 0
               ? STATUS_OK
               : error_set(error, STATUS_BUSY, "the adapter has not reached all stages yet");
}

bool own_adapters_answer(struct own_runner *runner, struct bytes note)
{
    uint8_t answer[MARK_BYTES + 1] = MARK;
    if (!is_note(note, ADAPTER_DIGEST_BYTES)) {
        return false;
    }
    char *path =
        runner->options->adapters != NULL ? adapter_place(runner->options->adapters, note.data + MARK_BYTES) : NULL;
    answer[MARK_BYTES] = path != NULL && adapter_bytes_at(path) > 0;
    mem_free(path);
    chain_say(&runner->chain, bytes_of(answer, sizeof(answer)));
    return true;
}

bool own_adapters_hear(struct own_runner *runner, struct bytes note)
{
    if (!is_note(note, 1) || runner->stages_asked == 0) {
        return false;
    }
    runner->stages_asked--;
    runner->stages_lacking += note.data[MARK_BYTES] == 0;
    return true;
}
