/* For LD_PRELOAD: a program whose machine's clock is CLOCK_SECONDS off, or runs CLOCK_RATE times as fast.
 * CLOCK_FILE names a file with a further offset in seconds, as an int64_t, which a test changes while programs run. */
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static const volatile int64_t *file_offset;

/* At the start, since an HSM can't open the file later. */
__attribute__((constructor)) static void map_file(void) {
    const char *path = getenv("CLOCK_FILE");
    if (!path) return;
    int file = open(path, O_RDONLY);
    file_offset = mmap(NULL, sizeof *file_offset, PROT_READ, MAP_SHARED, file, 0);
    if (file_offset == MAP_FAILED) abort();
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(clock, time);
    const char *rate = getenv("CLOCK_RATE");
    if (result == 0 && clock == CLOCK_REALTIME && rate) {
        static time_t start;
        if (!start) start = time->tv_sec;
        time->tv_sec += (time->tv_sec - start) * (atoll(rate) - 1);
    }
    const char *off = getenv("CLOCK_SECONDS");
    if (result == 0 && clock == CLOCK_REALTIME && off) time->tv_sec += atoll(off);
    if (result == 0 && clock == CLOCK_REALTIME && file_offset) time->tv_sec += *file_offset;
    return result;
}
