/* Delays the TCP packets of a TUN device, and limits the rate of each flow. Many kernels lack the qdiscs netem and fq.
 *
 *   relay DESCRIPTOR DELAY_US
 *
 * Each line on standard input sets the limit in Mbit/s, and the program ends with that input. A flow is one direction of a
 * connection. Its packets queue and are never dropped, so TCP's window bounds the queue.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/virtio_net.h>
#include <poll.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#define HEADER_BYTES sizeof(struct virtio_net_hdr)
#define PACKET_BYTES (HEADER_BYTES + 65536)
#define QUEUED_MAX 65536
#define FLOWS 65536
/* Due packets wait for at most this number of reads. */
#define READS_PER_TURN 16

struct packet {
    int64_t due_ns;
    size_t length;
    struct packet *next_free;
    unsigned char bytes[PACKET_BYTES];
};

struct flow {
    uint32_t ports;
    /* When its last packet has left the sender. */
    int64_t busy_until_ns;
};

/* A binary heap, with the packet that is due first at index 1. */
static struct packet *heap[QUEUED_MAX + 1], *free_packets;
static size_t queued;
static struct flow flows[FLOWS];

static int64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000000 + now.tv_nsec;
}

static void push(struct packet *packet) {
    size_t at = ++queued;
    for (; at > 1 && heap[at / 2]->due_ns > packet->due_ns; at /= 2) heap[at] = heap[at / 2];
    heap[at] = packet;
}

static struct packet *pop(void) {
    struct packet *first = heap[1], *last = heap[queued--];
    size_t at = 1;
    for (size_t child; (child = 2 * at) <= queued; at = child) {
        if (child < queued && heap[child + 1]->due_ns < heap[child]->due_ns) ++child;
        if (heap[child]->due_ns >= last->due_ns) break;
        heap[at] = heap[child];
    }
    heap[at] = last;
    return first;
}

/* All packets have the same addresses, so the ports identify a flow. */
static struct flow *flow_of(const unsigned char *ip) {
    uint32_t ports;
    memcpy(&ports, ip + (ip[0] & 0xF) * 4, sizeof ports);
    size_t at = (ports * 2654435761u) >> 16;
    for (size_t tried = 0; flows[at].ports && flows[at].ports != ports; at = (at + 1) % FLOWS) {
        if (++tried == FLOWS) abort();
    }
    flows[at].ports = ports;
    return &flows[at];
}

/* Returns 0 if the device has no packet. */
static int receive(int device, int64_t delay_ns, int64_t megabits) {
    if (!free_packets && !(free_packets = calloc(1, sizeof *free_packets))) abort();
    struct packet *packet = free_packets;
    ssize_t length = read(device, packet->bytes, PACKET_BYTES);
    if (length <= 0) return 0;
    /* The kernel also announces the device with IPv6. */
    if (packet->bytes[HEADER_BYTES] >> 4 != 4) return 1;
    free_packets = packet->next_free;
    struct flow *flow = flow_of(packet->bytes + HEADER_BYTES);
    int64_t now = now_ns();
    flow->busy_until_ns = (flow->busy_until_ns > now ? flow->busy_until_ns : now) + 1 + length * 8000 / megabits;
    packet->due_ns = flow->busy_until_ns + delay_ns;
    packet->length = (size_t)length;
    push(packet);
    return 1;
}

static void deliver_due(int device) {
    while (queued && heap[1]->due_ns <= now_ns()) {
        struct packet *packet = pop();
        if (write(device, packet->bytes, packet->length) < 0) abort();
        packet->next_free = free_packets;
        free_packets = packet;
    }
}

static int64_t read_limit(void) {
    char line[32] = {0};
    if (read(STDIN_FILENO, line, sizeof line - 1) <= 0) exit(0);
    return atol(line);
}

int main(int count, char **arguments) {
    if (count != 3) return 2;
    int device = atoi(arguments[1]);
    int64_t delay_ns = atol(arguments[2]) * 1000, megabits = read_limit();
    if (fcntl(device, F_SETFL, O_NONBLOCK) || prctl(PR_SET_TIMERSLACK, 1)) abort();
    for (;;) {
        struct pollfd inputs[] = {{STDIN_FILENO, POLLIN, 0}, {device, queued < QUEUED_MAX ? POLLIN : 0, 0}};
        int64_t left = queued ? heap[1]->due_ns - now_ns() : 0;
        struct timespec wait = {left > 0 ? left / 1000000000 : 0, left > 0 ? left % 1000000000 : 0};
        ppoll(inputs, 2, queued ? &wait : nullptr, nullptr);
        if (inputs[0].revents) megabits = read_limit();
        for (int reads = 0; reads < READS_PER_TURN && queued < QUEUED_MAX && receive(device, delay_ns, megabits); ++reads) {}
        deliver_due(device);
    }
}
