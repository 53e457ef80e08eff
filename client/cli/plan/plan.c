#include "client/cli/plan/plan.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/limits.h"
#include "base/line_file.h"
#include "base/settings.h"
#include "base/split.h"
#include "client/limits.h"
#include "net/host_port.h"

#define LETTERS "abcdefghijklmnopqrstuvwxyz"
#define CAPITALS "ABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"
#define NODE_ID_MAX 1000000

/* The syntax of a value. A value starts with a character from `first`, so that no program mistakes it for a flag. */
struct form {
    const char *first, *others, *accepted;
};
static const struct form host_form = {LETTERS DIGITS, ".-", "a host name in lower case, or an IP address"};
static const struct form domain_form = {LETTERS DIGITS, ".-", "a domain in lower case, such as example.org"};
static const struct form name_form = {LETTERS DIGITS, "-", "a name of a-z, 0-9 and '-'"};
static const struct form database_form = {LETTERS CAPITALS DIGITS "_", ".-",
                                          "a database name of A-Z, a-z, 0-9, '_', '.' and '-'"};
static const struct form scope_form = {LETTERS CAPITALS DIGITS "*", "/._-", "a resource or a subtree, such as web/*"};
static const struct form networks_form = {DIGITS "abcdef:", "./,",
                                          "addresses or networks, such as 192.0.2.10,10.0.0.0/8"};
static const struct form path_form = {"/", LETTERS CAPITALS DIGITS " ._+-@~",
                                      "an absolute path of letters, digits, spaces and ._+-@~"};

static lapse_result parse_value(const struct form *form, struct slice value, char *out, size_t size,
                                struct lapse_error *error)
{
    bool fits = value.len > 0;
    for (size_t i = 0; i < value.len; i++)
        fits &= strchr(form->first, value.data[i]) != NULL || (i > 0 && strchr(form->others, value.data[i]) != NULL);
    if (!fits || !slice_to_cstr(value, out, size))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%.*s\" is invalid; use %s, at most %zu characters",
                          (int)value.len, (const char *)value.data, form->accepted, size - 1);
    return lapse_ok();
}

/* Parses a host name or an IP address. An IPv6 address may be enclosed in brackets, and is stored in canonical form. */
static lapse_result parse_host(struct slice text, char host[PLAN_HOST_SIZE], struct lapse_error *error)
{
    char literal[INET6_ADDRSTRLEN];
    struct in6_addr address;
    const bool has_brackets = text.len > 2 && text.data[0] == '[' && text.data[text.len - 1] == ']';
    if (slice_to_cstr(has_brackets ? slice_of(text.data + 1, text.len - 2) : text, literal, sizeof literal) &&
        inet_pton(AF_INET6, literal, &address) == 1 && inet_ntop(AF_INET6, &address, host, PLAN_HOST_SIZE) != NULL)
        return lapse_ok();
    return parse_value(&host_form, text, host, PLAN_HOST_SIZE, error);
}

/* Parses HOST[:PORT]. Without a port, machine->port keeps its value. An IPv6 address with a port needs brackets. */
static lapse_result parse_address(struct slice text, struct plan_machine *machine, struct lapse_error *error)
{
    const struct host_port_parts parts = host_port_split(text);
    const bool is_bare_ipv6 = !parts.has_brackets && parts.has_colon && memchr(text.data, ':', parts.host.len) != NULL;
    if (!parts.has_colon || parts.written_host.len == 0 || is_bare_ipv6)
        return parse_host(text, machine->host, error);
    if (parts.port <= 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%.*s\" is invalid; use HOST or HOST:PORT, with a port from 1 to 65535", (int)text.len,
                          (const char *)text.data);
    machine->port = (uint16_t)parts.port;
    return parse_host(parts.written_host, machine->host, error);
}

static lapse_result parse_node(const char *address, struct plan_machine *node, struct lapse_error *error)
{
    node->port = PLAN_NODE_PORT;
    lapse_result result = parse_address(slice_str(address), node, error);
    if (lapse_is_ok(result) && node->port > UINT16_MAX - 3)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "\"%s\" is invalid; a node also uses the next three ports, so use a port up to %u", address,
                          UINT16_MAX - 3);
    return result;
}

static const struct plan_machine *find_host(const struct plan_machines *list, const char *host)
{
    for (uint32_t i = 0; i < list->n; i++)
        if (strcmp(list->at[i].host, host) == 0)
            return &list->at[i];
    return NULL;
}

static lapse_result append_machine(struct plan_machines *list, const struct plan_machine *machine, uint32_t max,
                                   struct lapse_error *error)
{
    if (list->n >= max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot add %s: a plan has at most %u machines of this kind",
                          machine->host, max);
    list->at[list->n++] = *machine;
    return lapse_ok();
}

/* Adds a node given as "1=lapse1.example.org". */
static lapse_result add_numbered(struct plan_machines *list, const char *item, struct lapse_error *error)
{
    struct plan_machine node = {0};
    char *end;
    unsigned long id = strtoul(item, &end, 10);
    if (*end != '=' || id == 0 || id > NODE_ID_MAX)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" is invalid; use NUMBER=HOST", item);
    node.id = (uint32_t)id;
    lapse_result result = parse_node(end + 1, &node, error);
    return lapse_is_ok(result) ? append_machine(list, &node, PLAN_MACHINES_MAX, error) : result;
}

/* Adds a database given as "db1.example.org/orders" or "db1.example.org:5433/orders". */
static lapse_result add_database(struct plan_machines *list, const char *item, struct lapse_error *error)
{
    struct plan_machine new = {.port = PLAN_DATABASE_PORT};
    uint32_t n_on_host = 0;
    const char *slash = strchr(item, '/');
    if (slash == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" is invalid; use HOST[:PORT]/DATABASE", item);
    lapse_result result = parse_address(slice_of(item, (size_t)(slash - item)), &new, error);
    if (lapse_is_ok(result))
        result = parse_value(&database_form, slice_str(slash + 1), new.database, sizeof new.database, error);
    for (uint32_t i = 0; i < list->n && lapse_is_ok(result); i++) {
        const struct plan_machine *there = &list->at[i];
        bool same_host = strcmp(there->host, new.host) == 0, same_name = strcmp(there->database, new.database) == 0;
        if (same_host && same_name && there->port == new.port)
            return lapse_ok();
        if (same_name)
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                              "cannot add %s: the plan already has a database %s (host %s, port %u), and both would be "
                              "the same resource. Configure the second database manually; see lapse-proxy(5)",
                              item, there->database, there->host, there->port);
        n_on_host += same_host;
    }
    if (n_on_host == LIMIT_PROXY_DATABASES)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "cannot add %s: a proxy serves at most %u databases. Configure a second proxy manually; see lapse-proxy(5)",
            item, LIMIT_PROXY_DATABASES);
    return lapse_is_ok(result) ? append_machine(list, &new, PLAN_MACHINES_MAX, error) : result;
}

/* Adds an agent given as "web1.example.org/web/reports". */
static lapse_result add_agent(struct plan_machines *list, const char *item, struct lapse_error *error)
{
    struct plan_machine new = {0};
    char part[PLAN_PART_SIZE];
    const size_t host_len_max = PLAN_PART_SIZE - sizeof PLAN_AGENT_PREFIX;
    const char *slash = strchr(item, '/');
    if (slash == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "\"%s\" is invalid; use HOST/SCOPE", item);
    lapse_result result = parse_host(slice_of(item, (size_t)(slash - item)), new.host, error);
    if (lapse_is_ok(result))
        result = parse_value(&scope_form, slice_str(slash + 1), new.scope, sizeof new.scope, error);
    if (!lapse_is_ok(result))
        return result;
    if (strlen(new.host) > host_len_max)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "cannot add %s: an agent's host name has at most %zu characters; use a shorter alias", item,
                          host_len_max);
    const struct plan_machine *there = find_host(list, new.host);
    if (there == NULL)
        return append_machine(list, &new, PLAN_MACHINES_MAX, error);
    if (strcmp(there->scope, new.scope) != 0)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "cannot add %s: the host already has an agent; change its scopes in %s/agent.conf", item,
                          plan_part_name(there, part));
    return result;
}

const char *plan_part_name(const struct plan_machine *machine, char part[PLAN_PART_SIZE])
{
    if (machine->id != 0)
        (void)snprintf(part, PLAN_PART_SIZE, "node%u", machine->id);
    else if (*machine->scope == '\0')
        (void)snprintf(part, PLAN_PART_SIZE, "%s-db", machine->database);
    else
        (void)snprintf(part, PLAN_PART_SIZE, PLAN_AGENT_PREFIX "%.*s", (int)(PLAN_PART_SIZE - sizeof PLAN_AGENT_PREFIX),
                       machine->host);
    for (char *colon = strchr(part, ':'); colon != NULL; colon = strchr(colon, ':'))
        *colon = '-';
    return part;
}

/* Removes all machines that have the same host as the part. */
static bool remove_from_list(struct plan_machines *list, const char *part, char host[PLAN_HOST_SIZE])
{
    char name[PLAN_PART_SIZE];
    uint32_t i = 0, n_retained = 0;
    while (i < list->n && strcmp(plan_part_name(find_host(list, list->at[i].host), name), part) != 0)
        i++;
    if (i == list->n)
        return false;
    memcpy(host, list->at[i].host, PLAN_HOST_SIZE);
    for (i = 0; i < list->n; i++)
        if (strcmp(list->at[i].host, host) != 0)
            list->at[n_retained++] = list->at[i];
    list->n = n_retained;
    return true;
}

bool plan_remove_part(struct plan *plan, const char *part, char host[PLAN_HOST_SIZE])
{
    if (strcmp(part, "backup") != 0 || *plan->backup == '\0')
        return remove_from_list(&plan->agents, part, host) || remove_from_list(&plan->databases, part, host);
    memcpy(host, plan->backup, PLAN_HOST_SIZE);
    *plan->backup = '\0';
    return true;
}

const struct plan_machine *plan_find_proxy(const struct plan *plan, const struct plan_machine *database)
{
    return find_host(&plan->databases, database->host);
}

static char *copy_text(struct slice text)
{
    return memcpy(mem_calloc(text.len + 1, 1), text.data, text.len);
}

lapse_result plan_set(struct plan *plan, const char *key, const char *value, struct lapse_error *error)
{
    const struct {
        const char *key;
        const struct form *form; /* The syntax of the key's value; NULL if the value is a list. */
        size_t offset, size;
    } keys[] = {
#define KEY(member, form) {#member, form, SETTING_MEMBER(struct plan, member)}
        KEY(name, &name_form),
        KEY(domain, &domain_form),
        KEY(token, &name_form),
        KEY(authority, &name_form),
        KEY(packages, &path_form),
        KEY(backup, &host_form),
        KEY(metrics_from, &networks_form),
        KEY(first, NULL),
        KEY(nodes, NULL),
        KEY(removed, NULL),
        KEY(databases, NULL),
        KEY(agents, NULL),
#undef KEY
    };
    size_t i = 0, n = sizeof keys / sizeof *keys;
    while (i < n && strcmp(keys[i].key, key) != 0)
        i++;
    if (i == n)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "unknown setting \"%s\"; remove it", key);
    void *member = (char *)plan + keys[i].offset;
    if (keys[i].form == &host_form)
        return parse_host(slice_str(value), member, error);
    if (keys[i].form != NULL)
        return parse_value(keys[i].form, slice_str(value), member, keys[i].size, error);

    lapse_result result = lapse_ok();
    lapse_result (*add)(struct plan_machines *, const char *, struct lapse_error *) =
        member == &plan->databases ? add_database
        : member == &plan->agents  ? add_agent
                                   : add_numbered;
    for (struct slice rest = slice_str(value), item; lapse_is_ok(result) && split_next(&rest, ',', &item);) {
        char *text = copy_text(item);
        result = add(member, text, error);
        free(text);
    }
    return result;
}

static uint32_t last_id(const struct plan *plan)
{
    uint32_t id = 0;
    const struct plan_machines *lists[] = {&plan->first, &plan->nodes, &plan->removed};
    for (size_t k = 0; k < sizeof lists / sizeof *lists; k++)
        for (uint32_t i = 0; i < lists[k]->n; i++)
            id = lists[k]->at[i].id > id ? lists[k]->at[i].id : id;
    return id;
}

lapse_result plan_add_node(struct plan *plan, const char *host, struct lapse_error *error)
{
    struct plan_machine node = {.id = last_id(plan) + 1};
    lapse_result result = parse_node(host, &node, error);
    const struct plan_machine *there = find_host(&plan->nodes, node.host);
    if (!lapse_is_ok(result) || (there != NULL && there->port == node.port))
        return result;
    if (there != NULL)
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "cannot add %s: the host already has node %u on port %u, and each node requires its own machine", host,
            there->id, there->port);
    return append_machine(&plan->nodes, &node, LIMIT_PEERS, error);
}

lapse_result plan_replace_node(struct plan *plan, const char *dir, const char *old, const char *host,
                               struct lapse_error *error)
{
    char mark[PATH_MAX];
    struct plan_machines *nodes = &plan->nodes;
    struct plan_machine from = {0}, to = {0};
    lapse_result result = parse_node(old, &from, error);
    if (lapse_is_ok(result))
        result = parse_node(host, &to, error);
    if (!lapse_is_ok(result))
        return result;
    const struct plan_machine *leaves = find_host(nodes, from.host), *there = find_host(nodes, to.host);
    if (there != NULL && there->port == to.port && find_host(&plan->removed, from.host) != NULL) {
        (void)snprintf(mark, sizeof mark, "%s/node%u/initialised", dir, there->id);
        if (leaves == NULL || (leaves == there && access(mark, F_OK) != 0))
            return lapse_ok();
    }
    if (leaves == NULL)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "the plan has no node on %s: see `nodes` in %s/plan.conf", old,
                          dir);
    if (there != NULL && there != leaves)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s already runs node %u; specify another machine", host,
                          there->id);
    if (nodes->n < 3)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "the remaining nodes would have no quorum without this node; see docs/operations/restore.md");
    result = append_machine(&plan->removed, leaves, PLAN_MACHINES_MAX, error);
    if (!lapse_is_ok(result))
        return result;
    size_t at = (size_t)(leaves - nodes->at);
    memmove(&nodes->at[at], &nodes->at[at + 1], (--nodes->n - at) * sizeof *leaves);
    return plan_add_node(plan, host, error);
}

struct plan_reading {
    struct plan *plan;
    char keys[256]; /* The keys that were read, each followed by "=". It starts with "=". */
};

/* Parses KEY=VALUE, where the value may be enclosed in quotes, as in a shell. */
static lapse_result read_line(void *arg, struct slice line, unsigned number, struct lapse_error *error)
{
    struct plan_reading *reading = arg;
    char mark[40];
    (void)number;
    if (line.data[0] == '#')
        return lapse_ok();
    if (slice_find(line, '=') == line.len)
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "expected KEY=VALUE, or a comment that starts with #");
    const struct slice name = split_trim(slice_cut(&line, '='));
    line = split_trim(line);
    if (line.len >= 2 && (line.data[0] == '\'' || line.data[0] == '"') && line.data[line.len - 1] == line.data[0])
        line = slice_of(line.data + 1, line.len - 2);
    char *key = copy_text(name), *value = copy_text(line);
    (void)snprintf(mark, sizeof mark, "=%.32s=", key);
    lapse_result result = lapse_ok();
    if (strstr(reading->keys, mark) != NULL)
        result =
            lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s is set twice; combine the two lines, or remove one", key);
    else if (*value != '\0')
        result = plan_set(reading->plan, key, value, error);
    cstr_append(reading->keys, sizeof reading->keys, "%s", mark + 1);
    free(value);
    free(key);
    return result;
}

lapse_result plan_read(const char *dir, struct plan *plan, struct lapse_error *error)
{
    char path[PATH_MAX];
    struct plan_reading reading = {plan, "="};
    (void)snprintf(path, sizeof path, "%s/plan.conf", dir);
    const lapse_result result = line_file_read(path, read_line, &reading, LAPSE_FAILED_PRECONDITION, error);
    if (lapse_is_ok(result) && (*plan->name == '\0' || *plan->domain == '\0' || *plan->token == '\0' ||
                                plan->first.n == 0 || plan->nodes.n == 0))
        return lapse_fail(
            error, LAPSE_FAILED_PRECONDITION,
            "%s lacks one of name, domain, token, first and nodes; restore the file from a copy of the plan", path);
    return result;
}
