/* Relay connects network namespaces, and delays every packet.
 *
 *     relay HOLD_US NAMESPACE...
 *
 * Each namespace gets a device "lan0", and 10.77.0.N is the address of the N-th. It is single-threaded, and uses
 * TCP segmentation offload to forward large segments unsplit. Prints "ready" and runs until SIGTERM.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

enum {
    PACKETS_MAX = 8192, /* in flight; a network card would also drop packets beyond its queue */
    BEHIND = 10,        /* size of the virtio-net header that precedes each packet */
    PACKET_BYTES = BEHIND + 65536,
    NAMESPACES_MAX = 16,
    AT_ONCE = 64 /* packets read from one namespace before the others are served */
};

static struct packet {
    uint64_t due_ns;
    char *data;
    int length, to;
} under_way[PACKETS_MAX];
static unsigned first, last; /* ring buffer indexes of the packets in flight, in arrival order */
static char *spare[PACKETS_MAX];
static int spares;
static int devices[NAMESPACES_MAX], count;

static void fail(const char *what) {
    fprintf(stderr, "relay: %s: %s\n", what, strerror(errno));
    exit(1);
}

static uint64_t now_ns(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (uint64_t)time.tv_sec * 1000000000u + (uint64_t)time.tv_nsec;
}

static int make_device(const char *namespace) {
    char path[200];
    snprintf(path, sizeof path, "/run/netns/%s", namespace);
    int file = open(path, O_RDONLY | O_CLOEXEC), device;
    if (file < 0 || setns(file, CLONE_NEWNET)) fail(path);
    close(file);
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    strcpy(request.ifr_name, "lan0");
    device = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    if (device < 0 || ioctl(device, TUNSETIFF, &request)) fail("/dev/net/tun");
    if (ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4 | TUN_F_TSO6)) fail("offload");
    return device;
}

/* Return which namespace a packet is for, or -1. */
static int target(const char *data, int length) {
    const unsigned char *ip = (const unsigned char *)data + BEHIND;
    if (length < BEHIND + 20 || ip[0] >> 4 != 4 || ip[16] != 10 || ip[17] != 77) return -1;
    return ip[19] >= 1 && ip[19] <= count ? ip[19] - 1 : -1;
}

static void take(int from, uint64_t hold_ns) {
    for (int i = 0; i < AT_ONCE && spares; i++) {
        char *data = spare[spares - 1];
        int length = (int)read(devices[from], data, PACKET_BYTES);
        if (length < 0) return;
        int to = target(data, length);
        if (to < 0) continue;
        spares--;
        under_way[last++ % PACKETS_MAX] = (struct packet){now_ns() + hold_ns, data, length, to};
    }
}

static void deliver(void) {
    while (first != last && under_way[first % PACKETS_MAX].due_ns <= now_ns()) {
        struct packet *packet = &under_way[first++ % PACKETS_MAX];
        if (write(devices[packet->to], packet->data, (size_t)packet->length) < 0 && errno != EIO) fail("write");
        spare[spares++] = packet->data;
    }
}

int main(int words, char **word) {
    int epoll = epoll_create1(EPOLL_CLOEXEC);
    count = words - 2;
    if (count < 1 || count > NAMESPACES_MAX) fail("HOLD_US NAMESPACE...");
    for (int i = 0; i < count; i++) {
        devices[i] = make_device(word[i + 2]);
        struct epoll_event event = {.events = EPOLLIN, .data.u32 = (uint32_t)i};
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, devices[i], &event)) fail("epoll");
    }
    for (; spares < PACKETS_MAX; spares++)
        if (!(spare[spares] = malloc(PACKET_BYTES))) fail("memory");
    struct sched_param first_of_all = {.sched_priority = 1}; /* or the servers' CPU use would delay packets */
    if (sched_setscheduler(0, SCHED_FIFO, &first_of_all)) fail("priority");
    puts("ready");
    fflush(stdout);
    for (;;) {
        deliver();
        struct timespec pause = {0}, *wait = NULL;
        if (first != last) {
            uint64_t now = now_ns(), due = under_way[first % PACKETS_MAX].due_ns;
            pause.tv_nsec = due > now ? (long)(due - now) : 0;
            wait = &pause;
        }
        struct epoll_event events[NAMESPACES_MAX];
        int ready = epoll_pwait2(epoll, events, NAMESPACES_MAX, wait, NULL);
        for (int i = 0; i < ready; i++) take((int)events[i].data.u32, strtoull(word[1], NULL, 10) * 1000);
    }
}
