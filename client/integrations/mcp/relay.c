#include "client/integrations/mcp/relay.h"

#include <limits.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/check.h"

/* The characters that separate words in a shell's script, or a package's name from its version or its extras. */
#define SEPARATORS " \t\n;&|()<>'\"`=\\{}[]!"
#define NODE_MODULES "node_modules/"

/* lapse-mcp(5) lists the same names. */
static const char *const relays[] = {
    /* Container clients */
    "crictl", "ctr", "devcontainer", "distrobox", "docker", "docker-compose", "finch", "flatpak-spawn", "incus",
    "kubectl", "limactl", "lxc", "machinectl", "microk8s.kubectl", "nerdctl", "oc", "podman", "podman-compose",
    "podman-remote", "systemd-run", "wsl",
    /* Remote shells and sockets */
    "autossh", "gcloud", "nc", "ncat", "netcat", "socat", "ssh", "tsh", "websocat",
    /* Bridges to servers with a URL */
    "mcp-proxy", "mcp-remote", "mcp_proxy", "supergateway"};

static bool is_directory(struct slice word)
{
    char path[PATH_MAX];
    struct stat file;
    return memchr(word.data, '/', word.len) != NULL && slice_to_cstr(word, path, sizeof path) &&
           stat(path, &file) == 0 && S_ISDIR(file.st_mode);
}

/* Returns the start of `name` before the first `end`. */
static struct slice get_prefix(struct slice name, const char *end)
{
    const uint8_t *found = memmem(name.data, name.len, end, strlen(end));
    return found == NULL ? name : slice_of(name.data, (size_t)(found - name.data));
}

/* Ignores a package's version as in "mcp-remote@latest", the suffix of a Windows program, and the operator in
 * "${DOCKER:-docker}". */
static const char *match_name(struct slice name)
{
    const uint8_t *fallback = memmem(name.data, name.len, ":-", 2);
    if (fallback != NULL)
        name = slice_of(fallback + 2, name.len - (size_t)(fallback + 2 - name.data));
    name = get_prefix(get_prefix(get_prefix(name, "@"), "~"), ".exe");
    for (size_t i = 0; i < ARRAY_LEN(relays); i++)
        if (slice_equal(name, slice_str(relays[i])))
            return relays[i];
    return NULL;
}

/* Matches the last component of a path, and the package of a script below node_modules. */
static const char *match_word(struct slice word)
{
    const uint8_t *end = word.data + word.len, *slash = memrchr(word.data, '/', word.len);
    const uint8_t *name = slash == NULL ? word.data : slash + 1;
    const uint8_t *modules = memmem(word.data, word.len, NODE_MODULES, strlen(NODE_MODULES));
    const char *relay = match_name(slice_of(name, (size_t)(end - name)));
    if (relay != NULL && !is_directory(word))
        return relay;
    if (modules == NULL)
        return NULL;
    name = modules + strlen(NODE_MODULES);
    return match_name(get_prefix(slice_of(name, (size_t)(end - name)), "/"));
}

/* The search includes all arguments, because a relay often follows a wrapper such as sudo, env, npx or `sh -c`. A wrong
 * match is safe: it can only make a revocation report an exposure. */
const char *relay_find(char *const *command)
{
    for (; *command != NULL; command++)
        for (const char *word = *command; *(word += strspn(word, SEPARATORS)) != '\0';) {
            const size_t len = strcspn(word, SEPARATORS);
            const char *relay = match_word(slice_of(word, len));
            if (relay != NULL)
                return relay;
            word += len;
        }
    return NULL;
}
