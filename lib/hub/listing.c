/* listing: see listing.h. */
#include "hub/listing.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>

#include "base/array.h"
#include "base/mem.h"
#include "hub/graphs.h"
#include "hub/name.h"
#include "model/onnx.h"

enum { KIND_LENGTH = 5, DIGEST_LENGTH = HUB_DIGEST_TEXT_MAX - 1, NUMBER_LENGTH_MAX = 18 };

char *hub_listing_folder(const struct hub_listing *listing, const char *path)
{
    char *folder = mem_strdup(path);
    for (const char *part = listing->is_file ? listing->list[0].name : NULL; part != NULL;
         part = strchr(part + 1, '/')) {
        char *slash = strrchr(folder, '/');
        if (slash == NULL) {
            mem_free(folder);
            return mem_strdup(".");
        }
        slash[slash == folder] = '\0';
    }
    return folder;
}

void hub_listing_free(struct hub_listing *listing)
{
    for (size_t i = 0; i < listing->count; i++)
        mem_free(listing->list[i].name);
    mem_free(listing->list);
    *listing = (struct hub_listing){0};
}

void hub_listing_add(struct buf *out, const char *kind, const char *digest, uint64_t bytes, const char *name)
{
    buf_printf(out, "%s %s %" PRIu64 " %s\n", kind, digest, bytes, name);
}

/* The line without its kind. */
static bool read_piece(struct bytes line, struct hub_piece *out)
{
    const char *const text = (const char *)line.data;
    size_t at = DIGEST_LENGTH + 1, digits = 0;
    if (line.length <= at || strspn(text, "0123456789abcdef") != DIGEST_LENGTH || text[DIGEST_LENGTH] != ' ')
        return false;
    memcpy(out->digest, text, DIGEST_LENGTH);
    for (; text[at] >= '0' && text[at] <= '9' && digits < NUMBER_LENGTH_MAX; digits++)
        out->bytes = out->bytes * 10 + (uint64_t)(text[at++] - '0');
    if (digits == 0 || text[at] != ' ' || at + 1 >= line.length)
        return false;
    out->whole = out->bytes;
    out->name = mem_strndup(text + at + 1, line.length - at - 1);
    return hub_path_is_safe(out->name);
}

bool hub_listing_is_weights(const char *first, const char *name)
{
    const char *ending = strrchr(name, '.');
    if (onnx_is_graph(first))
        return hub_graphs_is_weights(name);
    return ending != NULL && (strcasecmp(ending, ".safetensors") == 0 || strcasecmp(ending, ".gguf") == 0);
}

static void keep(struct hub_listing *listing, const struct hub_piece *piece)
{
    ARRAY_RESERVE(listing->list, listing->capacity, listing->count + 1);
    listing->list[listing->count++] = *piece;
    listing->bytes += piece->bytes;
}

/* One line; *first: the size of the file that came first, UINT64_MAX before it. */
static bool take_line(struct hub_listing *listing, struct bytes line, bool words, uint64_t *first)
{
    struct hub_piece piece = {0};
    const bool is_head = bytes_starts_with(line, BYTES_LITERAL("head "));
    const bool is_known = is_head || bytes_starts_with(line, BYTES_LITERAL("file "));
    bool sound = is_known && read_piece(bytes_of(line.data + KIND_LENGTH, line.length - KIND_LENGTH), &piece);
    if (sound && is_head) {
        sound = *first != UINT64_MAX && piece.bytes <= *first && !listing->is_file;
        piece.whole = *first;
        listing->is_file = true;
    }
    if (*first == UINT64_MAX)
        *first = piece.bytes;
    if (sound &&
        (words ? is_head || !hub_listing_is_weights(listing->count > 0 ? listing->list[0].name : piece.name, piece.name)
               : !is_head))
        keep(listing, &piece);
    else
        mem_free(piece.name);
    return sound;
}

enum status hub_listing_read(struct bytes text, bool words, struct hub_listing *out, struct error *error)
{
    *out = (struct hub_listing){0};
    char *const copy = mem_strndup((const char *)text.data, text.length); /* with a zero at its end */
    uint64_t first = UINT64_MAX;
    bool sound = strlen(copy) == text.length;
    for (char *at = copy; sound && *at != '\0';) {
        const size_t length = strcspn(at, "\n");
        sound = at[length] == '\n' && take_line(out, bytes_of(at, length), words, &first);
        at += length + 1;
    }
    mem_free(copy);
    if (sound && out->count > 0)
        return STATUS_OK;
    hub_listing_free(out);
    return error_set(error, STATUS_INVALID, "the list of the model's files can't be read");
}
