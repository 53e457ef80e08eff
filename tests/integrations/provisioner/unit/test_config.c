#include "base/check.h"
#include "client/limits.h"
#include "client/integrations/provisioner/config.h"
#include "client/integrations/provisioner/servers.h"
#include "proto/command/exposure.h"
#include "tests/unit/client/config_file.h"

static struct provisioner_config config;

TestSuite(provisioner_config, .init = make_file, .fini = remove_file);

#define HEAD CLUSTER "[point]\nid = orders-db\n"
#define ORDERS "[database orders]\nresource = db/prod/orders\nserver = dbname=orders\nrole.read = orders_read\n"

static lapse_result load_config(const char *text, struct lapse_error *error)
{
    write_file(text);
    return provisioner_config_load(file, &config, error);
}

static void assert_account(const char *subject, const char *expected)
{
    char account[LIMIT_PROVISIONER_NAME + 1] = "";
    struct lapse_error error;
    lapse_result result = provisioner_account_of(&config.databases[0], subject, account, &error);
    expect_eq(lapse_is_ok(result), *expected != '\0', "%s is \"%s\"", subject, account);
    expect_str_eq(account, expected);
}

Test(provisioner_config, the_example_is_valid)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(provisioner_config_example, &error)), "%s", error.message);
    expect_eq(config.n_databases, 1);
    expect_str_eq(config.databases[0].roles[1].name, "orders_write");
}

Test(provisioner_config, sessions_cannot_be_kept_without_a_lease)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD ORDERS, &error)) && config.point.end_when_stale == END_WHEN_STALE_YES);
    expect_not(lapse_is_ok(load_config(HEAD "terminate-when-stale = no\n" ORDERS, &error)));
    expect_not_null(strstr(error.message, "the provisioner cannot keep sessions"));
}

Test(provisioner_config, a_user_maps_to_the_account_of_that_name_but_a_workload_does_not)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD ORDERS "account.migrate = spiffe://example.org/ci/migrate\n", &error)), "%s",
           error.message);
    assert_account("user:dev1", "dev1");
    assert_account("user:dev1@partner.example", "dev1@partner.example");
    assert_account("spiffe://example.org/ci/migrate", "migrate");
    assert_account("spiffe://example.org/workload/dev1", "");
}

Test(provisioner_config, an_account_name_can_have_a_prefix_and_a_suffix)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD ORDERS "user = jit_${name}_ro\n", &error)), "%s", error.message);
    assert_account("user:dev1", "jit_dev1_ro");
}

Test(provisioner_config, an_account_maps_back_to_its_principal)
{
    struct lapse_error error;
    char subject[LIMIT_SUBJECT + 1] = "";
    expect(lapse_is_ok(
               load_config(HEAD ORDERS "user = jit_${name}_ro\naccount.migrate = spiffe://example.org/ci\n", &error)),
           "%s", error.message);
    const struct provisioner_database *database = &config.databases[0];
    expect(provisioner_subject_of(database, "jit_dev1_ro", subject));
    expect_str_eq(subject, "user:dev1");
    expect(provisioner_subject_of(database, "migrate", subject));
    expect_str_eq(subject, "spiffe://example.org/ci");
    expect_not(provisioner_subject_of(database, "jit__ro", subject));
    expect_not(provisioner_subject_of(database, "shop", subject));
    expect(provisioner_names_account(database, "migrate"));
    expect_not(provisioner_names_account(database, "jit_dev1_ro"));
}

Test(provisioner_config, other_servers_are_listed_and_none_disables_logins_elsewhere)
{
    struct lapse_error error;
    expect(lapse_is_ok(load_config(HEAD ORDERS "server.10.0.0.7 = host=db2\nserver.archive = none\n", &error)), "%s",
           error.message);
    expect_eq(config.databases[0].n_servers, 2);
    expect_str_eq(config.databases[0].servers[0].name, "10.0.0.7");
    expect_str_eq(config.databases[0].servers[0].address, "host=db2");
    expect_str_eq(config.databases[0].servers[1].address, "");
    assert_refused(HEAD ORDERS "kind = exec\npeople-role = staff\n", "apply only to PostgreSQL and MariaDB");
}

Test(provisioner_config, missing_or_unknown_settings_are_reported)
{
    assert_refused(HEAD, "add a [database NAME] section");
    assert_refused(HEAD "[database orders]\nresource = db/prod/orders\n", "server must be set");
    assert_refused(HEAD "[database orders]\nresource = db/prod/orders\nserver = dbname=x\n", "role.ACTION must be set");
    assert_refused(HEAD "[database orders]\nkind = oracle\n", "accepted: postgresql, mariadb or exec");
    assert_refused(HEAD "[database orders]\nresource = db/*\n", "resource");
    assert_refused(HEAD ORDERS "role.read = other\n", "is already mapped to the role orders_read");
    assert_refused(HEAD ORDERS "rolle = x\n", "unknown setting");
    assert_refused(HEAD "scope = db/*\n" ORDERS, "point.scope: unknown setting");
    assert_refused("[point]\nid = orders-db\n" ORDERS, "cluster.endpoints must be set");
}

Test(provisioner_config, an_overlong_server_is_rejected_without_printing_its_password)
{
    char text[1024];
    struct lapse_error error;
    (void)snprintf(text, sizeof text, "%s[database orders]\nserver = host=db password=hunter2 options=%0*d\n", HEAD,
                   AGENT_PATH_SIZE, 0);
    expect_not(lapse_is_ok(load_config(text, &error)));
    expect_not_null(strstr(error.message, "server: accepted: 1 to 511 bytes"), "%s", error.message);
    expect_null(strstr(error.message, "hunter2"), "%s", error.message);
}

Test(provisioner_config, the_manual_page_names_every_setting)
{
    static const char *const settings[] = {"kind", "resource", "server", "command",     "role.",
                                           "user", "account.", "login",  "people-role", "server."};
    static char text[64 * 1024];
    char path[512], entry[64];
    (void)snprintf(path, sizeof path, "%s/docs/man/lapse-provisioner.5", getenv("SOURCE_ROOT"));
    FILE *page = fopen(path, "r");
    expect_not_null(page);
    expect_gt(fread(text, 1, sizeof text - 1, page), 0);
    (void)fclose(page);
    for (size_t i = 0; i < sizeof settings / sizeof settings[0]; i++) {
        (void)snprintf(entry, sizeof entry, "\n.It Ic %s", settings[i]);
        expect_not_null(strstr(text, entry), "%s is not in the manual", settings[i]);
    }
}

Test(provisioner_config, a_location_names_the_server_and_the_role_but_no_password)
{
    struct server_locations locations = {0};
    struct lapse_error error;
    expect(
        lapse_is_ok(load_config(HEAD ORDERS "server = host=db1 user=lapse password=secret dbname=orders\n"
                                            "server.copy = host=127.0.0.1 user=lapse password=secret dbname=orders\n",
                                &error)),
        "%s", error.message);
    servers_add_locations(&config.databases[0], &(struct server_record_list){0}, &locations);
    expect_eq(locations.n, 2);
    expect_str_eq(locations.items[0].name,
                  "postgresql:lapse@db1:5432/orders,role=orders_read,action=read,accounts=6d20d61554cd67b2");
    /* A loopback address is unique only within one host, so the location's name has a host before the address and a
     * hash after it. */
    expect(strstr(locations.items[1].name,
                  ",postgresql:lapse@127.0.0.1:5432/orders,server=copy,accounts=6d20d61554cd67b2#") != NULL);
    server_locations_free(&locations);
}

static bool has_same_digest(const char *first, const char *second)
{
    const char *const files[] = {first, second};
    char digests[2][ACCOUNTS_DIGEST_SIZE];
    struct lapse_error error;
    for (size_t i = 0; i < ARRAY_LEN(files); i++) {
        expect(lapse_is_ok(load_config(files[i], &error)), "%s", error.message);
        provisioner_digest_accounts(&config.databases[0], digests[i]);
    }
    return strcmp(digests[0], digests[1]) == 0;
}

Test(provisioner_config, the_digest_of_the_accounts_changes_only_if_a_subject_gets_another_account)
{
#define ACCOUNTS(lines) HEAD ORDERS lines
    expect(has_same_digest(ACCOUNTS(""), ACCOUNTS("account.dev1 = user:dev1\npeople-role = staff\n")));
    expect(has_same_digest(ACCOUNTS("account.a = user:dev1\naccount.b = user:dev2\n"),
                           ACCOUNTS("account.b = user:dev2\naccount.a = user:dev1\n")));
    expect(!has_same_digest(ACCOUNTS(""), ACCOUNTS("user = staff_${name}\n")));
    expect(!has_same_digest(ACCOUNTS(""), ACCOUNTS("account.a = user:dev1\n")));
    expect(!has_same_digest(ACCOUNTS("account.a = user:dev1\naccount.b = user:dev2\n"),
                            ACCOUNTS("account.a = user:dev2\naccount.b = user:dev1\n")));
    expect(!has_same_digest(ACCOUNTS("account.a = user:dev1\naccount.b = user:dev1\n"),
                            ACCOUNTS("account.b = user:dev1\naccount.a = user:dev1\n")));
#undef ACCOUNTS
}

Test(provisioner_config, locations_beyond_the_limit_become_a_hash_of_all_of_them)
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
