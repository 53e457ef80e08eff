#include "client/integrations/probe/config.h"
#include "tests/unit/client/config_file.h"

static struct probe_config config;

TestSuite(probe_config, .init = make_file, .fini = remove_file);

#define TARGET "[target web1]\nresource = host/web1\naction = ssh\n"

static lapse_result load_config(const char *text, struct lapse_error *error)
{
    write_file(text);
    return probe_config_load(file, &config, error);
}

Test(probe_config, the_example_is_valid)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(probe_config_example, &error)), "%s", error.message);
    expect_eq(config.n_targets, 1);
    expect_eq(config.interval_s, 60);
    expect_str_eq(config.targets[0].bypasses[0].name, "application");
}

Test(probe_config, a_grant_is_bound_only_for_targets_that_present_a_certificate)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(CLUSTER TARGET "kind = http\nurl = http://web1/\n", &error)), "%s", error.message);
    expect(config.targets[0].bound);
    expect(lapse_is_ok(load_config(CLUSTER TARGET "kind = ssh\nserver = web1\n", &error)), "%s", error.message);
    expect_not(config.targets[0].bound);
}

Test(probe_config, a_missing_setting_is_reported_with_its_target)
{
    assert_refused(CLUSTER, "add a [target NAME] section");
    assert_refused(CLUSTER TARGET "kind = ssh\n", "target web1: server must be set");
    assert_refused(CLUSTER "[target web1]\nkind = sudo\n", "resource and action must be set");
    assert_refused(CLUSTER TARGET "kind = http\nurl = http://web1/\nheader = Authorization\n", "NAME: VALUE");
}

Test(probe_config, the_manual_page_names_every_setting)
{
    static const char *const settings[] = {"interval-s",   "kind",    "resource",  "action",      "url",
                                           "server",       "command", "bypass.",   "refused",     "bound",
                                           "header",       "ca-file", "access-ms", "pause-ms",    "timeout-ms",
                                           "max-delay-ms", "status",  "query",     "max-watch-ms"};
    static char text[64 * 1024];
    char path[512], entry[64];
    (void)snprintf(path, sizeof path, "%s/docs/man/lapse-probe.5", getenv("SOURCE_ROOT"));
    FILE *page = fopen(path, "r");
    expect_not_null(page);
    expect_gt(fread(text, 1, sizeof text - 1, page), 0);
    (void)fclose(page);
    for (size_t i = 0; i < sizeof settings / sizeof settings[0]; i++) {
        (void)snprintf(entry, sizeof entry, "\n.It Ic %s", settings[i]);
        expect_not_null(strstr(text, entry), "%s is not in the manual", settings[i]);
    }
}
