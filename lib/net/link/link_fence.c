/* link_fence: see link_fence.h. The filter reads the packet's network header: version, then the source address. */
#include "net/link/link_fence.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

/* ld version; is it 4?; ld source; equal to one of them? accept : drop. */
static unsigned short make_filter(const uint32_t *addresses, size_t count, struct sock_filter *out)
{
    unsigned short at = 0;
    const unsigned char drop = (unsigned char)(count + 1); /* over the load and the comparisons */
    out[at++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_B | BPF_ABS, (unsigned)SKF_NET_OFF);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0xf0);
    out[at++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0x40, 0, drop);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (unsigned)SKF_NET_OFF + 12);
    for (size_t i = 0; i < count; i++)
        out[at++] =
            (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, addresses[i], (unsigned char)(count - i), 0);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, 0);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, 0xffffffff);
    return at;
}

static struct in6_addr mapped(struct in_addr address)
{
    return (struct in6_addr){.s6_addr32 = {0, 0, htonl(0xffff), address.s_addr}};
}

enum status link_fence(struct link_fence *fence, int fd, const char *const *admit, size_t count, struct error *error)
{
    struct sock_filter filter[LINK_FENCE_ADMIT_MAX + 8];
    struct sock_fprog program = {.filter = filter};
    if (count > LINK_FENCE_ADMIT_MAX)
        return error_set(error, STATUS_LIMIT, "at most %d addresses can be admitted", LINK_FENCE_ADMIT_MAX);
    struct link_fence next = {.count = count};
    uint32_t filtered[LINK_FENCE_ADMIT_MAX];
    size_t filtered_count = 0;
    for (size_t i = 0; i < count; i++) {
        struct in_addr address;
        if (inet_pton(AF_INET, admit[i], &address) == 1) {
            next.addresses[i] = mapped(address);
            filtered[filtered_count++] = ntohl(address.s_addr);
        } else if (inet_pton(AF_INET6, admit[i], &next.addresses[i]) != 1)
            return error_set(error, STATUS_INVALID, "'%.60s' is not a numeric address, so it can't be admitted",
                             admit[i]);
    }
    int family = AF_INET;
    (void)getsockopt(fd, SOL_SOCKET, SO_DOMAIN, &family, &(socklen_t){sizeof(family)});
    program.len = make_filter(filtered, filtered_count, filter);
    next.is_ours = family != AF_INET || setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program)) != 0;
    if (next.is_ours && family == AF_INET && errno != EPERM)
        return error_set_errno(error, STATUS_IO, errno, "a socket's filter");
    *fence = next;
    return STATUS_OK;
}

bool link_fence_admits(const struct link_fence *fence, int accepted_fd)
{
    union {
        struct sockaddr_in6 v6;
        struct sockaddr_in v4;
    } from = {0};
    socklen_t length = sizeof(from);
    if (!fence->is_ours)
        return true;
    if (getpeername(accepted_fd, (struct sockaddr *)&from, &length) != 0)
        return false;
    const struct in6_addr address = from.v4.sin_family == AF_INET ? mapped(from.v4.sin_addr) : from.v6.sin6_addr;
    size_t at = 0;
    while (at < fence->count && !IN6_ARE_ADDR_EQUAL(&fence->addresses[at], &address))
        at++;
    return at < fence->count;
}

uint32_t link_fence_dropped(int fd)
{
    uint32_t facts[SK_MEMINFO_VARS] = {0};
    socklen_t length = sizeof(facts);
    (void)getsockopt(fd, SOL_SOCKET, SO_MEMINFO, facts, &length);
    return facts[SK_MEMINFO_DROPS];
}
