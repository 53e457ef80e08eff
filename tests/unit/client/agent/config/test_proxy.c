/* Tests the proxy profiles, from the configuration file to the description of a request. */
#include "base/check.h"
#include "client/agent/config/config.h"
#include "tests/unit/client/config_file.h"

#define HEAD CLUSTER "[point]\nid = web1\nscope = web/*\ntermination = none\n[http]\nlisten = 127.0.0.1:0\n"
#define MAP(subject) "[map all]\nsubject = " subject "\nresource = web/all\naction = read\n"
#define USER_MAP MAP("user:${header:X-Forwarded-User}")
#define EXT_AUTHZ "[ext_authz]\nlisten = 127.0.0.1:0\n"

static struct agent_config config;
static struct agent_request request;

static void stop(void)
{
    agent_config_free(&config);
    remove_file();
}

TestSuite(agent_proxy, .init = make_file, .fini = stop);

static lapse_result load_config(const char *text, struct lapse_error *error)
{
    write_file(text);
    agent_config_free(&config);
    return agent_config_load(file, &config, error);
}

static void assert_accepted(const char *text)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(text, &error)), "%s", error.message);
}

/* Reads a request that has the headers of all profiles. Each header's value is its name. */
static void read_all_headers(const char *text)
{
    static const char *const names[] = {"X-Original-URI",     "X-Original-Method", "X-Original-Host",
                                        "X-Real-IP",          "X-Forwarded-Uri",   "X-Forwarded-Method",
                                        "X-Forwarded-Host",   "X-Forwarded-For",   "X-Client-Certificate",
                                        "X-Client-Connection"};
    assert_accepted(text);
    request = (struct agent_request){.n_headers = 0};
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        agent_request_add(&request, slice_str(names[i]), slice_str(names[i]));
    agent_proxy_read_request(&config.proxy, &request);
}

static void assert_read(const char *text, const char *expected)
{
    char found[256] = "";
    read_all_headers(text);
    const struct slice values[] = {request.target,  request.method,      request.host,
                                   request.address, request.certificate, request.connection.client.address};
    for (size_t i = 0, len = 0; i < ARRAY_LEN(values); i++)
        if (values[i].len > 0)
            len += (size_t)sprintf(found + len, "%s%.*s", len > 0 ? " " : "", (int)values[i].len, values[i].data);
    expect_str_eq(found, expected);
}

Test(agent_proxy, a_profile_reads_only_its_own_headers)
{
#define ORIGINAL "X-Original-URI X-Original-Method X-Original-Host X-Real-IP"
#define FORWARDED "X-Forwarded-Uri X-Forwarded-Method X-Forwarded-Host X-Forwarded-For"
    assert_read(HEAD, "");
    assert_read(HEAD "proxy = nginx\n", ORIGINAL " X-Client-Connection");
    assert_read(HEAD "proxy = haproxy\n", ORIGINAL " X-Client-Certificate X-Client-Connection");
    assert_read(HEAD "proxy = caddy\n", FORWARDED);
    assert_read(HEAD "proxy = traefik\n", FORWARDED);
    assert_read(HEAD "proxy = envoy\n", ORIGINAL " X-Client-Certificate X-Client-Connection");
    assert_read(HEAD "connection-header = X-Client-Connection\nproxy = caddy\n", FORWARDED " X-Client-Connection");
    assert_read(HEAD "proxy = custom\nuri-header = X-Forwarded-Uri\nmethod-header = X-Original-Method\n",
                "X-Forwarded-Uri X-Original-Method");
}

Test(agent_proxy, a_request_is_rejected_if_nginx_forwards_client_headers)
{
    read_all_headers(HEAD "proxy = nginx\n");
    expect_null(request.fault);
    agent_request_add(&request, slice_str("user-agent"), slice_str("browser"));
    agent_proxy_read_request(&config.proxy, &request);
    expect(request.fault != NULL && strstr(request.fault, "proxy_pass_request_headers off") != NULL);
}

Test(agent_proxy, a_request_is_rejected_if_envoy_omits_a_header)
{
    static const char *const required[] = {"X-Original-URI", "X-Original-Method", "X-Original-Host", "X-Real-IP",
                                           "X-Client-Connection"};
    assert_accepted(HEAD "proxy = envoy\n");
    for (size_t omitted = 0; omitted < ARRAY_LEN(required); omitted++) {
        request = (struct agent_request){.n_headers = 0};
        for (size_t i = 0; i < ARRAY_LEN(required); i++)
            if (i != omitted)
                agent_request_add(&request, slice_str(required[i]), slice_str("value"));
        agent_proxy_read_request(&config.proxy, &request);
        expect(request.fault != NULL && strstr(request.fault, required[omitted]) != NULL, "%s", required[omitted]);
    }
}

Test(agent_proxy, a_setting_that_grpc_checks_would_ignore_is_rejected)
{
    static const char *const lines[] = {"uri-header = X", "method-header = X", "host-header = X",
                                        "certificate-header = X", "console-url = https://console.example.org"};
    char text[1024];
    for (size_t i = 0; i < ARRAY_LEN(lines); i++) {
        (void)snprintf(text, sizeof text, HEAD "proxy = envoy\n%s\n" EXT_AUTHZ, lines[i]);
        assert_refused(text, "does not apply to ext_authz.listen");
    }
    assert_accepted(HEAD "proxy = envoy\naddress-header = X\nconnection-header = Y\n" EXT_AUTHZ);
}

Test(agent_proxy, maps_require_a_complete_profile)
{
    assert_refused(HEAD MAP("user:dev1"), "http.proxy is required");
    assert_refused(HEAD "proxy = apache\n", "nginx, haproxy, caddy, traefik, envoy or custom");
    assert_refused(HEAD "proxy = custom\nuri-header = X-Uri\n", "requires http.uri-header and http.method-header");
    assert_refused(HEAD "proxy = nginx\n" EXT_AUTHZ, "requires http.proxy = envoy or custom");
}

Test(agent_proxy, a_map_uses_only_trusted_headers_except_for_tokens)
{
    assert_accepted(HEAD "proxy = nginx\n" USER_MAP "token = ${header:Authorization}\n");
    assert_accepted(HEAD "proxy = caddy\ntrusted-headers = X-Team, x-forwarded-user\n" USER_MAP);
    assert_refused(HEAD "proxy = caddy\ntrusted-headers = X-Forwarded-Users\n" USER_MAP,
                   "forge the header X-Forwarded-User");
    assert_refused(HEAD "proxy = traefik\n" USER_MAP, "forge the header X-Forwarded-User");
    assert_refused(HEAD "proxy = envoy\n" EXT_AUTHZ USER_MAP, "forge the header X-Forwarded-User");
    assert_refused(HEAD "proxy = nginx\n"
                        "[map all]\nsubject = a\naction = read\nresource = web/${header:X-Team}\n",
                   "forge the header X-Team");
    assert_refused(HEAD "proxy = nginx\n"
                        "[map all]\nsubject = a\nresource = web\naction = ${header:X-Action}\n",
                   "forge the header X-Action");
    assert_refused(HEAD "proxy = nginx\n" MAP("${client.certificate.spiffe-id}"), "set http.certificate-header");
    assert_accepted(HEAD "proxy = envoy\n" EXT_AUTHZ MAP("${client.certificate.spiffe-id}"));
}

Test(agent_proxy, a_reload_cannot_apply_the_maps_of_another_profile)
{
    static struct agent_config running;
    struct lapse_error error;
    assert_accepted(HEAD "proxy = caddy\n");
    running.proxy = config.proxy;
    assert_accepted(HEAD "proxy = nginx\n" USER_MAP);
    expect_eq(agent_config_check_reload(file, &running, &config, &error).code, LAPSE_FAILED_PRECONDITION);
    assert_accepted(HEAD "proxy = caddy\ntrusted-headers = X-Forwarded-User\n" USER_MAP);
    expect(lapse_is_ok(agent_config_check_reload(file, &running, &config, &error)), "%s", error.message);
}
