#include "base/capabilities.h"

#include <linux/capability.h>
#include <sys/syscall.h>
#include <unistd.h>

bool capabilities_keep(uint64_t retained)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    bool has_others = false;
    if (syscall(SYS_capget, &header, sets) != 0)
        return false;
    for (uint32_t i = 0; i < _LINUX_CAPABILITY_U32S_3; i++) {
        uint32_t these = (uint32_t)(retained >> 32 * i);
        has_others = has_others || ((sets[i].permitted | sets[i].inheritable) & ~these) != 0;
        sets[i].permitted &= these;
        sets[i].effective &= these;
        sets[i].inheritable &= these;
    }
    /* Some environments forbid capset, so call it only if there are capabilities to drop. */
    return !has_others || syscall(SYS_capset, &header, sets) == 0;
}
