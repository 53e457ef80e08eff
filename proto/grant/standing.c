#include "proto/grant/standing.h"

#include "base/sha256.h"
#include "proto/grant/grant.h"
#include "proto/grant/identifiers.h"
#include "proto/model.h"

lapse_result standing_finding_validate(const struct standing_finding *finding, struct lapse_error *error)
{
    lapse_result result = object_name_validate(finding->kind, "kind", error);
    if (lapse_is_ok(result) && finding->account.len == 0)
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT, "account is missing; specify the account that has the access");
    if (lapse_is_ok(result))
        result = printable_validate(finding->account, LIMIT_STANDING_ACCOUNT, "account", error);
    return lapse_is_ok(result) ? printable_validate(finding->detail, LIMIT_REASON, "detail", error) : result;
}

static lapse_result validate_report(const struct standing_scan *scan, struct lapse_error *error)
{
    struct slice changes = scan->changes;
    struct standing_finding finding;
    lapse_result result = lapse_ok();
    bool is_stamped = scan->name.len > 0 || scan->reported_by.len > 0 || scan->findings != 0 ||
                      (scan->first_ms | scan->reported_ms | scan->complete_ms | scan->rate_limit_ms) != 0;
    for (uint32_t n = 0; lapse_is_ok(result) && standing_finding_next(&changes, &finding); n++) {
        is_stamped = is_stamped || finding.first_seen_ms != 0 || finding.scan.len > 0;
        result = n < LIMIT_STANDING_BATCH
                     ? standing_finding_validate(&finding, error)
                     : lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                                  "changes has more than %u entries; send the rest in the next report",
                                  LIMIT_STANDING_BATCH);
    }
    if (lapse_is_ok(result) && is_stamped)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "scan: the cluster sets the names, times and counts; omit them");
    return result;
}

lapse_result standing_scan_decode(struct slice bytes, bool is_stored, struct standing_scan *out,
                                  struct lapse_error *error)
{
    struct standing_scan scan = {0};
    if (bytes.len > LIMIT_STANDING_REPORT_BYTES)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "scan exceeds the limit of %u bytes; send fewer changes in each report",
                          LIMIT_STANDING_REPORT_BYTES);
    if (!standing_scan_read(bytes, &scan))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "scan: a field is unknown, empty, out of order or too long; see lapse.v1.StandingScan");
    lapse_result result = resource_validate(scan.resource, false, error);
    if (lapse_is_ok(result))
        result = object_name_validate(scan.program, "program", error);
    if (lapse_is_ok(result))
        result = printable_validate(scan.database, LIMIT_STANDING_ACCOUNT, "database", error);
    if (lapse_is_ok(result))
        result = printable_validate(scan.problem, LIMIT_REASON, "problem", error);
    if (lapse_is_ok(result) && (scan.interval_ms == 0 || scan.interval_ms > LIMIT_STANDING_EVERY_MS))
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT, "interval_ms must be between 1 and %u", LIMIT_STANDING_EVERY_MS);
    if (lapse_is_ok(result) && !is_stored)
        result = validate_report(&scan, error);
    if (lapse_is_ok(result))
        *out = scan;
    return result;
}

/* Writes a hash of three strings in hexadecimal. Valid strings contain no newline, so that separator is unambiguous. */
static void write_hash(struct slice a, struct slice b, struct slice c, size_t digits, char *out)
{
    const struct slice pieces[] = {a, slice_str("\n"), b, slice_str("\n"), c};
    uint8_t hash[SHA256_BYTES];
    sha256_of(pieces, sizeof pieces / sizeof pieces[0], hash);
    slice_to_hex(slice_of(hash, digits / 2), out);
}

void standing_reporter_prefix(struct slice principal, char name[STANDING_REPORTER_LEN + 1])
{
    write_hash(principal, slice_str(""), slice_str(""), STANDING_REPORTER_LEN, name);
}

struct slice standing_scan_name(struct slice principal, const struct standing_scan *scan,
                                char name[STANDING_SCAN_LEN + 1])
{
    standing_reporter_prefix(principal, name);
    write_hash(scan->resource, scan->program, scan->database, STANDING_SCAN_LEN - STANDING_REPORTER_LEN,
               name + STANDING_REPORTER_LEN);
    return slice_of(name, STANDING_SCAN_LEN);
}

struct slice standing_finding_name(struct slice scan, const struct standing_finding *finding,
                                   char name[STANDING_FINDING_LEN + 1])
{
    memcpy(name, scan.data, STANDING_SCAN_LEN);
    write_hash(finding->kind, finding->account, finding->detail, STANDING_FINDING_LEN - STANDING_SCAN_LEN,
               name + STANDING_SCAN_LEN);
    return slice_of(name, STANDING_FINDING_LEN);
}
