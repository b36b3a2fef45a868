// cshow: the floor of a show. It makes the socket calls that a node with one copy cannot avoid, and has no state and no game.
// `cshow PORT NEXT` serves players on PORT, and uses the cshow on port NEXT as its copy. One thread, level-triggered epoll.
//   HELLO, CALL  a record goes to the copy and back; then the player gets WELCOME or REPLY
//   RECORD       goes back to its sender
//   READ         every player gets a stage
//   ASK, REVEAL  every player gets a stage, and in the same write a question, or a result and a verdict
// Frames are about as long as those of gamed. All records of one turn leave in one write.
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { HELLO = 1, WELCOME, CALL, REPLY, PUSH, RECORD = 32, ASK, REVEAL, READ };
#define TURN 256  // sockets that one turn reads
#define MAX_PLAYERS 65536

struct record { uint8_t head[6], kind; int player; uint8_t state[84]; };
static struct record outbox[TURN];
static int noutbox, players[MAX_PLAYERS], nplayers;

static void need(int ok, const char *what) {
    if (!ok) { perror(what); exit(1); }
}

// frame writes a frame of n bytes whose body is a msgpack array that begins with its kind. It returns the frame's end.
static uint8_t *frame(uint8_t *b, int n, int kind, const char *text) {
    uint32_t length = htonl(n - 4);
    memcpy(b, &length, 4);
    b[4] = 0x94;
    b[5] = kind;
    strncpy((char *)b + 6, text, n - 6);
    return b + n;
}

static void on_frame(int fd, int kind) {
    uint8_t push[2048], *end;
    if (kind == ASK || kind == REVEAL || kind == READ) {
        end = frame(push, kind == REVEAL ? 900 : 350, PUSH, "stage");
        if (kind == ASK) end = frame(end, 160, PUSH, "\xa8question");
        if (kind == REVEAL) end = frame(frame(end, 76, PUSH, "\xa6result"), 64, PUSH, "verdict");
        for (int i = 0; i < nplayers; i++) send(players[i], push, end - push, MSG_NOSIGNAL);
        return;
    }
    if (kind == HELLO && nplayers < MAX_PLAYERS) players[nplayers++] = fd;
    struct record *r = &outbox[noutbox++];
    frame((uint8_t *)r, sizeof *r, RECORD, "");
    r->kind = kind;
    r->player = fd;
}

// on_readable handles one read. A player sends one short frame at a time. Only a link can bring several, or a part of one.
static void on_readable(int fd, int copy) {
    static struct record in[TURN];
    uint8_t *b = (uint8_t *)in, answer[256];
    int n = recv(fd, b, sizeof in, 0);
    if (n < 6) { close(fd); return; }
    if (b[5] != RECORD) { on_frame(fd, b[5]); return; }
    if (n % sizeof *in) n += recv(fd, b + n, sizeof *in - n % sizeof *in, MSG_WAITALL);
    if (fd != copy) { send(fd, b, n, MSG_NOSIGNAL); return; }
    for (struct record *r = in; r < in + n / sizeof *in; r++) {
        uint8_t *end = r->kind == HELLO ? frame(answer, 240, WELCOME, "") : frame(answer, 32, REPLY, "\x01\xa2ok");
        send(r->player, answer, end - answer, MSG_NOSIGNAL);
    }
}

static int tcp(void) {
    int fd = socket(AF_INET, SOCK_STREAM, 0), one = 1;
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
    return fd;
}

static void poll_for(int ep, int fd) {
    struct epoll_event e = {.events = EPOLLIN, .data.fd = fd};
    need(fd >= 0 && !epoll_ctl(ep, EPOLL_CTL_ADD, fd, &e), "cshow: a new socket");
}

int main(int argc, char **argv) {
    if (argc != 3) { fputs("usage: cshow PORT NEXT\n", stderr); return 2; }
    struct sockaddr_in self = {.sin_family = AF_INET, .sin_port = htons(atoi(argv[1])), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    struct sockaddr_in next = self;
    next.sin_port = htons(atoi(argv[2]));
    int ls = tcp(), ep = epoll_create1(0), copy = -1;
    need(!bind(ls, (void *)&self, sizeof self) && !listen(ls, 4096), "cshow: listen");
    poll_for(ep, ls);
    for (struct epoll_event ev[TURN];;) {
        int n = epoll_wait(ep, ev, TURN, -1);
        for (int i = 0; i < n; i++) {
            if (ev[i].data.fd == ls) poll_for(ep, accept(ls, NULL, NULL));
            else on_readable(ev[i].data.fd, copy);
        }
        if (!noutbox) continue;
        if (copy < 0) {  // not at the start, when the next one may not listen yet
            need(!connect(copy = tcp(), (void *)&next, sizeof next), "cshow: the copy");
            poll_for(ep, copy);
        }
        send(copy, outbox, noutbox * sizeof *outbox, MSG_NOSIGNAL);
        noutbox = 0;
    }
}
