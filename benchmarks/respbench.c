/* Respbench loads a server that speaks RESP, for some seconds, and prints one line of JSON.
 *
 *     respbench HOST PORT CLIENTS PIPELINE SECONDS RATE NUMBERS WORD ... [, WORD ...]
 *
 * Clients are closed loops: each sends PIPELINE commands and waits for all replies before it sends more. With
 * several comma-separated commands, each client cycles through them. For each command, two uniform random numbers
 * below NUMBERS are chosen: {key} within an argument is replaced by the first, as twelve digits, and the arguments
 * {number} and {number+9} use the second. {zipf} is like {key}, but the numbers follow Zipf's law. An error or nil
 * reply ends the program: everything read must exist, except with {zipf}, which models a cache.
 *
 * With a non-zero RATE the load is open-loop: that many requests a second arrive as a Poisson process. Each goes to an
 * idle client, and its latency counts from its arrival, including any time spent waiting for a free client.
 *
 * It shares the CPUs with the servers that it measures, so it does as little as possible: one system call to send,
 * one to receive, and one epoll call for all clients whose replies have arrived.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <errno.h>
#include <math.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { KEY_DIGITS = 12, NUMBER_BYTES = 20, LINE_BYTES = 256, EVENTS_MAX = 1024, STEPS = 1000,
       WAIT_MS = 1000 };

/* A part of a command template: literal bytes, followed by the random value that `form` names. */
struct piece {
    char *bytes;
    size_t length;
    enum { NOTHING, KEY, ZIPF, NUMBER, NINE_MORE } form;
};

struct command {
    struct piece *pieces;
    int count;
};

struct client {
    int descriptor, next; /* which command comes next */
    char *request;
    char line[LINE_BYTES]; /* the start of the reply line being read */
    size_t line_length, skipped; /* bytes of a string that are still to come */
    long expected; /* replies and array elements still to come */
    double sent_ms;
};

static struct {
    struct command *commands;
    int count;
    unsigned pipeline, numbers;
    uint64_t random;
} work;

static struct {
    float *ms; /* one for each request */
    size_t count, room;
} latencies;

static void fail(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    fputs("respbench: ", stderr);
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
    exit(1);
}

static double now_ms(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec * 1e3 + (double)time.tv_nsec / 1e6;
}

static unsigned draw(void) { /* xorshift64 (Marsaglia 2003) */
    work.random ^= work.random << 13;
    work.random ^= work.random >> 7;
    work.random ^= work.random << 17;
    return (unsigned)((work.random >> 11) % work.numbers);
}

/* Return a number whose chance is about inversely proportional to its rank. A prime scatters the ranks. */
static unsigned draw_zipf(void) {
    draw();
    uint64_t rank = (uint64_t)pow(work.numbers + 1.0, (double)(work.random >> 11) / 9007199254740992.0);
    return (unsigned)(rank * 2654435761u % work.numbers);
}

static char *write_digits(char *to, unsigned number, int digits) {
    for (char *digit = to + digits; digit-- > to; number /= 10) *digit = (char)('0' + number % 10);
    return to + digits;
}

static char *write_command(char *to, const struct command *command) {
    unsigned key = draw(), number = draw();
    for (const struct piece *piece = command->pieces; piece < command->pieces + command->count; piece++) {
        memcpy(to, piece->bytes, piece->length);
        to += piece->length;
        if (piece->form == KEY) to = write_digits(to, key, KEY_DIGITS);
        if (piece->form == ZIPF) to = write_digits(to, draw_zipf(), KEY_DIGITS);
        if (piece->form != NUMBER && piece->form != NINE_MORE) continue;
        unsigned shown = piece->form == NUMBER ? number : number + 9;
        int digits = 1;
        for (unsigned rest = shown; rest >= 10; rest /= 10) digits++;
        to += sprintf(to, "$%d\r\n", digits);
        to = write_digits(to, shown, digits);
    }
    return to;
}

static void ask(struct client *client) {
    char *end = client->request;
    for (unsigned i = 0; i < work.pipeline; i++) {
        end = write_command(end, work.commands + client->next);
        client->next = (client->next + 1) % work.count;
    }
    client->expected = work.pipeline;
    client->sent_ms = now_ms();
    /* The socket blocks, so all of it is sent. */
    size_t length = (size_t)(end - client->request);
    if (send(client->descriptor, client->request, length, MSG_NOSIGNAL) != (ssize_t)length)
        fail("could not send: %s", strerror(errno));
}

static int may_miss;

/* Process one complete line of a reply. */
static void take_line(struct client *client) {
    client->line[client->line_length] = 0;
    client->line_length = 0;
    long number = atol(client->line + 1);
    if (client->line[0] == '-' || (client->line[0] == '$' && number < 0 && !may_miss))
        fail("the server answered %.200s", client->line);
    if (client->line[0] == '*') client->expected += number;
    if (client->line[0] == '$' && number >= 0) client->skipped = (size_t)number + 2;
    client->expected--;
}

/* Read from the socket, and return true if all replies have now arrived. */
static int answered(struct client *client) {
    static char buffer[1 << 18];
    ssize_t length = recv(client->descriptor, buffer, sizeof buffer, 0);
    if (length <= 0) fail("the connection ended: %s", length ? strerror(errno) : "closed by the server");
    for (const char *at = buffer, *end = buffer + length; at < end;) {
        size_t left = (size_t)(end - at);
        if (client->skipped) {
            size_t some = client->skipped < left ? client->skipped : left;
            client->skipped -= some;
            at += some;
            continue;
        }
        if (!client->expected) fail("there were more answers than commands");
        const char *stop = memchr(at, '\n', left);
        size_t part = stop ? (size_t)(stop + 1 - at) : left, room = LINE_BYTES - 1 - client->line_length;
        memcpy(client->line + client->line_length, at, part < room ? part : room);
        client->line_length += part < room ? part : room;
        at += part;
        if (stop) take_line(client);
    }
    return !client->expected && !client->skipped;
}

/* Return the time until the next arrival of a Poisson process. */
static double draw_pause_ms(double rate) {
    draw();
    return -log(((double)(work.random >> 11) + 1) / 9007199254740993.0) / rate * 1e3;
}

static void note(double ms) {
    if (latencies.count == latencies.room) {
        latencies.room = latencies.room ? 2 * latencies.room : 1 << 20;
        latencies.ms = realloc(latencies.ms, latencies.room * sizeof *latencies.ms);
        if (!latencies.ms) fail("no memory for latencies");
    }
    latencies.ms[latencies.count++] = (float)ms;
}

static int connect_to(const char *host, int port) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), yes = 1;
    if (inet_pton(AF_INET, host, &address.sin_addr) != 1) fail("%s is no IPv4 address", host);
    if (descriptor < 0 || connect(descriptor, (struct sockaddr *)&address, sizeof address))
        fail("could not connect to %s:%d: %s", host, port, strerror(errno));
    setsockopt(descriptor, IPPROTO_TCP, TCP_NODELAY, &yes, sizeof yes);
    return descriptor;
}

/* Append bytes to the last piece of a command. If a random value follows them, start a new piece. */
static void add(struct command *command, int form, const char *format, ...) {
    struct piece *piece = command->pieces + command->count - 1;
    va_list arguments;
    va_start(arguments, format);
    char *more, *all;
    if (vasprintf(&more, format, arguments) < 0) fail("no memory for a command");
    va_end(arguments);
    if (asprintf(&all, "%s%s", piece->bytes ? piece->bytes : "", more) < 0) fail("no memory for a command");
    free(more);
    free(piece->bytes);
    *piece = (struct piece){all, strlen(all), form};
    command->count += form != NOTHING;
}

static void add_word(struct command *command, const char *word) {
    const char *mark = strstr(word, "{zipf}") ? "{zipf}" : "{key}", *key = strstr(word, mark);
    if (!strcmp(word, "{number}") || !strcmp(word, "{number+9}")) {
        add(command, word[7] == '+' ? NINE_MORE : NUMBER, "");
        add(command, NOTHING, "\r\n");
    } else if (key) {
        size_t length = strlen(word) - strlen(mark) + KEY_DIGITS;
        add(command, mark[1] == 'z' ? ZIPF : KEY, "$%zu\r\n%.*s", length, (int)(key - word), word);
        add(command, NOTHING, "%s\r\n", key + strlen(mark));
    } else {
        add(command, NOTHING, "$%zu\r\n%s\r\n", strlen(word), word);
    }
}

/* Parse the command templates, and return the maximum length of an encoded command. */
static size_t read_commands(char **words, int count) {
    size_t longest = 0;
    work.commands = calloc((size_t)count, sizeof *work.commands);
    for (int first = 0, end; first < count; first = end + 1) {
        for (end = first; end < count && strcmp(words[end], ",");) end++;
        struct command *command = work.commands + work.count++;
        command->pieces = calloc((size_t)(end - first) + 1, sizeof *command->pieces);
        if (end == first || !command->pieces) fail("there is no command");
        command->count = 1;
        add(command, NOTHING, "*%d\r\n", end - first);
        for (int i = first; i < end; i++) add_word(command, words[i]);
        size_t length = 0;
        for (int i = 0; i < command->count; i++) length += command->pieces[i].length + NUMBER_BYTES;
        if (length > longest) longest = length;
    }
    return longest;
}

static int compare(const void *a, const void *b) {
    float x = *(const float *)a, y = *(const float *)b;
    return (x > y) - (x < y);
}

static void print_report(double seconds) {
    size_t last = latencies.count - 1;
    float *ms = latencies.ms;
    qsort(ms, latencies.count, sizeof *ms, compare);
    printf("{\"operations\": %zu, \"seconds\": %f, ", latencies.count * work.pipeline, seconds);
    printf("\"p50_ms\": %f, \"p95_ms\": %f, \"p99_ms\": %f, \"p999_ms\": %f, \"max_ms\": %f, \"steps\": [",
           ms[last / 2], ms[(size_t)((double)last * 0.95)], ms[(size_t)((double)last * 0.99)],
           ms[(size_t)((double)last * 0.999)], ms[last]);
    for (size_t i = 0; i <= STEPS; i++) /* the cumulative latency distribution */
        printf("%s[%f, %zu]", i ? ", " : "", ms[last * i / STEPS], (last * i / STEPS + 1) * work.pipeline);
    printf("]}\n");
}

/* Wait up to `pause_ms` for replies. Store the clients that have all theirs in `done`, and return their count. */
static int collect(int epoll, struct client **done, double pause_ms) {
    struct epoll_event events[EVENTS_MAX];
    struct timespec pause = {(time_t)(pause_ms / 1e3), (long)(fmod(pause_ms, 1e3) * 1e6)};
    int ready = epoll_pwait2(epoll, events, EVENTS_MAX, &pause, NULL), count = 0;
    if (ready < 0 && errno != EINTR) fail("epoll: %s", strerror(errno));
    for (int i = 0; i < ready; i++) {
        struct client *client = events[i].data.ptr;
        if (!answered(client)) continue;
        note(now_ms() - client->sent_ms);
        done[count++] = client;
    }
    return count;
}

static void run_closed(int epoll, struct client *all, int clients, double end) {
    struct client *done[EVENTS_MAX];
    for (int i = 0; i < clients; i++) ask(all + i);
    for (int waiting = clients; waiting;)
        for (int i = collect(epoll, done, WAIT_MS); i--;)
            if (now_ms() < end) ask(done[i]);
            else waiting--;
}

static void run_at_rate(int epoll, struct client *all, int clients, double end, double rate) {
    struct client **idle = calloc((size_t)clients + EVENTS_MAX, sizeof *idle);
    if (!idle) fail("no memory for clients");
    int resting = clients;
    for (int i = 0; i < clients; i++) idle[i] = all + i;
    for (double next = now_ms(); next < end || resting < clients;) {
        for (; resting && next < end && next <= now_ms(); next += draw_pause_ms(rate)) {
            struct client *client = idle[--resting];
            ask(client);
            client->sent_ms = next;
        }
        double pause = resting && next < end ? fmax(0, next - now_ms()) : WAIT_MS;
        resting += collect(epoll, idle + resting, pause);
    }
}

int main(int count, char **words) {
    for (int at = 1; at < count; at++) may_miss |= strstr(words[at], "{zipf}") != NULL;
    if (count < 9) fail("HOST PORT CLIENTS PIPELINE SECONDS RATE NUMBERS WORD ... [, WORD ...]");
    int clients = atoi(words[3]), epoll = epoll_create1(EPOLL_CLOEXEC);
    double rate = atof(words[6]);
    work.pipeline = (unsigned)atoi(words[4]);
    work.numbers = (unsigned)atoi(words[7]);
    work.random = (uint64_t)getpid() << 32 | (uint64_t)time(NULL);
    if (clients < 1 || !work.pipeline || !work.numbers) fail("clients, pipeline and numbers must be positive");
    size_t longest = read_commands(words + 8, count - 8);
    struct client *all = calloc((size_t)clients, sizeof *all);
    if (!all) fail("no memory for clients");
    for (struct client *client = all; client < all + clients; client++) {
        client->descriptor = connect_to(words[1], atoi(words[2]));
        client->request = malloc(longest * work.pipeline);
        if (!client->request) fail("no memory for a request");
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = client};
        if (epoll_ctl(epoll, EPOLL_CTL_ADD, client->descriptor, &event)) fail("epoll: %s", strerror(errno));
    }
    usleep(500 * (unsigned)clients); /* so that the server accepts the connections before the clock starts */
    double began = now_ms(), end = began + atof(words[5]) * 1e3;
    if (rate > 0) run_at_rate(epoll, all, clients, end, rate);
    else run_closed(epoll, all, clients, end);
    print_report((now_ms() - began) / 1e3);
    return 0;
}
