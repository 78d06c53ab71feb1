// Runs a server on the simulator's clock.
//
// Standard input is a socket to the simulator. Whenever the server would block, it writes the time
// at which it must run again, and waits until the simulator sends the new time. Both are
// nanoseconds since the Unix epoch. No time passes while the server works.
//
// Most functions here make system calls directly, because jemalloc calls them before `dlsym` works.

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define MICROSECOND UINT64_C(1000)
#define MILLISECOND UINT64_C(1000000)
#define SECOND UINT64_C(1000000000)

static uint64_t current_time;

static void receive_time(void) {
    if (recv(STDIN_FILENO, &current_time, sizeof current_time, MSG_WAITALL) <= 0) {
        // The simulator has exited.
        _exit(0);
    }
}

static uint64_t now(void) {
    if (current_time == 0) {
        receive_time();
    }
    return current_time;
}

// Lets the simulator run until it has input for this server, or until `deadline`.
static void yield_until(uint64_t deadline) {
    send(STDIN_FILENO, &deadline, sizeof deadline, MSG_NOSIGNAL);
    receive_time();
}

static uint64_t deadline_after(int timeout_ms) {
    if (timeout_ms < 0) {
        return UINT64_MAX;
    }
    // A server that polls without a timeout until a timer is due must see time pass.
    return now() + (timeout_ms == 0 ? 100 * MICROSECOND : timeout_ms * MILLISECOND);
}

int epoll_wait(int epoll, struct epoll_event *events, int capacity, int timeout_ms) {
    uint64_t deadline = deadline_after(timeout_ms);
    for (;;) {
        int ready = epoll_pwait(epoll, events, capacity, 0, NULL);
        if (ready != 0 || now() >= deadline) {
            return ready;
        }
        yield_until(deadline);
    }
}

// MIGRATE and the handshake of a replica wait here instead of in the event loop.
int poll(struct pollfd *fds, nfds_t count, int timeout_ms) {
    uint64_t deadline = deadline_after(timeout_ms);
    for (;;) {
        struct timespec zero = {0, 0};
        int ready = syscall(SYS_ppoll, fds, count, &zero, NULL, 0);
        if (ready != 0 || now() >= deadline) {
            return ready;
        }
        yield_until(deadline);
    }
}

static bool is_listening;

int listen(int fd, int backlog) {
    is_listening = true;
    return syscall(SYS_listen, fd, backlog);
}

// With `key-load-delay`, a server sleeps after each key that it loads. Earlier sleeps take no time,
// because the simulator connects after the first step. Valkey sleeps to calibrate its clock.
int usleep(useconds_t microseconds) {
    uint64_t deadline = now() + microseconds * MICROSECOND;
    while (is_listening && now() < deadline) {
        yield_until(deadline);
    }
    return 0;
}

// A replica reads its master's snapshot from a blocking socket.
ssize_t read(int fd, void *buffer, size_t length) {
    for (;;) {
        ssize_t received = recv(fd, buffer, length, MSG_DONTWAIT);
        if (received < 0 && errno == ENOTSOCK) {
            return syscall(SYS_read, fd, buffer, length);
        }
        if (received >= 0 || errno != EAGAIN || (fcntl(fd, F_GETFL) & O_NONBLOCK)) {
            return received;
        }
        yield_until(UINT64_MAX);
    }
}

// A snapshot takes no time either. The server still collects the child's exit status.
pid_t fork(void) {
    pid_t (*next)(void) = dlsym(RTLD_NEXT, "fork");
    pid_t child = next();
    if (child > 0) {
        siginfo_t info;
        waitid(P_PID, child, &info, WEXITED | WNOWAIT);
    }
    return child;
}

// Only processes crash in a simulation, so the page cache is as durable as the disk.
int fsync(int fd) {
    (void)fd;
    return 0;
}

int fdatasync(int fd) {
    return fsync(fd);
}

int clock_gettime(clockid_t clock, struct timespec *result) {
    (void)clock;
    result->tv_sec = now() / SECOND;
    result->tv_nsec = now() % SECOND;
    return 0;
}

int gettimeofday(struct timeval *result, void *zone) {
    if (zone) {
        *(struct timezone *)zone = (struct timezone){0, 0};
    }
    result->tv_sec = now() / SECOND;
    result->tv_usec = now() % SECOND / MICROSECOND;
    return 0;
}

time_t time(time_t *result) {
    time_t seconds = now() / SECOND;
    if (result) {
        *result = seconds;
    }
    return seconds;
}
