#include <arpa/inet.h>
#include <netinet/in.h>

#include "base/check.h"
#include "client/agent/config/config.h"
#include "client/point/metrics_port.h"
#include "tests/unit/client/config_file.h"

static struct agent_config config;

static void teardown(void)
{
    agent_config_free(&config);
    remove_file();
}

TestSuite(agent_config, .init = make_file, .fini = teardown);

#define UNDECIDED CLUSTER "[point]\nid = web1\nscope = web/*\n[http]\nlisten = 127.0.0.1:0\n"
#define HEAD CLUSTER "[point]\nid = web1\nscope = web/*\ntermination = none\n[http]\nlisten = 127.0.0.1:0\n"
#define MAPS HEAD "proxy = nginx\n"

static lapse_result load_config(const char *text, struct lapse_error *error)
{
    write_file(text);
    agent_config_free(&config);
    return agent_config_load(file, &config, error);
}

Test(agent_config, a_minimal_configuration_gets_defaults)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD, &error)), "%s", error.message);
    expect_eq(config.point.lease_ms, LIMIT_LEASE_MS_DEFAULT);
    expect_eq(config.use_share, 1);
    expect_eq(config.n_scope, 1);
    expect_str_eq(config.proxy.headers.uri, "");
    expect_str_eq(config.point.metrics, "");
    expect_eq(config.maps.n, 0);
}

Test(agent_config, G5_an_agent_is_check_only_only_if_its_file_declares_that)
{
    struct lapse_error error;
    assert_refused(UNDECIDED, "set point.termination = none");
    assert_refused(UNDECIDED "proxy = nginx\n", "set connections.ports");
    assert_refused(UNDECIDED "[local]\nlisten = unix:/run/x\n", "point.termination = sessions");
    assert_refused(UNDECIDED "[point]\ntermination =\n", "none or sessions");
    expect(lapse_is_ok(load_config(UNDECIDED "proxy = nginx\n[connections]\nports = 443\n", &error)), "%s",
           error.message);
}

Test(agent_config, ports_require_that_the_proxy_identifies_its_connections)
{
#define CADDY UNDECIDED "proxy = caddy\n[connections]\nports = 443\n"
    struct lapse_error error;
    assert_refused(CADDY, "requires http.connection-header");
    assert_refused(CADDY "allow-untracked = yes\n", "requires http.connection-header");
    expect(lapse_is_ok(load_config(CADDY "[http]\nconnection-header = X-Client\n", &error)), "%s", error.message);
}

Test(agent_config, the_console_url_must_be_the_origin_of_a_web_site)
{
    const char *const invalid[] = {"javascript:alert(1)",  "//example.org",         "https://",
                                   "https:///a",           "https://a@example.org", "https://example.org/a",
                                   "https://example.org?", "https://example.org\"", "https://example.org\\a"};
    struct lapse_error error;
    char text[1024];
    expect(lapse_is_ok(load_config(HEAD "console-url = https://console.example.org/\n", &error)), "%s", error.message);
    expect(lapse_is_ok(load_config(HEAD "console-url = http://[::1]:7405\n", &error)), "%s", error.message);
    for (size_t i = 0; i < ARRAY_LEN(invalid); i++) {
        (void)snprintf(text, sizeof text, HEAD "console-url = %s\n", invalid[i]);
        assert_refused(text, "an HTTP or HTTPS URL");
    }
}

Test(agent_config, a_boolean_setting_accepts_yes_no_on_and_off)
{
    const struct {
        const char *word;
        bool value;
    } cases[] = {{"yes", true}, {"on", true}, {"no", false}, {"off", false}};
    struct lapse_error error;
    char text[1024];
    for (size_t i = 0; i < ARRAY_LEN(cases); i++) {
        (void)snprintf(text, sizeof text, HEAD "[cluster]\ndiscover-endpoints = %s\n", cases[i].word);
        expect(lapse_is_ok(load_config(text, &error)), "%s", error.message);
        expect_eq(config.point.discover_endpoints, cases[i].value);
    }
}

Test(agent_config, the_example_lacks_only_the_choice_of_termination)
{
    struct lapse_error error;
    struct buf text;
    buf_init(&text, 65536);
    expect(lapse_is_ok(agent_config_example(&text)));
    expect(lapse_is_ok(buf_append(&text, "", 1)));
    assert_refused((const char *)text.data, "set connections.ports");
    expect_not_null(strstr((const char *)text.data, "\n#ports = \n"), "the example guesses no port");
    text.len--;
    expect(lapse_is_ok(buf_printf(&text, "[connections]\nports = 443\n")));
    expect(lapse_is_ok(buf_append(&text, "", 1)));
    expect(lapse_is_ok(load_config((const char *)text.data, &error)), "%s", error.message);
    expect_eq(config.maps.n, 1);
    expect_str_eq(config.maps.maps[0]->name, "reports");
    buf_free(&text);
}

Test(agent_config, hosts_that_share_a_file_get_distinct_ids)
{
    struct lapse_error error;
    char host[256] = "", expected[512];
    expect_eq(gethostname(host, sizeof host - 1), 0);
    (void)snprintf(expected, sizeof expected, "a-%s.b", host);
    expect(
        lapse_is_ok(load_config(
            "[cluster]\nendpoints = 127.0.0.1:7400\ncertificate = a.pem\nkey = a.key\nca-file = "
            "ca.pem\n[point]\nid = a-${hostname}.b\nscope = web/*\ntermination = none\n[http]\nlisten = 127.0.0.1:0\n",
            &error)),
        "%s", error.message);
    expect_str_eq(config.point.id, expected);
    assert_refused("[point]\nid = ${host}\n", "point ID may contain only A-Z");
}

Test(agent_config, several_scopes_may_be_given)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD "[point]\nscope = db/prod/orders\n", &error)), "%s", error.message);
    expect_eq(config.n_scope, 2);
    expect_str_eq(config.scope[1], "db/prod/orders");
}

Test(agent_config, the_agent_listens_only_on_local_addresses)
{
    struct lapse_error error;
    const char *const refused[] = {"0.0.0.0:7480",  "[::]:7480",       "192.0.2.1:7480", "localhost:7480", "127.0.0.1",
                                   "unix:relative", "127.0.0.1:70000", "[::1]",          "127.0.0.1:7480x"};
    const char *const taken[] = {"127.0.0.1:7480", "127.1.2.3:1", "[::1]:7480", "unix:/run/lapse/x.sock"};
    char text[1024];
    for (size_t i = 0; i < ARRAY_LEN(refused); i++) {
        (void)snprintf(text, sizeof text, HEAD "[ext_authz]\nlisten = %s\n", refused[i]);
        assert_refused(text, "127.0.0.1:PORT");
    }
    for (size_t i = 0; i < ARRAY_LEN(taken); i++) {
        (void)snprintf(text, sizeof text, HEAD "[ext_authz]\nlisten = %s\n", taken[i]);
        expect(lapse_is_ok(load_config(text, &error)), "%s", error.message);
    }
}

Test(agent_config, metrics_are_served_to_localhost_and_to_listed_clients)
{
    struct lapse_error error;
    struct sockaddr_in6 from = {.sin6_family = AF_INET6};
    const struct {
        const char *address;
        bool may;
    } who[] = {{"::ffff:192.0.2.10", true},
               {"::ffff:192.0.2.11", false},
               {"::ffff:10.9.8.7", true},
               {"2001:db8::1", true},
               {"2001:db9::1", false},
               {"::ffff:127.0.0.1", true},
               {"::1", true}};
    assert_refused(HEAD "[metrics]\nlisten = 0.0.0.0:7483\n", "metrics.allow is required");
    assert_refused(HEAD "[metrics]\nlisten = web1:7483\n", "ADDRESS:PORT");
    assert_refused(HEAD "[metrics]\nallow = 10.0.0.1/8\n",
                   "\"10.0.0.1/8\" is not a network: the host bits after the prefix");
    expect(lapse_is_ok(load_config(HEAD "[metrics]\nlisten = [::]:7483\nallow = 192.0.2.10, 10.0.0.0/8,2001:db8::/32\n",
                                   &error)),
           "%s", error.message);
    for (size_t i = 0; i < ARRAY_LEN(who); i++) {
        expect_eq(inet_pton(AF_INET6, who[i].address, &from.sin6_addr), 1);
        expect_eq(metrics_allowlist_permits(&config.point.readers, (struct sockaddr *)&from, sizeof from), who[i].may,
                  "%s", who[i].address);
    }
}

Test(agent_config, services_may_send_checks_and_users_only_when_listed)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD, &error)), "%s", error.message);
    expect(agent_callers_contain(&config.http_callers, 33) && !agent_callers_contain(&config.http_callers, 1000));
    expect(agent_callers_contain(&config.ext_authz_callers, 999) && !agent_callers_contain(&config.local_callers, 33));
    expect(lapse_is_ok(load_config(HEAD "uids = system, 1001\n", &error)), "%s", error.message);
    expect(agent_callers_contain(&config.http_callers, 33) && agent_callers_contain(&config.http_callers, 1001));
    expect(lapse_is_ok(load_config(HEAD "uids = 110\n", &error)), "%s", error.message);
    expect(agent_callers_contain(&config.http_callers, 110) && !agent_callers_contain(&config.http_callers, 33));
    assert_refused(HEAD "uids = systemd\n", "list of \"system\" and at most 8 numeric user IDs");
    assert_refused(HEAD "uids = system, haproxy\n", "list of \"system\" and at most 8 numeric user IDs");
}

Test(agent_config, errors_are_reported_with_file_and_line)
{
    assert_refused(HEAD "[point]\nlease-ms = 10\n",
                   ":13: point.lease-ms: \"10\" is not accepted; accepted: a number from 1000 to 60000");
    assert_refused(HEAD "[point]\nleas-ms = 10\n", ":13: point.leas-ms: unknown setting; did you mean lease-ms");
    assert_refused(HEAD "[point]\nttl = 10\n", ":13: point.ttl: unknown setting; accepted: id, scope, mode, lease-ms");
    assert_refused(HEAD "[pint]\nlease = 10\n", ":13: there is no section [pint]");
    assert_refused(HEAD "[point]\nid = x\n", ":13: point.id: is set twice, first in line 7");
    assert_refused(HEAD "[point]\nscope = a//b\n", ":13: point.scope:");
    assert_refused(HEAD "[log]\nlevel = loud\n", "debug, info, warn or error");
    assert_refused(HEAD "[http]\nuri-header = a b\n", "http.uri-header");
    assert_refused(HEAD "[http]\nhosts = http://pdp.example.org\n", "names without scheme and port");
    assert_refused(HEAD "[connections]\nports = 443, 70000\n", "comma-separated list of at most 16 ports");
    assert_refused(HEAD "[connections]\nports = 443\n[local]\nlisten = unix:/run/x\n",
                   "connections.ports and local.listen cannot both be set");
    assert_refused(HEAD "nonsense\n", ":12: is neither [section] nor key = value");
}

Test(agent_config, an_agent_that_terminates_sessions_admits_no_untracked_access)
{
    struct lapse_error error;
    const char ends[] = UNDECIDED "[point]\ntermination = sessions\n", remembers[] = "state-directory = /var/lib/x\n";
    char text[1024];
    assert_refused(ends, "point.state-directory is required");
    (void)snprintf(text, sizeof text, "%s%s", ends, remembers);
    expect(lapse_is_ok(load_config(text, &error)), "%s", error.message);
    (void)snprintf(text, sizeof text, "%s%s[ext_authz]\nlisten = unix:/run/x\n", ends, remembers);
    assert_refused(text, "cannot be combined with ext_authz.listen");
    (void)snprintf(text, sizeof text, "%s%s[connections]\nports = 443\n", ends, remembers);
    assert_refused(text, "cannot be combined with ext_authz.listen or connections.ports");
    (void)snprintf(text, sizeof text, "%s%s[local]\nlisten = unix:/run/x\n", ends, remembers);
    assert_refused(text, "http.listen and local.listen cannot both be set");
}

Test(agent_config, only_an_agent_for_programs_terminates_sessions_without_a_lease_by_default)
{
#define PROGRAMS UNDECIDED "[point]\ntermination = sessions\nstate-directory = /var/lib/lapse-agent\n"
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD, &error)) && config.point.end_when_stale == END_WHEN_STALE_NO);
    expect(lapse_is_ok(load_config(PROGRAMS, &error)) && config.point.end_when_stale == END_WHEN_STALE_YES);
    expect(lapse_is_ok(load_config(PROGRAMS "terminate-when-stale = no\nmax-stale-ms = 9000\n", &error)), "%s",
           error.message);
    expect(config.point.end_when_stale == END_WHEN_STALE_NO && config.point.max_stale_ms == 9000);
    expect_not(lapse_is_ok(load_config(PROGRAMS "max-stale-ms = 9000\n", &error)));
    expect_not_null(strstr(error.message, "point.max-stale-ms has no effect"));
}

Test(agent_config, missing_required_settings_are_reported)
{
    assert_refused("[point]\nid = x\n", "cluster.endpoints must be set");
    assert_refused(
        "[cluster]\nendpoints = a:1\ncertificate = a\nkey = b\nca-file = c\n[point]\nid = web1\nscope = web/*\n",
        "no listener is configured");
}

Test(agent_config, maps_are_kept_in_their_order_and_checked)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(MAPS "[map b]\nsubject = a\nresource = b\naction = c\n"
                                        "[map a]\nsubject = a\nresource = b\naction.GET = c\n",
                                   &error)),
           "%s", error.message);
    expect_eq(config.maps.n, 2);
    expect_str_eq(config.maps.maps[0]->name, "b");
    assert_refused(MAPS "[map b]\nsubject = a\nresource = b\n", ":14: map b: action is missing");
    assert_refused(MAPS "[map b]\nsubject = a\naction = b\n", "map b: resource is missing");
    assert_refused(MAPS "[map b]\nsubject = a\nresource = b\naction = c\naction.GET = d\n", "remove one of them");
    assert_refused(MAPS "[map b]\nsubject = ${nobody}\n", ":14: map b: subject: unknown variable ${nobody}");
    assert_refused(MAPS "[map b]\nmatch.path = reports\n", ":14: map b: match.path:");
    assert_refused(MAPS "[map b]\nmatch.path = /reports*\n", "match.path");
    assert_refused(MAPS "[map b]\naction.get = read\n", "upper-case");
    assert_refused(MAPS "[map b]\naction.GET = Read\n", "lower-case");
    assert_refused(MAPS "[map b]\nreason = x\n", "accepted: match.path, match.host");
    assert_refused(MAPS "[map b]\npublic = maybe\n", "yes or no");
    assert_refused(MAPS "[map b]\npublic = yes\nresource = b\n", "a public map allows every request");
    assert_refused(MAPS "[map b]\nmatch.host = Example.org\n", "lower-case");
    assert_refused(HEAD "[map abcdefghijklmnopqrstuvwxyzabcdefghijklmnopqrstuvwxyz]\nsubject = x\n",
                   ":12: the line is too long");
}

Test(agent_config, a_failed_load_keeps_the_previous_configuration)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD, &error)));
    struct agent_config before = config;
    FILE *stream = fopen(file, "w");
    expect_not_null(stream);
    expect_gt(fputs("[point]\nid =\n", stream), 0);
    expect_eq(fclose(stream), 0);
    expect_not(lapse_is_ok(agent_config_load(file, &config, &error)));
    expect_eq(memcmp(&before, &config, sizeof config), 0);
}

Test(agent_config, the_manual_page_names_every_setting)
{
    static char page[65536], path[512];
    struct buf text;
    (void)snprintf(path, sizeof path, "%s/docs/man/lapse-agent.5", getenv("SOURCE_ROOT"));
    FILE *stream = fopen(path, "r");
    expect_not_null(stream, "%s", path);
    page[fread(page, 1, sizeof page - 1, stream)] = '\0';
    (void)fclose(stream);
    buf_init(&text, 65536);
    expect(lapse_is_ok(agent_config_example(&text)));
    expect(lapse_is_ok(buf_append(&text, "", 1)));
    for (char *save = NULL, *line = strtok_r((char *)text.data, "\n", &save); line != NULL;
         line = strtok_r(NULL, "\n", &save)) {
        char item[96], key[64] = "";
        if (line[0] == '#' && line[1] == ' ')
            continue;
        if (line[0] == '[')
            (void)snprintf(item, sizeof item, ".Sh %.80s", strncmp(line, "[map ", 5) == 0 ? "[map" : line);
        else if (sscanf(line, "#%60s = ", key) == 1 || sscanf(line, "%60s = ", key) == 1)
            (void)snprintf(item, sizeof item, ".It Ic %s", strncmp(key, "action.", 7) == 0 ? "action." : key);
        else
            continue;
        expect_not_null(strstr(page, item), "the manual page has no \"%s\"", item);
    }
    buf_free(&text);
}
