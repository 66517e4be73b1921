/* Makes a process look like a machine of its own: the IPv4 address in CHAOS_HOST is its host name, and the source of its
 * connections.
 *
 * This library is preloaded into a process. Without it, all connections between loopback addresses come from 127.0.0.1,
 * and harness/network.py could not distinguish the processes.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/in.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

__attribute__((constructor)) static void set_host_name(void) {
    const char *address = getenv("CHAOS_HOST");
    if (address && (unshare(CLONE_NEWUTS) || sethostname(address, strlen(address)))) {
        perror("host.c: cannot give this process its own host name");
        _exit(1);
    }
}

int connect(int socket, const struct sockaddr *target, socklen_t length) {
    const char *address = getenv("CHAOS_HOST");
    struct sockaddr_in source = {.sin_family = AF_INET};
    if (address && target->sa_family == AF_INET && inet_pton(AF_INET, address, &source.sin_addr) == 1) {
        int on = 1;
        setsockopt(socket, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
        /* This fails if the socket has an address already, which then stays. */
        (void)bind(socket, (const struct sockaddr *)&source, sizeof source);
    }
    return (int)syscall(SYS_connect, socket, target, length);
}
