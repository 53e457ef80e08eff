/* Findings are printed immediately, because an unresponsive node takes the whole --timeout. */
#include "client/cli/cluster_check.h"

#include <stdarg.h>

#include "base/check.h"
#include "client/cli/output.h"

void cluster_check_set_target(struct cluster_check *cluster_check, const char *check, const char *target, ...)
{
    va_list args;
    va_start(args, target);
    (void)vsnprintf(cluster_check->target, sizeof cluster_check->target, target, args);
    va_end(args);
    cluster_check->check = check;
}

void cluster_check_report(struct cluster_check *check, enum cluster_check_result result, const char *remedy,
                          const char *found, ...)
{
    static const char *const names[] = {"ok", "warning", "failed"}, *const labels[] = {"ok", "WARNING", "FAILED"};
    FILE *out = check->cli->out;
    char text[2 * LAPSE_ERROR_MESSAGE_SIZE];
    va_list args;
    CHECK((remedy == NULL) == (result == CLUSTER_CHECK_OK));
    va_start(args, found);
    (void)vsnprintf(text, sizeof text, found, args);
    va_end(args);
    check->counts[result]++;
    if (cli_output(check->cli) == CLI_JSON) {
        /* A server's message may not be valid UTF-8. In that case its JSON member is omitted. */
        output_json_line(out, json_pack("{s:s, s:o*, s:s, s:o*, s:s*}", "check", check->check, "target",
                                        json_string(check->target), "result", names[result], "found", json_string(text),
                                        "remedy", remedy));
    } else {
        fprintf(out, "%-8s %-12s ", labels[result], check->check);
        output_text(out, check->target);
        fputs(check->target[0] == '\0' ? "" : ": ", out);
        output_text(out, text);
        if (remedy != NULL)
            fprintf(out, "\n%22s%s", "", remedy);
        fputc('\n', out);
    }
    (void)fflush(out);
}
