/* Tests the conversion of audit records to OCSF events, using the records of a real store. */
#include "client/audit/auditor/audit_ocsf.h"
#include "tests/unit/client/audit/report_fixture.h"

TestSuite(ocsf, .init = setup, .fini = teardown);

static json_t *ocsf_of(uint64_t revision)
{
    struct lapse_audit_record record = export_fixture_record(&fixture, revision);
    json_t *event = export_fixture_event(&fixture, revision), *ocsf = audit_ocsf("test", &record, event);
    json_decref(event);
    return ocsf;
}

Test(ocsf, every_record_has_the_required_fields)
{
    export_fixture_grant(&fixture, 1);
    export_fixture_do(&fixture, fixture_register("edge-5", 5, "db/*"));
    export_fixture_do(&fixture, session(COMMAND_REPORT_SESSION_START, 1, 5));
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    for (uint64_t revision = 1; revision <= fixture.n; revision++) {
        static const char *const required[] = {"class_uid",        "category_uid",         "activity_id",
                                               "type_uid",         "severity_id",          "time",
                                               "metadata.version", "metadata.product.name"};
        json_t *ocsf = ocsf_of(revision);
        for (size_t i = 0; i < sizeof required / sizeof required[0]; i++)
            expect_not_null(audit_member(ocsf, required[i]), "record %d lacks %s", (int)revision, required[i]);
        int64_t class_uid = audit_number(ocsf, "class_uid");
        expect_eq(audit_number(ocsf, "type_uid"), class_uid * 100 + audit_number(ocsf, "activity_id"));
        expect_not_null(audit_member(ocsf, class_uid == 3004 ? "entity" : "user"));
        json_decref(ocsf);
    }
}

Test(ocsf, reports_granted_and_revoked_privileges)
{
    export_fixture_grant(&fixture, 1);
    json_t *ocsf = ocsf_of(fixture.n);
    expect_eq(audit_number(ocsf, "type_uid"), 300501);
    expect_str_eq(audit_text(ocsf, "user.name"), "user:dev1");
    expect_str_eq(json_string_value(json_array_get(audit_member(ocsf, "privileges"), 0)), "read");
    expect_str_eq(audit_text(json_array_get(audit_member(ocsf, "resources"), 0), "name"), "db/prod/orders");
    json_decref(ocsf);
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, 1, "user:ops"));
    ocsf = ocsf_of(fixture.n);
    expect_eq(audit_number(ocsf, "type_uid"), 300502);
    expect_str_eq(audit_text(ocsf, "actor.user.name"), "user:ops");
    json_decref(ocsf);
}

Test(ocsf, reports_subject_locks_as_account_changes)
{
    static const struct {
        const char *event;
        int type_uid;
    } cases[] = {
        {"{\"type\":\"EVENT_LOCKED\",\"lock\":{\"kind\":\"LOCK_SUBJECT\",\"target\":\"user:a\",\"name\":\"n\"}}",
         300109},
        {"{\"type\":\"EVENT_UNLOCKED\",\"lock\":{\"kind\":\"LOCK_SUBJECT\",\"target\":\"user:a\",\"name\":\"n\"}}",
         300102},
        {"{\"type\":\"EVENT_LOCKED\",\"lock\":{\"kind\":\"LOCK_RESOURCE\",\"target\":\"db/*\",\"name\":\"n\"}}",
         300401},
        {"{\"type\":\"EVENT_OFFBOARDED\",\"roles\":{\"member\":\"user:a\"}}", 300105},
        {"{\"type\":\"EVENT_ROLES_CHANGED\",\"roles\":{\"member\":\"user:a\"}}", 300502},
        {"{\"type\":\"EVENT_ROLES_CHANGED\",\"roles\":{\"member\":\"user:a\",\"roles\":[\"auditor\"]}}", 300501},
        {"{\"type\":\"OF_TOMORROW\"}", 300499},
    };
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct lapse_audit_record record = {.epoch = 7, .revision = 1};
        json_t *event = json_loads(cases[i].event, 0, NULL), *ocsf = audit_ocsf("test", &record, event);
        expect_eq(audit_number(ocsf, "type_uid"), cases[i].type_uid, "%s", cases[i].event);
        json_decref(event);
        json_decref(ocsf);
    }
}

/* Every type of event has a login and no other object here, because only the class and the user matter. */
Test(ocsf, every_event_has_an_activity_of_its_class_and_a_login_has_its_user)
{
    /* The activities that OCSF 1.5 defines, other than 0 and 99, are 1 to this number. */
    static const int64_t last_activity[] = {
        [3001 - 3000] = 12, [3003 - 3000] = 2, [3004 - 3000] = 13, [3005 - 3000] = 2};
    const struct lapse_audit_record record = {.epoch = 7, .revision = 1};
    for (uint32_t type = 1; type <= STORE_EVENT_LAST; type++) {
        json_t *event =
            json_pack("{s:s+, s:{s:s, s:s, s:[s]}}", "type", "EVENT_", store_event_name((enum store_event_type)type),
                      "login", "name", "user:a 5f", "subject", "user:a", "groups", "group:dba");
        json_t *ocsf = audit_ocsf("test", &record, event);
        const int64_t activity = audit_number(ocsf, "activity_id");
        expect(activity == 99 || activity <= last_activity[audit_number(ocsf, "class_uid") - 3000], "type %u", type);
        if (strncmp(audit_text(event, "type"), "EVENT_LOG", 9) == 0) {
            expect_str_eq(audit_text(ocsf, "user.name"), "user:a");
            expect_str_eq(audit_text(ocsf, "session.uid"), "user:a 5f");
            expect_str_eq(json_string_value(json_array_get(audit_member(ocsf, "privileges"), 0)), "group:dba");
        }
        json_decref(event);
        json_decref(ocsf);
    }
}
