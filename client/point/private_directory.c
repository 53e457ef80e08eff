#include "client/point/private_directory.h"

#include <errno.h>
#include <sys/stat.h>

bool private_directory_create(const char *path)
{
    if (mkdir(path, 0700) != 0)
        return errno == EEXIST;
    (void)chmod(path, 0700);
    return true;
}
