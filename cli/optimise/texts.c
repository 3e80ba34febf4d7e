/* texts: see texts.h. */
#include "cli/optimise/texts.h"

#include "base/input/source.h"
#include "cli/common/found.h"

enum status texts_read(const char *path, struct bytes built_in, const struct model_desc *desc, uint32_t context,
                       size_t chunks_max, struct corpus *corpus, struct error *error)
{
    struct source source;
    struct buf summary;
    buf_init(&summary, FOUND_BYTES_MAX);
    enum status status = source_open(&source, (struct source_config){.path = path, .bytes = built_in}, error);
    const char *name = path != NULL ? source.name : "the built-in text";
    if (status == STATUS_OK &&
        (status = corpus_read(corpus, &source, desc, context, chunks_max, &summary, error)) != STATUS_OK) {
        error_prefix(error, "%s", name);
    } else if (status == STATUS_OK && (path != NULL || source.skipped > 0)) {
        found_say(name, buf_text(&summary));
    }
    source_close(&source);
    buf_free(&summary);
    return status;
}
