/* link_fence: see link_fence.h. The filter reads the packet's network header: version, then the source address. */
#include "net/link/link_fence.h"

#include <arpa/inet.h>
#include <errno.h>
#include <linux/filter.h>
#include <linux/sock_diag.h>
#include <netinet/in.h>
#include <sys/socket.h>

/* ld version; is it 4?; ld source; equal to one of them? accept : drop. */
static enum status make_filter(const char *const *admit, size_t count, struct sock_filter *out, unsigned short *length,
                               struct error *error)
{
    unsigned short at = 0;
    const unsigned char drop = (unsigned char)(count + 1); /* over the load and the comparisons */
    out[at++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_B | BPF_ABS, (unsigned)SKF_NET_OFF);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_ALU | BPF_AND | BPF_K, 0xf0);
    out[at++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, 0x40, 0, drop);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_LD | BPF_W | BPF_ABS, (unsigned)SKF_NET_OFF + 12);
    for (size_t i = 0; i < count; i++) {
        struct in_addr address;
        if (inet_pton(AF_INET, admit[i], &address) != 1)
            return error_set(error, STATUS_INVALID, "'%.60s' is not a numeric IPv4 address, so it can't be admitted",
                             admit[i]);
        out[at++] = (struct sock_filter)BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, ntohl(address.s_addr),
                                                 (unsigned char)(count - i), 0);
    }
    out[at++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, 0);
    out[at++] = (struct sock_filter)BPF_STMT(BPF_RET | BPF_K, 0xffffffff);
    *length = at;
    return STATUS_OK;
}

enum status link_fence(int fd, const char *const *admit, size_t count, struct error *error)
{
    struct sock_filter filter[LINK_FENCE_ADMIT_MAX + 8];
    struct sock_fprog program = {.filter = filter};
    if (count > LINK_FENCE_ADMIT_MAX)
        return error_set(error, STATUS_LIMIT, "at most %d addresses can be admitted", LINK_FENCE_ADMIT_MAX);
    enum status status = make_filter(admit, count, filter, &program.len, error);
    if (status == STATUS_OK && setsockopt(fd, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof(program)) != 0)
        status = error_set_errno(error, STATUS_IO, errno, "a socket's filter");
    return status;
}

uint32_t link_fence_dropped(int fd)
{
    uint32_t facts[SK_MEMINFO_VARS] = {0};
    socklen_t length = sizeof(facts);
    (void)getsockopt(fd, SOL_SOCKET, SO_MEMINFO, facts, &length);
    return facts[SK_MEMINFO_DROPS];
}
