#include "bench/harness/progress.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "bench/harness/loop.h"

#define TERMINAL_NS 100000000
#define FILE_NS INT64_C(10000000000)

static int64_t printed_ns;
static char printed_what[80];

void progress(const char *what, uint64_t done, uint64_t total)
{
    bool terminal = isatty(STDERR_FILENO) == 1;
    int64_t now = bench_now_ns();
    bool other = strncmp(what, printed_what, sizeof printed_what - 1) != 0;
    if (terminal ? now - printed_ns < TERMINAL_NS && !other : now - printed_ns < FILE_NS)
        return;
    printed_ns = now;
    snprintf(printed_what, sizeof printed_what, "%s", what);
    fprintf(stderr, terminal ? "\r\033[K%s" : "%s", what);
    if (total > 0)
        fprintf(stderr, " %" PRIu64 " of %" PRIu64, done, total);
    else if (done > 0)
        fprintf(stderr, " %" PRIu64, done);
    if (!terminal)
        fputc('\n', stderr);
    fflush(stderr);
}

void progress_end(void)
{
    if (printed_ns != 0 && isatty(STDERR_FILENO) == 1)
        fputs("\r\033[K", stderr);
    printed_ns = 0;
    printed_what[0] = '\0';
}
