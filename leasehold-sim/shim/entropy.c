// Derives a process's random numbers from LEASEHOLD_SIM_SEED, and gives it a constant identity.

#include <dlfcn.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/personality.h>
#include <sys/random.h>
#include <unistd.h>

// Each thread has its own sequence, so the order in which threads start does not matter.
static __thread uint64_t state;

ssize_t getrandom(void *buffer, size_t length, unsigned flags) {
    (void)flags;
    if (state == 0) {
        const char *seed = getenv("LEASEHOLD_SIM_SEED");
        state = seed ? strtoull(seed, NULL, 10) : 0;
    }
    unsigned char *bytes = buffer;
    for (size_t i = 0; i < length; i++) {
        // A linear congruential generator, of which only the high bits are usable.
        state = state * 6364136223846793005u + 1442695040888963407u;
        bytes[i] = state >> 56;
    }
    return length;
}

FILE *fopen64(const char *path, const char *mode) {
    if (strcmp(path, "/dev/urandom") == 0) {
        static char bytes[256];
        return fmemopen(bytes, getrandom(bytes, sizeof bytes, 0), "r");
    }
    // If Valkey finds a suitable CPU there, it reads its counter instead of the clock.
    if (strcmp(path, "/proc/cpuinfo") == 0) {
        path = "/dev/null";
    }
    FILE *(*next)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen64");
    return next(path, mode);
}

FILE *fopen(const char *path, const char *mode) {
    return fopen64(path, mode);
}

// Servers seed `rand` with their process ID, and clients send it. This one is above the kernel's
// maximum, so a signal to it reaches no process.
pid_t getpid(void) {
    return 5000000;
}

// Gives child processes the same addresses in every run. A server orders the clients whose `WAIT`
// times out in the same millisecond by their addresses. If a sandbox denies this call, a seed with
// such a tie has several traces.
__attribute__((constructor)) static void disable_address_randomization(void) {
    personality(ADDR_NO_RANDOMIZE);
}
