/* Commands that need no cluster: pki, help, completion, version. */
#include <inttypes.h>
#include <string.h>

#include "base/bytes.h"
#include "base/escaped_output.h"
#include "client/cli/cli.h"
#include "client/cli/command.h"
#include "client/cli/offers.h"
#include "client/cli/passphrase.h"
#include "net/pki/pki.h"
#include "net/pki/recovery_key.h"

static int cmd_help(struct cli *cli)
{
    int used;
    if (cli_given(cli, "man")) {
        cli_print_man(cli->out);
    } else if (cli_given(cli, "examples")) {
        cli_print_examples(cli->out);
    } else if (cli->n_operands == 0) {
        cli_print_overview(cli->out, cli_given(cli, "all"));
    } else {
        const struct cli_command *command = cli_find(cli->operands, cli->n_operands, &used);
        if (command != NULL && (used == cli->n_operands || command->operands_max > 0))
            cli_print_command(cli->out, command);
        else if (!cli_print_group(cli->out, cli->operands, cli->n_operands))
            return cli_usage_error(cli, "no such command; \"lapse help\" lists the commands");
    }
    return CLI_OK;
}

static int cmd_completion(struct cli *cli)
{
    if (cli_given(cli, "resources") || cli_given(cli, "actions")) {
        const bool actions = cli_given(cli, "actions");
        offers_complete(cli->out, cli_text(cli, actions ? "actions" : "resources"), actions);
        return CLI_OK;
    }
    if (!cli_print_completion(cli->out, cli->operands[0]))
        return cli_usage_error(cli, "no completion for \"%s\"; use bash, zsh or fish", cli->operands[0]);
    return CLI_OK;
}

static int cmd_version(struct cli *cli)
{
    output_escaped(cli->out, "lapse %s\n", lapse_version());
    return CLI_OK;
}

static int cmd_pki_init(struct cli *cli)
{
    struct lapse_error error;
    const char *dir = cli_text(cli, "dir"), *domain = cli_text(cli, "domain"), *passphrase;
    if (!lapse_is_ok(cli_passphrase(cli, true, &passphrase, &error)) ||
        !lapse_is_ok(pki_init(dir, domain, (uint32_t)cli_number(cli, "days"), passphrase, &error)))
        return cli_fail(&error);
    output_escaped(cli->out, "Created %s/ca.pem (copy it to all nodes and clients) and %s/ca.key (keep it secret).\n",
                   dir, dir);
    return CLI_OK;
}

static void print_created_files(struct cli *cli, const char *name, const char *holder)
{
    const char *dir = cli_text(cli, "dir");
    if (cli_given(cli, "request"))
        output_escaped(cli->out, "Created %s/%s.pem for %s.\n", dir, name, holder);
    else
        output_escaped(cli->out, "Created %s/%s.pem and %s/%s.key for %s.\n", dir, name, dir, name, holder);
}

static int cmd_pki_issue(struct cli *cli)
{
    char **hosts;
    size_t n = cli_list(cli, "host", &hosts);
    const char *slash = strrchr(cli->operands[0], '/');
    const char *name = cli_given(cli, "name") ? cli_text(cli, "name") : slash == NULL ? cli->operands[0] : slash + 1;
    struct lapse_error error;

    hosts = mem_realloc(hosts, (n + 1) * sizeof *hosts);
    hosts[n] = NULL;
    struct pki_request request = {.principal = cli->operands[0],
                                  .name = name,
                                  .hosts = (const char *const *)hosts,
                                  .days = (uint32_t)cli_number(cli, "days"),
                                  .key_from = cli_text(cli, "request")};
    lapse_result result = cli_passphrase(cli, false, &request.passphrase, &error);
    if (lapse_is_ok(result))
        result = pki_issue(cli_text(cli, "dir"), &request, &error);
    cli_list_free(hosts, n);
    if (!lapse_is_ok(result))
        return cli_fail(&error);
    print_created_files(cli, name, cli->operands[0]);
    return CLI_OK;
}

static int cmd_pki_login_authority(struct cli *cli)
{
    struct lapse_error error;
    const char *dir = cli_text(cli, "dir"), *domain = cli_text(cli, "domain"), *passphrase;
    if (!lapse_is_ok(cli_passphrase(cli, true, &passphrase, &error)) ||
        !lapse_is_ok(pki_init_logins(dir, domain, (uint32_t)cli_number(cli, "days"), passphrase, &error)))
        return cli_fail(&error);
    output_escaped(
        cli->out,
        "Created %s/login-ca.pem (add it to the CA file of all nodes and enforcement points) and %s/login-ca.key "
        "(keep it offline, because it allows logging in as any user).\n",
        dir, dir);
    return CLI_OK;
}

static int cmd_pki_login_signer(struct cli *cli)
{
    struct lapse_error error;
    uint64_t node;
    char name[48], holder[32];
    struct pki_request request = {.days = (uint32_t)cli_number(cli, "days"), .key_from = cli_text(cli, "request")};
    if (!cli_node_id(cli, 0, &node))
        return CLI_USAGE;
    if (!lapse_is_ok(cli_passphrase(cli, false, &request.passphrase, &error)) ||
        !lapse_is_ok(pki_issue_login_signer(cli_text(cli, "dir"), node, &request, &error)))
        return cli_fail(&error);
    (void)snprintf(name, sizeof name, "login-signer-%" PRIu64, node);
    (void)snprintf(holder, sizeof holder, "node %" PRIu64, node);
    print_created_files(cli, name, holder);
    return CLI_OK;
}

static int cmd_pki_revoke(struct cli *cli)
{
    struct lapse_error error;
    const char *dir = cli_text(cli, "dir"), *passphrase;
    if (!lapse_is_ok(cli_passphrase(cli, false, &passphrase, &error)) ||
        !lapse_is_ok(pki_revoke(dir, cli->operands[0], passphrase, &error)))
        return cli_fail(&error);
    output_escaped(
        cli->out,
        "The certificate is revoked in %s/ca.pem. Copy that file over the old one on all nodes, enforcement points "
        "and users' machines, which then reject the certificate.\n",
        dir);
    return CLI_OK;
}

static int cmd_pki_recovery_key(struct cli *cli)
{
    struct lapse_error error;
    const char *dir = cli_text(cli, "dir"), *passphrase;
    if (!lapse_is_ok(cli_passphrase(cli, true, &passphrase, &error)) ||
        !lapse_is_ok(recovery_key_make(dir, passphrase, &error)))
        return cli_fail(&error);
    output_escaped(
        cli->out,
        "Created %s/recovery.pub (pass it to lapsed init on every node) and %s/recovery.key (keep it offline, "
        "because it allows replacing the cluster's state with an older one).\n",
        dir, dir);
    return CLI_OK;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

#define REQUEST_FLAG                                                                                                   \
    {.name = "request",                                                                                                \
     .value = "FILE",                                                                                                  \
     .kind = CLI_FILE,                                                                                                 \
     .help = "certify the key in this signing request (PEM) instead of generating a key; the names in the request "    \
             "are ignored"}

/* clang-format off */
#define NEW_CA_FLAGS \
    {.name = "domain", .value = "DOMAIN", .kind = CLI_TEXT, .required = true, \
     .help = "the SPIFFE trust domain, for example example.org"}, \
    {.name = "days", .value = "N", .kind = CLI_NUMBER, .fallback = "3650", \
     .help = "the validity of the CA certificate, in days"}
/* clang-format on */

static const struct cli_flag pki_init_flags[] = {
    {
        .name = "dir",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .fallback = "pki",
        .help = "the directory for ca.pem and ca.key",
    },
    NEW_CA_FLAGS,
    NEW_PASSPHRASE_FLAGS,
    END,
};
EXAMPLES(pki_init_examples) = {
    {.what = "create a CA in ./pki", .text = "lapse pki init --domain example.org", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_pki_init = {
    .name = "pki init",
    .operands = "",
    .summary = "create a certificate authority (CA)",
    .details = "This CA is intended for development and small deployments. Lapse accepts certificates from any CA, "
               "provided that they contain exactly one SPIFFE ID. Lapse's programs trust DIR/ca.pem. Give other "
               "clients, such as JDBC, DIR/server-ca.crt, which contains only certificates.",
    .flags = pki_init_flags,
    .examples = pki_init_examples,
    .run = cmd_pki_init,
};

static const struct cli_flag pki_issue_flags[] = {
    {
        .name = "dir",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .fallback = "pki",
        .help = "the CA's directory, which also receives the new files",
    },
    {
        .name = "name",
        .value = "NAME",
        .kind = CLI_TEXT,
        .help = "name the files NAME.pem and NAME.key (default: the last part of the principal)",
    },
    {
        .name = "host",
        .value = "HOST",
        .kind = CLI_LIST,
        .help = "a host name or IP address to include in a server's certificate",
    },
    {
        .name = "days",
        .value = "N",
        .kind = CLI_NUMBER,
        .fallback = "365",
        .help = "the validity of the certificate, in days",
    },
    REQUEST_FLAG,
    PASSPHRASE_FLAG,
    END,
};
EXAMPLES(pki_issue_examples) = {
    {.what = "issue a certificate for a user", .text = "lapse pki issue user/dev2 --days 30", .as = ""},
    {
        .what = "issue a certificate for a node, with the addresses at which it is reached",
        .text = "lapse pki issue lapse/node/1 --name node1 --host node1.example.org --host 127.0.0.1",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_pki_issue = {
    .name = "pki issue",
    .operands = "PRINCIPAL",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "issue a certificate",
    .details = "PRINCIPAL is a full SPIFFE ID, or a path below the CA's trust domain, such as user/dev1.",
    .flags = pki_issue_flags,
    .examples = pki_issue_examples,
    .run = cmd_pki_issue,
};

static const struct cli_flag pki_login_authority_flags[] = {
    {
        .name = "dir",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .fallback = "pki",
        .help = "the directory for login-ca.pem and login-ca.key",
    },
    NEW_CA_FLAGS,
    NEW_PASSPHRASE_FLAGS,
    END,
};
EXAMPLES(pki_login_authority_examples) = {
    {
        .what = "create the login CA in ./pki, on an offline machine",
        .text = "lapse pki login-authority --domain example.org",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_pki_login_authority = {
    .name = "pki login-authority",
    .operands = "",
    .summary = "create the CA for login certificates",
    .details = "The login CA is separate from the CA of `lapse pki init`, because nodes sign the certificates of "
               "users who log in, and a node can be compromised. Certificates under the login CA are accepted for "
               "users and workloads, but never for nodes. Add the login CA's certificate to the same CA file.",
    .flags = pki_login_authority_flags,
    .examples = pki_login_authority_examples,
    .run = cmd_pki_login_authority,
};

static const struct cli_flag pki_login_signer_flags[] = {
    {
        .name = "dir",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .fallback = "pki",
        .help = "the login CA's directory, which also receives the new files",
    },
    {
        .name = "days",
        .value = "N",
        .kind = CLI_NUMBER,
        .fallback = "365",
        .help = "the validity of the login signer's certificate, in days",
    },
    REQUEST_FLAG,
    PASSPHRASE_FLAG,
    END,
};
EXAMPLES(pki_login_signer_examples) = {
    {.what = "create the key with which node 1 signs login certificates", .text = "lapse pki login-signer 1", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_pki_login_signer = {
    .name = "pki login-signer",
    .operands = "NODE",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "create a node's key for signing login certificates",
    .details = "NODE is the node's id. Each node has its own signer, which becomes invalid when the node is removed "
               "from the cluster.",
    .flags = pki_login_signer_flags,
    .examples = pki_login_signer_examples,
    .run = cmd_pki_login_signer,
};

static const struct cli_flag pki_revoke_flags[] = {
    {.name = "dir", .value = "DIR", .kind = CLI_DIRECTORY, .fallback = "pki", .help = "the CA's directory"},
    PASSPHRASE_FLAG,
    END,
};
EXAMPLES(pki_revoke_examples) = {
    {
        .what = "revoke the certificate of a stolen laptop",
        .text = "lapse pki issue user/dev3 && lapse pki revoke pki/dev3.pem",
        .as = "",
    },
    NO_EXAMPLES,
};
const struct cli_command command_pki_revoke = {
    .name = "pki revoke",
    .operands = "FILE",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "revoke a certificate before it expires",
    .details = "FILE contains the certificate. If it is a login signer, the login CA revokes it, which invalidates "
               "all certificates that the signer has issued. DIR/ca.pem contains both the CA certificate and the "
               "certificate revocation list (CRL). Copy that file to every machine that trusts the CA. If you use "
               "another CA, append its CRL (PEM) to the CA file. The command also writes DIR/server-ca.crt, without "
               "the CRL, for clients such as JDBC.",
    .flags = pki_revoke_flags,
    .examples = pki_revoke_examples,
    .run = cmd_pki_revoke,
};

static const struct cli_flag pki_recovery_key_flags[] = {
    {
        .name = "dir",
        .value = "DIR",
        .kind = CLI_DIRECTORY,
        .fallback = "recovery",
        .help = "the directory for recovery.key and recovery.pub",
    },
    NEW_PASSPHRASE_FLAGS,
    END,
};
EXAMPLES(pki_recovery_key_examples) = {
    {.what = "create the key pair in ./recovery, on an offline machine", .text = "lapse pki recovery-key", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_pki_recovery_key = {
    .name = "pki recovery-key",
    .operands = "",
    .summary = "create the key pair that authorises a restored cluster",
    .details = "Run this command once per cluster, and pass the public key to `lapsed init` with --recovery-key. "
               "After a restore, the private key signs the new epoch. Enforcement points reject an epoch without that "
               "signature.",
    .flags = pki_recovery_key_flags,
    .examples = pki_recovery_key_examples,
    .run = cmd_pki_recovery_key,
};

static const struct cli_flag completion_flags[] = {
    {
        .name = "resources",
        .value = "LINE",
        .kind = CLI_TEXT,
        .help = "used by the completion script: print the resources that can follow in this command line",
    },
    {
        .name = "actions",
        .value = "LINE",
        .kind = CLI_TEXT,
        .help = "used by the completion script: print the actions that can follow in this command line",
    },
    END,
};
EXAMPLES(completion_examples) = {
    {.what = "enable completion in the current bash session", .text = "source <(lapse completion bash)", .as = ""},
    {.what = "save the completion script for fish", .text = "lapse completion fish > lapse.fish", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_completion = {
    .name = "completion",
    .operands = "SHELL",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "print a completion script for bash, zsh or fish",
    .details = "The script completes commands and flags, and the resources and actions that `lapse connect` lists. It "
               "queries the cluster for resources and actions, and offers none if the query takes more than 1.5 "
               "seconds.",
    .flags = completion_flags,
    .examples = completion_examples,
    .run = cmd_completion,
};

static const struct cli_flag help_flags[] = {
    {
        .name = "all",
        .kind = CLI_SWITCH,
        .help = "print a summary of every command, the global flags and the exit codes",
    },
    {.name = "man", .kind = CLI_SWITCH, .help = "print the manual page, in mdoc format"},
    {
        .name = "examples",
        .kind = CLI_SWITCH,
        .help = "print all examples, one per line, with the tab-separated fields user, state of $GRANT, exit code and "
                "command",
    },
    END,
};
EXAMPLES(help_examples) = {
    {.what = "show the help for one command", .text = "lapse help request", .as = ""},
    NO_EXAMPLES,
};
const struct cli_command command_help = {
    .name = "help",
    .operands = "[COMMAND]",
    .operands_max = 3,
    .summary = "show help",
    .flags = help_flags,
    .examples = help_examples,
    .run = cmd_help,
};

const struct cli_command command_version = {
    .name = "version",
    .operands = "",
    .summary = "show the version",
    .run = cmd_version,
};
