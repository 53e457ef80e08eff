#include "client/point/problems.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/bytes.h"

void point_problems_add(struct point_problems *problems, const char *name, enum point_service service,
                        const char *problem)
{
    problems->n_resources++;
    problems->n_unserved += service == POINT_SERVES_NOTHING;
    if (service <= problems->worst)
        return;
    problems->worst = service;
    problems->text[0] = '\0';
    if (name != NULL)
        cstr_append(problems->text, sizeof problems->text, "%s: ", name);
    cstr_append(problems->text, sizeof problems->text, "%s", problem);
}

bool point_problems_prevent_service(const struct point_problems *problems)
{
    return problems->n_unserved > 0 && problems->n_unserved == problems->n_resources;
}

/* Returns the errno with which creating a file in the directory would fail, or 0. */
static int find_directory_error(const char *path)
{
    struct statvfs space;
    if (faccessat(AT_FDCWD, path, W_OK, AT_EACCESS) != 0 || statvfs(path, &space) != 0)
        return errno;
    /* A file system without a limit reports a total of 0. Root may use the reserved blocks. */
    const bool has_blocks = space.f_blocks == 0 || (geteuid() == 0 ? space.f_bfree : space.f_bavail) > 0;
    const bool has_inodes = space.f_files == 0 || space.f_ffree > 0;
    return has_blocks && has_inodes ? 0 : ENOSPC;
}

void point_problems_add_directory(struct point_problems *problems, const char *path)
{
    char problem[POINT_PROBLEM_SIZE] = "";
    const int error = find_directory_error(path);
    if (error != 0)
        cstr_append(problem, sizeof problem, "cannot record new sessions in %s: %s", path, strerror(error));
    point_problems_add(problems, NULL, error == 0 ? POINT_SERVES : POINT_SERVES_NOTHING, problem);
}
