#include "client/integrations/provisioner/server.h"

#include "base/sha256.h"
#include "base/text.h"

const struct server_kind *server_kind_of(const struct provisioner_database *database)
{
    static const struct server_kind *const kinds[] = {
        [PROVISIONER_POSTGRESQL] = &server_postgresql,
#ifdef LAPSE_MARIADB
        [PROVISIONER_MARIADB] = &server_mariadb,
#endif
        [PROVISIONER_EXEC] = &server_exec,
    };
    return kinds[database->kind];
}

bool server_access_is_same(const struct server_access *a, const struct server_access *b)
{
    return strcmp(a->account, b->account) == 0 && strcmp(a->role, b->role) == 0;
}

lapse_result server_refuse_account(const struct provisioner_database *database, const struct server_access *access,
                                   struct lapse_error *error)
{
    if (*database->people != '\0')
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s is not treated as a personal account, because it lacks the role %s. If it is a personal "
                          "account, run GRANT %s TO %s",
                          access->account, database->people, database->people, access->account);
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "%s has other privileges, so it may be an application's account, whose connections would be "
                      "terminated with the grant. If it is a personal account, add account.%s = %s to [database %s]",
                      access->account, access->account, access->subject, database->name);
}

lapse_result server_refuse_role(const struct server_access *access, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "%s already has the role %s through a GRANT outside Lapse or as a superuser, so Lapse cannot "
                      "revoke it; remove that privilege on the database server",
                      access->account, access->role);
}

void server_report_fault(server_fault_cb each, void *arg, const char *sentence)
{
    char readable[LAPSE_ERROR_MESSAGE_SIZE + TEXT_ESCAPED_SIZE] = "", escaped[TEXT_ESCAPED_SIZE];
    struct slice rest = slice_str(sentence);
    while (rest.len > 0 && strlen(readable) < LAPSE_ERROR_MESSAGE_SIZE) {
        (void)text_escape_next(&rest, escaped);
        cstr_append(readable, sizeof readable, "%s", escaped);
    }
    each(arg, readable);
}

void server_fence_name(const struct provisioner_database *database, char name[SERVER_FENCE_NAME_SIZE])
{
    const struct slice resource = slice_str(database->resource);
    uint8_t hash[SHA256_BYTES];
    sha256_of(&resource, 1, hash);
    slice_to_hex(slice_of(hash, 8), stpcpy(name, "lapse provisioner "));
}

lapse_result server_fail_unfenced(const char *id, struct lapse_error *error)
{
    return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                      "an earlier connection of the provisioner (%s) has not closed yet, and may still grant a role",
                      id);
}
