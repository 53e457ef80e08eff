/* Applies maps to requests. map_config.c builds a map from its section. */
#include "client/agent/map/map.h"

#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "base/check.h"
#include "client/agent/limits.h"
#include "proto/grant/token.h"
#include "proto/grant/grant.h"

/* --- Matching ----------------------------------------------------------------------------------------------------- */

static bool host_matches(const char *pattern, const char *host)
{
    size_t len = strlen(host), tail = strlen(pattern) - 1;
    if (*pattern != '*')
        return strcmp(pattern, host) == 0;
    return len > tail && strcmp(host + len - tail, pattern + 1) == 0;
}

static bool method_matches(const struct agent_map *map, const char *method)
{
    bool found = map->n_methods == 0;
    for (uint32_t i = 0; i < map->n_methods && !found; i++)
        found = strcmp(map->methods[i], method) == 0;
    return found;
}

/* The pattern "reports/" plus an asterisk matches "reports" and everything below it. An asterisk alone matches every
 * path. */
static bool path_matches(const char *pattern, const char *path)
{
    size_t len = strlen(pattern);
    if (len == 0 || pattern[len - 1] != '*')
        return strcmp(pattern, path) == 0;
    if (len == 1)
        return true;
    return strncmp(pattern, path, len - 2) == 0 && (path[len - 2] == '/' || path[len - 2] == '\0');
}

static bool matches_host(const struct agent_map *map, const struct request_attributes *attributes)
{
    return map->host[0] == '\0' || host_matches(map->host, attributes->host);
}

static const struct agent_map *find_map(const struct agent_maps *maps, const struct request_attributes *attributes)
{
    for (uint32_t i = 0; i < maps->n; i++) {
        const struct agent_map *map = maps->maps[i];
        if ((!map->has_path || path_matches(map->path, attributes->target.path)) && matches_host(map, attributes) &&
            method_matches(map, attributes->method))
            return map;
    }
    return NULL;
}

/* Returns whether `outer` matches every request that `inner` matches. */
static bool covers_map(const struct agent_map *outer, const struct agent_map *inner)
{
    bool is_covered = (!outer->has_path || path_matches(outer->path, inner->has_path ? inner->path : "*")) &&
                      (outer->host[0] == '\0' || host_matches(outer->host, inner->host)) &&
                      (outer->n_methods == 0 || inner->n_methods > 0);
    for (uint32_t i = 0; i < inner->n_methods && is_covered; i++)
        is_covered = method_matches(outer, inner->methods[i]);
    return is_covered;
}

const struct agent_map *agent_maps_find_covering(const struct agent_maps *maps, uint32_t index)
{
    for (uint32_t i = 0; i < index; i++)
        if (covers_map(maps->maps[i], maps->maps[index]))
            return maps->maps[i];
    return NULL;
}

/* Returns whether some host and method match both maps. */
static bool shares_host_and_method(const struct agent_map *a, const struct agent_map *b)
{
    bool shares_method = a->n_methods == 0;
    for (uint32_t i = 0; i < a->n_methods && !shares_method; i++)
        shares_method = method_matches(b, a->methods[i]);
    return shares_method && (a->host[0] == '\0' || b->host[0] == '\0' || host_matches(a->host, b->host) ||
                             host_matches(b->host, a->host));
}

const struct agent_map *agent_maps_find_bypassed(const struct agent_maps *maps, uint32_t index)
{
    const struct agent_map *later = maps->maps[index];
    const char *pattern = later->has_path ? later->path : "*";
    for (uint32_t i = 0; i < index; i++) {
        const struct agent_map *map = maps->maps[i];
        if (map->has_path && !map->is_public && strcmp(pattern, map->path) != 0 && path_matches(pattern, map->path) &&
            shares_host_and_method(map, later))
            return map;
    }
    return NULL;
}

/* --- Ambiguous paths ---------------------------------------------------------------------------------------------- */

static bool template_uses(const struct agent_template *template, enum agent_variable variable)
{
    for (uint32_t i = 0; i < template->n_pieces; i++)
        if (template->pieces[i].variable == variable)
            return true;
    return false;
}

static bool map_uses(const struct agent_map *map, enum agent_variable variable)
{
    return template_uses(&map->subject, variable) || template_uses(&map->token, variable) ||
           template_uses(&map->resource, variable) || template_uses(&map->action, variable);
}

/* Returns true if the interpretation of the path could change the map's result. An encoded question mark can change the
 * query, and the proxy may derive a header from the route that it has selected by the path. */
static bool depends_on_path(const struct agent_map *map)
{
    return (map->has_path && strcmp(map->path, "*") != 0) || map_uses(map, AGENT_PATH) ||
           map_uses(map, AGENT_SEGMENT) || map_uses(map, AGENT_QUERY) || template_uses(&map->resource, AGENT_HEADER) ||
           template_uses(&map->action, AGENT_HEADER);
}

/* Returns a map through which an ambiguous path could change the decision, or NULL if every interpretation of the path
 * has the same result. */
static const struct agent_map *find_dependent_map(const struct agent_maps *maps,
                                                  const struct request_attributes *attributes)
{
    for (uint32_t i = 0; i < maps->n; i++) {
        const struct agent_map *map = maps->maps[i];
        if (!method_matches(map, attributes->method))
            continue;
        if (attributes->target.resembles_host && (map->host[0] != '\0' || map_uses(map, AGENT_HOST)))
            return map;
        if (matches_host(map, attributes))
            return depends_on_path(map) ? map : NULL;
    }
    return NULL;
}

/* --- Expanding templates ------------------------------------------------------------------------------------------ */

static enum agent_refusal refuse_value(enum agent_refusal refusal, char *detail, const char *part, struct slice what,
                                       const char *reason)
{
    size_t len = what.len > 80 ? 80 : what.len;
    (void)snprintf(detail, AGENT_DETAIL_SIZE, "%s: %.*s %s", part, (int)len, (const char *)what.data, reason);
    return refusal;
}

static enum agent_refusal expand_template(const char *part, const struct agent_template *template,
                                          const struct request_attributes *attributes, char *out, size_t size,
                                          char *detail)
{
    struct slice what = {NULL, 0};
    enum agent_expansion expansion = agent_template_expand(template, attributes, out, size, &what);
    if (expansion != AGENT_EXPANDED)
        *out = '\0'; /* Keep a partial name out of the log. */
    switch (expansion) {
    case AGENT_EXPANDED:
        return AGENT_MAPPED;
    case AGENT_MISSING:
        return refuse_value(AGENT_NO_VALUE, detail, part, what, "is missing");
    case AGENT_AMBIGUOUS:
        return refuse_value(AGENT_AMBIGUOUS_VALUE, detail, part, what, "appears more than once, or is ambiguous");
    default:
        return refuse_value(AGENT_BAD_VALUE, detail, part, what, "is too long");
    }
}

static enum agent_refusal expand_action(const struct agent_map *map, const struct request_attributes *attributes,
                                        struct agent_check_request *check, char *detail)
{
    const struct agent_action *found = NULL;
    if (map->action.n_pieces > 0)
        return expand_template("action", &map->action, attributes, check->action, sizeof check->action, detail);
    for (uint32_t i = 0; i < map->n_actions; i++)
        if (strcmp(map->actions[i].method, attributes->method) == 0 ||
            (found == NULL && strcmp(map->actions[i].method, "*") == 0))
            found = &map->actions[i];
    if (found == NULL)
        return refuse_value(AGENT_NO_ACTION, detail, "action", slice_str(attributes->method),
                            "has no action in this map");
    memcpy(check->action, found->action, sizeof check->action);
    return AGENT_MAPPED;
}

/* Hashes a bearer token. The string may be another kind of credential, which the subject's template handles. It is
 * never logged or echoed. */
static enum agent_refusal parse_token(const struct agent_map *map, const char *text, struct agent_check_request *check,
                                      char *detail)
{
    static const char bearer[] = "Bearer ";
    size_t len = sizeof bearer - 1;
    struct slice token = slice_str(strncasecmp(text, bearer, len) == 0 ? text + len : text);
    check->has_token = token_hash(token, check->token_sha256);
    if (check->has_token || (!token_has_prefix(token) && map->subject.n_pieces > 0))
        return AGENT_MAPPED;
    return refuse_value(AGENT_BAD_TOKEN, detail, "token", slice_str("the presented value"), "is not a bearer token");
}

static enum agent_refusal expand_token(const struct agent_map *map, const struct request_attributes *attributes,
                                       struct agent_check_request *check, char *detail)
{
    char text[LIMIT_AGENT_TEMPLATE];
    struct slice what = {NULL, 0};
    if (map->token.n_pieces == 0)
        return AGENT_MAPPED;
    check->takes_token = true;
    enum agent_expansion expansion = agent_template_expand(&map->token, attributes, text, sizeof text, &what);
    if (expansion == AGENT_AMBIGUOUS)
        return refuse_value(AGENT_AMBIGUOUS_VALUE, detail, "token", what,
                            "appears more than once, or is not valid text");
    enum agent_refusal refusal = AGENT_MAPPED;
    if (expansion == AGENT_EXPANDED)
        refusal = parse_token(map, text, check, detail);
    OPENSSL_cleanse(text, sizeof text);
    return refusal;
}

/* Finds the client's token and name. Either one is sufficient. The name is also needed beside a token, because a lock
 * on that name must deny the request. */
static enum agent_refusal expand_subject(const struct agent_map *map, const struct request_attributes *attributes,
                                         struct agent_check_request *check, char *detail)
{
    enum agent_refusal refusal = expand_token(map, attributes, check, detail);
    if (refusal != AGENT_MAPPED || map->subject.n_pieces == 0)
        return refusal;
    refusal = expand_template("subject", &map->subject, attributes, check->subject, sizeof check->subject, detail);
    if (refusal != AGENT_NO_VALUE)
        return refusal;
    return check->has_token ? AGENT_MAPPED : AGENT_NO_SUBJECT;
}

enum agent_refusal agent_check_request_validate(const struct agent_check_request *check, char detail[AGENT_DETAIL_SIZE])
{
    struct lapse_error error;
    bool has_no_subject = check->subject[0] == '\0';
    if (has_no_subject && !check->has_token)
        return refuse_value(AGENT_NO_SUBJECT, detail, "subject", slice_str("the request"), "has no subject or token");
    if ((has_no_subject || lapse_is_ok(principal_validate(slice_str(check->subject), "subject", &error))) &&
        lapse_is_ok(resource_validate(slice_str(check->resource), false, &error)) &&
        lapse_is_ok(action_validate(slice_str(check->action), &error)))
        return AGENT_MAPPED;
    (void)snprintf(detail, AGENT_DETAIL_SIZE, "%.*s", AGENT_DETAIL_SIZE - 1, error.message);
    return AGENT_BAD_VALUE;
}

enum agent_refusal agent_maps_apply(const struct agent_maps *maps, const struct agent_request *request,
                                    struct agent_check_request *check, char detail[AGENT_DETAIL_SIZE])
{
    struct request_attributes attributes;
    const char *fault = request_attributes_parse(request, &attributes);
    *check = (struct agent_check_request){0};
    if (fault != NULL) {
        (void)snprintf(detail, AGENT_DETAIL_SIZE, "%s", fault);
        return AGENT_BAD_REQUEST;
    }
    const struct agent_map *map = attributes.target.ambiguity == NULL ? NULL : find_dependent_map(maps, &attributes);
    if (map != NULL) {
        (void)snprintf(detail, AGENT_DETAIL_SIZE, "%s, which is ambiguous for the map %s", attributes.target.ambiguity,
                       map->name);
        return AGENT_BAD_REQUEST;
    }
    map = find_map(maps, &attributes);
    if (map == NULL)
        return refuse_value(AGENT_NO_MAP, detail, "map", slice_str("none"), "matches");
    if (map->is_public)
        return AGENT_PUBLIC;
    agent_map_find_subtree(map, check->subtree);
    /* Locks and logouts apply to the presented certificate, even if a token or a header identifies the subject. */
    if (request->principal.len > 0 && request->certificate.len == 0) {
        (void)snprintf(detail, AGENT_DETAIL_SIZE,
                       "the check lacks the client's certificate; set include_peer_certificate in Envoy");
        return AGENT_NO_VALUE;
    }
    enum agent_refusal refusal = expand_subject(map, &attributes, check, detail);
    /* Even a request without a subject shows whether the proxy enforces its resource. */
    char unused[AGENT_DETAIL_SIZE];
    const enum agent_refusal resource_refusal =
        expand_template("resource", &map->resource, &attributes, check->resource, sizeof check->resource,
                        refusal == AGENT_MAPPED ? detail : unused);
    if (refusal == AGENT_MAPPED)
        refusal = resource_refusal;
    if (refusal == AGENT_MAPPED)
        refusal = expand_action(map, &attributes, check, detail);
    /* Copy the presented credentials, because grants may be bound to them. */
    check->has_certificate = attributes.certificate_sha256[0] != '\0';
    if (check->has_certificate)
        memcpy(check->certificate_sha256, attributes.certificate_hash, sizeof check->certificate_sha256);
    check->has_key = check->has_certificate;
    memcpy(check->key_sha256, attributes.key_hash, sizeof check->key_sha256);
    check->login_signer = check->has_certificate ? attributes.login_signer : 0;
    check->connection = attributes.connection;
    CHECK(slice_to_cstr(slice_str(attributes.address), check->address, sizeof check->address));
    CHECK(slice_to_cstr(slice_str(attributes.spiffe_id), check->spiffe_id, sizeof check->spiffe_id));
    return refusal == AGENT_MAPPED ? agent_check_request_validate(check, detail) : refusal;
}

void agent_maps_visit_subjects(const struct agent_maps *maps, const struct agent_request *request,
                               void (*visit)(void *arg, const char *subject), void *arg)
{
    struct request_attributes attributes = {.request = request};
    char subject[LIMIT_SUBJECT + 1];
    struct slice what;
    if (request_attributes_parse(request, &attributes) != NULL) {
        attributes = (struct request_attributes){.request = request};
        if (request->certificate.len > 0)
            (void)agent_certificate_read(request->certificate, &attributes);
    }
    visit(arg, attributes.spiffe_id);
    for (uint32_t i = 0; i < maps->n; i++)
        if (maps->maps[i]->subject.n_pieces > 0 && agent_template_expand(&maps->maps[i]->subject, &attributes, subject,
                                                                         sizeof subject, &what) == AGENT_EXPANDED)
            visit(arg, subject);
}

void agent_map_find_subtree(const struct agent_map *map, char subtree[LIMIT_RESOURCE + 1])
{
    const struct agent_template *resource = &map->resource;
    struct slice prefix = {NULL, 0};
    subtree[0] = '\0';
    if (resource->n_pieces == 0)
        return;
    if (resource->pieces[0].variable == AGENT_TEXT)
        prefix = resource->pieces[0].text;
    if (resource->n_pieces == 1 && prefix.len > 0 && slice_to_cstr(prefix, subtree, LIMIT_RESOURCE + 1) &&
        lapse_is_ok(resource_validate(prefix, false, NULL)))
        return;
    while (prefix.len > 0 && (prefix.len >= LIMIT_RESOURCE || prefix.data[prefix.len - 1] != '/'))
        prefix.len--;
    CHECK(slice_to_cstr(prefix, subtree, LIMIT_RESOURCE) && cstr_append(subtree, LIMIT_RESOURCE + 1, "*"));
    if (!lapse_is_ok(resource_validate(slice_str(subtree), true, NULL)))
        memcpy(subtree, "*", sizeof "*");
}

/* --- The list ----------------------------------------------------------------------------------------------------- */

struct agent_map *agent_maps_get(struct agent_maps *maps, const char *name)
{
    for (uint32_t i = 0; i < maps->n; i++)
        if (strcmp(maps->maps[i]->name, name) == 0)
            return maps->maps[i];
    if (maps->n == LIMIT_AGENT_MAPS)
        return NULL;
    maps->maps = mem_realloc(maps->maps, (maps->n + 1) * sizeof *maps->maps);
    struct agent_map *map = maps->maps[maps->n++] = mem_calloc(1, sizeof *map);
    CHECK(slice_to_cstr(slice_str(name), map->name, sizeof map->name));
    return map;
}

void agent_maps_free(struct agent_maps *maps)
{
    if (maps == NULL)
        return;
    for (uint32_t i = 0; i < maps->n; i++)
        free(maps->maps[i]);
    free(maps->maps);
    *maps = (struct agent_maps){0};
}
