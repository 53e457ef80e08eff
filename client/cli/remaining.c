#include "client/cli/remaining.h"

#include "base/check.h"
#include "client/audit/auditor/audit_event.h"
#include "client/cli/output.h"

static json_t *describe_unknown(const char *reason)
{
    return json_pack("{s:[], s:b, s:s}", "grants", "complete", false, "incomplete_reason", reason);
}

json_t *remaining_describe(const struct lapse_remaining_access *remaining)
{
    if (remaining == NULL)
        return describe_unknown("the query for it failed; check with `lapse list`");
    if (!remaining->complete && *remaining->incomplete_reason == '\0')
        return describe_unknown("the node's version cannot list it");
    json_t *grants = json_array();
    for (size_t i = 0; i < remaining->n_grants; i++) {
        const struct lapse_remaining_grant *grant = &remaining->grants[i];
        json_array_append_new(grants, json_pack("{s:s, s:s, s:s, s:s, s:s}", "grant_id", grant->grant_id, "subject",
                                                grant->subject, "resource", grant->resource, "actions", grant->actions,
                                                "command", grant->command));
    }
    return json_pack("{s:o, s:b, s:s*}", "grants", grants, "complete", remaining->complete, "incomplete_reason",
                     remaining->complete ? NULL : remaining->incomplete_reason);
}

void remaining_print(FILE *out, const json_t *remaining)
{
    static const char *const titles[] = {"GRANT", "SUBJECT", "RESOURCE", "ACTIONS", "COMMAND"};
    const json_t *grants = json_object_get(remaining, "grants"), *grant;
    size_t i;
    if (json_array_size(grants) > 0) {
        struct output_table *table = output_table_new(ARRAY_LEN(titles), titles);
        json_array_foreach (grants, i, grant)
            output_table_strings(table, audit_text(grant, "grant_id"), audit_text(grant, "subject"),
                                 audit_text(grant, "resource"), audit_text(grant, "actions"),
                                 audit_text(grant, "command"), NULL);
        fputs("\nThese grants still allow access. To deny that access, run each command with --reason:\n", out);
        (void)output_table_print(table, out, "");
        output_table_free(table);
    }
    if (!json_is_true(json_object_get(remaining, "complete"))) {
        fputs("\nOther access may remain: ", out);
        output_text(out, audit_text(remaining, "incomplete_reason"));
        fputs(".\n", out);
    }
    fflush(out);
}
