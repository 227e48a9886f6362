/* Adds the calendar's offset to time(), with which TLS libraries check certificates. See tests/ageing/clock.py. */

#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static volatile const int64_t *offset_seconds;

__attribute__((constructor)) static void map_calendar(void) {
    int descriptor = open(getenv("AGEING_CALENDAR"), O_RDONLY);
    offset_seconds = mmap(NULL, sizeof(int64_t), PROT_READ, MAP_SHARED, descriptor, 0);
    if (offset_seconds == MAP_FAILED) abort();
    close(descriptor);
}

time_t time(time_t *result) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    time_t seconds = now.tv_sec + (offset_seconds ? *offset_seconds : 0);
    if (result) *result = seconds;
    return seconds;
}
