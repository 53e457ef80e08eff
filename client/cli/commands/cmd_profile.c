/* lapse profile: manages named connection settings. */
#include <string.h>
#include <unistd.h>

#include "base/shell.h"
#include "client/cli/command.h"
#include "client/cli/output.h"

#define FILE_SIZE 4096

/* --- add ---------------------------------------------------------------------------------------------------------- */

/* Converts a path to an absolute path, because commands that use a profile run in any directory. */
static bool make_absolute(const char *path, char out[FILE_SIZE])
{
    char here[FILE_SIZE] = "";
    bool absolute = *path == '/';
    if (!absolute && getcwd(here, sizeof here) == NULL)
        return false;
    int n = snprintf(out, FILE_SIZE, "%s%s%s", here, absolute ? "" : "/", path);
    return n > 0 && n < FILE_SIZE;
}

static lapse_result add_profile(struct cli *cli, struct lapse_error *error)
{
    char ca_file[FILE_SIZE], certificate[FILE_SIZE], key[FILE_SIZE];
    if (!make_absolute(cli_text(cli, "ca"), ca_file) || !make_absolute(cli_text(cli, "cert"), certificate) ||
        !make_absolute(cli_text(cli, "key"), key))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "a file's path is too long, or the current directory no longer exists");
    const struct profile profile = {.name = cli->operands[0],
                                    .values = {[PROFILE_ENDPOINTS] = cli_text(cli, "endpoints"),
                                               [PROFILE_CA_FILE] = ca_file,
                                               [PROFILE_CERTIFICATE] = certificate,
                                               [PROFILE_KEY] = key}};
    return profiles_add(&cli->profiles, &profile, error);
}

/* Runs `lapse whoami` with the new profile, which tests its endpoints, CA file, certificate and key. */
static int test_profile(struct cli *cli)
{
    int code = cli_connect(cli);
    if (code == CLI_OK) {
        cli->profile = cli->operands[0];
        code = command_whoami.run(cli);
        cli_disconnect(cli);
    }
    if (code != CLI_OK)
        output_escaped(stderr, "lapse: profile %s is not saved; to save it anyway, add --yes\n", cli->operands[0]);
    return code;
}

static void print_profile_in_use(const struct profiles *profiles, const char *name)
{
    if (profiles->in_use != NULL && strcmp(profiles->in_use, name) == 0)
        output_escaped(stderr, "Profile %s is in use.\n", name);
    else
        output_escaped(stderr, "Profile %s is saved. To use it: lapse profile use %s\n", name,
                       SHELL_WORD(name, "NAME"));
}

static int add_and_save(struct cli *cli)
{
    struct lapse_error error;
    if (!lapse_is_ok(add_profile(cli, &error)))
        return cli_fail(&error);
    int code = cli_given(cli, "yes") ? CLI_OK : test_profile(cli);
    if (code != CLI_OK)
        return code;
    if (!lapse_is_ok(profiles_save(&cli->profiles, &error)))
        return cli_fail(&error);
    print_profile_in_use(&cli->profiles, cli->operands[0]);
    return CLI_OK;
}

/* --- use, remove -------------------------------------------------------------------------------------------------- */

static int use_or_remove_profile(struct cli *cli)
{
    const bool removes = cli->command == &command_profile_remove;
    struct profile *profile;
    struct lapse_error error;
    if (!lapse_is_ok(profiles_find(&cli->profiles, cli->operands[0], &profile, &error)))
        return cli_fail(&error);
    if (removes)
        profiles_remove(&cli->profiles, profile);
    else
        cli->profiles.in_use = profile->name;
    if (!lapse_is_ok(profiles_save(&cli->profiles, &error)))
        return cli_fail(&error);
    if (!removes)
        print_profile_in_use(&cli->profiles, cli->operands[0]);
    else if (cli->profiles.in_use == NULL && cli->profiles.n > 0)
        output_escaped(stderr, "No profile is in use now. To use one: lapse profile use %s\n",
                       SHELL_WORD(cli->profiles.items[0].name, "NAME"));
    return CLI_OK;
}

/* --- list --------------------------------------------------------------------------------------------------------- */

static const char *display_value(const struct profile *profile, enum profile_setting setting)
{
    return profile->values[setting] == NULL ? "" : profile->values[setting];
}

static int list_profiles(struct cli *cli)
{
    static const char *const titles[] = {"NAME", "IN USE", "ENDPOINTS", "CERTIFICATE"};
    struct output_table *table = output_table_new(4, titles);
    for (size_t i = 0; i < cli->profiles.n; i++) {
        const struct profile *profile = &cli->profiles.items[i];
        bool in_use = cli->profiles.in_use != NULL && strcmp(cli->profiles.in_use, profile->name) == 0;
        if (cli_output(cli) == CLI_JSON) {
            output_json_line(cli->out,
                             json_pack("{s:s, s:b, s:s*, s:s*, s:s*, s:s*}", "name", profile->name, "in_use", in_use,
                                       "endpoints", profile->values[PROFILE_ENDPOINTS], "ca_file",
                                       profile->values[PROFILE_CA_FILE], "certificate",
                                       profile->values[PROFILE_CERTIFICATE], "key", profile->values[PROFILE_KEY]));
        } else if (cli_output(cli) == CLI_ID)
            output_escaped(cli->out, "%s\n", profile->name);
        output_table_strings(table, profile->name, in_use ? "yes" : " ", display_value(profile, PROFILE_ENDPOINTS),
                             display_value(profile, PROFILE_CERTIFICATE), NULL);
    }
    if (cli_output(cli) == CLI_TABLE)
        output_table_print(table, cli->out, "No profiles. To save one: lapse profile add NAME");
    output_table_free(table);
    return CLI_OK;
}

/* Runs any `lapse profile` command. While one command changes the profiles file, other commands that change it wait. */
static int cmd_profile(struct cli *cli)
{
    const bool lists = cli->command == &command_profile_list;
    struct lapse_error error;
    lapse_result result = profiles_open(&cli->profiles, !lists, &error);
    int code = !lapse_is_ok(result)                   ? cli_fail(&error)
               : lists                                ? list_profiles(cli)
               : cli->command == &command_profile_add ? add_and_save(cli)
                                                      : use_or_remove_profile(cli);
    profiles_close(&cli->profiles);
    return code;
}

/* --- Flags and help ----------------------------------------------------------------------------------------------- */

static const struct cli_flag profile_add_flags[] = {
    CLUSTER_FLAGS,
    {.name = "yes", .kind = CLI_SWITCH, .help = "save the profile without contacting the cluster"},
    END,
};
EXAMPLES(profile_add_examples) = {
    {.what = "save the settings from the environment as a profile", .text = "lapse profile add dev", .as = DEV},
    {
        .what = "save a profile for a cluster that is not reachable yet",
        .text = "lapse profile add prod --endpoints lapse1.example.org:7400,lapse2.example.org:7400 --ca ca.pem "
                "--cert dev1.pem --key dev1.key --yes",
        .as = DEV,
    },
    NO_EXAMPLES,
};
const struct cli_command command_profile_add = {
    .name = "profile add",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "save a cluster's settings under a name",
    .details = "Commands use the settings of the current profile, unless a flag or an environment variable overrides "
               "them. A profile that is selected with --profile also overrides the environment variables. The first "
               "profile that you add becomes the current profile.\n\n"
               "The command checks your identity with the cluster, and saves nothing if the cluster does not respond. "
               "Profiles are stored in ~/.config/lapse/config, or in $XDG_CONFIG_HOME/lapse/config, which only you "
               "can read.",
    .flags = profile_add_flags,
    .examples = profile_add_examples,
    .run = cmd_profile,
};

EXAMPLES(profile_use_examples) = {
    {.what = "make dev the current profile", .text = "lapse profile use dev", .as = DEV},
    NO_EXAMPLES,
};
const struct cli_command command_profile_use = {
    .name = "profile use",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "select the current profile",
    .examples = profile_use_examples,
    .run = cmd_profile,
};

EXAMPLES(profile_list_examples) = {
    {.what = "list the profiles, and show which one is in use", .text = "lapse profile list", .as = DEV},
    NO_EXAMPLES,
};
const struct cli_command command_profile_list = {
    .name = "profile list",
    .operands = "",
    .summary = "list the profiles",
    .examples = profile_list_examples,
    .run = cmd_profile,
};

EXAMPLES(profile_remove_examples) = {
    {.what = "remove the profile of a cluster that no longer exists", .text = "lapse profile remove prod", .as = DEV},
    NO_EXAMPLES,
};
const struct cli_command command_profile_remove = {
    .name = "profile remove",
    .operands = "NAME",
    .operands_min = 1,
    .operands_max = 1,
    .summary = "remove a profile",
    .details = "The profile's certificate and key files are not deleted.",
    .examples = profile_remove_examples,
    .run = cmd_profile,
};
