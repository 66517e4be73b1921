/* Gives the outgoing IPv4 connections of a process the address in CHAOS_SOURCE_ADDRESS.
 *
 * This library is preloaded into a process. Without it, all connections between loopback addresses come from 127.0.0.1,
 * and harness/network.py could not distinguish the processes.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int connect(int socket, const struct sockaddr *target, socklen_t length) {
    const char *address = getenv("CHAOS_SOURCE_ADDRESS");
    struct sockaddr_in source = {.sin_family = AF_INET};
    if (address && target->sa_family == AF_INET && inet_pton(AF_INET, address, &source.sin_addr) == 1) {
        int on = 1;
        setsockopt(socket, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &on, sizeof on);
        /* This fails if the socket has an address already, which then stays. */
        (void)bind(socket, (const struct sockaddr *)&source, sizeof source);
    }
    return (int)syscall(SYS_connect, socket, target, length);
}
