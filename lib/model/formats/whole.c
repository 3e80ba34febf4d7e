/* whole: see whole.h. */
#include "model/formats/whole.h"

#include "base/file.h"
#include "base/mem.h"
#include "model/formats/safetensors.h"
#include "model/gguf.h"
#include "model/owner.h"

enum status whole_check(const char *folder, const char *name, struct error *error)
{
    char *path = file_join(folder, name);
    struct model_desc *owner = desc_new();
    struct bytes file;
    enum status status = desc_map(owner, path, &file, error);
    if (status == STATUS_OK && bytes_starts_with(file, BYTES_LITERAL("GGUF"))) {
        struct gguf gguf;
        status = gguf_read(file, desc_arena(owner), &gguf, error);
        if (status != STATUS_OK) {
            error_prefix(error, "%s", path);
        }
        gguf_free(&gguf);
    } else if (status == STATUS_OK) {
        status = safetensors_check_size(file, file.length, path, error);
    }
    model_close(owner);
    mem_free(path);
    return status;
}
