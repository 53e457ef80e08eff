/* A preloaded library that simulates a machine. No virtual network device can have a permanent address, so each
 * interface gets the byte in LAPSE_TEST_ADDRESS as one. The boot ID is read from the file LAPSE_TEST_BOOT_ID. The
 * process appears to be in the host's PID namespace, unless LAPSE_TEST_CONTAINER is set. */
#include <dlfcn.h>
#include <fcntl.h>
#include <linux/ethtool.h>
#include <linux/sockios.h>
#include <net/if.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define EXPORTED __attribute__((visibility("default")))
#define HOST_PID_NAMESPACE 0xEFFFFFFCu

EXPORTED int ioctl(int fd, unsigned long request, ...)
{
    va_list arguments;
    va_start(arguments, request);
    void *argument = va_arg(arguments, void *);
    va_end(arguments);
    const char *byte = getenv("LAPSE_TEST_ADDRESS");
    struct ethtool_perm_addr *address = request == SIOCETHTOOL ? (void *)((struct ifreq *)argument)->ifr_data : NULL;
    if (byte == NULL || address == NULL || address->cmd != ETHTOOL_GPERMADDR)
        return (int)syscall(SYS_ioctl, fd, request, argument);
    address->size = 1;
    address->data[0] = (unsigned char)byte[0];
    return 0;
}

/* With _FILE_OFFSET_BITS=64, this function and the next define fopen64 and stat64, which the agent calls. */
EXPORTED FILE *fopen(const char *path, const char *mode)
{
    FILE *(*real_fopen)(const char *, const char *);
    *(void **)&real_fopen = dlsym(RTLD_NEXT, "fopen64");
    const char *boot_id = strcmp(path, "/proc/sys/kernel/random/boot_id") == 0 ? getenv("LAPSE_TEST_BOOT_ID") : NULL;
    return real_fopen(boot_id != NULL ? boot_id : path, mode);
}

EXPORTED int stat(const char *path, struct stat *out)
{
    const int result = fstatat(AT_FDCWD, path, out, 0);
    if (strcmp(path, "/proc/self/ns/pid") == 0)
        out->st_ino = HOST_PID_NAMESPACE + (getenv("LAPSE_TEST_CONTAINER") != NULL);
    return result;
}
