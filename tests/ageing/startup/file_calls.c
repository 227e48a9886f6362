/* Logs each file read and write as "PID VERB PATH" while the switch is on. See tests/ageing/file_calls.py. */

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

static volatile const char *is_on;
static char log_path[PATH_MAX];

__attribute__((constructor)) static void map_switch(void) {
    const char *switch_path = getenv("AGEING_FILE_CALLS");
    int descriptor = open(switch_path, O_RDONLY);
    is_on = mmap(NULL, 1, PROT_READ, MAP_SHARED, descriptor, 0);
    if (is_on == MAP_FAILED) abort();
    close(descriptor);
    snprintf(log_path, sizeof log_path, "%s.log", switch_path);
}

static void log_call(const char *verb, int descriptor) {
    if (!is_on || !*is_on) return;
    int saved_errno = errno;
    char link[32], path[PATH_MAX];
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    int length = readlink(link, path, sizeof path);
    if (length > 0 && path[0] == '/') { /* not a socket or a pipe */
        int log = open(log_path, O_WRONLY | O_APPEND | O_CLOEXEC);
        dprintf(log, "%d %s %.*s\n", getpid(), verb, length, path);
        close(log);
    }
    errno = saved_errno;
}

#define WRAP(verb, name, parameters, arguments)           \
    ssize_t name parameters {                             \
        static ssize_t (*original) parameters;            \
        if (!original) original = dlsym(RTLD_NEXT, #name); \
        log_call(#verb, fd);                              \
        return original arguments;                        \
    }

/* These are the variants that Python and SQLite call. */
#define WRAP_VARIANTS(verb, buffer)                                                                  \
    WRAP(verb, verb, (int fd, buffer data, size_t size), (fd, data, size))                           \
    WRAP(verb, p##verb, (int fd, buffer data, size_t size, off_t at), (fd, data, size, at))          \
    WRAP(verb, p##verb##64, (int fd, buffer data, size_t size, off64_t at), (fd, data, size, at))    \
    WRAP(verb, verb##v, (int fd, const struct iovec *parts, int count), (fd, parts, count))          \
    WRAP(verb, p##verb##v64v2, (int fd, const struct iovec *parts, int count, off64_t at, int flags), \
         (fd, parts, count, at, flags))

WRAP_VARIANTS(read, void *)
WRAP_VARIANTS(write, const void *)
