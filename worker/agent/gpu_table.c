/* worker/agent/gpu_table.c: see gpu_table.h. */
#include "worker/agent/gpu_table.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/json/writer.h"
#include "base/utf8.h"

enum {
    BUSY_LOOKS = 4,
    NOISE_SHARE = 20 /* of a GPU's memory: the driver reserves some itself, and each change goes into the log */
};

static void take_text(char *to, size_t to_size, const struct json *from)
{
    const char *text = json_text(from);
    snprintf(to, to_size, "%s", text != NULL ? text : "");
    to[utf8_valid_prefix(bytes_of_text(to))] = '\0';
}

/* The first missing row with that UUID, or with any if it is NULL; else the table's count. */
static size_t find_missing(const struct gpu_table *table, const char *uuid)
{
    size_t i = 0;
    while (i < table->count &&
           !(table->rows[i].is_missing && (uuid == NULL || strcmp(table->rows[i].uuid, uuid) == 0))) {
        i++;
    }
    return i;
}

void gpu_table_list(struct gpu_table *table, const struct json *devices)
{
    struct gpu_row fresh[GPU_TABLE_MAX];
    size_t fresh_count = 0;
    for (size_t i = 0; i < table->count; i++) {
        table->rows[i].is_missing = true;
    }
    for (size_t i = 0; i < MIN_OF(json_count(devices), (size_t)GPU_TABLE_MAX); i++) {
        const struct json *device = json_at(devices, i);
        struct gpu_row row = {.memory_bytes = (uint64_t)json_integer(json_get(device, "memory_bytes"), 0)};
        take_text(row.kind, sizeof(row.kind), json_get(device, "kind"));
        take_text(row.uuid, sizeof(row.uuid), json_get(device, "uuid"));
        const size_t known = find_missing(table, row.uuid);
        if (known < table->count) {
            table->rows[known].is_missing = false;
            table->rows[known].memory_bytes = row.memory_bytes;
        } else {
            fresh[fresh_count++] = row;
        }
    }
    for (size_t i = 0; i < fresh_count; i++) {
        const size_t at = find_missing(table, NULL);
        CHECK(at < GPU_TABLE_MAX);
        table->rows[at] = fresh[i];
        table->count += at == table->count;
    }
}

void gpu_table_save(const struct gpu_table *table, const char *visible, struct buf *out)
{
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "visible", visible);
    json_begin_array(&json, "devices");
    for (size_t i = 0; i < table->count; i++) {
        json_begin_object(&json, NULL);
        json_add_text(&json, "kind", table->rows[i].kind);
        json_add_text(&json, "uuid", table->rows[i].uuid);
        json_add_count(&json, "memory_bytes", table->rows[i].memory_bytes);
        json_end(&json);
    }
    json_end(&json);
    json_end(&json);
}

void gpu_table_save_xids(const struct gpu_table *table, const char *boot, struct buf *out)
{
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "boot", boot);
    for (size_t i = 0; i < table->count; i++) {
        if (table->rows[i].xid[0] != '\0') {
            json_add_text(&json, table->rows[i].uuid, table->rows[i].xid);
        }
    }
    json_end(&json);
}

void gpu_table_load_xids(struct gpu_table *table, const char *boot, const struct json *saved)
{
    for (size_t i = 0; boot[0] != '\0' && json_is_string(json_get(saved, "boot"), boot) && i < table->count; i++) {
        take_text(table->rows[i].xid, sizeof(table->rows[i].xid), json_get(saved, table->rows[i].uuid));
    }
}

/* In a container NVML's process IDs are not ours, so what others hold is measured while no engine of ours is there. */
static void take_memory(struct gpu_row *row, uint64_t used_bytes)
{
    const uint64_t noise = row->memory_bytes / NOISE_SHARE;
    if (used_bytes <= noise) {
        row->foreign_bytes = 0;
    } else if (used_bytes + noise < row->foreign_bytes ||
               (row->busy_looks == 0 && used_bytes > row->foreign_bytes + noise)) {
        row->foreign_bytes = used_bytes;
    }
}

/* Whoever resets or pulls a card goes by nvidia-smi, so a fault has that number where ours is another. */
static void take_fault(struct gpu_row *row, size_t number, const struct gpu_survey *survey, unsigned smi_number)
{
    const char *fault = survey->list[smi_number].fault;
    if (fault[0] != '\0' && number != smi_number && !survey->is_amd) {
        (void)format_into(row->fault, sizeof(row->fault), "nvidia-smi's GPU %u: %s", smi_number, fault);
    } else {
        memcpy(row->fault, fault, sizeof(row->fault));
    }
}

bool gpu_table_look(struct gpu_table *table, const struct gpu_survey *survey, uint64_t busy)
{
    bool has_news = false;
    for (size_t i = 0; i < table->count; i++) {
        struct gpu_row *row = &table->rows[i];
        row->busy_looks = (busy >> i & 1) != 0 ? BUSY_LOOKS : row->busy_looks - (row->busy_looks > 0);
        for (unsigned j = 0; row->uuid[0] != '\0' && j < survey->count; j++) {
            if (strcmp(survey->list[j].uuid, row->uuid) == 0) {
                take_fault(row, i - table->first, survey, j);
                row->tells_memory = survey->list[j].memory_bytes > 0;
                row->used_bytes = survey->list[j].memory_used_bytes;
                row->busy = survey->list[j].busy;
                row->celsius = survey->list[j].celsius;
                take_memory(row, row->used_bytes - MIN_OF(row->warm_bytes, row->used_bytes));
                if (survey->list[j].fatal_xid != 0 && row->xid[0] == '\0') {
                    memcpy(row->xid, row->fault, sizeof(row->xid));
                    has_news = true;
                }
            }
        }
    }
    return has_news;
}

const char *gpu_table_fault(const struct gpu_row *row)
{
    return row->fault[0] != '\0' ? row->fault : row->is_missing ? "CUDA no longer lists it" : row->xid;
}

bool gpu_table_visible(const struct gpu_table *table, uint64_t own, char out[GPU_TABLE_VISIBLE_BYTES])
{
    size_t used = (size_t)snprintf(out, GPU_TABLE_VISIBLE_BYTES, "CUDA_VISIBLE_DEVICES");
    bool are_named = table->count > 0;
    char separator = '=';
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < table->count; i++) {
            const struct gpu_row *row = &table->rows[i];
            if ((own >> i & 1) != 0 ? pass == 0 : pass == 1 && gpu_table_fault(row)[0] == '\0') {
                used += (size_t)snprintf(out + used, GPU_TABLE_VISIBLE_BYTES - used, "%c%s", separator, row->uuid);
                separator = ',';
                are_named = are_named && row->uuid[0] != '\0';
            }
        }
    }
    return are_named;
}
