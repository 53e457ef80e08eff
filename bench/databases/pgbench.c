#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "bench/databases/databases.h"

#define FEW "20"

/* Returns the number that follows `words` at the start of a line of the output, or 0 if there is no such line. */
static double find_number(const char *path, const char *words)
{
    char line[256];
    double number = 0;
    FILE *file = fopen(path, "r");
    while (file != NULL && number == 0 && fgets(line, sizeof line, file) != NULL)
        if (strncmp(line, words, strlen(words)) == 0)
            number = strtod(line + strlen(words), NULL);
    if (file != NULL)
        fclose(file);
    return number;
}

static uint64_t cpu_between(const struct bench_databases *databases, enum database_way way)
{
    const struct process *const between[] = {NULL, &databases->bouncer, &databases->proxy, &databases->proxy};
    return between[way] == NULL ? 0 : process_cpu_us(between[way]);
}

lapse_result pgbench_run(const struct bench_databases *databases, enum database_way way,
                         const struct pgbench_load *load, struct pgbench_outcome *outcome, struct lapse_error *error)
{
    char program[PROCESS_PATH_SIZE], conninfo[DATABASES_CONNINFO_SIZE], clients[16], seconds[16];
    struct process pgbench = {.name = "pgbench"};
    bool few = load->seconds == 0;
    snprintf(program, sizeof program, "%s/pgbench", databases->programs);
    snprintf(pgbench.log, sizeof pgbench.log, "%.200s/pgbench.log", databases->dir);
    snprintf(clients, sizeof clients, "%u", load->clients);
    snprintf(seconds, sizeof seconds, "%u", load->seconds);
    databases_conninfo(databases, way, conninfo);
    char *const args[] = {program,
                          (char *)"--no-vacuum",
                          (char *)"--select-only",
                          (char *)"--protocol",
                          (char *)(uintptr_t)load->protocol,
                          (char *)"--client",
                          clients,
                          (char *)(few ? "--transactions" : "--time"),
                          few ? (char *)FEW : seconds,
                          conninfo,
                          NULL};
    (void)unlink(pgbench.log); /* Remove the previous run's log. */
    uint64_t before_us = cpu_between(databases, way);
    lapse_result result = process_run(&pgbench, args, error);
    double per_s = find_number(pgbench.log, "tps = ");
    double n = find_number(pgbench.log, "number of transactions actually processed: ");
    if (lapse_is_ok(result) && (per_s == 0 || n == 0))
        return lapse_fail(error, LAPSE_DEADLINE_EXCEEDED,
                          "pgbench completed no transaction within %u s: increase --duration", load->seconds);
    if (lapse_is_ok(result))
        *outcome = (struct pgbench_outcome){per_s, (double)(cpu_between(databases, way) - before_us) / n};
    return result;
}
