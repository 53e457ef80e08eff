/* Templates are the strings of a map that contain variables from the request.
 *
 *   ${method}         in lower case            ${path}      decoded, without the leading slash
 *   ${host}           lower case, no port      ${path:2}    its second segment
 *   ${header:NAME}    must appear once         ${query:NAME}  decoded; must appear once
 *   ${client.ip}                               ${source.principal}  the peer's URI SAN
 *   ${client.certificate.sha256}  hex          ${client.certificate.spiffe-id}
 *
 * An absent or empty value causes a denial that names the variable. It never expands to an empty string. If a template
 * has more than one piece, each value except ${path} must be a single segment. A slash in it is rejected, so that a
 * client cannot reach another resource through a crafted header. In a resource, values are encoded by resource_spell.
 * Control characters are always rejected. Expansion is pure. */
#ifndef LAPSE_CLIENT_AGENT_MAP_TEMPLATE_H
#define LAPSE_CLIENT_AGENT_MAP_TEMPLATE_H

#include "base/limits.h"
#include "client/agent/limits.h"
#include "client/agent/map/request.h"
#include "client/agent/map/target.h"

enum agent_variable {
    AGENT_TEXT, /* Literal text. */
    AGENT_METHOD,
    AGENT_HOST,
    AGENT_PATH,
    AGENT_SEGMENT,
    AGENT_QUERY,
    AGENT_HEADER,
    AGENT_CLIENT_IP,
    AGENT_CERTIFICATE_SHA256,
    AGENT_CERTIFICATE_SPIFFE_ID,
    AGENT_SOURCE_PRINCIPAL
};

struct agent_piece {
    enum agent_variable variable;
    struct slice text; /* The literal, or the name of the header or parameter. Points into the template's `text`. */
    uint32_t segment;
};

struct agent_template {
    char text[LIMIT_AGENT_TEMPLATE + 1]; /* The source, as written in the file. */
    struct agent_piece pieces[LIMIT_AGENT_PIECES];
    uint32_t n_pieces; /* 0 if there is no template. */
    bool spells;       /* Encode values with resource_spell. */
};

/* Parses a template, which must not be copied or moved afterwards. Returns INVALID_ARGUMENT with the accepted
 * syntax. */
lapse_result agent_template_parse(const char *text, struct agent_template *template,
                                  struct lapse_error *error) LAPSE_MUST_USE;

/* A request in canonical form, from which templates take their values. */
struct request_attributes {
    const struct agent_request *request;
    struct agent_target target;
    char method[LIMIT_ACTION + 1]; /* lower case */
    char host[LIMIT_RESOURCE + 1];
    char address[46];
    char certificate_sha256[65];
    char spiffe_id[LIMIT_PRINCIPAL + 1]; /* The SPIFFE ID in the client's certificate. */
    uint8_t certificate_hash[32], key_hash[32];
    uint64_t login_signer; /* Identifies the signer of a login certificate. See lapse_guard_query. */
    struct agent_connection connection;
};

enum agent_expansion { AGENT_EXPANDED, AGENT_MISSING, AGENT_AMBIGUOUS, AGENT_TOO_LONG };
/* Expands the template into `out`, NUL-terminated. On failure, `what` names the variable, such as
 * "header:X-Forwarded-User". */
enum agent_expansion agent_template_expand(const struct agent_template *template,
                                           const struct request_attributes *attributes, char *out, size_t size,
                                           struct slice *what);

#endif
