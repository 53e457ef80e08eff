#include "tests/fuzz/seeds/seed_writer.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/check.h"

static const char *corpus;

static void exit_with_error(const char *path)
{
    (void)fprintf(stderr, "make-corpus: %s: %s\n", path, strerror(errno));
    exit(1);
}

static void make_directory(const char *path)
{
    if (mkdir(path, 0777) != 0 && errno != EEXIST)
        exit_with_error(path);
}

void seed_write(const char *target, const char *name, int first, struct slice bytes)
{
    char path[1024];
    (void)snprintf(path, sizeof path, "%s/%s", corpus, target);
    make_directory(path);
    (void)snprintf(path, sizeof path, "%s/%s/%s", corpus, target, name);
    CHECK(bytes.len < SEED_BYTES_MAX);
    FILE *file = fopen(path, "wb");
    if (file == NULL)
        exit_with_error(path);
    if (first != SEED_NO_PREFIX)
        (void)fputc(first, file);
    (void)fwrite(bytes.data, 1, bytes.len, file);
    bool written = !ferror(file);
    if (fclose(file) != 0 || !written)
        exit_with_error(path);
}

int main(int argc, char **argv)
{
    if (argc != 2) {
        (void)fprintf(stderr, "usage: make-corpus DIRECTORY\n");
        return 2;
    }
    corpus = argv[1];
    make_directory(corpus);
    seed_all();
    return 0;
}
