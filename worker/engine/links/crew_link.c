/* worker/engine/links/crew_link.c: how the ranks of a stage meet. See crew_link.h. */
#include "worker/engine/links/crew_link.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "worker/engine/links/crew_link_internal.h"

enum { MAGIC = 0x73686372, JOIN_US = 60000000, REDIAL_MS = 20 };

static struct crew_link *link_of(struct crew *crew)
{
    return CONTAINER_OF(crew, struct crew_link, crew);
}

/* ── the launcher ────────────────────────────────────────────────────────────────────────────────────────────── */

static bool number_of(const char *name, unsigned *out)
{
    const char *text = getenv(name);
    char *end;
    if (text == NULL || *text < '0' || *text > '9')
        return false;
    const unsigned long value = strtoul(text, &end, 10);
    *out = (unsigned)value;
    return *end == '\0' && value <= CREW_RANKS_MAX;
}

enum status crew_place(unsigned ranks, unsigned *rank, struct error *error)
{
    unsigned size;
    if (ranks == 0 || ranks > CREW_RANKS_MAX)
        return error_set(error, STATUS_LIMIT, "%u ranks are not possible", ranks);
    if (!number_of("OMPI_COMM_WORLD_RANK", rank) || !number_of("OMPI_COMM_WORLD_SIZE", &size))
        return error_set(error, STATUS_INVALID, "--ranks %u must be started by mpirun -n %u (Open MPI)", ranks, ranks);
    if (size != ranks || *rank >= ranks)
        return error_set(error, STATUS_INVALID, "--ranks %u, but mpirun started %u", ranks, size);
    return STATUS_OK;
}

void crew_die_with_launcher(void)
{
    const pid_t launcher = getppid();
    CHECK(prctl(PR_SET_PDEATHSIG, SIGKILL) == 0);
    if (getppid() != launcher) /* it was faster */
        raise(SIGKILL);
}

/* ── messages ────────────────────────────────────────────────────────────────────────────────────────────────── */

static bool post(const struct crew_link *link, int socket, struct crew_message *message, int file)
{
    message->magic = MAGIC;
    memcpy(message->build, link->build, sizeof(message->build));
    struct iovec part = {.iov_base = message, .iov_len = sizeof(*message)};
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control = {0};
    struct msghdr packet = {.msg_iov = &part, .msg_iovlen = 1};
    if (file >= 0) {
        packet.msg_control = control.bytes;
        packet.msg_controllen = sizeof(control.bytes);
        struct cmsghdr *header = CMSG_FIRSTHDR(&packet);
        header->cmsg_level = SOL_SOCKET;
        header->cmsg_type = SCM_RIGHTS;
        header->cmsg_len = CMSG_LEN(sizeof(int));
        memcpy(CMSG_DATA(header), &file, sizeof(file));
    }
    return sendmsg(socket, &packet, MSG_NOSIGNAL) == (ssize_t)sizeof(*message);
}

static bool post_text(const struct crew_link *link, int socket, const char *text)
{
    struct crew_message message = {.kind = CREW_FAILED};
    snprintf(message.text, sizeof(message.text), "%s", text);
    return post(link, socket, &message, -1);
}

enum status crew_receive(int socket, struct crew_message *out, int *file)
{
    struct iovec part = {.iov_base = out, .iov_len = sizeof(*out)};
    union {
        struct cmsghdr header;
        char bytes[CMSG_SPACE(sizeof(int))];
    } control = {0};
    struct msghdr packet = {
        .msg_iov = &part, .msg_iovlen = 1, .msg_control = control.bytes, .msg_controllen = sizeof(control.bytes)};
    memset(out, 0, sizeof(*out));
    *file = -1;
    const ssize_t length = recvmsg(socket, &packet, MSG_DONTWAIT | MSG_CMSG_CLOEXEC);
    if (length < 0 && (errno == EAGAIN || errno == EINTR))
        return STATUS_AGAIN;
    if (length <= 0)
        return STATUS_IO;
    const struct cmsghdr *header = CMSG_FIRSTHDR(&packet);
    if (header != NULL && header->cmsg_level == SOL_SOCKET && header->cmsg_type == SCM_RIGHTS &&
        header->cmsg_len == CMSG_LEN(sizeof(int)))
        memcpy(file, CMSG_DATA(header), sizeof(*file));
    out->text[sizeof(out->text) - 1] = '\0';
    /* Another build's may be shorter or longer: its name stands at the same place. */
    if ((size_t)length < offsetof(struct crew_message, build) + sizeof(out->build) || out->magic != MAGIC)
        return STATUS_INVALID;
    return STATUS_OK;
}

/* Waits until `socket` has a message, its peer is lost, or the time is over. */
static enum status await(struct crew_link *link, unsigned rank, uint64_t deadline_us, struct crew_message *out,
                         int *file, struct error *error)
{
    struct crew_peer *peer = &link->peers[rank];
    for (;;) {
        struct pollfd one = {.fd = peer->socket, .events = POLLIN};
        (void)poll(&one, 1, CREW_LOOK_MS);
        enum status status = one.revents != 0 ? crew_receive(peer->socket, out, file) : STATUS_AGAIN;
        if (status == STATUS_OK && out->kind == CREW_FAILED)
            return error_set(error, STATUS_CONFLICT, "rank %u: %.400s", rank, out->text);
        if (status == STATUS_OK)
            return STATUS_OK;
        if (status != STATUS_AGAIN)
            return error_set(error, STATUS_CLOSED, "rank %u (process %d) ended before it was ready", rank,
                             (int)peer->pid);
        if (crew_peer_stopped(peer))
            return error_set(error, STATUS_CLOSED, "rank %u (process %d) stopped before it was ready", rank,
                             (int)peer->pid);
        if (deadline_us != 0 && clock_mono_us() >= deadline_us)
            return error_set(error, STATUS_TIMEOUT, "rank %u did not respond in time", rank);
    }
}

/* ── rank 0 ──────────────────────────────────────────────────────────────────────────────────────────────────── */

static enum status compare_hello(const struct crew_link *link, const struct crew_message *message,
                                 const uint8_t model_hash[32], struct error *error)
{
    const struct crew_hello *hello = &message->hello;
    if (memcmp(message->build, link->build, sizeof(link->build)) != 0)
        return error_set(error, STATUS_CONFLICT, "a rank runs a different build from rank 0");
    if (message->kind == CREW_FAILED)
        return error_set(error, STATUS_CONFLICT, "%.400s", message->text);
    if (message->kind != CREW_HELLO || hello->rank == 0 || hello->rank >= link->crew.ranks)
        return error_set(error, STATUS_CONFLICT, "a rank says that it is rank %u of %u", hello->rank, hello->ranks);
    if (hello->ranks != link->crew.ranks)
        return error_set(error, STATUS_CONFLICT, "rank %u has another topology: %u ranks, not %u", hello->rank,
                         hello->ranks, link->crew.ranks);
    if (hello->stage != link->crew.stage || hello->stages != link->crew.stages)
        return error_set(error, STATUS_CONFLICT, "rank %u has another topology: stage %u of %u, not %u of %u",
                         hello->rank, hello->stage, hello->stages, link->crew.stage, link->crew.stages);
    if (memcmp(hello->launch, link->launch, sizeof(link->launch)) != 0)
        return error_set(error, STATUS_CONFLICT, "rank %u is of another launch, replica or epoch", hello->rank);
    if (memcmp(hello->model_hash, model_hash, sizeof(hello->model_hash)) != 0)
        return error_set(error, STATUS_CONFLICT, "rank %u has another model", hello->rank);
    if (link->peers[hello->rank].socket >= 0)
        return error_set(error, STATUS_CONFLICT, "rank %u joined twice", hello->rank);
    return STATUS_OK;
}

static bool is_ours(int socket, pid_t *pid)
{
    struct ucred who;
    socklen_t length = sizeof(who);
    if (getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &who, &length) != 0 || who.uid != geteuid())
        return false;
    *pid = who.pid;
    return true;
}

/* One who came: a rank, somebody who must be told why not, or a stranger (AGAIN). */
static enum status take_comer(struct crew_link *link, const uint8_t model_hash[32], uint64_t deadline_us,
                              struct error *error)
{
    struct crew_message message;
    pid_t pid = 0;
    int file = -1, socket = accept4(link->listener, NULL, NULL, SOCK_CLOEXEC);
    if (socket < 0)
        return STATUS_AGAIN;
    struct pollfd one = {.fd = socket, .events = POLLIN};
    while (is_ours(socket, &pid) && poll(&one, 1, CREW_LOOK_MS) == 0 && clock_mono_us() < deadline_us)
        continue;
    enum status status = one.revents != 0 ? crew_receive(socket, &message, &file) : STATUS_AGAIN;
    if (file >= 0)
        close(file);
    if (status != STATUS_OK) {
        close(socket);
        return STATUS_AGAIN;
    }
    status = compare_hello(link, &message, model_hash, error);
    if (status != STATUS_OK) {
        (void)post_text(link, socket, error->text);
        close(socket);
        return status;
    }
    link->peers[message.hello.rank].socket = socket;
    link->peers[message.hello.rank].pid = pid;
    return STATUS_OK;
}

static unsigned first_missing(const struct crew_link *link)
{
    unsigned rank = 1;
    while (rank < link->crew.ranks && link->peers[rank].socket >= 0)
        rank++;
    return rank;
}

static enum status assemble(struct crew_link *link, const uint8_t model_hash[32], struct error *error)
{
    const uint64_t patience = link->config.join_us != 0 ? link->config.join_us : JOIN_US;
    const uint64_t deadline = clock_mono_us() + patience;
    while (first_missing(link) < link->crew.ranks) {
        struct pollfd one = {.fd = link->listener, .events = POLLIN};
        enum status status =
            poll(&one, 1, CREW_LOOK_MS) > 0 ? take_comer(link, model_hash, deadline, error) : STATUS_AGAIN;
        if (status != STATUS_OK && status != STATUS_AGAIN)
            return status;
        if (status == STATUS_AGAIN && clock_mono_us() >= deadline)
            return error_set(error, STATUS_TIMEOUT, "rank %u did not join within %.0f s", first_missing(link),
                             (double)patience / 1e6);
    }
    return STATUS_OK;
}

/* Whoever has come and waits is told why it goes no further. */
static enum status refuse_all(struct crew_link *link, enum status status, const struct error *error)
{
    for (unsigned rank = 1; status != STATUS_OK && rank < link->crew.ranks; rank++) {
        if (link->peers[rank].socket >= 0)
            (void)post_text(link, link->peers[rank].socket, error->text);
    }
    return status;
}

static void remove_socket(struct crew_link *link)
{
    if (link->listener < 0)
        return;
    close(link->listener);
    link->listener = -1;
    (void)unlinkat(link->folder, "ranks", 0);
}

static enum status crew_offer(struct crew *crew, const uint8_t model_hash[32], const struct crew_setup *setup, int file,
                              int pool_file, struct error *error)
{
    struct crew_link *link = link_of(crew);
    enum status status = assemble(link, model_hash, error);
    remove_socket(link);
    for (unsigned rank = 1; status == STATUS_OK && rank < crew->ranks; rank++) {
        struct crew_message message = {.kind = CREW_SETUP, .setup = *setup}, pool = {.kind = CREW_POOL};
        if (!post(link, link->peers[rank].socket, &message, file) ||
            (setup->pool_shared != 0 && !post(link, link->peers[rank].socket, &pool, pool_file)))
            status = error_set(error, STATUS_CLOSED, "rank %u (process %d) ended before it was ready", rank,
                               (int)link->peers[rank].pid);
    }
    return refuse_all(link, status, error);
}

static enum status crew_ready(struct crew *crew, const struct crew_answer *own, void *mapping, struct error *error)
{
    struct crew_link *link = link_of(crew);
    enum status status = STATUS_OK;
    for (unsigned rank = 1; status == STATUS_OK && rank < crew->ranks; rank++) {
        struct crew_message message;
        int file = -1;
        status = await(link, rank, 0, &message, &file, error);
        if (file >= 0)
            close(file);
        if (status == STATUS_OK && message.kind != CREW_READY)
            status = error_set(error, STATUS_CONFLICT, "rank %u sent something other than ready", rank);
        else if (status == STATUS_OK && message.answer.class_id != own->class_id)
            status = error_set(error, STATUS_CONFLICT, "rank %u has another numerics class: %016llx, not %016llx", rank,
                               (unsigned long long)message.answer.class_id, (unsigned long long)own->class_id);
        else if (status == STATUS_OK &&
                 memcmp(message.answer.layout_hash, own->layout_hash, sizeof(own->layout_hash)) != 0)
            status = error_set(error, STATUS_CONFLICT, "rank %u has another KV layout", rank);
        else if (status == STATUS_OK && strncmp(message.answer.kernels, own->kernels, sizeof(own->kernels)) != 0)
            status = error_set(error, STATUS_CONFLICT, "rank %u computes with %.15s, not with %.15s", rank,
                               message.answer.kernels, own->kernels);
    }
    if (status == STATUS_OK)
        status = crew_watch_start(link, mapping, error);
    return refuse_all(link, status, error);
}

/* ── the others ──────────────────────────────────────────────────────────────────────────────────────────────── */

/* The path of the socket may be longer than such addresses can be: it is named from its folder's descriptor. */
static void address_of(const struct crew_link *link, struct sockaddr_un *out)
{
    *out = (struct sockaddr_un){.sun_family = AF_UNIX};
    snprintf(out->sun_path, sizeof(out->sun_path), "/proc/self/fd/%d/ranks", link->folder);
}

static enum status dial(struct crew_link *link, uint64_t deadline_us, struct error *error)
{
    struct sockaddr_un address;
    address_of(link, &address);
    for (;;) {
        int end = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
        if (end < 0)
            return error_set_errno(error, STATUS_IO, errno, "No socket to rank 0");
        if (connect(end, (struct sockaddr *)&address, sizeof(address)) == 0 && is_ours(end, &link->peers[0].pid)) {
            link->peers[0].socket = end;
            return STATUS_OK;
        }
        const int number = errno;
        close(end);
        if (clock_mono_us() >= deadline_us)
            return error_set_errno(error, STATUS_TIMEOUT, number, "Rank 0 can't be reached (%s/ranks)",
                                   link->config.job);
        (void)poll(NULL, 0, REDIAL_MS);
    }
}

/* A message of this kind, with a file. */
static enum status take_file(struct crew_link *link, enum crew_kind kind, struct crew_message *out, int *file,
                             struct error *error)
{
    enum status status = await(link, 0, 0, out, file, error); /* rank 0 has the deadline for all */
    if (status != STATUS_OK ||
        (out->kind == (uint32_t)kind && *file > 0 && memcmp(out->build, link->build, sizeof(link->build)) == 0))
        return status;
    if (*file >= 0)
        close(*file);
    return error_set(error, STATUS_CONFLICT, "rank 0 runs a different build, or sent no memory file");
}

static enum status crew_take(struct crew *crew, const uint8_t model_hash[32], struct crew_setup *out, int *file,
                             int *pool_file, struct error *error)
{
    struct crew_link *link = link_of(crew);
    const uint64_t deadline = clock_mono_us() + (link->config.join_us != 0 ? link->config.join_us : JOIN_US);
    struct crew_message message = {.kind = CREW_HELLO, .hello = {.rank = crew->rank, .ranks = crew->ranks}};
    message.hello.stage = crew->stage;
    message.hello.stages = crew->stages;
    memcpy(message.hello.launch, link->launch, sizeof(message.hello.launch));
    memcpy(message.hello.model_hash, model_hash, sizeof(message.hello.model_hash));
    enum status status = dial(link, deadline, error);
    if (status != STATUS_OK)
        return status;
    if (!post(link, link->peers[0].socket, &message, -1))
        return error_set(error, STATUS_CLOSED, "rank 0 (process %d) ended", (int)link->peers[0].pid);
    *pool_file = 0;
    status = take_file(link, CREW_SETUP, &message, file, error);
    if (status != STATUS_OK)
        return status;
    *out = message.setup;
    if (out->pool_shared != 0)
        status = take_file(link, CREW_POOL, &message, pool_file, error);
    if (status != STATUS_OK)
        close(*file);
    return status;
}

static enum status crew_done(struct crew *crew, const struct crew_answer *own, void *mapping, struct error *error)
{
    struct crew_link *link = link_of(crew);
    struct crew_message message = {.kind = CREW_READY, .answer = *own};
    if (!post(link, link->peers[0].socket, &message, -1))
        return error_set(error, STATUS_CLOSED, "rank 0 (process %d) ended", (int)link->peers[0].pid);
    return crew_watch_start(link, mapping, error);
}

void crew_link_refuse(struct crew_link *link, const struct error *why)
{
    struct error ignored;
    char text[ERROR_TEXT_MAX];
    snprintf(text, sizeof(text), "rank %u: %.400s", link->crew.rank, why->text);
    if (link->peers[0].socket >= 0 || dial(link, clock_mono_us() + JOIN_US / 10, &ignored) == STATUS_OK)
        (void)post_text(link, link->peers[0].socket, text);
}

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

enum status crew_hash_build(uint8_t out[CRYPTO_HASH_BYTES], struct error *error)
{
    struct file_map own;
    enum status status = file_map("/proc/self/exe", &own, error);
    if (status != STATUS_OK)
        return status;
    const struct bytes parts[] = {BYTES_LITERAL("shoal build"), bytes_of(own.data, own.length)};
    crypto_blake2b(out, (struct bytes){0}, parts, COUNT_OF(parts));
    file_unmap(&own);
    return STATUS_OK;
}

static void hash_launch(const struct crew_link_config *config, uint8_t out[CRYPTO_HASH_BYTES])
{
    const char *job = getenv("PMIX_NAMESPACE");
    uint8_t epoch[8];
    store_u64le(epoch, config->epoch);
    const struct bytes parts[] = {BYTES_LITERAL("shoal launch"), bytes_of(epoch, sizeof(epoch)),
                                  bytes_of_text(job != NULL ? job : ""), BYTES_LITERAL(" "),
                                  bytes_of_text(config->replica)};
    crypto_blake2b(out, (struct bytes){0}, parts, COUNT_OF(parts));
}

static enum status listen_here(struct crew_link *link, struct error *error)
{
    struct sockaddr_un address;
    address_of(link, &address);
    (void)unlinkat(link->folder, "ranks", 0); /* of an earlier life */
    link->listener = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (link->listener < 0 || bind(link->listener, (struct sockaddr *)&address, sizeof(address)) != 0 ||
        fchmodat(link->folder, "ranks", 0600, 0) != 0 || listen(link->listener, CREW_RANKS_MAX) != 0)
        return error_set_errno(error, STATUS_IO, errno, "Can't listen on %s/ranks", link->config.job);
    return STATUS_OK;
}

enum status crew_link_open(const struct crew_link_config *config, struct crew_link **out, struct error *error)
{
    static const struct crew_ops ops = {.offer = crew_offer,
                                        .ready = crew_ready,
                                        .take = crew_take,
                                        .done = crew_done,
                                        .leave = crew_leave,
                                        .failure = crew_failure};
    struct crew_link *link = mem_new(struct crew_link);
    link->config = *config;
    link->crew = (struct crew){.ops = &ops,
                               .rank = config->rank,
                               .ranks = config->ranks,
                               .stage = config->stage,
                               .stages = MAX_OF(config->stages, 1u)};
    link->listener = link->folder = link->stop[0] = link->stop[1] = -1;
    CHECK(config->ranks <= CREW_RANKS_MAX);
    for (unsigned rank = 0; rank < CREW_RANKS_MAX; rank++)
        link->peers[rank].socket = -1;
    CHECK(pthread_mutex_init(&link->mutex, NULL) == 0 && pthread_cond_init(&link->failed, NULL) == 0);
    hash_launch(config, link->launch);
    enum status status = crew_hash_build(link->build, error);
    if (status == STATUS_OK)
        link->folder = open(config->job, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (status == STATUS_OK && (link->folder < 0 || pipe2(link->stop, O_CLOEXEC) != 0))
        status = error_set_errno(error, STATUS_IO, errno, "The job's folder %s can't be used", config->job);
    if (status == STATUS_OK && config->rank == 0)
        status = listen_here(link, error);
    if (status != STATUS_OK) {
        crew_link_close(link);
        return status;
    }
    *out = link;
    return STATUS_OK;
}

struct crew *crew_link_crew(struct crew_link *link)
{
    return &link->crew;
}

void crew_link_close(struct crew_link *link)
{
    if (link == NULL)
        return;
    crew_leave(&link->crew);
    remove_socket(link);
    const int files[] = {link->folder, link->stop[0], link->stop[1]};
    for (size_t i = 0; i < COUNT_OF(files); i++) {
        if (files[i] >= 0)
            close(files[i]);
    }
    for (unsigned rank = 0; rank < CREW_RANKS_MAX; rank++) {
        if (link->peers[rank].socket >= 0)
            close(link->peers[rank].socket);
    }
    pthread_mutex_destroy(&link->mutex);
    pthread_cond_destroy(&link->failed);
    mem_free(link);
}
