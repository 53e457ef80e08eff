#include "client/audit/reports/undo.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/limits.h"
#include "base/shell.h"
#include "client/audit/auditor/audit_event.h"
#include "client/lib/text/message_json.h"
#include "client/lib/text/value.h"
#include "proto/grant/lock.h"

struct undo {
    const json_t *actors;
    int64_t from_ms, to_ms;
    json_t
        /* The objects by kind and name. "before" is the last event by a principal that is not under investigation, and
         * "theirs" is the last event by an investigated principal since then. */
        *objects;
    json_t *grants; /* The steps that revoke grants. */
};

struct kind {
    const char *label;
    const char *member;    /* The member of the event that contains the object. */
    const char *name;      /* The object's member that holds its name; NULL if this kind has only one object. */
    const char *end;       /* The type of the event that removes the object. */
    const char *fields[8]; /* The members that are compared; if empty, all members. */
    void (*describe)(FILE *out, const json_t *object);
    /* `before` or `now` is NULL if the object does not exist in that state. */
    void (*restore)(FILE *out, const json_t *before, const json_t *now);
};

/* --- Shell quoting ------------------------------------------------------------------------------------------------ */

static FILE *text_open(char **text, size_t *size)
{
    FILE *out = open_memstream(text, size);
    CHECK(out != NULL);
    return out;
}

/* Writes one shell word. Control characters become spaces, so that each command is one line. */
static void put_word(FILE *out, const char *text)
{
    const size_t size = SHELL_QUOTED_SIZE(strlen(text));
    char *word = mem_alloc(size);
    CHECK(shell_quote(slice_str(text), word, size));
    for (const char *at = word; *at != '\0'; at++)
        fputc((unsigned char)*at < ' ' ? ' ' : *at, out);
    free(word);
}

static void put_flag(FILE *out, const char *flag, const char *value)
{
    fprintf(out, " --%s ", flag);
    put_word(out, value);
}

/* Writes `before` and the list as one comma-separated word. Writes nothing for an empty list. */
static void put_list(FILE *out, const char *before, const json_t *words)
{
    char *text = audit_join(words, ",");
    if (*text != '\0') {
        fputs(before, out);
        put_word(out, text);
    }
    free(text);
}

/* --- Roles -------------------------------------------------------------------------------------------------------- */

static void describe_roles(FILE *out, const json_t *object)
{
    char until[VALUE_TIME_SIZE];
    put_list(out, "", audit_member(object, "roles"));
    put_list(out, " for ", audit_member(object, "scope"));
    if (audit_member(object, "expires_ms") != NULL)
        fprintf(out, " until %s, owner %s", value_format_moment(audit_number(object, "expires_ms"), true, until),
                audit_text(object, "owner"));
}

static void restore_roles(FILE *out, const json_t *before, const json_t *now)
{
    size_t i;
    json_t *role;
    char until[VALUE_TIME_SIZE];
    fputs("lapse cluster roles set ", out);
    put_word(out, audit_text(before != NULL ? before : now, "member"));
    json_array_foreach (audit_member(before, "roles"), i, role) {
        fprintf(out, " %s", SHELL_WORD(json_string_value(role), "ROLE"));
    }
    put_list(out, " --scope ", audit_member(before, "scope"));
    if (audit_member(before, "expires_ms") != NULL) {
        put_flag(out, "owner", audit_text(before, "owner"));
        /* If `kept_until_ms` is set, the expiry is in the past and cannot be set again. */
        if (audit_member(before, "kept_until_ms") == NULL)
            put_flag(out, "expires", value_format_moment(audit_number(before, "expires_ms"), true, until));
    }
    fputs(before != NULL ? " --yes" : " --remove", out);
}

/* Copies the role expiry of `event` into the role assignment in the event `to`, unless `event` removes that expiry. */
static void copy_role_expiry(json_t *to, const json_t *event)
{
    static const char *const members[] = {"owner", "expires_ms", "kept_until_ms"};
    const json_t *expiry = audit_member(event, "role_expiry");
    for (size_t i = 0; i < ARRAY_LEN(members) && audit_text(expiry, "ended")[0] == '\0'; i++)
        if (audit_member(expiry, members[i]) != NULL)
            json_object_set(audit_member(to, "roles"), members[i], audit_member(expiry, members[i]));
}

/* Returns whether `event` merely gives the role assignment in `last` its first expiry, or retains that assignment.
 * Neither is a user's decision. */
static bool is_expiry_maintenance(const json_t *last, const json_t *event)
{
    return audit_member(event, "role_expiry") != NULL &&
           json_equal(audit_member(last, "roles.roles"), audit_member(event, "roles.roles")) &&
           (audit_member(last, "roles.expires_ms") == NULL || audit_text(event, "actor")[0] == '\0');
}

/* --- Locks -------------------------------------------------------------------------------------------------------- */

static void describe_lock(FILE *out, const json_t *object)
{
    char until[VALUE_TIME_SIZE];
    fputs(audit_member(object, "offboarded") != NULL ? "offboarded" : "locked", out);
    if (audit_number(object, "until_ms") != 0)
        fprintf(out, " until %s", value_format_moment(audit_number(object, "until_ms"), true, until));
    fprintf(out, " (%s)", audit_text(object, "reason"));
}

static bool is_repeated_lock(const json_t *event)
{
    return audit_equals(event, "type", "EVENT_LOCKED") &&
           lock_is_repeated(audit_number(event, "lock.locked_ms"), audit_number(event, "time_ms"));
}

/* A lock is named KIND:TARGET. */
static void restore_lock(FILE *out, const json_t *before, const json_t *now)
{
    const char *name = audit_text(before != NULL ? before : now, "name");
    /* A new lock does not replace an offboarding. */
    if (before == NULL || audit_member(now, "offboarded") != NULL) {
        fputs("lapse unlock ", out);
        put_word(out, name);
        if (before == NULL)
            return;
        fputs(" && ", out);
    }
    if (audit_member(before, "offboarded") != NULL)
        fputs("lapse offboard ", out);
    else
        fprintf(out, "lapse lock %s ", SHELL_SLICE(slice_of(name, strcspn(name, ":")), "KIND"));
    put_word(out, audit_text(before, "target"));
    put_flag(out, "reason", audit_text(before, "reason"));
    fputs(" --yes", out);
}

/* --- Policies ----------------------------------------------------------------------------------------------------- */

static void describe_policy(FILE *out, const json_t *object)
{
    fprintf(out, "version %" PRId64, audit_number(object, "version"));
}

/* A policy's name is a valid file name: letters, digits, "-", "_" and ".". */
static void restore_policy(FILE *out, const json_t *before, const json_t *now)
{
    const char *quoted = SHELL_WORD(audit_text(before != NULL ? before : now, "name"), "POLICY");
    int64_t version = audit_number(before, "version");
    if (before == NULL)
        fprintf(out, "lapse policy remove %s", quoted);
    else
        fprintf(out,
                "lapse policy show %s --version %" PRId64 " >%s-%" PRId64 ".yaml && lapse policy apply %s-%" PRId64
                ".yaml",
                quoted, version, quoted, version, quoted, version);
}

/* --- Eligibility -------------------------------------------------------------------------------------------------- */

static void describe_eligibility(FILE *out, const json_t *object)
{
    char until[VALUE_TIME_SIZE];
    fprintf(out, "%s may request ", audit_text(object, "member"));
    put_list(out, "", audit_member(object, "resources"));
    fprintf(out, " until %s", value_format_moment(audit_number(object, "expires_ms"), true, until));
}

static void restore_eligibility(FILE *out, const json_t *before, const json_t *now)
{
    char until[VALUE_TIME_SIZE];
    if (before == NULL) {
        fprintf(out, "lapse eligibility remove %s", SHELL_WORD(audit_text(now, "name"), "NAME"));
        return;
    }
    fprintf(out, "lapse eligibility put %s", SHELL_WORD(audit_text(before, "name"), "NAME"));
    put_flag(out, "member", audit_text(before, "member"));
    put_list(out, " --resource ", audit_member(before, "resources"));
    put_list(out, " --action ", audit_member(before, "actions"));
    put_flag(out, "expires", value_format_moment(audit_number(before, "expires_ms"), true, until));
    put_flag(out, "reason", audit_text(before, "reason"));
}

/* --- Local domains ------------------------------------------------------------------------------------------------ */

static void describe_domains(FILE *out, const json_t *object)
{
    fputs(json_string_value(object), out);
}

/* Size of the list with a space on each side. */
#define DOMAINS_SIZE (LIMIT_LOCAL_DOMAINS * (LIMIT_DOMAIN + 1) + 3)

static bool has_domain(const char *domains, const char *domain)
{
    char list[DOMAINS_SIZE], word[DOMAINS_SIZE];
    snprintf(list, sizeof list, " %s ", domains);
    snprintf(word, sizeof word, " %s ", domain);
    return strstr(list, word) != NULL;
}

/* Writes a command for each domain that is not in `others`. `n` is the number of commands written so far, and the
 * function returns the new total. */
static int put_domains(FILE *out, int n, const char *what, const char *domains, const char *others)
{
    char *copy = mem_strdup(domains), *rest = NULL;
    for (const char *domain = strtok_r(copy, " ", &rest); domain != NULL; domain = strtok_r(NULL, " ", &rest))
        if (!has_domain(others, domain))
            fprintf(out, "%slapse cluster domains %s %s", n++ == 0 ? "" : " && ", what, SHELL_WORD(domain, "DOMAIN"));
    free(copy);
    return n;
}

static void restore_domains(FILE *out, const json_t *before, const json_t *now)
{
    const char *had = before == NULL ? "" : json_string_value(before), *has = json_string_value(now);
    put_domains(out, put_domains(out, 0, "remove", has, had), "add", had, has);
}

/* --- Issuers and accounts ----------------------------------------------------------------------------------------- */

static void describe_issuer(FILE *out, const json_t *object)
{
    fprintf(out, "%s, version %" PRId64, audit_text(object, "url"), audit_number(object, "version"));
}

/* The cluster keeps no older versions of an issuer, so the command refers to the operators' own file. */
static void restore_issuer(FILE *out, const json_t *before, const json_t *now)
{
    if (before == NULL)
        fprintf(out, "lapse issuer remove %s --accounts", SHELL_WORD(audit_text(now, "name"), "NAME"));
    else
        fprintf(out, "lapse issuer apply %s.yaml", SHELL_WORD(audit_text(before, "name"), "NAME"));
}

static void describe_account(FILE *out, const json_t *object)
{
    fputs(audit_text(object, "person"), out);
}

static void put_account(FILE *out, const json_t *object)
{
    fputc(' ', out);
    put_word(out, audit_text(object, "issuer"));
    fputc(' ', out);
    put_word(out, audit_text(object, "id"));
}

static void restore_account(FILE *out, const json_t *before, const json_t *now)
{
    if (now != NULL) {
        fputs("lapse account remove", out);
        put_account(out, now);
    }
    if (before != NULL) {
        fputs(now != NULL ? " && lapse account add " : "lapse account add ", out);
        put_word(out, audit_text(before, "person"));
        put_account(out, before);
    }
}

/* --- Objects ------------------------------------------------------------------------------------------------------ */

static const struct kind kinds[] = {
    {"roles of ", "roles", "member", "", {"roles", "scope", "owner", "expires_ms"}, describe_roles, restore_roles},
    {"", "lock", "name", "EVENT_UNLOCKED", {"until_ms", "offboarded"}, describe_lock, restore_lock},
    {"policy ",
     "policy",
     "name",
     "EVENT_POLICY_REMOVED",
     {"rules", "priority", "revoke_disallowed"},
     describe_policy,
     restore_policy},
    {"eligibility ",
     "eligibility",
     "name",
     "EVENT_ELIGIBILITY_ENDED",
     {"member", "resources", "actions", "expires_ms"},
     describe_eligibility,
     restore_eligibility},
    {"issuer ",
     "issuer",
     "name",
     "EVENT_ISSUER_REMOVED",
     {"url", "client_id", "person", "workloads", "login_ms", "certificate_ms", "device"},
     describe_issuer,
     restore_issuer},
    {"account ", "account", "name", "EVENT_ACCOUNT_REMOVED", {"person"}, describe_account, restore_account},
    {"local domains", "domains", NULL, "", {NULL}, describe_domains, restore_domains}};

struct undo *undo_new(const json_t *actors, int64_t from_ms, int64_t to_ms)
{
    struct undo *undo = mem_calloc(1, sizeof *undo);
    *undo = (struct undo){actors, from_ms, to_ms, json_object(), json_array()};
    return undo;
}

void undo_free(struct undo *undo)
{
    if (undo == NULL)
        return;
    json_decref(undo->objects);
    json_decref(undo->grants);
    free(undo);
}

static bool is_theirs(const struct undo *undo, const char *actor, int64_t time_ms)
{
    return json_object_get(undo->actors, actor) != NULL && time_ms >= undo->from_ms && time_ms < undo->to_ms;
}

static json_t *known_of(struct undo *undo, size_t kind, const json_t *object)
{
    char key[1024];
    snprintf(key, sizeof key, "%s%s", kinds[kind].label,
             kinds[kind].name == NULL ? "" : audit_text(object, kinds[kind].name));
    json_t *known = json_object_get(undo->objects, key);
    if (known != NULL)
        return known;
    known = json_pack("{s:i}", "kind", (int)kind);
    json_object_set_new(undo->objects, key, known);
    return known;
}

/* Returns the event's actor. If a login has bound an account by certificate, the cluster issued the command, and the
 * certificate's owner counts as the actor. */
static const char *actor_of(const json_t *event)
{
    bool by_certificate = audit_equals(event, "account.origin", "ACCOUNT_BY_CERTIFICATE");
    return audit_text(event, by_certificate ? "account.bound_by" : "actor");
}

void undo_add(struct undo *undo, const json_t *event)
{
    bool theirs = is_theirs(undo, actor_of(event), audit_number(event, "time_ms"));
    for (size_t i = 0; i < ARRAY_LEN(kinds); i++) {
        const json_t *object = audit_member(event, kinds[i].member);
        /* Skip the announcement of a login's key, which is not bound to an account yet and expires by itself. */
        /* Skip the lock of a terminated login, whose owner logs in again with a new key. */
        /* Skip the lock of a leaver, which only the cluster sets and lifts. */
        if (object == NULL || audit_equals(event, "lock.kind", "LOCK_LOGIN") ||
            lock_is_of_leaver(slice_str(audit_text(event, "lock.name"))) || audit_text(event, "account.key")[0] != '\0')
            continue;
        json_t *known = known_of(undo, i, object), *last = json_object_get(known, "theirs");
        last = last != NULL ? last : json_object_get(known, "before");
        if (is_expiry_maintenance(last, event)) {
            copy_role_expiry(last, event);
            continue;
        }
        if (is_repeated_lock(event) && (last != NULL || theirs))
            continue;
        last = json_deep_copy(event);
        copy_role_expiry(last, event);
        json_object_set_new(known, theirs ? "theirs" : "before", last);
        if (!theirs)
            json_object_del(known, "theirs");
    }
}

/* Returns the object as `event` left it (borrowed), or NULL if the event removed it. */
static const json_t *left_by(const struct kind *kind, const json_t *event)
{
    const json_t *object = audit_member(event, kind->member);
    bool gone = audit_equals(event, "type", kind->end) ||
                (kind->restore == restore_roles && json_array_size(audit_member(object, "roles")) == 0);
    return gone ? NULL : object;
}

static bool is_same_state(const struct kind *kind, const json_t *a, const json_t *b)
{
    if (a == NULL || b == NULL || kind->fields[0] == NULL)
        return a == b || (a != NULL && b != NULL && json_equal(a, b));
    for (size_t i = 0; i < ARRAY_LEN(kind->fields) && kind->fields[i] != NULL; i++) {
        const json_t *one = audit_member(a, kind->fields[i]), *other = audit_member(b, kind->fields[i]);
        if (one != other && !json_equal(one, other))
            return false;
    }
    return true;
}

/* --- Steps -------------------------------------------------------------------------------------------------------- */

/* Returns a new step. It takes ownership of `what` and `command`. */
static json_t *create_step(const char *actor, int64_t revision, int64_t time_ms, char *what, char *command)
{
    json_t *created = json_pack("{s:o, s:I, s:s, s:s, s:s}", "revision", revision_json((uint64_t)revision), "time_ms",
                                (json_int_t)time_ms, "actor", actor, "what", what, "command", command);
    free(what);
    free(command);
    return created;
}

static void describe_object(FILE *out, const struct kind *kind, const json_t *object)
{
    if (object == NULL)
        fputs("none", out);
    else
        kind->describe(out, object);
}

/* Returns the step that restores an object, or NULL if the investigated principals have not changed it or have restored
 * it. */
static json_t *step_of(const char *key, const struct kind *kind, const json_t *known)
{
    const json_t *theirs = json_object_get(known, "theirs");
    const json_t *now = left_by(kind, theirs), *before = left_by(kind, json_object_get(known, "before"));
    char *what, *command;
    size_t size;
    if (theirs == NULL || is_same_state(kind, before, now))
        return NULL;
    FILE *out = text_open(&what, &size);
    fprintf(out, "%s: ", key);
    describe_object(out, kind, now);
    fputs("; before: ", out);
    describe_object(out, kind, before);
    CHECK(fclose(out) == 0);
    out = text_open(&command, &size);
    kind->restore(out, before, now);
    CHECK(fclose(out) == 0);
    return create_step(actor_of(theirs), audit_number(theirs, "revision"), audit_number(theirs, "time_ms"), what,
                       command);
}

static void add_grant(struct undo *undo, const json_t *grant, const char *did, const char *actor, int64_t revision,
                      int64_t time_ms)
{
    char *what, *command, reason[LIMIT_PRINCIPAL + 32];
    size_t size;
    const char *id = audit_text(grant, "id");
    FILE *out = text_open(&what, &size);
    fprintf(out, "grant %s: %s has %s, %s by %s", id, audit_text(grant, "subject"), audit_text(grant, "resource"), did,
            actor);
    CHECK(fclose(out) == 0);
    out = text_open(&command, &size);
    fprintf(out, "lapse revoke %s", id);
    snprintf(reason, sizeof reason, "%s by %s", did, actor);
    put_flag(out, "reason", reason);
    CHECK(fclose(out) == 0);
    json_array_append_new(undo->grants, create_step(actor, revision, time_ms, what, command));
}

void undo_add_live(struct undo *undo, const json_t *grant)
{
    const char *requester = audit_text(grant, "requester");
    size_t i;
    json_t *approval;
    if (is_theirs(undo, requester, audit_number(grant, "requested_ms"))) {
        add_grant(undo, grant, "requested", requester, audit_number(grant, "requested_revision"),
                  audit_number(grant, "requested_ms"));
        return;
    }
    json_array_foreach (audit_member(grant, "approvals"), i, approval) {
        const char *approver = audit_text(approval, "approver");
        if (!is_theirs(undo, approver, audit_number(approval, "time_ms")))
            continue;
        add_grant(undo, grant, "approved", approver, audit_number(approval, "revision"),
                  audit_number(approval, "time_ms"));
        return;
    }
}

/* Inserts a step after all newer ones, and takes ownership of it. */
static void insert_step(json_t *steps, json_t *created)
{
    size_t at = 0;
    while (audit_number(json_array_get(steps, at), "revision") > audit_number(created, "revision"))
        at++;
    json_array_insert_new(steps, at, created);
}

json_t *undo_steps(const struct undo *undo)
{
    json_t *steps = json_array(), *known, *grant;
    const char *key;
    size_t i;
    json_object_foreach (undo->objects, key, known) {
        json_t *created = step_of(key, &kinds[audit_number(known, "kind")], known);
        if (created != NULL)
            insert_step(steps, created);
    }
    json_array_foreach (undo->grants, i, grant) {
        insert_step(steps, json_incref(grant));
    }
    return steps;
}
