// Replaces a server's TCP sockets with Unix sockets in its working directory, on which a write is
// readable as soon as it returns.
//
// The server listens on a socket that is named after its port. It connects only to the simulator's
// socket, `network`, and first writes the port that it wants to reach.

// With GNU extensions, the headers declare these functions with unions instead of pointers.
#undef _GNU_SOURCE
#define _DEFAULT_SOURCE

#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

#define MAX_FDS 4096

static uint16_t peer_ports[MAX_FDS];

static uint16_t port_of(const struct sockaddr *address) {
    return ntohs(((const struct sockaddr_in *)address)->sin_port);
}

static int store_address(uint16_t port, struct sockaddr *result, socklen_t *length) {
    struct sockaddr_in address = {
        .sin_family = AF_INET,
        .sin_port = htons(port),
        .sin_addr = {htonl(INADDR_LOOPBACK)},
    };
    memcpy(result, &address, sizeof address);
    *length = sizeof address;
    return 0;
}

int socket(int domain, int type, int protocol) {
    (void)domain;
    (void)protocol;
    return syscall(SYS_socket, AF_UNIX, type, 0);
}

int bind(int fd, const struct sockaddr *address, socklen_t length) {
    (void)length;
    if (port_of(address) == 0) {
        // The server only chooses the source address of a connection.
        return 0;
    }
    struct sockaddr_un path = {.sun_family = AF_UNIX};
    snprintf(path.sun_path, sizeof path.sun_path, "%d", port_of(address));
    unlink(path.sun_path);
    return syscall(SYS_bind, fd, &path, sizeof path);
}

int connect(int fd, const struct sockaddr *address, socklen_t length) {
    (void)length;
    struct sockaddr_un path = {.sun_family = AF_UNIX, .sun_path = "network"};
    uint16_t port = port_of(address);
    peer_ports[fd % MAX_FDS] = port;
    if (syscall(SYS_connect, fd, &path, sizeof path) < 0) {
        return -1;
    }
    return write(fd, &port, sizeof port) < 0 ? -1 : 0;
}

int accept4(int listener, struct sockaddr *address, socklen_t *length, int flags) {
    // The seed differs at each start. Otherwise a restarted server would repeat both the ID and
    // the address of a client, and CLIENT KILL could hit another one.
    static uint16_t next_port;
    if (next_port == 0) {
        const char *seed = getenv("LEASEHOLD_SIM_SEED");
        next_port = 30000 + (seed ? strtoull(seed, NULL, 10) % 20000 : 0);
    }
    int fd = syscall(SYS_accept4, listener, NULL, NULL, flags);
    if (fd >= 0) {
        peer_ports[fd % MAX_FDS] = next_port++;
        getpeername(fd, address, length);
    }
    return fd;
}

int accept(int listener, struct sockaddr *address, socklen_t *length) {
    return accept4(listener, address, length, 0);
}

int getpeername(int fd, struct sockaddr *address, socklen_t *length) {
    return store_address(peer_ports[fd % MAX_FDS], address, length);
}

int getsockname(int fd, struct sockaddr *address, socklen_t *length) {
    (void)fd;
    return store_address(0, address, length);
}

// A Unix socket would reject the options of TCP.
int setsockopt(int fd, int level, int name, const void *value, socklen_t length) {
    return level == SOL_SOCKET ? syscall(SYS_setsockopt, fd, level, name, value, length) : 0;
}
