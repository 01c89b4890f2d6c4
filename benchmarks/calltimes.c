/* A library for LD_PRELOAD that records when a process receives, sends and syncs. `timeline.py` reads the records.
 *
 * They go into a mapped file, $CALLTIMES/PID, so a record costs a reading of the clock and no system call. Sending is
 * timed before its call, since the receiver may run before that returns, and receiving after its call.
 */
#define _GNU_SOURCE
#undef _FORTIFY_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { RECEIVE = 1, SEND, SYNC, SYNCED };
enum { RECORDS_MAX = 1 << 20 };

static struct {
    uint64_t count; /* the reader sets it to 0 to start anew */
    struct record { int64_t nanoseconds; int16_t kind, descriptor; int32_t size; } records[RECORDS_MAX];
} *trace;

__attribute__((constructor)) static void open_trace(void) {
    char path[4096];
    const char *directory = getenv("CALLTIMES");
    if (!directory)
        return;
    snprintf(path, sizeof path, "%s/%d", directory, getpid());
    int file = open(path, O_RDWR | O_CREAT | O_TRUNC, 0600);
    if (file < 0 || ftruncate(file, sizeof *trace) < 0 ||
        (trace = mmap(NULL, sizeof *trace, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0)) == MAP_FAILED) {
        perror(path);
        _exit(1);
    }
    close(file);
}

static ssize_t note(int kind, int descriptor, ssize_t size) {
    if (trace && size >= 0) {
        struct timespec now;
        clock_gettime(CLOCK_MONOTONIC, &now);
        uint64_t at = __atomic_fetch_add(&trace->count, 1, __ATOMIC_RELAXED);
        if (at < RECORDS_MAX)
            trace->records[at] = (struct record){now.tv_sec * 1000000000LL + now.tv_nsec, kind, descriptor, size};
    }
    return size;
}

#define REAL(name) ({ static typeof(name) *real; real ? real : (real = dlsym(RTLD_NEXT, #name)); })

ssize_t read(int descriptor, void *data, size_t size) {
    return note(RECEIVE, descriptor, REAL(read)(descriptor, data, size));
}

ssize_t recv(int descriptor, void *data, size_t size, int flags) {
    return note(RECEIVE, descriptor, REAL(recv)(descriptor, data, size, flags));
}

ssize_t write(int descriptor, const void *data, size_t size) {
    note(SEND, descriptor, size);
    return REAL(write)(descriptor, data, size);
}

ssize_t send(int descriptor, const void *data, size_t size, int flags) {
    note(SEND, descriptor, size);
    return REAL(send)(descriptor, data, size, flags);
}

ssize_t writev(int descriptor, const struct iovec *parts, int count) {
    size_t size = 0;
    for (int i = 0; i < count; i++)
        size += parts[i].iov_len;
    note(SEND, descriptor, size);
    return REAL(writev)(descriptor, parts, count);
}

int fdatasync(int descriptor) {
    note(SYNC, descriptor, 0);
    return note(SYNCED, descriptor, REAL(fdatasync)(descriptor));
}
