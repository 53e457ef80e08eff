/* A temporary configuration file for tests. The including file defines `load`, which parses it with the module under
 * test. */
#ifndef LAPSE_TESTS_UNIT_CLIENT_CONFIG_FILE_H
#define LAPSE_TESTS_UNIT_CLIENT_CONFIG_FILE_H

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/result.h"
#include "tests/unit/unit.h"

#define CLUSTER "[cluster]\nendpoints = 127.0.0.1:7400\ncertificate = a.pem\nkey = a.key\nca-file = ca.pem\n"

static char file[] = "/tmp/lapse-test-conf-XXXXXX";

static void make_file(void)
{
    int fd = mkstemp(file);
    expect_geq(fd, 0);
    (void)close(fd);
}

static void remove_file(void)
{
    (void)unlink(file);
}

static void write_file(const char *text)
{
    FILE *stream = fopen(file, "w");
    expect_not_null(stream);
    expect_eq(fwrite(text, 1, strlen(text), stream), strlen(text));
    expect_eq(fclose(stream), 0);
}

static lapse_result load_config(const char *text, struct lapse_error *error);

static void assert_refused(const char *text, const char *expected)
{
    struct lapse_error error;
    lapse_result result = load_config(text, &error);
    expect_eq(result.code, LAPSE_FAILED_PRECONDITION, "\"%s\" was accepted", text);
    expect_not_null(strstr(error.message, expected), "\"%s\" is not in: %s", expected, error.message);
}

#endif
