#include "client/integrations/mcp/relay.h"

#include <limits.h>
#include <sys/stat.h>

#include "base/bytes.h"
#include "base/check.h"

/* The characters that separate words in a shell's script. */
#define SEPARATORS " \t\n;&|()<>'\"`="

/* lapse-mcp(5) lists the same names. */
static const char *const relays[] = {
    /* Container clients */
    "crictl", "ctr", "docker", "docker-compose", "finch", "incus", "kubectl", "lxc", "machinectl", "nerdctl", "oc",
    "podman", "podman-compose", "podman-remote", "systemd-run",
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

/* Ignores the word's directory, and a package's version as in "mcp-remote@latest". */
static const char *match_word(struct slice word)
{
    const uint8_t *slash = memrchr(word.data, '/', word.len), *name = slash == NULL ? word.data : slash + 1;
    const size_t len = word.len - (size_t)(name - word.data);
    const uint8_t *version = memchr(name, '@', len);
    const struct slice program = slice_of(name, version == NULL ? len : (size_t)(version - name));
    for (size_t i = 0; i < ARRAY_LEN(relays); i++)
        if (slice_equal(program, slice_str(relays[i])))
            return is_directory(word) ? NULL : relays[i];
    return NULL;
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
