#include "base/check.h"
#include "client/integrations/common/server_locations.h"
#include "client/integrations/proxy/config.h"
#include "tests/unit/client/config_file.h"

static struct proxy_config config;

TestSuite(proxy_config, .init = make_file, .fini = remove_file);

#define HEAD CLUSTER "[point]\nid = orders-db\n[proxy]\nlisten = 127.0.0.1:6432\n"
#define DATABASE "[database orders]\nresource = db/prod/orders\n"
#define ORDERS DATABASE "server = unix:/run/postgresql/.s.PGSQL.5432\nsession-roles = no\nrole.read = orders_read\n"

static lapse_result load_config(const char *text, struct lapse_error *error)
{
    write_file(text);
    return proxy_config_load(file, &config, error);
}

Test(proxy_config, the_example_is_valid)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(proxy_config_example, &error)), "%s", error.message);
    expect_eq(config.n_databases, 1);
    expect_str_eq(config.databases[0].roles[0].name, "orders_read");
    expect_str_eq(config.databases[0].control, "lapse_proxy");
    expect(proxy_database_is_local(&config.databases[0]));
}

Test(proxy_config, missing_or_unknown_settings_are_reported)
{
    assert_refused(HEAD, "add a [database NAME] section");
    assert_refused(HEAD DATABASE "role.read = orders_read\n", "server must be set");
    assert_refused(HEAD DATABASE "server = unix:/run/postgresql\n", "the socket's file name must be .s.PGSQL.PORT");
    assert_refused(HEAD DATABASE "server = db1:5432\n", "ca-file must be set");
    assert_refused(HEAD DATABASE "server = unix:/run/.s.PGSQL.5432\n", "role.ACTION must be set");
    assert_refused(HEAD DATABASE "server = unix:/run/.s.PGSQL.5432\nrole.read = a\n", "session-roles must be set");
    assert_refused(HEAD DATABASE "session-roles = maybe\n", "accepted: yes, no");
    assert_refused(HEAD "address = db1:6432\n" ORDERS, "accepted: postgresql://HOST:PORT");
    assert_refused(HEAD "connections-max = 0\n" ORDERS, "accepted: a number from 1 to 20000");
    assert_refused(HEAD ORDERS "role.read = other\n", "role.read: is set twice");
    assert_refused(HEAD ORDERS "set.search path = x\n", "is not a valid PostgreSQL setting name");
    assert_refused(HEAD ORDERS "rolle = x\n", "unknown setting");
}

static void assert_names(const struct buf *names, const char *expected)
{
    expect(slice_equal(slice_of(names->data, names->len), slice_str(expected)), "%.*s", (int)names->len,
           (const char *)names->data);
}

Test(proxy_config, a_running_proxy_reloads_roles_and_settings_but_not_the_server)
{
    struct lapse_error error;
    struct buf changed, held;
    struct proxy_config *running = malloc(sizeof *running), *registered = malloc(sizeof *registered);
    expect(lapse_is_ok(load_config(HEAD ORDERS "role.write = orders_write\n", &error)), "%s", error.message);
    *registered = config;
    expect(lapse_is_ok(load_config(HEAD ORDERS, &error)), "%s", error.message);
    *running = config;
    expect(lapse_is_ok(load_config(HEAD "connections-max = 7\n" DATABASE "session-roles = no\n"
                                        "role.read = orders_read\nrole.write = orders_write\nset.work_mem = 1MB\n"
                                        "server = unix:/run/.s.PGSQL.5433\n[database bills]\nresource = db/prod/bills\n"
                                        "server = unix:/run/.s.PGSQL.5432\nsession-roles = no\n"
                                        "role.read = bills_read\n",
                                   &error)),
           "%s", error.message);
    buf_init(&changed, 4096);
    buf_init(&held, 4096);
    proxy_config_apply_live(running, registered, &config, &changed, &held);
    assert_names(&changed, "proxy.connections-max, database orders.role, database orders.set");
    assert_names(&held, "database orders.server, database bills.*");
    expect_eq(running->connections_max, 7);
    expect_eq(running->databases[0].n_roles, 2);
    expect_str_eq(running->databases[0].settings[0].value, "1MB");
    expect_str_eq(running->databases[0].server, "unix:/run/postgresql/.s.PGSQL.5432");
    expect_eq(running->n_databases, 1);

    /* Adding a database role that the proxy did not register at startup requires a restart. */
    expect(lapse_is_ok(load_config(HEAD ORDERS "role.write = orders_admin\n", &error)), "%s", error.message);
    buf_clear(&held);
    proxy_config_apply_live(running, registered, &config, &changed, &held);
    assert_names(&held, "database orders.role");
    expect_str_eq(running->databases[0].roles[1].name, "orders_write");
    free(registered);
    free(running);
    buf_free(&changed);
    buf_free(&held);
}

/* Checks that the manual documents every setting. The error for the unknown setting `wrong` provides the complete list
 * of accepted settings. */
static void assert_in_manual(const char *page, const char *wrong)
{
    char entry[64];
    struct lapse_error error;
    lapse_result result = load_config(wrong, &error);
    char *settings = strstr(error.message, "accepted: ");
    expect(!lapse_is_ok(result) && settings != NULL, "%s", error.message);
    for (char *save = NULL, *name = strtok_r(settings + strlen("accepted: "), ", ", &save); name != NULL;
         name = strtok_r(NULL, ", ", &save)) {
        const char *dot = strchr(name, '.');
        int len = dot == NULL ? (int)strlen(name) : (int)(dot - name) + 1;
        (void)snprintf(entry, sizeof entry, "\n.It Ic %.*s", len, name);
        expect_not_null(strstr(page, entry), "%s is not in the manual", name);
    }
}

Test(proxy_config, the_manual_page_names_every_setting)
{
    static char page[64 * 1024];
    char path[512];
    (void)snprintf(path, sizeof path, "%s/docs/man/lapse-proxy.5", getenv("SOURCE_ROOT"));
    FILE *stream = fopen(path, "r");
    expect_not_null(stream);
    expect_gt(fread(page, 1, sizeof page - 1, stream), 0);
    (void)fclose(stream);
    assert_in_manual(page, HEAD "rolle = x\n" ORDERS);
    assert_in_manual(page, HEAD ORDERS "rolle = x\n");
}

Test(proxy_config, locations_beyond_the_limit_become_a_hash_of_all_of_them)
{
    struct server_locations locations[2] = {{0}};
    for (size_t i = 0; i < ARRAY_LEN(locations); i++) {
        server_locations_add(&locations[i], "db/a", "db1", NULL, "role", i == 0 ? "read" : "write");
        for (uint32_t j = 0; j < LIMIT_LOCATIONS / 16; j++)
            server_locations_add(&locations[i], "db/a", "db1", NULL, "role", "other");
        server_locations_fit(&locations[i]);
        expect_eq(locations[i].n, 1);
    }
    expect(strcmp(locations[0].items[0].name, locations[1].items[0].name) != 0);
    server_locations_free(&locations[0]);
    server_locations_free(&locations[1]);
}
