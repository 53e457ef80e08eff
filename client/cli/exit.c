/* Exit codes, and errors on standard error. */
#include "client/cli/cli.h"

#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/limits.h"
#include "base/log.h"
#include "client/lib/text/output_table.h"
#include "proto/api/error_outcome.h"
#include "proto/api/json.h"
#include "proto/grant/reasons.h"

#define EXIT_SERVICE_CONFLICT 5

static struct {
    char request_id[LIMIT_REQUEST_ID + 1];
    enum lapse_code code;
    const struct cli *cli;
} last_call;

void cli_note_call(void *arg, const struct lapse_call_info *end)
{
    last_call.cli = arg;
    (void)snprintf(last_call.request_id, sizeof last_call.request_id, "%s", end->request_id);
    last_call.code = end->code;
}

const char *cli_request_id(void)
{
    return last_call.request_id;
}

int cli_exit_code(enum lapse_code code)
{
    switch (code) {
    case LAPSE_OK:
        return CLI_OK;
    case LAPSE_PERMISSION_DENIED:
    case LAPSE_UNAUTHENTICATED:
        return CLI_DENIED;
    case LAPSE_NOT_FOUND:
        return CLI_NOT_FOUND;
    case LAPSE_UNAVAILABLE:
    case LAPSE_DEADLINE_EXCEEDED:
    case LAPSE_UNKNOWN:
        return CLI_UNAVAILABLE;
    case LAPSE_ALREADY_EXISTS:
    case LAPSE_FAILED_PRECONDITION:
    case LAPSE_ABORTED:
        return CLI_CONFLICT;
    default:
        return CLI_ERROR;
    }
}

static bool is_for_console(void)
{
    const char *form = getenv("LAPSE_ERRORS");
    return form != NULL && strcmp(form, "json") == 0;
}

/* Prints an error, as JSON if the console runs the command (console/documents.c). The message may quote input
 * that is not UTF-8. */
static void print_error(enum lapse_code code, const char *message, const char *ending)
{
    if (is_for_console()) {
        struct buf text;
        buf_init(&text, LIMIT_HTTP_BODY);
        CHECK(lapse_is_ok(json_of_text(slice_str(message), &text)));
        fprintf(stderr, "{\"code\":%d,\"message\":", (int)code);
        fwrite(text.data, 1, text.len, stderr);
        fputc('}', stderr);
        buf_free(&text);
    } else {
        output_escaped(stderr, "%slapse: ", log_priority(LOG_ERROR));
        output_text(stderr, message);
        output_text(stderr, ending);
    }
    fputc('\n', stderr);
}

/* Prints the next step after a failed call, if there is advice for this error. */
static void print_advice(const struct cli *cli, const struct lapse_error *error, bool is_not_ended)
{
    const struct cli_command *command = cli->command;
    const bool names_grant =
        cli->n_operands > 0 && strstr(command->operands, "GRANT-ID") != NULL && strchr(command->operands, '|') == NULL;
    struct reason_case about = {.grant = names_grant ? cli->operands[0] : NULL};
    char advice[REASON_MESSAGE_SIZE];
    for (const struct cli_flag *flag = command->flags; flag != NULL && flag->name != NULL; flag++)
        if (strcmp(flag->name, "request-id") == 0)
            about.request_id = last_call.request_id;
    const bool is_open = cli_exit_code(error->code) == CLI_UNAVAILABLE; /* The change may have been applied. */
    if (is_open && reason_advice("UNKNOWN", &about, advice))
        output_escaped(stderr, "%s%s\n", log_priority(LOG_ERROR), advice);
    /* An outcome means that the cluster has responded, and is waiting for enforcement points. */
    if (is_open && (cli_given(cli, "stale") || error_has_outcome(error)))
        return;
    if (!reason_advice(is_not_ended ? "NOT_ENDED"
                       : is_open    ? "UNAVAILABLE"
                                    : lapse_code_name(error->code),
                       &about, advice))
        return;
    const char *suggested = strstr(advice, "lapse ");
    const bool is_the_same =
        !is_open && suggested != NULL && strncmp(suggested + 6, command->name, strlen(command->name)) == 0;
    /* Prefer the cluster's own message if it names a command. */
    if (!is_the_same && strstr(error->message, "lapse ") == NULL)
        output_escaped(stderr, "%s%s\n", log_priority(LOG_ERROR), advice);
}

int cli_fail_outcome(const struct lapse_error *error, enum lapse_outcome outcome)
{
    const bool is_of_call = last_call.code == error->code && last_call.request_id[0] != '\0';
    char ending[sizeof last_call.request_id + 64];
    (void)snprintf(ending, sizeof ending, " (%s%s%s)", lapse_code_name(error->code), is_of_call ? ", request id " : "",
                   is_of_call ? last_call.request_id : "");
    print_error(error->code, error->message, ending);
    const bool is_not_ended = outcome == LAPSE_OUTCOME_NOT_ENDED;
    if (is_of_call && !is_for_console() && cli_output(last_call.cli) != CLI_JSON)
        print_advice(last_call.cli, error, is_not_ended);
    return is_not_ended ? CLI_NOT_ENDED : outcome == LAPSE_OUTCOME_FAILED ? CLI_FAILED : cli_exit_code(error->code);
}

int cli_fail(const struct lapse_error *error)
{
    if (error->code != LAPSE_ABORTED || !error_has_outcome(error))
        return cli_fail_outcome(error, LAPSE_OUTCOME_PENDING);
    /* An outcome that this release does not define counts as FAILED. */
    const bool is_not_ended = error->outcome == LAPSE_OUTCOME_NOT_ENDED;
    return cli_fail_outcome(error, is_not_ended ? LAPSE_OUTCOME_NOT_ENDED : LAPSE_OUTCOME_FAILED);
}

int cli_fail_records(const struct lapse_error *error)
{
    char text[sizeof error->message + 8];
    if (error->code != LAPSE_DATA_LOSS)
        return cli_fail(error);
    (void)snprintf(text, sizeof text, "BAD: %s", error->message);
    print_error(error->code, text, "");
    return CLI_BAD_RECORDS;
}

int cli_fail_service(const struct lapse_error *error)
{
    const int code = cli_fail(error);
    return code == CLI_CONFLICT ? EXIT_SERVICE_CONFLICT : code;
}

int cli_usage_error(const struct cli *cli, const char *format, ...)
{
    char text[2048];
    va_list args;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    print_error(LAPSE_INVALID_ARGUMENT, text, "");
    if (cli->command == NULL)
        fprintf(stderr, "Try: lapse --help\n");
    else
        output_escaped(stderr, "Try: lapse %s --help\n", cli->command->name);
    return CLI_USAGE;
}

bool cli_node_id(const struct cli *cli, int operand, uint64_t *id)
{
    char *end = NULL;
    const char *text = cli->operands[operand];
    uint64_t number = strtoull(text, &end, 10);
    if (number == 0 || *end != '\0' || text[0] < '0' || text[0] > '9') {
        (void)cli_usage_error(cli, "\"%s\" is not a node id; use a positive integer", text);
        return false;
    }
    *id = number;
    return true;
}

/* Returns whether the reader has closed the pipe, as in `lapse list | head`. */
static bool is_closed_pipe(FILE *out)
{
    struct pollfd end = {.fd = fileno(out), .events = POLLOUT};
    return poll(&end, 1, 0) == 1 && (end.revents & POLLERR) != 0;
}

int cli_flush(FILE *out, int code)
{
    if (fflush(out) == 0 && !ferror(out))
        return code;
    if (is_closed_pipe(out)) {
        signal(SIGPIPE, SIG_DFL);
        (void)raise(SIGPIPE);
    }
    fprintf(stderr, "lapse: cannot write the output\n");
    return code == CLI_OK ? CLI_ERROR : code;
}
