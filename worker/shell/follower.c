/* worker/shell/follower.c: see follower.h. */
#include "worker/shell/follower.h"

#include <signal.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "worker/engine/links/crew_link.h"

static enum status join(const struct shell_options *options, struct crew_link *link, struct crew_member **out,
                        struct error *error)
{
    const struct model_options how = {0};
    struct model_desc *desc;
    enum status status = model_open(options->model, &how, &desc, error);
    if (status != STATUS_OK)
        return status;
    const struct decoder_config config = {.desc = desc,
                                          .cpu_path = options->cpu,
                                          .device = options->device,
                                          .attention = (enum decoder_attention)options->attention,
                                          .threads = (unsigned)options->threads};
    status = crew_join(crew_link_crew(link), &config, out, error);
    model_close(desc); /* our slice is copied; the file's pages needn't stay mapped */
    return status;
}

static enum status follow(const struct shell_options *options, struct crew_link *link, struct error *error)
{
    struct crew_member *member = NULL;
    enum status status = join(options, link, &member, error);
    if (status == STATUS_OK) {
        LOG_I("engine", "rank_ready", "replica=%s rank=%u", options->replica, crew_link_crew(link)->rank);
        status = crew_follow(member, error);
    }
    if (status != STATUS_OK)
        crew_link_refuse(link, error);
    crew_member_close(member);
    return status;
}

int follower_run(const struct shell_options *options, unsigned rank)
{
    struct error error = {0};
    struct crew_link *link = NULL;
    const struct crew_link_config config = {.job = options->job,
                                            .replica = options->replica,
                                            .epoch = (uint64_t)options->epoch,
                                            .rank = rank,
                                            .ranks = (unsigned)options->ranks,
                                            .stage = (unsigned)options->stage,
                                            .stages = (unsigned)options->stages};
    CHECK(signal(SIGTERM, SIG_IGN) != SIG_ERR && signal(SIGINT, SIG_IGN) != SIG_ERR);
    if (options->nice > 0 && setpriority(PRIO_PROCESS, 0, (int)options->nice) != 0)
        LOG_W("engine", "nice_refused", "nice=%d", (int)options->nice);
    enum status status = crypto_init() == STATUS_OK ? crew_link_open(&config, &link, &error)
                                                    : error_set(&error, STATUS_IO, "no cryptography library");
    if (status == STATUS_OK)
        status = follow(options, link, &error);
    if (status != STATUS_OK)
        LOG_E("engine", "failed", "replica=%s rank=%u status=%s detail=%s", options->replica, rank, status_name(status),
              log_quoted(error.text));
    else
        LOG_I("engine", "ended", "replica=%s rank=%u", options->replica, rank);
    crew_link_close(link);
    return status == STATUS_OK ? 0 : 1;
}
