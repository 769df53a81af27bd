/* For LD_PRELOAD: a program whose machine's clock is CLOCK_SECONDS off, or runs CLOCK_RATE times as fast. */
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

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
    return result;
}
