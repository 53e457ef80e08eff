/* `lapsed` without a subcommand: the options that inspect the configuration, and the daemon itself. */
#include "node/lapsed.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>
#include <unistd.h>

#include "base/check.h"
#include "node/lapsed_args.h"

const char lapsed_run_help[] =
    "Usage: lapsed [--config FILE] [--SETTING VALUE]...    run a node\n"
    "       lapsed init | join | verify | confirm-move ...  make, check or move a data directory (lapsed COMMAND "
    "--help)\n"
    "       lapsed inspect FILE                            check a backup\n"
    "       lapsed restore ... | recover ...               go on with one node, from a backup or a survivor\n"
    "       lapsed --dev [--dir DIR]                       a cluster of one node to try things with, everything "
    "generated\n"
    "\n"
    "lapsed is a node of Lapse, the replicated store of just-in-time grants.\n"
    "\n"
    "  --config FILE   read settings from FILE, see lapsed.conf(5)\n"
    "  --check-config  say whether the settings are right, and end\n"
    "  --print-config  print the effective settings as a configuration file, and end\n"
    "  --dev           make certificates, a data directory and roles, and run; for development only\n"
    "  --dir DIR       with --dev: where to; kept, and used again the next time (default: a fresh directory)\n"
    "  --no-policy     with --dev: a new cluster begins without the policy starter (lapsed init --help)\n"
    "  --version       print the version, and end\n"
    "  --help          print this, and end\n"
    "\n"
    "Examples:\n"
    "  lapsed --dev\n"
    "  lapsed --config /etc/lapse/lapsed.conf --check-config\n"
    "  lapsed --config /etc/lapse/lapsed.conf --log-level debug\n"
    "\n"
    "SIGTERM and SIGINT stop the node, SIGHUP reads the configuration and certificates anew.\n"
    "Exit codes: 0 stopped as asked, 64 wrong use, 65 damaged data, 70 a fault of lapsed, 73 a directory is not "
    "empty,\n"
    "74 disk or network, 75 an expired certificate, 77 not permitted, 78 wrong configuration, or removed from the "
    "cluster, or too old for it.\n"
    "\n"
    "Settings: the file's name (flag, environment variable); flags win over variables, and those over the file.\n"
    "\n";

struct run_args {
    const char *config, *dir;
    bool help, version, check, print, dev, no_policy;
    struct arg_rest settings;
};

static lapse_result read_args(int n, char **args, struct run_args *given, struct lapse_error *error)
{
    const struct arg_flag flags[] = {
        {"--config", &given->config, NULL},       {"--dir", &given->dir, NULL},
        {"--help", NULL, &given->help},           {"-h", NULL, &given->help},
        {"--version", NULL, &given->version},     {"--check-config", NULL, &given->check},
        {"--print-config", NULL, &given->print},  {"--dev", NULL, &given->dev},
        {"--no-policy", NULL, &given->no_policy}, {NULL, NULL, NULL},
    };
    lapse_result result = args_parse(n, args, flags, &given->settings, error);
    if (!lapse_is_ok(result))
        return result;
    if (given->dir != NULL && !given->dev)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--dir goes with --dev; the daemon's own flag is --data-dir");
    if (given->no_policy && !given->dev)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--no-policy goes with --dev, or with lapsed init");
    if (given->dev && (given->config != NULL || given->check || given->print))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "--dev makes its own configuration; leave out --config");
    return lapse_ok();
}

/* To standard output, and whether all of it got there. */
static int print(const struct buf *text)
{
    bool written = fwrite(text->data, 1, text->len, stdout) == text->len && fflush(stdout) == 0;
    return written ? EX_OK : EX_IOERR;
}

/* Whoever can't look into it is told nothing. */
static bool has_no_node(const char *data_dir)
{
    char path[CONFIG_PATH_SIZE + sizeof "/identity"];
    (void)snprintf(path, sizeof path, "%s/identity", data_dir);
    return access(path, F_OK) != 0 && errno == ENOENT;
}

static lapse_result load(const struct run_args *given, struct config *config, struct lapse_error *error)
{
    return config_load(config, given->config, environ, given->settings.n, given->settings.args, error);
}

static lapse_result reload(void *arg, struct config *fresh, struct lapse_error *error)
{
    struct config loaded;
    lapse_result result = load(arg, &loaded, error);
    if (lapse_is_ok(result))
        result = lapsed_check(&loaded, error);
    if (lapse_is_ok(result))
        *fresh = loaded;
    return result;
}

static int run_configured(struct run_args *given)
{
    struct config config;
    struct lapse_error error;
    const struct lapsed_service service = {.config = &config, .reload = reload, .arg = given};

    lapse_result result = load(given, &config, &error);
    if (!lapse_is_ok(result))
        return result.code == LAPSE_INVALID_ARGUMENT ? lapsed_misused(NULL, &error) : lapsed_fail(&error);
    if (given->print) {
        struct buf text;
        buf_init(&text, 64 * 1024);
        CHECK(lapse_is_ok(config_print(&config, &text)));
        int code = print(&text);
        buf_free(&text);
        return code;
    }
    if (given->check) {
        if (!lapse_is_ok(lapsed_check(&config, &error)))
            return lapsed_fail(&error);
        puts("the configuration is right");
        if (has_no_node(config.data_dir))
            printf("%s is still empty: run lapsed init for a new cluster, or lapsed join, before the node starts\n",
                   config.data_dir);
        return EX_OK;
    }
    if (!lapse_is_ok(config_check(&config, &error)))
        return lapsed_fail(&error);
    return lapsed_serve(&service);
}

static int run(struct run_args *given)
{
    if (given->help) {
        struct buf text;
        buf_init(&text, 64 * 1024);
        CHECK(lapse_is_ok(buf_printf(&text, "%s", lapsed_run_help)));
        CHECK(lapse_is_ok(config_reference(&text)));
        int code = print(&text);
        buf_free(&text);
        return code;
    }
    if (given->version) {
        puts("lapsed " LAPSE_VERSION);
        return EX_OK;
    }
    return given->dev ? lapsed_dev(given->dir, given->no_policy, given->settings.n, given->settings.args)
                      : run_configured(given);
}

int lapsed_run(int n, char **args)
{
    struct lapse_error error;
    struct run_args given = {NULL};
    given.settings.args = mem_calloc((size_t)n + 1, sizeof *given.settings.args);
    int code = lapse_is_ok(read_args(n, args, &given, &error)) ? run(&given) : lapsed_misused(NULL, &error);
    free(given.settings.args);
    return code;
}
