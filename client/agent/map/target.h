/* Converts a request's target to the canonical form that the mapping uses. A proxy, its application and the agent may
 * interpret unusual spellings differently, and the client chooses the spelling. Malformed targets and dot
 * segments are always rejected. Other ambiguous paths are marked, and only a map that ignores the path accepts them.
 *
 *   /reports/a%2Db/?x=1       path "reports/a-b", query "x=1"
 *   /My%20report%20(1).pdf    path "My report (1).pdf"
 *   /a//b  /a%2Fb  /a\b  /a;x/b  /a%252Fb                              ambiguous
 *   /a/../b  /a/..;/b  /a/%252e%252e  /..%20/b  /a%00  /a%zz  http://b/  rejected
 *
 * Percent-decoding happens once. A trailing slash is dropped, so "/a/" and "/a" are the same resource. These functions
 * are pure. */
#ifndef LAPSE_CLIENT_AGENT_MAP_TARGET_H
#define LAPSE_CLIENT_AGENT_MAP_TARGET_H

#include "base/bytes.h"
#include "client/agent/limits.h"

struct agent_target {
    char path[LIMIT_AGENT_PATH + 1]; /* Decoded, without the leading slash; "" for "/". */
    size_t path_len;
    struct slice query;    /* Not decoded, without the question mark; borrowed. */
    const char *ambiguity; /* The static reason why servers could interpret the path differently, or NULL. */
    bool resembles_host;   /* The target starts like "//name", which a URL parser reads as a host. */
};

/* Returns NULL, or a static reason why the target is rejected, in which case `out` is unspecified. */
const char *agent_target_parse(struct slice target, struct agent_target *out);
/* Returns segment `n` of the path, counted from 1, or an empty slice if there are fewer. */
struct slice agent_target_segment(const struct agent_target *target, uint32_t n);

enum agent_query_found { AGENT_QUERY_NONE, AGENT_QUERY_ONE, AGENT_QUERY_AMBIGUOUS };
/* Writes a parameter's form-decoded value to `out`. Returns AGENT_QUERY_AMBIGUOUS if the parameter appears twice, is
 * malformed, or is longer than `size` - 1. It also does so if the query has semicolons, which some applications treat
 * as ampersands. */
enum agent_query_found agent_target_query(const struct agent_target *target, struct slice name, char *out, size_t size,
                                          size_t *len);

/* Decodes %XX, and with `form` also plus signs to spaces. Returns false if `text` is malformed or the result exceeds
 * `size`. */
bool agent_percent_decode(struct slice text, bool form, char *out, size_t size, size_t *len);

#endif
