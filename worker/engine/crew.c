/* crew: the mapping's file, and the life of a rank other than 0. See crew.h. */
#include "worker/engine/crew.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/group/group_shm.h"
#include "worker/engine/group/pipe.h"
#include "worker/engine/threads/pool.h"

struct crew_member {
    struct crew *crew;
    void *mapping;
    size_t mapping_bytes;
    struct group *group;
    struct pipe elsewhere; /* says where the stage is; only rank 0 has the pipe itself */
    struct pipe_group piped;
    struct decoder *decoder;
};

unsigned crew_threads(const struct crew *crew, unsigned configured)
{
    if (configured != 0)
        return configured;
    return (unsigned)MAX_OF(group_deal(pool_cores(), crew->ranks, crew->rank).count, (size_t)1);
}

bool crew_may_spin(const struct crew *crew, unsigned configured)
{
    return MAX_OF(configured * crew->ranks, crew->ranks) <= pool_cores();
}

static enum status map_file(int file, size_t bytes, void **mapping, struct error *error)
{
    *mapping = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (*mapping != MAP_FAILED)
        return STATUS_OK;
    *mapping = NULL;
    return error_set_errno(error, STATUS_NO_MEMORY, errno, "Not enough memory for the group (%zu bytes)", bytes);
}

enum status crew_make_mapping(size_t bytes, int *file, void **mapping, struct error *error)
{
    *file = memfd_create("shoal-group", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (*file < 0)
        return error_set_errno(error, STATUS_IO, errno, "Can't create the group's memory file");
    if (ftruncate(*file, (off_t)bytes) != 0 ||
        fcntl(*file, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) != 0) {
        enum status status =
            error_set_errno(error, STATUS_NO_MEMORY, errno, "Can't resize the group's memory file to %zu bytes", bytes);
        close(*file);
        return status;
    }
    enum status status = map_file(*file, bytes, mapping, error);
    if (status != STATUS_OK)
        close(*file);
    return status;
}

/* Who maps a file that can still shrink may be killed by whoever shrinks it. */
static enum status map_offered(struct crew_member *member, int file, const struct crew_setup *setup,
                               struct error *error)
{
    const int seals = fcntl(file, F_GET_SEALS);
    if (seals < 0 || (seals & (F_SEAL_SHRINK | F_SEAL_GROW)) != (F_SEAL_SHRINK | F_SEAL_GROW) ||
        lseek(file, 0, SEEK_END) != (off_t)setup->mapping_bytes)
        return error_set(error, STATUS_CONFLICT, "Rank 0 offers no memory file of %llu bytes",
                         (unsigned long long)setup->mapping_bytes);
    member->mapping_bytes = (size_t)setup->mapping_bytes;
    return map_file(file, member->mapping_bytes, &member->mapping, error);
}

static enum status open_member(struct crew_member *member, const struct decoder_config *config,
                               const struct crew_setup *setup, int pool_file, struct error *error)
{
    const struct crew *crew = member->crew;
    struct decoder_config own = *config;
    own.blocks = setup->blocks;
    own.slots = setup->slots;
    own.tokens_max = setup->tokens_max;
    own.blocks_per_slot_max = setup->blocks_per_slot_max;
    own.windows_apart = setup->windows_apart != 0;
    own.kv_type = (enum decoder_kv_type)setup->kv_type;
    own.threads = crew_threads(crew, config->threads);
    own.device_next = crew->rank;
    own.pool_file = pool_file;
    own.pool_shared = pool_file > 0;
    const struct pipe_limits limits = {own.slots, own.tokens_max, own.blocks_per_slot_max, 0};
    enum status status = group_shm_open(member->mapping, member->mapping_bytes, crew->rank, crew->ranks, &limits,
                                        crew_may_spin(crew, own.threads), &member->group, error);
    own.group = member->group;
    if (status == STATUS_OK && crew->stages > 1) {
        member->elsewhere = (struct pipe){.stage = crew->stage, .stages = crew->stages};
        pipe_group_init(&member->piped, &member->elsewhere, member->group);
        own.group = &member->piped.group;
    }
    return status == STATUS_OK ? decoder_open(&own, &member->decoder, error) : status;
}

enum status crew_join(struct crew *crew, const struct decoder_config *config, struct crew_member **out,
                      struct error *error)
{
    struct crew_setup setup;
    int file, pool_file;
    enum status status = crew->ops->take(crew, config->desc->hash, &setup, &file, &pool_file, error);
    if (status != STATUS_OK)
        return status;
    struct crew_member *member = mem_new(struct crew_member);
    member->crew = crew;
    status = map_offered(member, file, &setup, error);
    close(file);
    if (status == STATUS_OK)
        status = open_member(member, config, &setup, pool_file, error);
    if (pool_file > 0)
        close(pool_file);
    if (status == STATUS_OK) {
        struct decoder_info info;
        struct crew_answer answer = {0};
        decoder_info(member->decoder, &info);
        answer.class_id = info.class_id;
        memcpy(answer.layout_hash, info.layout_hash, sizeof(answer.layout_hash));
        memcpy(answer.kernels, info.cpu_path, sizeof(answer.kernels));
        status = crew->ops->done(crew, &answer, member->mapping, error);
    }
    if (status == STATUS_OK)
        status = decoder_meet(member->decoder, error);
    if (status != STATUS_OK) {
        crew_member_close(member);
        return status;
    }
    *out = member;
    return STATUS_OK;
}

enum status crew_follow(struct crew_member *member, struct error *error)
{
    const struct plan *plan;
    struct plan_result *result;
    enum status status;
    do {
        status = member->group->ops->next(member->group, &plan, &result);
        if (status != STATUS_OK)
            error_set(error, status, "the group was ended");
        else
            status = decoder_run(member->decoder, plan, result, error);
    } while (status == STATUS_OK);
    if (status == STATUS_CLOSED && !group_shm_lost(member->mapping))
        return STATUS_OK;
    group_shm_abort(member->mapping, false); /* the others would wait for us in vain */
    struct error reason;
    if (status == STATUS_CLOSED && member->crew->ops->failure(member->crew, &reason) != STATUS_OK)
        *error = reason;
    return status;
}

void crew_member_close(struct crew_member *member)
{
    if (member == NULL)
        return;
    member->crew->ops->leave(member->crew);
    decoder_close(member->decoder);
    group_shm_close(member->group);
    if (member->mapping != NULL)
        munmap(member->mapping, member->mapping_bytes);
    mem_free(member);
}
