/* Maps a request to a guard query, according to the [map NAME] sections. The first matching map applies. If no map
 * matches, or a value that the map needs is missing, the request is denied with a reason that names the cause.
 *
 *   [map reports]
 *   match.path = /reports/...        (an asterisk in place of the dots: /reports and everything below it)
 *   match.method = GET, HEAD
 *   match.host = intranet.example.org
 *   subject = user:${header:X-Forwarded-User}
 *   resource = web/reports/${path:2}
 *   action = read                    (or a table by method: action.GET = read)
 *   token = ${header:Authorization}  (a bearer token selects its grant, and `subject` then names the presenter)
 *
 *   [map preflights]                 (public requests, which are permitted without a check)
 *   match.method = OPTIONS
 *   public = yes
 *
 * Maps are built from the configuration and are immutable afterwards. These functions are pure. */
#ifndef LAPSE_CLIENT_AGENT_MAP_MAP_H
#define LAPSE_CLIENT_AGENT_MAP_MAP_H

#include "base/settings.h"
#include "client/agent/limits.h"
#include "client/agent/map/request_attributes.h"
#include "client/lib/include/lapse_guard.h"

#define AGENT_MAP_NAME_SIZE 41
#define AGENT_PROGRAM_ID_SIZE 33 /* 32 hexadecimal digits */

struct agent_action {
    char method[LIMIT_ACTION + 1]; /* The HTTP method in lower case, or "*" for all other methods. */
    char action[LIMIT_ACTION + 1];
};

struct agent_map {
    char name[AGENT_MAP_NAME_SIZE];
    uint32_t line; /* The first line of the map's section in the file, for error messages. */
    /* An empty criterion matches every request. */
    char path[LIMIT_AGENT_TEMPLATE + 1]; /* A path, which may end in an asterisk, without the leading slash. */
    char host[LIMIT_RESOURCE + 1];       /* lower case; may begin with "*." */
    char methods[LIMIT_AGENT_ACTIONS][LIMIT_ACTION + 1]; /* lower case */
    uint32_t n_methods;
    bool has_path;
    struct agent_template subject, resource, action, token;
    struct agent_action actions[LIMIT_AGENT_ACTIONS]; /* Actions by method. Used if `action` is not set. */
    uint32_t n_actions;
    bool is_public; /* Matching requests need no grant, and no template is expanded. */
};

struct agent_maps {
    struct agent_map **maps;
    uint32_t n;
};

/* Returns the map with this name, or appends an empty one. Returns NULL beyond LIMIT_AGENT_MAPS. */
struct agent_map *agent_maps_get(struct agent_maps *maps, const char *name);
void agent_maps_free(struct agent_maps *maps); /* accepts NULL and a zeroed struct */
/* Returns an earlier map that matches all requests of the map at `index` (below maps->n), which therefore never
 * applies. Returns NULL if no single map does. */
const struct agent_map *agent_maps_find_covering(const struct agent_maps *maps, uint32_t index);
/* Returns an earlier map that protects a part of the paths of the map at `index` (below maps->n), or NULL. Another
 * spelling of such a path, such as /Admin for /admin, falls through to the map at `index`. */
const struct agent_map *agent_maps_find_bypassed(const struct agent_maps *maps, uint32_t index);

/* Writes the narrowest resource or subtree that covers all resources of the map, or "" for a public map. */
void agent_map_find_subtree(const struct agent_map *map, char subtree[LIMIT_RESOURCE + 1]);

/* The settings of a struct agent_map. */
extern const struct setting agent_map_settings[];
/* Checks that a section is complete. Returns INVALID_ARGUMENT with the missing setting. */
lapse_result agent_map_check(const struct agent_map *map, struct lapse_error *error) LAPSE_MUST_USE;

/* A check request for the guard. It owns its strings. An empty member was not presented. */
struct agent_check_request {
    char subject[LIMIT_SUBJECT + 1];
    char resource[LIMIT_PATH + 1];
    char action[LIMIT_ACTION + 1];
    char spiffe_id[LIMIT_PRINCIPAL + 1];
    uint8_t certificate_sha256[32];
    bool has_certificate;
    uint8_t key_sha256[32]; /* Hash of the certificate's public key, which a thumbprint does not reveal. */
    uint64_t login_signer;  /* Identifies the signer of a login certificate. See lapse_guard_query. */
    bool has_key;
    char address[46];
    uint8_t token_sha256[32]; /* With a token, `subject` may be empty, because the token's grant names the subject. */
    bool has_token;
    bool is_observed; /* The request is served whatever the decision, so it consumes no use and is never terminated. */
    char subtree[LIMIT_RESOURCE + 1]; /* The result of agent_map_find_subtree for the matching map, or "". */
    bool takes_token;                 /* The map accepts a bearer token. */
    bool is_repeated; /* An earlier check has admitted the same login, and has already counted a use of the grant. */
    /* The guard's cache must have reached this revision before the decision; 0 accepts any revision. */
    uint64_t revision;
    struct agent_connection connection; /* The connection that will carry the permitted request. */
    /* A program that closes its own connections sends its ID and its name for the connection instead of `connection`.
     * Both are "" otherwise. */
    char program[AGENT_PROGRAM_ID_SIZE];
    char program_connection[LIMIT_PROGRAM_CONNECTION_NAME + 1];
};

/* The reason why a request does not yield a guard query. */
enum agent_refusal {
    AGENT_MAPPED = 0,
    AGENT_BAD_REQUEST, /* Invalid target, method, host, address or certificate. */
    AGENT_NO_MAP,
    AGENT_NO_SUBJECT, /* No identity was presented (401). */
    AGENT_NO_VALUE,
    AGENT_AMBIGUOUS_VALUE, /* A value appears twice or can be read in two ways. */
    AGENT_BAD_VALUE,       /* The result is not a valid subject, resource or action. */
    AGENT_NO_ACTION,       /* The map has no action for this method. */
    AGENT_PUBLIC,          /* Not a refusal: the map permits the request without a grant. */
    AGENT_BAD_TOKEN        /* A malformed value that starts like a token or is the only credential (401). */
};

#define AGENT_DETAIL_SIZE 160

/* Maps a request. Returns AGENT_MAPPED and fills `check`, or returns a refusal with a human-readable `detail`. */
enum agent_refusal agent_maps_apply(const struct agent_maps *maps, const struct agent_request *request,
                                    struct agent_check_request *check, char detail[AGENT_DETAIL_SIZE]);
/* Calls `visit` with each subject that any map derives from the headers and the certificate of a request, even if the
 * request is invalid. The names are not validated, and are valid only during the call. */
void agent_maps_visit_subjects(const struct agent_maps *maps, const struct agent_request *request,
                               void (*visit)(void *arg, const char *subject), void *arg);
/* Validates the subject, resource and action. Returns AGENT_MAPPED, AGENT_NO_SUBJECT or AGENT_BAD_VALUE. */
enum agent_refusal agent_check_request_validate(const struct agent_check_request *check,
                                                char detail[AGENT_DETAIL_SIZE]);

#endif
