/* lapse token: creates the bearer token of an active grant. The token is generated locally and printed once. The
 * cluster receives only its SHA-256. */
#include "client/cli/command.h"

#include <errno.h>
#include <fcntl.h>
#include <openssl/crypto.h>
#include <string.h>
#include <unistd.h>

#include "client/cli/output.h"
#include "client/lib/api.h"
#include "proto/grant/grant.h"

static void print_token(struct cli *cli, const struct lapse_mutation *done, const char *token)
{
    const json_int_t deadline_ms = token_deadline_ms(done->grant.deadline_ms, done->grant.token_until_ms);
    if (cli_output(cli) == CLI_JSON)
        output_json_line(cli->out, json_pack("{s:s, s:s, s:I, s:o}", "grant_id", done->grant.id, "token", token,
                                             "deadline_ms", deadline_ms, "revision", revision_json(done->revision)));
    else
        output_escaped(cli->out, "%s\n", token);
}

/* Creates a new file, readable by its owner only. */
static int write_file(const char *path, const char *token)
{
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    FILE *file = fd < 0 ? NULL : fdopen(fd, "w");
    if (file == NULL) {
        output_escaped(stderr, "lapse: cannot create %s: %s; specify a file that does not exist yet\n", path,
                       strerror(errno));
        return CLI_ERROR;
    }
    bool written = fprintf(file, "%s\n", token) > 0;
    written = fclose(file) == 0 && written;
    if (!written)
        output_escaped(stderr, "lapse: cannot write %s\n", path);
    return written ? CLI_OK : CLI_ERROR;
}

static int set_token(struct cli *cli, const char *token)
{
    uint8_t sha256[32];
    struct lapse_mutation done;
    struct lapse_error error;
    lapse_result result = lapse_token_hash(token, sha256, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    struct lapse_set_token_args args = {.grant_id = cli->operands[0], .token_sha256 = {sha256, sizeof sha256}};
    result = lapse_set_token(cli->client, &args, cli->timeout_ms, &done, &error);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    if (!cli_given(cli, "out"))
        print_token(cli, &done, token);
    lapse_mutation_free(&done);
    return CLI_OK;
}

static int cmd_token(struct cli *cli)
{
    char token[LAPSE_TOKEN_SIZE];
    const char *path = cli_text(cli, "out");
    lapse_token_generate(token);
    /* Write the file first: the token can't be read from the cluster again. */
    int code = path == NULL ? CLI_OK : write_file(path, token);
    if (code == CLI_OK) {
        code = set_token(cli, token);
        /* Keep the file when the outcome is unknown: the grant may have the token. */
        if (code != CLI_OK && code != CLI_UNAVAILABLE && path != NULL)
            (void)unlink(path);
    }
    OPENSSL_cleanse(token, sizeof token);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag token_flags[] = {
    {
        .name = "out",
        .value = "FILE",
        .kind = CLI_FILE,
        .help = "write the token to this new file, which only you can read, instead of printing it",
    },
    END,
};
EXAMPLES(token_examples) = {
    {
        .what = "write a token to a file, for a program that cannot use a certificate",
        .text = "lapse token $GRANT --out grant.token",
        .as = DEV,
        .grant = "ACTIVE",
    },
    {.what = "store a token in a shell variable", .text = "TOKEN=$(lapse token $GRANT)", .as = DEV, .grant = "ACTIVE"},
    NO_EXAMPLES,
};
const struct cli_command command_token = {
    .name = "token",
    .is_stable = true,
    .operands = GRANT_ID,
    .operands_min = 1,
    .operands_max = 1,
    .summary = "create the bearer token of your active grant",
    .details = "Anyone who presents the token acts as the grant's subject, within the grant's binding, use limit and "
               "deadline. The token is generated on this machine and printed once. The cluster stores only its "
               "SHA-256 hash. A grant has at most one token, which becomes invalid when the grant ends. If you use a "
               "login, the token also becomes invalid when you log out or the login expires, and you can then create "
               "another one.",
    .flags = token_flags,
    .examples = token_examples,
    .run = cmd_token,
    .remote = true,
};
