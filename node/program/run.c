/* `lapsed` without a subcommand: the options that inspect the configuration, and the daemon itself. */
#include "node/program/lapsed.h"

#include <stdio.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/check.h"
#include "base/escaped_output.h"

const char lapsed_run_help[] =
    "Usage: lapsed [--config FILE] [--SETTING VALUE]...     run a node\n"
    "       lapsed init | join | verify | confirm-move ...  manage a data directory (see lapsed COMMAND --help)\n"
    "       lapsed inspect FILE                             verify a backup\n"
    "       lapsed restore ... | recover ...                rebuild a cluster from a backup or a surviving node\n"
    "       lapsed --dev [--dir DIR]                        run a single-node development cluster\n"
    "\n"
    "lapsed is a node of Lapse, the replicated store of just-in-time grants.\n"
    "\n"
    "  --config FILE   read settings from FILE, see lapsed.conf(5)\n"
    "  --check-config  validate the settings and exit\n"
    "  --print-config  print the effective settings as a configuration file and exit\n"
    "  --await-data    wait until init, join or restore has created the data directory, and use its node ID, which\n"
    "                  also replaces ${node-id} in the paths of certificates and keys\n"
    "  --dev           generate certificates, a data directory and roles, then run; for development only\n"
    "  --dir DIR       with --dev: store the files in DIR and reuse them on the next start (default: a new directory)\n"
    "  --no-policy     with --dev: create the cluster without the starter policy (see lapsed init --help)\n"
    "  --version       print the version and exit\n"
    "  --help          print this help and exit\n"
    "\n"
    "Examples:\n"
    "  lapsed --dev\n"
    "  lapsed --config /etc/lapse/lapsed.conf --check-config\n"
    "  lapsed --config /etc/lapse/lapsed.conf --log-level debug\n"
    "\n"
    "SIGTERM and SIGINT stop the node. SIGHUP reloads the configuration and the certificates.\n"
    "\n"
    "Exit codes: 0 clean shutdown, 64 usage error, 65 damaged data, 70 internal error, 73 directory not empty,\n"
    "74 disk or network error (or a certificate or key is missing or incomplete), 75 expired certificate,\n"
    "77 permission denied, 78 invalid configuration (or the node was removed, or the feature level is unsupported).\n"
    "\n"
    "Stable in every 1.x release: init, join, restore, --config, --check-config, --version.\n"
    "The other commands and the other flags above are changeable in a minor release.\n"
    "\n"
    "Each setting is listed with its key in the file, its flag and its environment variable. Flags override\n"
    "environment variables, which override the file.\n"
    "\n";

static const struct cli_flag run_flags[] = {
    {"config", "FILE", CLI_FILE},  {"check-config"}, {"print-config"}, {"await-data"}, {"dev"},
    {"dir", "DIR", CLI_DIRECTORY}, {"no-policy"},    {"version"},      {"help"},       {NULL}};

static lapse_result check_combination(const struct cli_flags *flags, struct lapse_error *error)
{
    const bool is_dev = cli_flags_given(flags, "dev");
    if (cli_flags_given(flags, "dir") && !is_dev)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--dir requires --dev; to set the data directory of a regular node, use --data-dir");
    if (cli_flags_given(flags, "no-policy") && !is_dev)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--no-policy is valid only with --dev or lapsed init");
    if (is_dev && cli_flags_given(flags, "await-data"))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--dev creates its own data directory; omit --await-data");
    if (is_dev && (cli_flags_given(flags, "config") || cli_flags_given(flags, "check-config") ||
                   cli_flags_given(flags, "print-config")))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--dev generates its own configuration; omit --config, --check-config and --print-config");
    return lapse_ok();
}

/* Writes to standard output. Returns EX_IOERR if not everything was written. */
static int print_text(const struct buf *text)
{
    bool written = fwrite(text->data, 1, text->len, stdout) == text->len && fflush(stdout) == 0;
    return written ? EX_OK : EX_IOERR;
}

static lapse_result load_config(const struct cli_flags *flags, struct config *config, struct lapse_error *error)
{
    return config_load(config, cli_flags_text(flags, "config"), environ, flags, error);
}

static lapse_result reload_config(void *arg, struct config *fresh, struct lapse_error *error)
{
    struct config loaded;
    lapse_result result = load_config(arg, &loaded, error);
    if (lapse_is_ok(result) && cli_flags_given(arg, "await-data"))
        result = lapsed_adopt_node_id(&loaded, error);
    if (lapse_is_ok(result))
        result = lapsed_check(&loaded, error);
    if (lapse_is_ok(result))
        *fresh = loaded;
    return result;
}

static int run_configured(struct cli_flags *flags)
{
    struct config config;
    struct lapse_error error;
    const struct lapsed_service service = {.config = &config, .reload = reload_config, .arg = flags};

    lapse_result result = load_config(flags, &config, &error);
    if (!lapse_is_ok(result))
        return result.code == LAPSE_INVALID_ARGUMENT ? lapsed_misused(NULL, &error) : lapsed_fail(&error);
    if (cli_flags_given(flags, "await-data")) {
        const bool will_serve = !cli_flags_given(flags, "print-config") && !cli_flags_given(flags, "check-config");
        if (will_serve && !lapsed_await_data(&config))
            return EX_OK;
        if (!lapse_is_ok(lapsed_adopt_node_id(&config, &error)))
            return lapsed_fail(&error);
    }
    if (cli_flags_given(flags, "print-config")) {
        struct buf text;
        buf_init(&text, 64 * 1024);
        CHECK(lapse_is_ok(config_print(&config, &text)));
        int code = print_text(&text);
        buf_free(&text);
        return code;
    }
    if (cli_flags_given(flags, "check-config")) {
        if (!lapse_is_ok(lapsed_check(&config, &error)))
            return lapsed_fail(&error);
        puts("the configuration is valid");
        if (lapsed_has_no_data(config.data_dir))
            output_escaped(
                stdout,
                "%s is still empty: run lapsed init (new cluster) or lapsed join (existing cluster) before starting "
                "the node\n",
                config.data_dir);
        return EX_OK;
    }
    if (!lapse_is_ok(config_check(&config, &error)))
        return lapsed_fail(&error);
    return lapsed_serve(&service);
}

static int dispatch_flags(struct cli_flags *flags)
{
    if (cli_flags_given(flags, "help")) {
        struct buf text;
        buf_init(&text, 64 * 1024);
        CHECK(lapse_is_ok(buf_printf(&text, "%s", lapsed_run_help)));
        CHECK(lapse_is_ok(config_reference(&text)));
        int code = print_text(&text);
        buf_free(&text);
        return code;
    }
    if (cli_flags_given(flags, "version")) {
        puts("lapsed " LAPSE_VERSION);
        return EX_OK;
    }
    if (cli_flags_given(flags, "dev"))
        return lapsed_dev(cli_flags_text(flags, "dir"), cli_flags_given(flags, "no-policy"), flags);
    return run_configured(flags);
}

int lapsed_run(int n, char **args)
{
    struct lapse_error error;
    struct cli_flags flags = {.tables = {run_flags, config_flags()}};
    lapse_result result = cli_flags_parse(&flags, n, args, &error);
    if (lapse_is_ok(result))
        result = check_combination(&flags, &error);
    return lapse_is_ok(result) ? dispatch_flags(&flags) : lapsed_misused(NULL, &error);
}
