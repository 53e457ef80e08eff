#include "base/check.h"
#include "client/integrations/mcp/relay.h"
#include "tests/unit/unit.h"

static const char *find_in(const char *const *command)
{
    const char *relay = relay_find((char *const *)(uintptr_t)command);
    return relay == NULL ? "none" : relay;
}

Test(mcp_relay, a_relay_is_found_behind_wrappers_and_similar_names_are_not)
{
    /* Each row has the expected relay, followed by the command. */
    static const char *const cases[][7] = {
        {"docker", "docker", "run", "-i", "image"},
        {"podman", "/usr/bin/podman", "run", "-i", "image"},
        {"kubectl", "sudo", "-u", "mcp", "kubectl", "exec"},
        {"ssh", "sh", "-c", "cd /srv&&exec \"/usr/bin/ssh\" host server"},
        {"mcp-remote", "npx", "-y", "mcp-remote@latest", "https://mcp.example.org"},
        {"mcp-proxy", "uvx", "mcp-proxy==0.8.2", "https://mcp.example.org"},
        {"mcp-proxy", "uvx", "mcp-proxy[cli]~=0.8"},
        {"mcp-proxy", "uvx", "mcp-proxy~=0.8"},
        {"mcp-remote", "node", "/opt/mcp/node_modules/mcp-remote/dist/proxy.js", "https://mcp.example.org"},
        {"docker", "docker.exe", "run", "-i", "image"},
        {"docker", "sh", "-c", "exec ${ENGINE:-docker} run -i image"},
        {"docker", "bash", "-c", "\\docker run -i image"},
        {"microk8s.kubectl", "env", "HOME=/tmp", "microk8s.kubectl", "exec"},
        {"none", "node", "node_modules/mcp-server-docker/index.js", "docker-compose.yml"},
        {"none", "npx", "@modelcontextprotocol/server-filesystem", "/srv/docker/data", "/home/dev1/.ssh"},
        {"none", "mcp-server-docker", "--ssh-key", "sync", ""},
    };
    for (size_t i = 0; i < ARRAY_LEN(cases); i++)
        expect_str_eq(find_in(cases[i] + 1), cases[i][0], "case %zu", i);
}
