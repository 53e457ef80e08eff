#include "client/integrations/mcp/stdio_front.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/secret.h"
#include "client/integrations/mcp/advisory.h"
#include "client/integrations/mcp/limits.h"
#include "client/integrations/mcp/lines.h"
#include "client/lib/api.h"
#include "net/peer_user.h"
#include "proto/grant/token.h"

struct stdio_front {
    struct lines *lines;
    struct mcp_session *session;
    void (*ended)(void *arg);
    void *arg;
};

static void on_send(void *owner, void *route, const json_t *message, bool last)
{
    struct stdio_front *front = owner;
    (void)route, (void)last;
    (void)lines_send(front->lines, message, NULL);
}

static void on_dismiss(void *owner, void *route)
{
    (void)owner, (void)route;
}

/* Does nothing. The gateway restarts a server on standard input, so sessions never lose their server. */
static void on_gone(void *owner)
{
    (void)owner;
}

static void on_line(void *arg, struct slice line)
{
    struct stdio_front *front = arg;
    struct mcp_message message = {0};
    json_t *response = mcp_message_parse(line, &message);
    if (response == NULL)
        response = mcp_session_dispatch(front->session, NULL, &message, front).response;
    if (response != NULL)
        (void)lines_send(front->lines, response, NULL);
    json_decref(response);
    mcp_message_free(&message);
}

static void on_end(void *arg, const char *reason)
{
    struct stdio_front *front = arg;
    log_info("the AI agent disconnected", LOG_STR("reason", reason));
    front->ended(front->arg);
}

lapse_result stdio_front_agent(const struct mcp_config *config, struct mcp_agent *agent, struct lapse_error *error)
{
    struct slice token;
    struct stat input;
    uid_t user;
    *agent = (struct mcp_agent){.has_token = true};
    if (!lapse_is_ok(secret_parse(slice_str(getenv("LAPSE_TOKEN")), "LAPSE_TOKEN", &token, NULL)) ||
        !token_hash(token, agent->token_sha256))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "cannot identify the AI agent; set LAPSE_TOKEN to the token of its grant, or pass --listen");
    /* A pipe belongs to the user who created it, and only root can change that. */
    if (!peer_user_find(STDIN_FILENO, &user))
        user = fstat(STDIN_FILENO, &input) == 0 ? input.st_uid : 0;
    agent->advisory = advisory_of_user(config, user);
    return lapse_ok();
}

lapse_result stdio_front_open(uv_loop_t *loop, struct mcp_core *core, const struct mcp_agent *agent,
                              void (*ended)(void *arg), void *arg, struct stdio_front **front,
                              struct lapse_error *error)
{
    static const struct lines_callbacks callbacks = {.on_line = on_line, .on_end = on_end};
    static const struct mcp_front_ops ops = {.send = on_send, .dismiss = on_dismiss, .gone = on_gone};
    struct stdio_front *created = mem_alloc(sizeof *created);
    *created = (struct stdio_front){.ended = ended, .arg = arg};
    created->lines = lines_open(loop, fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 3), fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 3),
                                LIMIT_MCP_REQUEST_BYTES, &callbacks, created);
    if (created->lines == NULL) {
        free(created);
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "standard input and output must be pipes or sockets; start this command from an MCP client, "
                          "or pass --listen");
    }
    created->session = mcp_session_open(core, agent, &ops, created);
    CHECK(created->session != NULL);
    mcp_session_listen(created->session, true);
    *front = created;
    return lapse_ok();
}

void stdio_front_close(struct stdio_front *front)
{
    if (front == NULL)
        return;
    mcp_session_close(front->session);
    lines_close(front->lines);
    free(front);
}
