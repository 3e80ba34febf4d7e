/* base/os/gpu_amd.c: see gpu_amd.h. The files are those of the kernel's documentation of amdgpu. */
#include "base/os/gpu_amd.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"

enum { PATH_BYTES = 4096, TEXT_BYTES_MAX = 1 << 16, NODES_MAX = 256, XID_UNCORRECTABLE = 48 };

#define NODES  "/sys/class/kfd/kfd/topology/nodes"
#define DEVICE "/sys/class/drm/renderD%u/device"

struct card {
    struct gpu_visible gpu;
    uint64_t hive; /* equal for GPUs with fast links between them; 0: it has none */
    unsigned minor;
};

struct cards {
    struct card list[GPUS_MAX];
    unsigned count;
};

/* ---- files */

static PRINTF_LIKE(2, 3) const char *path_of(char out[PATH_BYTES], const char *format, ...)
{
    const char *root = getenv("SHOAL_TEST_AMD_ROOT");
    va_list values;
    (void)format_into(out, PATH_BYTES / 2, "%s", root != NULL ? root : "");
    va_start(values, format);
    (void)format_into_v(out + strlen(out), PATH_BYTES / 2, format, values);
    va_end(values);
    return out;
}

#define PATH(...) path_of((char[PATH_BYTES]){0}, __VA_ARGS__)

/* Empty: it can't be read. The caller frees it. */
static struct buf text_of(const char *path)
{
    struct buf text;
    buf_init(&text, TEXT_BYTES_MAX);
    if (file_read(path, TEXT_BYTES_MAX, &text, &(struct error){0}) != STATUS_OK) {
        buf_clear(&text);
    }
    return text;
}

/* The number after `name` at the start of a line; 0: there is none. */
static uint64_t number_after(const struct buf *text, const char *name)
{
    for (const char *line = buf_text(text); *line != '\0'; line += strspn(line, "\n")) {
        if (strncmp(line, name, strlen(name)) == 0) {
            return strtoull(line + strlen(name), NULL, 10);
        }
        line += strcspn(line, "\n");
    }
    return 0;
}

static uint64_t number_in(const char *path, const char *name)
{
    struct buf text = text_of(path);
    const uint64_t number = number_after(&text, name);
    buf_free(&text);
    return number;
}

/* ---- which there are */

/* For example, the target 90010 is gfx90a. */
static void name_card(struct card *card, uint64_t target)
{
    struct buf product = text_of(PATH(DEVICE "/product_name", card->minor));
    const char *name = buf_text(&product);
    name += strncmp(name, GPU_AMD_KIND, strlen(GPU_AMD_KIND)) == 0 ? strlen(GPU_AMD_KIND) : 0;
    const int length = (int)MIN_OF(strcspn(name, "\n"), (size_t)32);
    if (length > 0) {
        (void)format_into(card->gpu.name, sizeof(card->gpu.name), GPU_AMD_KIND "%.*s", length, name);
    } else {
        (void)format_into(card->gpu.name, sizeof(card->gpu.name), GPU_AMD_KIND "gfx%" PRIu64 "%" PRIx64 "%" PRIx64,
                          target / 10000, target / 100 % 100, target % 100);
    }
    buf_free(&product);
}

/* False: the node is a CPU, or not ours. Some cards have no unique_id, and go by their place on the bus. */
static bool read_card(unsigned node, struct card *card)
{
    struct buf text = text_of(PATH(NODES "/%u/properties", node));
    const bool is_gpu = number_after(&text, "simd_count ") > 0;
    const uint64_t id = number_after(&text, "unique_id ");
    const uint64_t place = number_after(&text, "domain ") << 16 | (number_after(&text, "location_id ") & ~UINT64_C(7));
    *card = (struct card){.hive = number_after(&text, "hive_id "),
                          .minor = (unsigned)number_after(&text, "drm_render_minor ")};
    if (is_gpu) {
        (void)format_into(card->gpu.uuid, sizeof(card->gpu.uuid), "GPU-%016" PRIx64, id != 0 ? id : place);
        card->gpu.memory_bytes = number_in(PATH(NODES "/%u/mem_banks/0/properties", node), "size_in_bytes ");
        name_card(card, number_after(&text, "gfx_target_version "));
    }
    buf_free(&text);
    return is_gpu;
}

static int index_of(const struct cards *cards, struct bytes uuid)
{
    for (unsigned i = 0; i < cards->count; i++) {
        if (bytes_is(uuid, cards->list[i].gpu.uuid)) {
            return (int)i;
        }
    }
    return -1;
}

/* Placement gives a replica GPUs of one kind, so a host with several hives has a kind for each. */
static void name_hives(struct cards *cards)
{
    unsigned numbers[GPUS_MAX];
    unsigned hives = 0;
    for (unsigned i = 0; i < cards->count; i++) {
        unsigned first = 0;
        while (cards->list[first].hive != cards->list[i].hive) {
            first++;
        }
        numbers[i] = first == i ? hives++ : numbers[first];
    }
    for (unsigned i = 0; hives > 1 && i < cards->count; i++) {
        char *name = cards->list[i].gpu.name;
        (void)format_into(name + strlen(name), sizeof(cards->list[i].gpu.name) - strlen(name), ", hive %u", numbers[i]);
    }
}

static enum status read_cards(struct cards *cards, struct error *error)
{
    cards->count = 0;
    if (!file_is_dir(PATH(NODES))) {
        return error_set(error, STATUS_NOT_FOUND, "AMD's driver is not loaded; install amdgpu, and see dmesg");
    }
    for (unsigned node = 0; node < NODES_MAX && cards->count < GPUS_MAX; node++) {
        struct card card;
        if (!read_card(node, &card)) {
            continue;
        }
        if (index_of(cards, bytes_of_text(card.gpu.uuid)) >= 0) {
            cards->count = 0;
            return error_set(
                error, STATUS_UNSUPPORTED,
                "%s is partitioned, and shoal uses only whole GPUs; run `amd-smi set --compute-partition SPX`",
                card.gpu.uuid);
        }
        cards->list[cards->count++] = card;
    }
    name_hives(cards);
    return STATUS_OK;
}

int gpu_amd_index(struct bytes uuid)
{
    struct cards cards;
    return read_cards(&cards, &(struct error){0}) == STATUS_OK ? index_of(&cards, uuid) : -1;
}

/* Keeps those that the list has, by their numbers or UUIDs. As for ROCm, it ends at the first item that names none. */
static void select_cards(struct cards *cards, const char *list)
{
    struct cards kept = {0};
    for (const char *item = list; *item != '\0' && kept.count < GPUS_MAX; item += strspn(item, ", ")) {
        const size_t length = strcspn(item, ", ");
        const bool is_number = length > 0 && length < 4 && strspn(item, "0123456789") == length;
        const long index = is_number ? strtol(item, NULL, 10) : index_of(cards, bytes_of(item, length));
        if (index < 0 || index >= (long)cards->count ||
            index_of(&kept, bytes_of_text(cards->list[index].gpu.uuid)) >= 0) {
            break;
        }
        kept.list[kept.count++] = cards->list[index];
        item += length;
    }
    *cards = kept;
}

enum status gpu_amd_list_visible(struct gpu_visible *list, unsigned count_max, unsigned *count, struct error *error)
{
    const char *hip = getenv("HIP_VISIBLE_DEVICES");
    const char *const selections[] = {getenv("ROCR_VISIBLE_DEVICES"),
                                      hip != NULL ? hip : getenv("CUDA_VISIBLE_DEVICES")};
    struct cards cards;
    *count = 0;
    if (read_cards(&cards, error) != STATUS_OK) {
        return error->status = STATUS_UNSUPPORTED;
    }
    if (access(PATH("/dev/kfd"), R_OK | W_OK) != 0) {
        return error_set(error, STATUS_IO, "this user can't open /dev/kfd; add it to the groups render and video");
    }
    for (size_t i = 0; i < COUNT_OF(selections); i++) {
        if (selections[i] != NULL) {
            select_cards(&cards, selections[i]);
        }
    }
    for (; *count < MIN_OF(cards.count, count_max); ++*count) {
        list[*count] = cards.list[*count].gpu;
    }
    return *count > 0 ? STATUS_OK : error_set(error, STATUS_UNSUPPORTED, "AMD's driver lists no GPU; try amd-smi");
}

/* ---- their use and health */

static void read_sensors(unsigned minor, struct gpu *gpu)
{
    struct file_names monitors = file_list(PATH(DEVICE "/hwmon", minor));
    const char *monitor = monitors.count > 0 ? monitors.items[0] : "";
    /* The first temperature is at the chip's edge, and the second at its hottest spot. MI300s have only that, and no average power. */
    const uint64_t edge = number_in(PATH(DEVICE "/hwmon/%s/temp1_input", minor, monitor), "");
    const uint64_t average = number_in(PATH(DEVICE "/hwmon/%s/power1_average", minor, monitor), "");
    gpu->celsius =
        (double)(edge > 0 ? edge : number_in(PATH(DEVICE "/hwmon/%s/temp2_input", minor, monitor), "")) / 1e3;
    gpu->watts =
        (double)(average > 0 ? average : number_in(PATH(DEVICE "/hwmon/%s/power1_input", minor, monitor), "")) / 1e6;
    gpu->memory_used_bytes = number_in(PATH(DEVICE "/mem_info_vram_used", minor), "");
    gpu->busy = (double)number_in(PATH(DEVICE "/gpu_busy_percent", minor), "") / 100;
    file_names_free(&monitors);
}

/* The uncorrectable errors of all its blocks. False: the driver can't ask it. */
static bool count_errors(unsigned minor, uint64_t *errors)
{
    struct file_names files = file_list(PATH(DEVICE "/ras", minor));
    bool responds = true;
    for (size_t i = 0; i < files.count; i++) {
        if (bytes_ends_with(bytes_of_text(files.items[i]), BYTES_LITERAL("_err_count"))) {
            struct buf text = text_of(PATH(DEVICE "/ras/%s", minor, files.items[i]));
            responds &= !bytes_contains(buf_bytes(&text), "inaccessible");
            *errors += number_after(&text, "ue: ");
            buf_free(&text);
        }
    }
    file_names_free(&files);
    return responds;
}

/* A line ends with R for a page that is safely retired, P for one that awaits that, and F where it has failed. */
static const char *find_bad_page(unsigned minor)
{
    struct buf pages = text_of(PATH(DEVICE "/ras/gpu_vram_bad_pages", minor));
    const char *fault = bytes_contains(buf_bytes(&pages), ": P") ? "a bad memory page awaits a reset" : "";
    fault = bytes_contains(buf_bytes(&pages), ": F") ? "a bad memory page can't be retired" : fault;
    buf_free(&pages);
    return fault;
}

/* The counts of errors may outlast a reset, so only a rise is a fault. Like an Xid, that is seen only once. */
static void read_gpu(const struct card *card, struct gpu *gpu)
{
    uint64_t errors = 0;
    const bool has_counted = gpu->memory_bytes > 0;
    gpu->responds = count_errors(card->minor, &errors);
    if (!gpu->responds) {
        (void)format_into(gpu->fault, sizeof(gpu->fault), "does not respond");
        return;
    }
    gpu->fatal_xid = has_counted && errors > gpu->ecc_errors ? XID_UNCORRECTABLE : gpu->fatal_xid;
    gpu->ecc_errors = errors;
    gpu->memory_bytes = card->gpu.memory_bytes;
    read_sensors(card->minor, gpu);
    (void)format_into(gpu->fault, sizeof(gpu->fault), "%s",
                      gpu->fatal_xid != 0 ? "uncorrectable ECC errors" : find_bad_page(card->minor));
}

static bool has_seen(const struct gpu_survey *survey, const char *uuid)
{
    bool has = false;
    for (unsigned i = 0; i < survey->count; i++) {
        has |= strcmp(survey->list[i].uuid, uuid) == 0;
    }
    return has;
}

/* A GPU keeps its place in the survey, also when it is lost. */
void gpu_amd_look(struct gpu_driver **driver, struct gpu_survey *survey)
{
    (void)driver;
    struct cards cards;
    survey->error = (struct error){0};
    survey->is_amd = true;
    (void)read_cards(&cards, &survey->error);
    for (unsigned i = 0; i < cards.count && survey->count < GPUS_MAX; i++) {
        if (!has_seen(survey, cards.list[i].gpu.uuid)) {
            struct gpu *gpu = &survey->list[survey->count++];
            memcpy(gpu->uuid, cards.list[i].gpu.uuid, sizeof(gpu->uuid));
            memcpy(gpu->name, cards.list[i].gpu.name, sizeof(gpu->name));
        }
    }
    for (struct gpu *gpu = survey->list; gpu < survey->list + survey->count; gpu++) {
        const int index = index_of(&cards, bytes_of_text(gpu->uuid));
        if (index >= 0) {
            read_gpu(&cards.list[index], gpu);
        } else {
            gpu->responds = false;
            (void)format_into(gpu->fault, sizeof(gpu->fault), "the driver no longer lists it");
        }
    }
    (void)format_into(survey->version, sizeof(survey->version), "amdgpu");
}
