/* Findings are printed immediately, because an unresponsive node takes the whole --timeout. */
#include "client/cli/checkup.h"

#include <stdarg.h>
#include <string.h>

#include "base/check.h"
#include "client/cli/output.h"

void checkup_set_target(struct checkup *checkup, const char *check, const char *target, ...)
{
    va_list args;
    va_start(args, target);
    (void)vsnprintf(checkup->target, sizeof checkup->target, target, args);
    va_end(args);
    checkup->check = check;
}

void checkup_report(struct checkup *checkup, enum checkup_result result, const char *remedy, const char *found, ...)
{
    static const char *const names[] = {"ok", "warning", "failed"}, *const shown[] = {"ok", "WARNING", "FAILED"};
    FILE *out = checkup->cli->out;
    char text[2 * LAPSE_ERROR_MESSAGE_SIZE];
    va_list args;
    CHECK((remedy == NULL) == (result == CHECKUP_OK));
    va_start(args, found);
    (void)vsnprintf(text, sizeof text, found, args);
    va_end(args);
    checkup->counts[result]++;
    if (cli_output(checkup->cli) == CLI_JSON) {
        /* A server's message may not be valid UTF-8. In that case its JSON member is omitted. */
        output_json_line(out, json_pack("{s:s, s:o*, s:s, s:o*, s:s*}", "check", checkup->check, "target",
                                        json_string(checkup->target), "result", names[result], "found",
                                        json_string(text), "remedy", remedy));
    } else {
        fprintf(out, "%-8s %-12s ", shown[result], checkup->check);
        output_text(out, checkup->target);
        fputs(checkup->target[0] == '\0' ? "" : ": ", out);
        output_text(out, text);
        if (remedy != NULL)
            fprintf(out, "\n%22s%s", "", remedy);
        fputc('\n', out);
    }
    (void)fflush(out);
}
