/* Tests the profiles file, and which settings a command reads from it. */
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/cli/cli.h"
#include "tests/unit/unit.h"

static char home[] = "/tmp/lapse-profile-XXXXXX";

static void setup(void)
{
    expect_not_null(mkdtemp(home));
    setenv("HOME", home, 1);
    unsetenv("XDG_CONFIG_HOME");
    for (const struct cli_flag *flag = cli_global_flags; flag->name != NULL; flag++)
        if (flag->environment != NULL)
            unsetenv(flag->environment);
}

static int remove_entry(const char *path, const struct stat *what, int type, struct FTW *at)
{
    (void)what, (void)type, (void)at;
    return remove(path);
}

static void teardown(void)
{
    (void)nftw(home, remove_entry, 8, FTW_DEPTH | FTW_PHYS);
}

TestSuite(profile, .init = setup, .fini = teardown);

static const char *path_of_file(void)
{
    static char path[128];
    snprintf(path, sizeof path, "%s/.config/lapse/config", home);
    return path;
}

static void write_file(const char *text, mode_t mode)
{
    struct profiles profiles;
    (void)unlink(path_of_file());
    expect(lapse_is_ok(profiles_open(&profiles, true, NULL))); /* Creates the directory. */
    profiles_close(&profiles);
    FILE *file = fopen(path_of_file(), "w");
    expect_not_null(file);
    fputs(text, file);
    fclose(file);
    expect_eq(chmod(path_of_file(), mode), 0);
}

static lapse_result add_profile(const char *name, const char *endpoints, struct lapse_error *error)
{
    struct profiles profiles;
    const struct profile profile = {.name = name,
                                    .values = {[PROFILE_ENDPOINTS] = endpoints,
                                               [PROFILE_CA_FILE] = "/pki/ca.pem",
                                               [PROFILE_CERTIFICATE] = "/pki/dev1.pem",
                                               [PROFILE_KEY] = "/pki/dev1.key"}};
    lapse_result result = profiles_open(&profiles, true, error);
    if (lapse_is_ok(result))
        result = profiles_add(&profiles, &profile, error);
    if (lapse_is_ok(result))
        result = profiles_save(&profiles, error);
    profiles_close(&profiles);
    return result;
}

Test(profile, an_added_profile_is_readable_only_by_its_owner)
{
    struct profiles profiles;
    struct profile *prod;
    struct lapse_error error;
    struct stat file;
    expect(lapse_is_ok(add_profile("prod", "a:1,b:1", &error)), "%s", error.message);
    expect(lapse_is_ok(add_profile("test", "c:1", &error)), "%s", error.message);
    expect_eq(stat(path_of_file(), &file), 0);
    expect_eq(file.st_mode & 0777, 0600);
    expect(lapse_is_ok(profiles_open(&profiles, false, &error)), "%s", error.message);
    expect_str_eq(profiles.in_use, "prod", "the first one");
    expect(lapse_is_ok(profiles_find(&profiles, "prod", &prod, &error)), "%s", error.message);
    expect_str_eq(prod->values[PROFILE_ENDPOINTS], "a:1,b:1");
    expect_str_eq(prod->values[PROFILE_KEY], "/pki/dev1.key");
    expect(!lapse_is_ok(profiles_find(&profiles, "prd", &prod, &error)));
    expect_not_null(strstr(error.message, "did you mean prod"), "%s", error.message);
    profiles_close(&profiles);
}

Test(profile, a_failed_change_leaves_the_file_unchanged)
{
    static const struct {
        const char *name, *endpoints, *says;
    } cases[] = {{"prod", "x:1", "already"},
                 {"a b", "x:1", "invalid profile name"},
                 {"new", "x:1\n[other]", "control character"},
                 {"new", "x:1 # mine", "comment"}};
    struct profiles profiles;
    struct lapse_error error;
    expect(lapse_is_ok(add_profile("prod", "a:1", &error)), "%s", error.message);
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        expect(!lapse_is_ok(add_profile(cases[i].name, cases[i].endpoints, &error)), "%s", cases[i].says);
        expect_not_null(strstr(error.message, cases[i].says), "%s", error.message);
    }
    expect(lapse_is_ok(profiles_open(&profiles, false, &error)), "%s", error.message);
    expect_eq(profiles.n, 1);
    expect_str_eq(profiles.items[0].values[PROFILE_ENDPOINTS], "a:1");
    profiles_close(&profiles);
}

Test(profile, an_invalid_or_world_readable_file_is_rejected_with_the_next_step)
{
    static const struct {
        const char *text;
        mode_t mode;
        const char *says;
    } cases[] = {
        {"[prod]\nendpoints = a:1\n", 0644, "chmod 600"},
        {"[prod]\nendpoints = a:1\n", 0620, "chmod 600"},
        {"[prod]\nendpoint = a:1\n", 0600, "config:2: prod: endpoint: unknown setting; did you mean endpoints"},
        {"[prod]\nkey = a\nkey = b\n", 0600, "config:3: prod: key: is set twice"},
        {"endpoints = a:1\n", 0600, "config:1: endpoints: unknown setting; accepted: use"}};
    struct profiles profiles;
    struct lapse_error error;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        write_file(cases[i].text, cases[i].mode);
        expect(!lapse_is_ok(profiles_open(&profiles, false, &error)), "%s", cases[i].says);
        expect_not_null(strstr(error.message, cases[i].says), "%s", error.message);
        profiles_close(&profiles);
    }
}

/* --- Settings that a command reads from a profile ----------------------------------------------------------------- */

/* Parses `lapse whoami` followed by these arguments. */
static void parse_whoami(struct cli *cli, int n, char *const *words)
{
    static char lapse[] = "lapse", command[] = "whoami";
    char *argv[8] = {lapse, command};
    struct lapse_error error;
    for (int i = 0; i < n; i++)
        argv[2 + i] = words[i];
    expect(lapse_is_ok(cli_parse(cli, 2 + n, argv, &error)), "%s", error.message);
}

Test(profile, flags_override_variables_and_variables_override_the_profile)
{
    struct cli cli;
    struct lapse_error error;
    char flag[] = "--key=mine";
    expect(lapse_is_ok(add_profile("prod", "a:1", &error)), "%s", error.message);
    parse_whoami(&cli, 0, NULL);
    expect_str_eq(cli.profile, "prod");
    expect(!cli.in_part);
    expect_str_eq(cli_text(&cli, "endpoints"), "a:1");
    profiles_close(&cli.profiles);

    setenv("LAPSE_ENDPOINTS", "variable:1", 1);
    parse_whoami(&cli, 1, (char *[]){flag});
    expect_str_eq(cli_text(&cli, "endpoints"), "variable:1");
    expect_str_eq(cli_text(&cli, "key"), "mine");
    expect_str_eq(cli_text(&cli, "cert"), "/pki/dev1.pem");
    expect(cli.in_part);
    profiles_close(&cli.profiles);
}

Test(profile, a_profile_on_the_command_line_overrides_variables)
{
    struct cli cli;
    struct lapse_error error;
    char flag[] = "--profile=test";
    expect(lapse_is_ok(add_profile("prod", "a:1", &error)), "%s", error.message);
    expect(lapse_is_ok(add_profile("test", "b:1", &error)), "%s", error.message);
    setenv("LAPSE_ENDPOINTS", "variable:1", 1);
    setenv("LAPSE_PROFILE", "prod", 1);
    parse_whoami(&cli, 1, (char *[]){flag});
    expect_str_eq(cli_text(&cli, "endpoints"), "b:1");
    profiles_close(&cli.profiles);
}

Test(profile, complete_flags_make_the_file_unnecessary)
{
    struct cli cli;
    static const char *const names[] = {"LAPSE_ENDPOINTS", "LAPSE_CERTIFICATE", "LAPSE_KEY", "LAPSE_CA_FILE",
                                        "LAPSE_PROFILE"};
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++)
        setenv(names[i], "variable", 1);
    write_file("this is not a file of profiles\n", 0644);
    parse_whoami(&cli, 0, NULL);
    expect_null(cli.profile);
}
