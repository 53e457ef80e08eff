/* Writes a plan's files from templates/, replacing each @WORD@ with a value.
 *
 * Scripts are regenerated each time. A configuration file belongs to the operator once it exists, so only the lines
 * that name nodes are updated, and new databases are appended. */
#include "client/cli/plan/plan.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "base/split.h"
#include "client/cli/plan/plan_templates.h"

struct writer {
    const char *dir;
    const struct plan *plan;
    const struct plan_machine *machine; /* The machine whose files are being written. */
    char part[PLAN_PART_SIZE];          /* The directory of these files. */
    lapse_result result;                /* Nothing more is written after a failure. */
    struct lapse_error *error;
};

#define AGENT_METRICS_PORT 7482
#define PROXY_METRICS_PORT 7483
#define ROLES_NAME_SIZE (PLAN_DATABASE_SIZE + sizeof "roles-.sql")

/* The port that follows a host. The first four are offsets from a node's client port. */
enum port_form { PORT_CLIENT, PORT_PEER, PORT_HTTP, PORT_LOGIN, PORT_METRICS, PORT_UNLESS_DEFAULT, PORT_NONE };
enum list_form { WITH_ID = 1, BUT_SELF = 2, QUOTED = 4, WITH_RESOURCE = 8, ONLY_PROXIES = 16 };

static bool is_ipv6(const struct plan_machine *machine)
{
    return strchr(machine->host, ':') != NULL;
}

static void put_address(FILE *out, const struct plan_machine *machine, enum port_form port)
{
    fprintf(out, is_ipv6(machine) ? "[%s]" : "%s", machine->host);
    if (port <= PORT_LOGIN)
        fprintf(out, ":%u", machine->port + port);
    else if (port == PORT_METRICS)
        fprintf(out, ":%u", *machine->scope != '\0' ? AGENT_METRICS_PORT : PROXY_METRICS_PORT);
    else if (port == PORT_UNLESS_DEFAULT && machine->port != (machine->id != 0 ? PLAN_NODE_PORT : PLAN_DATABASE_PORT))
        fprintf(out, ":%u", machine->port);
}

static void put_list(FILE *out, const struct writer *writer, const struct plan_machines *list, enum port_form port,
                     int form)
{
    const char *comma = "", *quote = form & QUOTED ? "\"" : "";
    for (const struct plan_machine *one = list->at; one < ARRAY_END(list->at, list->n); one++) {
        if (((form & BUT_SELF) && one == writer->machine) ||
            ((form & ONLY_PROXIES) && one != plan_find_proxy(writer->plan, one)))
            continue;
        fprintf(out, "%s%s", comma, quote);
        if (form & WITH_ID)
            fprintf(out, "%u=", one->id);
        put_address(out, one, port);
        if (form & WITH_RESOURCE)
            fprintf(out, "/%s", *one->scope != '\0' ? one->scope : one->database);
        fputs(quote, out);
        comma = form & QUOTED ? ", " : ",";
    }
}

/* Returns the database after `previous` on the same host, or NULL. */
static const struct plan_machine *next_on_host(const struct plan *plan, const struct plan_machine *previous)
{
    for (const struct plan_machine *one = previous + 1; one < ARRAY_END(plan->databases.at, plan->databases.n); one++)
        if (strcmp(one->host, previous->host) == 0)
            return one;
    return NULL;
}

static void format_roles_name(const struct plan *plan, const struct plan_machine *database, char name[ROLES_NAME_SIZE])
{
    const bool is_first_on_host = database == plan_find_proxy(plan, database);
    (void)snprintf(name, ROLES_NAME_SIZE, "roles%s%s.sql", is_first_on_host ? "" : "-",
                   is_first_on_host ? "" : database->database);
}

/* Writes the databases of the current proxy as shell words of the form NAME:PORT:FILE. */
static void put_proxy_databases(FILE *out, const struct writer *writer)
{
    char roles[ROLES_NAME_SIZE];
    for (const struct plan_machine *one = writer->machine; one != NULL; one = next_on_host(writer->plan, one)) {
        format_roles_name(writer->plan, one, roles);
        fprintf(out, "%s%s:%u:%s", one == writer->machine ? "" : " ", one->database, one->port, roles);
    }
}

static void put_point_targets(FILE *out, const struct writer *writer)
{
    const struct plan *plan = writer->plan;
    put_list(out, writer, &plan->databases, PORT_METRICS, QUOTED | ONLY_PROXIES);
    fputs(plan->databases.n > 0 && plan->agents.n > 0 ? ", " : "", out);
    put_list(out, writer, &plan->agents, PORT_METRICS, QUOTED);
}

/* Writes the value of a placeholder. Returns false if `word` is not a placeholder. */
static bool put_value(FILE *out, const struct writer *writer, struct slice word)
{
    const struct plan *plan = writer->plan;
    const struct plan_machine *machine = writer->machine;
    const struct plan_machine any = {.host = "0.0.0.0", .port = machine->port},
                              any6 = {.host = "::", .port = machine->port};
    const struct plan_machine *listen = is_ipv6(machine) ? &any6 : &any;
    char id[16], port[8];
    (void)snprintf(id, sizeof id, "%u", machine->id);
    (void)snprintf(port, sizeof port, "%u", machine->port);
    const struct {
        const char *word, *text; /* One of `text`, `machine` and `list` is set. */
        const struct plan_machine *machine;
        const struct plan_machines *list;
        enum port_form port;
        int form;
    } values[] = {
        {"NAME", plan->name},
        {"DOMAIN", plan->domain},
        {"TOKEN", plan->token},
        {"AUTHORITY", plan->authority},
        {"PACKAGES", plan->packages},
        {"BACKUP", plan->backup},
        {"METRICS_FROM", plan->metrics_from},
        {"ID", id},
        {"HOST", machine->host},
        {"PORT", port},
        {"DATABASE", machine->database},
        {"SCOPE", machine->scope},
        {"PART", writer->part},
        {"ADDRESS", .machine = machine, .port = PORT_UNLESS_DEFAULT},
        {"URL_HOST", .machine = machine, .port = PORT_NONE},
        {"LISTEN", .machine = listen, .port = PORT_NONE},
        {"LISTEN_CLIENT", .machine = listen, .port = PORT_CLIENT},
        {"LISTEN_PEER", .machine = listen, .port = PORT_PEER},
        {"LISTEN_HTTP", .machine = listen, .port = PORT_HTTP},
        {"LISTEN_LOGIN", .machine = listen, .port = PORT_LOGIN},
        {"FIRST", .list = &plan->first, PORT_UNLESS_DEFAULT, WITH_ID},
        {"NODES", .list = &plan->nodes, PORT_UNLESS_DEFAULT, WITH_ID},
        {"REMOVED", .list = &plan->removed, PORT_UNLESS_DEFAULT, WITH_ID},
        {"DATABASES", .list = &plan->databases, PORT_UNLESS_DEFAULT, WITH_RESOURCE},
        {"AGENTS", .list = &plan->agents, PORT_NONE, WITH_RESOURCE},
        {"MEMBERS", .list = &plan->first, PORT_PEER, WITH_ID},
        {"JOIN", .list = &plan->nodes, PORT_PEER, WITH_ID | BUT_SELF},
        {"ENDPOINTS", .list = &plan->nodes, PORT_CLIENT},
        {"NODE_TARGETS", .list = &plan->nodes, PORT_HTTP, QUOTED},
    };
    if (slice_equal(word, slice_str("PROXY_DATABASES"))) {
        put_proxy_databases(out, writer);
        return true;
    }
    if (slice_equal(word, slice_str("POINT_TARGETS"))) {
        put_point_targets(out, writer);
        return true;
    }
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        if (!slice_equal(word, slice_str(values[i].word)))
            continue;
        if (values[i].list != NULL)
            put_list(out, writer, values[i].list, values[i].port, values[i].form);
        else if (values[i].machine != NULL)
            put_address(out, values[i].machine, values[i].port);
        else
            fputs(values[i].text, out);
        return true;
    }
    return false;
}

static void put_template(FILE *out, const struct writer *writer, const char *at)
{
    while (*at != '\0') {
        size_t len = *at == '@' ? strspn(at + 1, "ABCDEFGHIJKLMNOPQRSTUVWXYZ_") : 0;
        if (len > 0 && at[len + 1] == '@' && put_value(out, writer, slice_of(at + 1, len)))
            at += len + 2;
        else
            fputc(*at++, out);
    }
}

/* Returns the key of a line of a configuration file, however the line is indented and spaced. */
static struct slice find_key(const char *line)
{
    return split_trim(slice_of(line, strcspn(line, "=:")));
}

static bool is_database_header(const char *line, const char *database)
{
    struct slice rest = split_trim(slice_str(line));
    if (!slice_starts_with(rest, slice_str("[")))
        return false;
    rest = slice_skip(rest, 1);
    struct slice section = split_trim(slice_cut(&rest, ']'));
    return slice_equal(slice_cut(&section, ' '), slice_str("database")) &&
           slice_equal(split_trim(section), slice_str(database));
}

/* Copies a configuration file, with current values in the lines that name nodes. `is_model` means that the file
 * belongs to another agent, or to the first node. A node's listen addresses are then replaced if it has another port or
 * address family. */
static void put_updated(FILE *out, const struct writer *writer, FILE *old, bool is_model)
{
    static const char *const lines[] = {"endpoints = @ENDPOINTS@\n",
                                        "LAPSE_ENDPOINTS=@ENDPOINTS@\n",
                                        "join = @JOIN@\n",
                                        "id = @ID@\n",
                                        "client = @LISTEN_CLIENT@\n",
                                        "peer = @LISTEN_PEER@\n",
                                        "http = @LISTEN_HTTP@\n",
                                        "login = @LISTEN_LOGIN@\n"};
    const struct plan_machine *model = &writer->plan->nodes.at[0];
    size_t size = 0, n = writer->machine->id == 0 ? 2 : 4; /* A point's `id` is not a node ID, and is kept. */
    const bool is_agent = *writer->machine->scope != '\0';
    if (is_model && !is_agent && (model->port != writer->machine->port || is_ipv6(model) != is_ipv6(writer->machine)))
        n = ARRAY_LEN(lines);
    char *line = NULL;
    while (getline(&line, &size, old) >= 0) {
        size_t i = 0;
        while (i < n && !slice_equal(find_key(line), find_key(lines[i])))
            i++;
        if (i < n)
            put_template(out, writer, lines[i]);
        else if (is_model && is_agent && slice_equal(find_key(line), slice_str("id")))
            put_template(out, writer, "id = @PART@\n");
        else
            fputs(line, out);
    }
    free(line);
}

static void record_write_error(struct writer *writer, const char *path)
{
    writer->result = lapse_fail(writer->error, LAPSE_UNAVAILABLE, "cannot write %s: %s", path, strerror(errno));
}

enum file_kind { GENERATED, SCRIPT, OPERATOR_OWNED };

static void save_file(struct writer *writer, const char *path, struct slice text, enum file_kind kind)
{
    const struct replace_options options = {.mode = kind == SCRIPT ? 0755 : 0644};
    writer->result = replace_file(path, text, options, writer->error);
}

/* Writes one file. If it does not exist and the file `model` does, `model` is used instead of the template. `model` may
 * be NULL. */
static void write_file(struct writer *writer, const char *name, const char *template, enum file_kind kind,
                       const char *model)
{
    char path[PATH_MAX], *text = NULL;
    size_t len = 0;
    if (!lapse_is_ok(writer->result))
        return;
    (void)snprintf(path, sizeof path, "%s/%s/%s", writer->dir, writer->part, name);
    FILE *old = kind == OPERATOR_OWNED ? fopen(path, "re") : NULL;
    if (kind == OPERATOR_OWNED && old == NULL && errno != ENOENT) {
        record_write_error(writer, path);
        return;
    }
    const bool is_model = old == NULL && model != NULL;
    if (is_model)
        old = fopen(model, "re");
    FILE *out = open_memstream(&text, &len);
    CHECK(out != NULL);
    if (old == NULL) {
        put_template(out, writer, template);
    } else {
        put_updated(out, writer, old, is_model);
        (void)fclose(old);
    }
    CHECK(fclose(out) == 0);
    save_file(writer, path, slice_of(text, len), kind);
    free(text);
}

/* Adds the current database to proxy.conf, and writes its roles. A database is new until its roles exist, so a section
 * that the operator has removed or renamed is not added again. */
static void write_database(struct writer *writer)
{
    char roles[ROLES_NAME_SIZE], path[PATH_MAX], *text = NULL, *line = NULL;
    size_t len = 0, size = 0;
    bool has_section = false;
    format_roles_name(writer->plan, writer->machine, roles);
    (void)snprintf(path, sizeof path, "%s/%s/%s", writer->dir, writer->part, roles);
    if (!lapse_is_ok(writer->result) || access(path, F_OK) == 0)
        return;
    (void)snprintf(path, sizeof path, "%s/%s/proxy.conf", writer->dir, writer->part);
    FILE *old = fopen(path, "re");
    if (old == NULL) {
        record_write_error(writer, path);
        return;
    }
    FILE *out = open_memstream(&text, &len);
    CHECK(out != NULL);
    while (getline(&line, &size, old) >= 0) {
        has_section = has_section || is_database_header(line, writer->machine->database);
        fputs(line, out);
    }
    if (!has_section)
        put_template(out, writer, template_database_conf);
    CHECK(fclose(out) == 0);
    (void)fclose(old);
    save_file(writer, path, slice_of(text, len), OPERATOR_OWNED);
    free(line);
    free(text);
    write_file(writer, roles, template_roles_sql, OPERATOR_OWNED, NULL);
}

/* Creates the directory writer->part, and writes the files that every machine needs. */
static void begin_part(struct writer *writer, const struct plan_machine *machine, const char *install)
{
    char path[PATH_MAX];
    writer->machine = machine;
    (void)snprintf(path, sizeof path, "%s/%s", writer->dir, writer->part);
    if (lapse_is_ok(writer->result) && mkdir(path, 0700) != 0 && errno != EEXIST)
        record_write_error(writer, path);
    write_file(writer, "install.sh", install, SCRIPT, NULL);
    write_file(writer, "common.sh", template_common_sh, GENERATED, NULL);
}

/* Moves the directories of removed nodes aside, so that they are not installed again. */
static void retire_removed_nodes(struct writer *writer)
{
    char from[PATH_MAX], to[PATH_MAX];
    const struct plan_machines *removed = &writer->plan->removed;
    for (uint32_t i = 0; i < removed->n && lapse_is_ok(writer->result); i++) {
        (void)snprintf(to, sizeof to, "%s/removed", writer->dir);
        (void)mkdir(to, 0700); /* If this fails, rename reports the error. */
        (void)snprintf(from, sizeof from, "%s/node%u", writer->dir, removed->at[i].id);
        (void)snprintf(to, sizeof to, "%s/removed/node%u", writer->dir, removed->at[i].id);
        if (access(from, F_OK) == 0 && rename(from, to) != 0)
            record_write_error(writer, to);
    }
}

/* Writes an agent's files. A new agent copies the settings of the first one with its scope and address family. */
static void write_agent(struct writer *writer, const struct plan_machine *agent)
{
    char model[PATH_MAX], part[PLAN_PART_SIZE];
    const struct plan_machine *first = writer->plan->agents.at;
    while (strcmp(first->scope, agent->scope) != 0 || is_ipv6(first) != is_ipv6(agent))
        first++;
    (void)snprintf(model, sizeof model, "%s/%s/agent.conf", writer->dir, plan_part_name(first, part));
    plan_part_name(agent, writer->part);
    begin_part(writer, agent, template_agent_sh);
    write_file(writer, "agent.conf", template_agent_conf, OPERATOR_OWNED, model);
}

bool plan_is_retiring(const char *dir, const char *part)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof path, "%s/retiring/%s", dir, part);
    return access(path, F_OK) == 0;
}

lapse_result plan_retire_part(const char *dir, const char *part, const char *host, struct lapse_error *error)
{
    char from[PATH_MAX], to[PATH_MAX];
    (void)snprintf(from, sizeof from, "%s/%s/host", dir, part);
    lapse_result result = replace_file(from, slice_str(host), (struct replace_options){.mode = 0644}, error);
    (void)snprintf(to, sizeof to, "%s/retiring", dir);
    (void)mkdir(to, 0700); /* If this fails, rename reports the error. */
    (void)snprintf(from, sizeof from, "%s/%s", dir, part);
    (void)snprintf(to, sizeof to, "%s/retiring/%s", dir, part);
    if (lapse_is_ok(result) && rename(from, to) != 0)
        return lapse_fail(error, LAPSE_UNAVAILABLE, "cannot write %s: %s", to, strerror(errno));
    return result;
}

/* Returns the name of a part of the plan that is still being removed, or NULL. A new part with that name would lose its
 * role and its certificate. */
static const char *find_retiring_part(const char *dir, const struct plan *plan, char part[PLAN_PART_SIZE])
{
    const struct plan_machines *lists[] = {&plan->databases, &plan->agents};
    for (size_t k = 0; k < ARRAY_LEN(lists); k++)
        for (uint32_t i = 0; i < lists[k]->n; i++)
            if (plan_is_retiring(dir, plan_part_name(&lists[k]->at[i], part)))
                return part;
    return *plan->backup != '\0' && plan_is_retiring(dir, "backup") ? "backup" : NULL;
}

lapse_result plan_write(const char *dir, const struct plan *plan, struct lapse_error *error)
{
    struct plan_machine backup = {0};
    struct writer writer = {dir, plan, &backup, ".", lapse_ok(), error};
    char model[PATH_MAX]; /* A new node copies the settings of the first node. */
    memcpy(backup.host, plan->backup, sizeof backup.host);
    (void)snprintf(model, sizeof model, "%s/node%u/lapsed.conf", dir, plan->nodes.at[0].id);

    char part[PLAN_PART_SIZE];
    const char *retiring = find_retiring_part(dir, plan, part);
    if (retiring != NULL)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "%s is still being removed; complete that with %s/run.sh",
                          retiring, dir);

    write_file(&writer, "plan.conf", template_plan_conf, GENERATED, NULL);
    write_file(&writer, ".gitignore", "*.key\n", OPERATOR_OWNED, NULL);
    write_file(&writer, "prometheus.yml", template_prometheus_yml, GENERATED, NULL);
    write_file(&writer, "lapse-alerts.yml", template_lapse_alerts_yml, GENERATED, NULL);
    retire_removed_nodes(&writer);
    for (uint32_t i = 0; i < plan->nodes.n; i++) {
        plan_part_name(&plan->nodes.at[i], writer.part);
        begin_part(&writer, &plan->nodes.at[i], template_node_sh);
        write_file(&writer, "lapsed.conf", template_lapsed_conf, OPERATOR_OWNED, model);
        write_file(&writer, "names", "@HOST@\n", OPERATOR_OWNED, NULL);
    }
    for (uint32_t i = 0; i < plan->databases.n; i++) {
        if (plan_find_proxy(plan, &plan->databases.at[i]) != &plan->databases.at[i])
            continue;
        plan_part_name(&plan->databases.at[i], writer.part);
        begin_part(&writer, &plan->databases.at[i], template_proxy_sh);
        write_file(&writer, "proxy.conf", template_proxy_conf, OPERATOR_OWNED, NULL);
        write_file(&writer, "names", "@HOST@\n", OPERATOR_OWNED, NULL);
        for (; writer.machine != NULL; writer.machine = next_on_host(plan, writer.machine))
            write_database(&writer);
    }
    for (uint32_t i = 0; i < plan->agents.n; i++)
        write_agent(&writer, &plan->agents.at[i]);
    if (*plan->backup != '\0') {
        (void)snprintf(writer.part, sizeof writer.part, "backup");
        begin_part(&writer, &backup, template_backup_sh);
        write_file(&writer, "backup.env", template_backup_env, OPERATOR_OWNED, NULL);
    }
    /* Write run.sh last, so that an interrupted first run leaves nothing to execute. */
    (void)snprintf(writer.part, sizeof writer.part, ".");
    writer.machine = &backup;
    write_file(&writer, "restore.sh", template_restore_sh, GENERATED, NULL);
    write_file(&writer, "roles.sh", template_roles_sh, GENERATED, NULL);
    write_file(&writer, "run.sh", template_run_sh, SCRIPT, NULL);
    return writer.result;
}
