/* A library that tests preload into a node. While the file $NO_THREADS exists, pthread_create fails as it does at a
 * cgroup's limit of tasks. RLIMIT_NPROC cannot be used, because it does not apply to root. */
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *arg)
{
    __typeof__(pthread_create) *create = dlsym(RTLD_NEXT, "pthread_create");
    const char *path = getenv("NO_THREADS");
    return path != NULL && access(path, F_OK) == 0 ? EAGAIN : create(thread, attributes, run, arg);
}
