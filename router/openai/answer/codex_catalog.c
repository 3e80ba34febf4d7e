/* codex_catalog: see codex_catalog.h. */
#include "router/openai/answer/codex_catalog.h"

#include <string.h>

#include "base/check.h"
#include "base/json/writer.h"

enum { OUTPUT_BYTES_MAX = 10000 }; /* of a command, which Codex shows the model */

static const char INSTRUCTIONS[] =
    "You are a coding agent that works in the user's terminal and repository. Go on until the task is done, and ask "
    "only if you "
    "can't.\n\n"
    "Read the code before you change it, and follow its style and any AGENTS.md. Make the smallest change that removes "
    "the cause. Then run "
    "the tests that cover it. Don't commit, discard changes or delete files unless the user asks for that.\n\n"
    "Edit files with the tool apply_patch. Its input looks like this:\n\n"
    "*** Begin Patch\n*** Update File: src/sum.py\n@@ def total(items):\n-    return 0\n+    return sum(items)\n"
    "*** Add File: NOTES.md\n+Each new line begins with a plus.\n*** End Patch\n\n"
    "At the end, say briefly what you changed, how you checked it, and what is left.";

static void write_levels(struct json_writer *json, const struct dialect_model *model)
{
    static const char *const levels[][2] = {
        {"low", "Thinks briefly"}, {"medium", "Thinks as usual"}, {"high", "Thinks at length"}};
    json_begin_array(json, "supported_reasoning_levels");
    for (size_t i = 0; model->reasons && i < COUNT_OF(levels); i++) {
        json_begin_object(json, NULL);
        json_add_text(json, "effort", levels[i][0]);
        json_add_text(json, "description", levels[i][1]);
        json_end(json);
    }
    json_end(json);
}

static void write_model(struct json_writer *json, const struct dialect_model *model, size_t position)
{
    json_begin_object(json, NULL);
    json_add_bytes(json, "slug", model->name);
    json_add_bytes(json, "display_name", model->name);
    json_add_count(json, "priority", position);
    if (model->context_tokens > 0) {
        json_add_count(json, "context_window", model->context_tokens);
    }
    write_levels(json, model);
    buf_append_text(json_add_raw(json, "input_modalities"),
                    model->takes_images ? "[\"text\",\"image\"]" : "[\"text\"]");
    json_add_text(json, "visibility", "list");
    json_add_bool(json, "supported_in_api", true);
    json_add_bool(json, "support_verbosity", false);
    json_add_text(json, "shell_type", "unified_exec");
    json_add_text(json, "apply_patch_tool_type", "freeform");
    buf_append_text(json_add_raw(json, "experimental_supported_tools"), "[]");
    json_begin_object(json, "truncation_policy");
    json_add_text(json, "mode", "bytes");
    json_add_count(json, "limit", OUTPUT_BYTES_MAX);
    json_end(json);
    json_add_text(json, "base_instructions", INSTRUCTIONS);
    json_end(json);
}

void codex_catalog_write(struct buf *out, const struct dialect_model *models, size_t count)
{
    struct json_writer json = json_writer_of(out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_begin_array(&json, "models");
    for (size_t i = 0; i < count; i++) {
        if (models[i].task == NULL || strcmp(models[i].task, "chat") == 0) {
            write_model(&json, &models[i], i);
        }
    }
    json_end(&json);
    json_end(&json);
}
