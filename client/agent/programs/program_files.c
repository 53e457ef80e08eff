#include "client/agent/programs/program_files.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "client/point/private_directory.h"

#define PATH_SIZE 1024

static void path_of(const char *directory, const char *name, char path[PATH_SIZE])
{
    CHECK(snprintf(path, PATH_SIZE, "%s/%s", directory, name) < PATH_SIZE);
}

lapse_result program_files_load(const char *directory, void (*each)(void *arg, const char *name), void *arg,
                                struct lapse_error *error)
{
    const struct dirent *entry;
    DIR *opened = private_directory_create(directory) ? opendir(directory) : NULL;
    if (opened == NULL)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "point.state-directory: cannot open %s: %s", directory,
                          strerror(errno));
    while ((entry = readdir(opened)) != NULL) {
        if (entry->d_name[0] == '.')
            continue;
        /* Treat an unreadable file as belonging to this boot, because waiting for one program too many is the safer
         * error. */
        char path[PATH_SIZE], boot[CLOCK_BOOT_ID_SIZE], there[CLOCK_BOOT_ID_SIZE] = "";
        path_of(directory, entry->d_name, path);
        clock_boot_id(boot);
        FILE *file = fopen(path, "re");
        bool known = file != NULL && fscanf(file, "%39s", there) == 1;
        if (file != NULL)
            (void)fclose(file); /* The file was only read, so an error loses no data. */
        if (!known || strcmp(there, boot) == 0)
            each(arg, entry->d_name);
        else
            program_file_remove(directory, entry->d_name);
    }
    (void)closedir(opened);
    return lapse_ok();
}

lapse_result program_file_write(const char *directory, const char *name, struct lapse_error *error)
{
    char path[PATH_SIZE], boot[CLOCK_BOOT_ID_SIZE];
    path_of(directory, name, path);
    clock_boot_id(boot);
    FILE *file = fopen(path, "we");
    bool written = file != NULL && fprintf(file, "%s\n", boot) > 0;
    if (file == NULL || fclose(file) != 0 || !written)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
    return lapse_ok();
}

void program_file_remove(const char *directory, const char *name)
{
    char path[PATH_SIZE];
    path_of(directory, name, path);
    (void)unlink(path);
}
