/* worker/agent/shell/give.c: peer-to-peer distribution of model files (hub/swarm). The node seeds the files that it has
 * verified, and asks the leader for seeders of those that it lacks. It accepts no connection until it has something to
 * seed. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "hub/listing.h"
#include "hub/sums.h"
#include "model/folder.h"
#include "worker/agent/shell/shell.h"

enum { FOLDER_BYTES_MAX = 8192, FRESH_S = 2 };
#define AGAIN_US UINT64_C(10000000)

/* ---- the giver's threads ----------------------------------------------------------------------------------------- */

static enum status read_small(const struct shell *shell, const char *id, const char *ending, struct buf *out)
{
    char name[PROTO_FILES_ID_BYTES + 16];
    snprintf(name, sizeof(name), "%s%s", id, ending);
    char *path = file_join(shell->models, name);
    const enum status status = file_read(path, out->max, out, NULL);
    mem_free(path);
    return status;
}

/* The file, if it is the list's. It is read for that only if it has changed, or if hub/sums has dropped its line. One that
 * has only just been fetched is about to get a line. */
static int open_checked(const struct shell *shell, const char *folder, const struct hub_piece *piece, bool is_whole)
{
    struct hub_sums sums;
    struct stat info;
    struct error error = {0};
    char *path = file_join(folder, piece->name), *remembered = file_join(shell->models, "sums");
    char digest[HUB_DIGEST_TEXT_MAX] = "";
    int file = -1;
    hub_sums_open(remembered, &sums);
    enum status status = model_folder_open(folder, piece->name, &file, &error);
    if (status == STATUS_OK && fstat(file, &info) == 0 && (uint64_t)info.st_size == piece->whole) {
        const bool is_fresh = !is_whole && (uint64_t)info.st_ctime + FRESH_S >= clock_wall_us() / 1000000;
        status = is_fresh && !hub_sums_know(&sums, file)
                     ? STATUS_NOT_FOUND
                     : hub_sums_of_open(&sums, file, path, NULL, NULL, digest, &(uint64_t){0}, &error);
    }
    if (status == STATUS_OK && strcmp(digest, piece->digest) != 0) {
        status = error_set(&error, STATUS_CORRUPT, "it has changed since it was checked");
    }
    if (status != STATUS_OK && status != STATUS_NOT_FOUND) {
        LOG_W("agent", "file_not_given", "path=%s detail=%s", log_quoted(path), log_quoted(error.text));
    }
    if (status != STATUS_OK && file >= 0) {
        close(file);
    }
    hub_sums_close(&sums);
    mem_free(remembered);
    mem_free(path);
    return status == STATUS_OK ? file : -1;
}

static int open_file(void *context, const uint8_t list[SWARM_ID_BYTES], const char *name, uint64_t *bytes)
{
    const struct shell *shell = context;
    struct hub_listing listing = {0};
    struct buf folder, text;
    char id[PROTO_FILES_ID_BYTES];
    int file = -1;
    crypto_hex(id, list, SWARM_ID_BYTES);
    buf_init(&folder, FOLDER_BYTES_MAX);
    buf_init(&text, HUB_LISTING_BYTES_MAX);
    const bool is_whole = read_small(shell, id, ".here", &folder) == STATUS_OK;
    if (!is_whole) { /* an adapter's are in our own folder, and so are those that are still coming */
        buf_printf(&folder, "%s/%s", shell->models, id);
    }
    if (folder.length > 0 && read_small(shell, id, ".files", &text) == STATUS_OK &&
        hub_listing_read(buf_bytes(&text), false, &listing, NULL) == STATUS_OK) {
        for (size_t i = 0; i < listing.count && file < 0; i++) {
            if (strcmp(listing.list[i].name, name) == 0) {
                *bytes = listing.list[i].whole;
                file = open_checked(shell, buf_text(&folder), &listing.list[i], is_whole);
            }
        }
    }
    hub_listing_free(&listing);
    buf_free(&text);
    buf_free(&folder);
    return file;
}

/* ---- the loop's thread ------------------------------------------------------------------------------------------- */

static void open_giver(struct shell *shell, uint64_t now_us)
{
    const struct swarm_giver_config config = {.host = shell->host,
                                              .port = shell_port_for_files(shell),
                                              .plain = shell->options.links == LINKS_PLAIN,
                                              .bytes_per_s = (uint64_t)shell->options.models_rate_mib << 20,
                                              .context = shell,
                                              .open = open_file};
    struct error error = {0};
    shell->giver_tried_us = now_us;
    if (shell->ports.first != 0 && config.port == 0) {
        (void)error_set(&error, STATUS_LIMIT, "no port of --ports is free");
    } else if (swarm_giver_open(&config, &shell->giver, &error) == STATUS_OK) {
        LOG_I("agent", "gives_files", "host=%s", shell->host);
        return;
    }
    LOG_W("agent", "gives_no_files", "detail=%s", log_quoted(error.text));
}

void shell_give_tick(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    struct buf frame;
    if (shell->giver == NULL &&
        shell->models_here.bytes + shell->adapters.here.length + shell_supply_partial(shell) > 0 &&
        shell->options.models_rate_mib > 0 &&
        (shell->giver_tried_us == 0 || now_us - shell->giver_tried_us >= AGAIN_US)) {
        open_giver(shell, now_us);
    }
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    while (shell->coordinators_count > 0 && swarm_ask(shell->swarm, now_us, &frame)) {
        if (bus_client_send(shell->coordinators[shell->leader]->client, buf_bytes(&frame)) != STATUS_OK) {
            LOG_D("agent", "givers_unasked", "to=%s", shell->coordinators[shell->leader]->one.name); /* asked again */
        }
    }
    buf_free(&frame);
}

void shell_give_tell(struct shell *shell, struct proto_giver_report *report)
{
    struct swarm_giver_told told;
    if (shell->giver == NULL) {
        return;
    }
    swarm_giver_tell(shell->giver, &told);
    snprintf(shell->giver_link, sizeof(shell->giver_link), strchr(shell->host, ':') != NULL ? "[%s]:%u" : "%s:%u",
             shell->host, told.port);
    memcpy(shell->giver_token, told.token, sizeof(shell->giver_token));
    *report = (struct proto_giver_report){.link = bytes_of_text(shell->giver_link),
                                          .handshakes = true,
                                          .token = bytes_of(shell->giver_token, sizeof(shell->giver_token)),
                                          .places = told.places,
                                          .partial = shell->partial,
                                          .partial_count = shell_supply_partial(shell)};
}
