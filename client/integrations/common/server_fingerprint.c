#include "client/integrations/common/server_fingerprint.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define NONE "-"

bool server_fingerprint_parse(const char *text, struct server_fingerprint *fingerprint)
{
    struct server_fingerprint parsed = {.system = ""};
    if (sscanf(text, "%127s %63s %15s %31s %" SCNd64 " %" SCNd64, parsed.system, parsed.ip, parsed.timeline,
               parsed.statistics, &parsed.started_us, &parsed.seen_us) != 6)
        return false;
    *fingerprint = parsed;
    return true;
}

void server_fingerprint_format(const struct server_fingerprint *fingerprint, char text[SERVER_FINGERPRINT_SIZE])
{
    (void)snprintf(text, SERVER_FINGERPRINT_SIZE, "%s %s %s %s %" PRId64 " %" PRId64, fingerprint->system,
                   fingerprint->ip, fingerprint->timeline, fingerprint->statistics, fingerprint->started_us,
                   fingerprint->seen_us);
}

bool server_fingerprint_is_known(const struct server_fingerprint *fingerprint)
{
    return fingerprint->system[0] != '\0';
}

bool server_fingerprint_has_timeline(const struct server_fingerprint *fingerprint)
{
    return strcmp(fingerprint->timeline, NONE) != 0;
}

bool server_fingerprint_is_same_run(const struct server_fingerprint *a, const struct server_fingerprint *b)
{
    return strcmp(a->system, b->system) == 0 && a->started_us == b->started_us;
}

bool server_fingerprint_is_restart(const struct server_fingerprint *before, const struct server_fingerprint *now,
                                   bool is_listed)
{
    if (strcmp(before->system, now->system) != 0 || now->started_us <= before->seen_us)
        return false;
    if (strcmp(before->statistics, NONE) != 0 && strcmp(before->statistics, now->statistics) == 0)
        return true;
    const bool are_primaries = server_fingerprint_has_timeline(before) && server_fingerprint_has_timeline(now);
    return strcmp(before->ip, now->ip) == 0 &&
           (are_primaries ? strcmp(before->timeline, now->timeline) == 0 : is_listed);
}

void server_fingerprint_name(const struct server_fingerprint *fingerprint, bool is_listed,
                             char name[SERVER_FINGERPRINT_SIZE])
{
    const char *role = server_fingerprint_has_timeline(fingerprint) ? fingerprint->timeline : fingerprint->statistics;
    (void)snprintf(name, SERVER_FINGERPRINT_SIZE, "%s/%s/%s", fingerprint->system, fingerprint->ip,
                   is_listed ? NONE : role);
}
