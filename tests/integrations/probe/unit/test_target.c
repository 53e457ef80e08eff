/* Tests programs as probe targets. See PROGRAMS in lapse-probe(5). */
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "client/integrations/probe/target.h"
#include "tests/unit/unit.h"

static const struct probe_identity nobody = {.principal = "spiffe://example.org/user/probe"};
static char script[] = "/tmp/lapse-test-target-XXXXXX";
static struct probe_target target;
static struct probe_response answer;

static void create_target(void)
{
    const int fd = mkstemp(script);
    expect_geq(fd, 0);
    (void)close(fd);
    expect(signal(SIGPIPE, SIG_IGN) != SIG_ERR); /* Ignore SIGPIPE, as `lapse probe` does. */
    target = (struct probe_target){.name = "tool", .kind = PROBE_EXEC, .timeout_ms = 60000};
}

static void remove_target(void)
{
    (void)unlink(script);
}

TestSuite(probe_target, .init = create_target, .fini = remove_target);

/* Makes an access attempt on a target that runs the shell script `text`. */
static struct probe_connection *attempt_access(const char *text)
{
    char command[64];
    FILE *stream = fopen(script, "w");
    expect_not_null(stream);
    expect_geq(fputs(text, stream), 0);
    expect_eq(fclose(stream), 0);
    (void)snprintf(command, sizeof command, "sh %s", script);
    return probe_driver_exec.attempt(&target, command, &nobody, &answer);
}

Test(probe_target, a_repeating_program_is_allowed_on_every_attempt)
{
    struct probe_connection *client = attempt_access("echo welcome; exec cat");
    expect_not_null(client, "%s", answer.message);
    for (int i = 0; i < 3; i++) {
        probe_driver_exec.request(client, &answer);
        expect_eq(answer.outcome, PROBE_ALLOWED, "%s", answer.message);
    }
    probe_driver_exec.close(client);
}

Test(probe_target, exit_code_77_or_a_configured_message_means_a_denial)
{
    expect(attempt_access("exit 77") == NULL);
    expect_eq(answer.outcome, PROBE_DENIED, "%s", answer.message);
    expect(attempt_access("echo 'your access is over' >&2; exit 1") == NULL);
    expect_eq(answer.outcome, PROBE_UNKNOWN, "%s", answer.message);
    (void)snprintf(target.refused, sizeof target.refused, "access is over");
    expect(attempt_access("echo 'your access is over' >&2; exit 1") == NULL);
    expect_eq(answer.outcome, PROBE_DENIED, "%s", answer.message);
}

Test(probe_target, a_program_that_exits_during_a_session_is_not_allowed)
{
    struct probe_connection *client = attempt_access("read line; echo $line; read line; exit 77");
    expect_not_null(client, "%s", answer.message);
    probe_driver_exec.request(client, &answer);
    expect_eq(answer.outcome, PROBE_DENIED, "%s", answer.message);
    probe_driver_exec.request(client, &answer);
    expect(answer.outcome != PROBE_ALLOWED);
    probe_driver_exec.close(client);
}

Test(probe_target, a_silent_or_missing_program_has_an_unknown_result)
{
    target.timeout_ms = 100;
    expect(attempt_access("exec sleep 1000") == NULL);
    expect_eq(answer.outcome, PROBE_UNKNOWN, "%s", answer.message);
    expect(probe_driver_exec.attempt(&target, "/there/is/no/such/program", &nobody, &answer) == NULL);
    expect_eq(answer.outcome, PROBE_UNKNOWN, "%s", answer.message);
}

Test(probe_target, server_output_becomes_one_line)
{
    probe_response(&answer, PROBE_UNKNOWN, "%s", "no\n\"r\xc3\xb6les\"\t\xff here\n");
    expect_str_eq(answer.message, "no \"r\xc3\xb6les\"   here");
}
