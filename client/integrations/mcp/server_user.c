#include "client/integrations/mcp/server_user.h"

#include <errno.h>
#include <grp.h>
#include <linux/capability.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/capabilities.h"
#include "base/check.h"

#define SWITCH_CAPABILITIES (CAP_TO_MASK(CAP_SETUID) | CAP_TO_MASK(CAP_SETGID) | CAP_TO_MASK(CAP_KILL))

static bool may_switch_user(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    return syscall(SYS_capget, &header, sets) == 0 && (sets[0].effective & SWITCH_CAPABILITIES) == SWITCH_CAPABILITIES;
}

/* A server that runs as the gateway's user would inherit the unit's ambient capabilities, and could become root. */
static lapse_result drop_switch_capabilities(struct lapse_error *error)
{
    if (geteuid() == 0 || capabilities_keep(~(uint64_t)SWITCH_CAPABILITIES))
        return lapse_ok();
    return lapse_fail(
        error, LAPSE_FAILED_PRECONDITION,
        "cannot drop the capabilities that the MCP server would inherit: %s; allow the system call capset",
        strerror(errno));
}

static const char *variable_new(const char *name, const char *value)
{
    char *variable;
    CHECK(asprintf(&variable, "%s=%s", name, value) > 0);
    return variable;
}

lapse_result server_user_find(const char *name, struct server_user *user, struct lapse_error *error)
{
    const struct passwd *entry = *name == '\0' ? NULL : getpwnam(name);
    *user = (struct server_user){.ids.uid = geteuid()};
    if (*name != '\0' && entry == NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "server.user: the user %s does not exist; create it", name);
    if (entry == NULL || entry->pw_uid == geteuid())
        return drop_switch_capabilities(error);
    if (entry->pw_uid == 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "server.user: %s is root, and could read the gateway's key; choose another user", name);
    if (!may_switch_user())
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "server.user: the gateway cannot start and kill processes of %s; give it the capabilities "
                          "CAP_SETUID, CAP_SETGID and CAP_KILL, as described in lapse-mcp(5)",
                          name);
    *user = (struct server_user){
        .is_separate = true,
        .ids = {.uid = entry->pw_uid, .gid = entry->pw_gid, .n_groups = ARRAY_LEN(user->ids.groups)},
        .variables = {variable_new("HOME", entry->pw_dir), variable_new("USER", name), variable_new("LOGNAME", name)}};
    if (getgrouplist(name, user->ids.gid, user->ids.groups, &user->ids.n_groups) >= 0)
        return lapse_ok();
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "server.user: %s is in more than %d groups; remove it from some", name, PROGRAM_GROUPS_MAX);
}

void server_user_free(struct server_user *user)
{
    for (size_t i = 0; i < ARRAY_LEN(user->variables); i++)
        free((char *)(uintptr_t)user->variables[i]);
}
