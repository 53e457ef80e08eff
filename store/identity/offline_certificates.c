/* Certificates that operators keep offline, for when no login is possible. The cluster stores neither the certificates
 * nor their keys. The cluster stores only each certificate's expiry time, as part of its holder's role assignment. */
#include "store/identity/offline_certificates.h"

#include "store/changes/events.h"
#include "store/lookup/groups.h"

lapse_result certificates_validate(const struct command *command, struct lapse_error *error)
{
    if (command->login.len > 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "this is a login's certificate, which expires with the login; use the certificate that you "
                          "keep offline (--cert and --key)");
    if (command->register_certificate.expires_ms <= 0 || command->register_certificate.expires_ms > LIMIT_TIME_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE, "the certificate's expiry time is missing or out of range");
    return lapse_ok();
}

/* Checks that the operator role is assigned to the caller's exact name. A group is not sufficient, because groups come
 * from logins, which are unavailable when the offline certificate is needed. A prefix is not sufficient, because the
 * expiry is stored with the assignment to the exact name. */
static lapse_result check_bound(struct apply *apply)
{
    struct slice name = apply->command->principal;
    if ((roles_bound(&apply->store->roles, name) & ROLE_OPERATOR) != 0)
        return lapse_ok();
    return lapse_fail(&apply->outcome->error, LAPSE_FAILED_PRECONDITION,
                      "%.*s has the operator role only through a group or a name prefix; bind the role to this name "
                      "first (lapse cluster roles set)",
                      (int)name.len, (const char *)name.data);
}

lapse_result certificates_apply(struct apply *apply)
{
    struct store *store = apply->store;
    const struct command *command = apply->command;
    lapse_result result = check_bound(apply);
    if (!apply_acts(apply, result))
        return result;
    groups_arrive(apply, command->principal);
    roles_set_certificate(&store->roles, command->principal, command->register_certificate.expires_ms, &store->digest);
    events_emit(apply, &(struct store_event){.type = STORE_EVENT_ROLES_CHANGED,
                                             .member = command->principal,
                                             .roles = roles_bound(&store->roles, command->principal),
                                             .scope = roles_scope(&store->roles, command->principal),
                                             .object = store_object(store, OBJECT_ROLE_EXPIRY, command->principal)});
    return lapse_ok();
}
