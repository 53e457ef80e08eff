/* Helpers for the tests of evidence, reports and OCSF output. Each test file has its own store. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_AUDIT_REPORT_FIXTURE_H
#define LAPSE_TESTS_UNIT_CLIENT_AUDIT_REPORT_FIXTURE_H

#include <stdlib.h>

#include "client/audit/auditor/audit_event.h"
#include "client/audit/reports/audit_evidence.h"
#include "client/audit/reports/report_gather.h"
#include "tests/unit/client/audit/export_fixture.h"
#include "tests/unit/unit.h"

static struct export_fixture fixture;

static const struct evidence_proof proof = {true, "verified", "test", 1, 9, 1, T0};

static inline void setup(void)
{
    export_fixture_init(&fixture);
}

static inline void teardown(void)
{
    export_fixture_free(&fixture);
}

static inline const char *grant_text(uint64_t number)
{
    static char text[GRANT_ID_TEXT_SIZE];
    grant_id_format(fixture_id(number), text);
    return text;
}

/* Registers a point and revokes grant `number`. Unless `level` is 0, the point confirms after `ms`. Returns the
 * barrier's ID. */
static inline uint64_t revoke_at_point(uint64_t number, uint64_t instance, int64_t ms, enum receipt_level level)
{
    char id[32];
    snprintf(id, sizeof id, "edge-%d", (int)instance);
    export_fixture_do(&fixture, fixture_register(id, instance, "db/*"));
    export_fixture_do(&fixture, fixture_about(COMMAND_REVOKE, number, "user:ops"));
    uint64_t barrier = fixture.n;
    fixture.now_ms += ms;
    if (level == RECEIPT_FAILED) { /* the point reports the session, and then confirms */
        const struct unverified_session session = fixture_unverified(100 + number, number);
        export_fixture_do(&fixture, fixture_report(instance, (struct exposure_report){.version = 2}, &session, 1));
        level = RECEIPT_ENFORCED;
    }
    if (level != 0)
        export_fixture_do(&fixture, fixture_receipt(barrier, instance, level, fixture.now_ms));
    return barrier;
}

static inline struct command session(enum command_type type, uint64_t number, uint64_t instance)
{
    const bool starts = type == COMMAND_REPORT_SESSION_START;
    return fixture_session(type, 100 + number, instance, starts ? number : 0, starts ? "psql from 10.2.0.9" : "");
}

static inline char *render(void (*print)(FILE *out, const struct layout *layout), layout_builder build,
                           const json_t *document)
{
    struct layout layout = {0};
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    build(&layout, document);
    print(out, &layout);
    layout_free(&layout);
    fclose(out);
    return text;
}

static inline json_t *report_of(int64_t from_ms, int64_t to_ms, uint64_t from)
{
    struct report *report = report_new(from_ms, to_ms);
    struct record_range records = {.cluster = "test", .proof = "verified"};
    for (uint64_t revision = from; revision <= fixture.n; revision++) {
        struct lapse_audit_record record = export_fixture_record(&fixture, revision);
        json_t *event = export_fixture_event(&fixture, revision);
        record_range_add(&records, &record, event);
        report_add(report, &record, event);
        json_decref(event);
    }
    json_t *document = report_document(report, &records, fixture.now_ms);
    report_free(report);
    return document;
}

/* Lets a grant expire during a ten-minute outage, so that the expiry is recorded late. */
static inline void expire_in_an_outage(uint64_t number)
{
    export_fixture_grant(&fixture, number);
    fixture.now_ms += 600000;
    export_fixture_do(&fixture, fixture_advance(10));
}

static inline void expect_harmless_page(const char *page)
{
    static const char *const banned[] = {
        "<script", "<img", "<link", "http:", "https:", "@import", "javascript:", " onerror=alert(1)>"};
    for (size_t i = 0; i < sizeof banned / sizeof banned[0]; i++)
        expect_null(strstr(page, banned[i]), "the page has %s", banned[i]);
}

#endif
