/* lapse-bench setup and teardown, which prepare a running cluster for the benchmark and undo that. */
#include "bench/lapse/credentials.h"
#include "bench/scenarios/scenario.h"

static lapse_result check_teardown(struct bench *bench, struct lapse_error *error)
{
    if (bench->options.credentials == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "--credentials is required: specify the directory for the benchmark's certificates");
    return lapse_ok();
}

static lapse_result check_setup(struct bench *bench, struct lapse_error *error)
{
    if (bench->pki == NULL)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "--pki is required: specify the directory with ca.pem, ca.key, operator.pem and operator.key");
    return check_teardown(bench, error);
}

static lapse_result run_setup(struct bench *bench, struct lapse_error *error)
{
    const struct system_options *options = &bench->options;
    lapse_result result = credentials_set_up(options->endpoints, bench->pki, options->credentials, error);
    if (lapse_is_ok(result))
        printf("%s contains a copy of the operator's key.\n"
               "To measure:  lapse-bench report --endpoints %s --credentials %s\n"
               "To clean up: lapse-bench teardown --endpoints %s --credentials %s\n",
               options->credentials, options->endpoints, options->credentials, options->endpoints,
               options->credentials);
    return result;
}

static lapse_result run_teardown(struct bench *bench, struct lapse_error *error)
{
    return credentials_tear_down(bench->options.endpoints, bench->options.credentials, error);
}

const struct scenario command_setup = {
    .name = "setup",
    .summary = "creates the certificates, roles and policy that are needed to measure a running cluster",
    .endpoint_flags = "--pki --credentials",
    .is_command = true,
    .check = check_setup,
    .run = run_setup,
};

const struct scenario command_teardown = {
    .name = "teardown",
    .summary = "removes the certificates, roles and policy that setup created",
    .endpoint_flags = "--credentials",
    .is_command = true,
    .check = check_teardown,
    .run = run_teardown,
};
