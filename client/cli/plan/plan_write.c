/* Writes a plan's files from templates/, replacing each @WORD@ with a value.
 *
 * Scripts are regenerated each time. A configuration file belongs to the operator once it exists, so only the lines
 * that name nodes are updated. */
#include "client/cli/plan/plan.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/replace_file.h"
#include "client/cli/plan/plan_templates.h"

struct writer {
    const char *dir;
    const struct plan *plan;
    const struct plan_machine *machine; /* The machine whose files are being written. */
    char part[PLAN_NAME_SIZE + 8];      /* The directory of these files. */
    lapse_result result;                /* Nothing more is written after a failure. */
    struct lapse_error *error;
};

enum list_form { WITH_ID = 1, BUT_SELF = 2, QUOTED = 4 };

static void put_list(FILE *out, const struct writer *writer, const struct plan_machines *list, const char *port,
                     int form)
{
    const char *comma = "", *quote = form & QUOTED ? "\"" : "";
    for (const struct plan_machine *one = list->at; one < ARRAY_END(list->at, list->n); one++) {
        if ((form & BUT_SELF) && one == writer->machine)
            continue;
        fprintf(out, "%s%s", comma, quote);
        if (form & WITH_ID)
            fprintf(out, "%u=", one->id);
        fprintf(out, "%s%s%s%s", one->host, port == NULL ? "/" : port, port == NULL ? one->database : "", quote);
        comma = form & QUOTED ? ", " : ",";
    }
}

static bool is_first(const struct plan *plan, uint32_t id)
{
    for (uint32_t i = 0; i < plan->first.n; i++)
        if (plan->first.at[i].id == id)
            return true;
    return false;
}

/* Writes the value of a placeholder. Returns false if `word` is not a placeholder. */
static bool put_value(FILE *out, const struct writer *writer, struct slice word)
{
    const struct plan *plan = writer->plan;
    const struct plan_machine *machine = writer->machine;
    static const struct plan_machines none;
    char id[16];
    (void)snprintf(id, sizeof id, "%u", machine->id);
    const struct {
        const char *word, *text; /* For a list, `text` follows each host; if it is NULL, the host's database does. */
        const struct plan_machines *list;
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
        {"DATABASE", machine->database},
        {"FIRST", "", &plan->first, WITH_ID},
        {"NODES", "", &plan->nodes, WITH_ID},
        {"REMOVED", "", &plan->removed, WITH_ID},
        {"DATABASES", NULL, &plan->databases},
        {"MEMBERS", ":7401", &plan->first, WITH_ID},
        {"JOIN", ":7401", is_first(plan, machine->id) ? &none : &plan->nodes, WITH_ID | BUT_SELF},
        {"ENDPOINTS", ":7400", &plan->nodes},
        {"NODE_TARGETS", ":7402", &plan->nodes, QUOTED},
        {"POINT_TARGETS", ":7483", &plan->databases, QUOTED},
    };
    for (size_t i = 0; i < sizeof values / sizeof *values; i++) {
        if (!slice_equal(word, slice_str(values[i].word)))
            continue;
        if (values[i].list == NULL)
            fputs(values[i].text, out);
        else
            put_list(out, writer, values[i].list, values[i].text, values[i].form);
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

/* Copies a configuration file, with current values in the lines that name nodes. */
static void put_updated(FILE *out, const struct writer *writer, FILE *old)
{
    static const char *const lines[] = {"endpoints = @ENDPOINTS@\n", "LAPSE_ENDPOINTS=@ENDPOINTS@\n", "join = @JOIN@\n",
                                        "id = @ID@\n"};
    size_t size = 0, n = writer->machine->id == 0 ? 2 : 4; /* A proxy's `id` is not a node ID, and is kept. */
    char *line = NULL;
    while (getline(&line, &size, old) >= 0) {
        size_t i = 0;
        while (i < n && strncmp(line, lines[i], strcspn(lines[i], "=") + 1) != 0)
            i++;
        if (i < n)
            put_template(out, writer, lines[i]);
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
    if (old == NULL && model != NULL)
        old = fopen(model, "re");
    FILE *out = open_memstream(&text, &len);
    CHECK(out != NULL);
    if (old == NULL) {
        put_template(out, writer, template);
    } else {
        put_updated(out, writer, old);
        (void)fclose(old);
    }
    CHECK(fclose(out) == 0);
    writer->result = replace_file(path, slice_of(text, len), writer->error);
    if (lapse_is_ok(writer->result) && chmod(path, kind == SCRIPT ? 0755 : 0644) != 0)
        record_write_error(writer, path);
    free(text);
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
static void put_removed_aside(struct writer *writer)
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

lapse_result plan_write(const char *dir, const struct plan *plan, struct lapse_error *error)
{
    struct plan_machine backup = {0};
    struct writer writer = {dir, plan, &backup, ".", lapse_ok(), error};
    char model[PATH_MAX]; /* A new node copies the settings of the first node. */
    memcpy(backup.host, plan->backup, sizeof backup.host);
    (void)snprintf(model, sizeof model, "%s/node%u/lapsed.conf", dir, plan->nodes.at[0].id);

    write_file(&writer, "plan.conf", template_plan_conf, GENERATED, NULL);
    write_file(&writer, ".gitignore", "*.key\n", OPERATOR_OWNED, NULL);
    write_file(&writer, "prometheus.yml", template_prometheus_yml, GENERATED, NULL);
    write_file(&writer, "lapse-alerts.yml", template_lapse_alerts_yml, GENERATED, NULL);
    put_removed_aside(&writer);
    for (uint32_t i = 0; i < plan->nodes.n; i++) {
        (void)snprintf(writer.part, sizeof writer.part, "node%u", plan->nodes.at[i].id);
        begin_part(&writer, &plan->nodes.at[i], template_node_sh);
        write_file(&writer, "lapsed.conf", template_lapsed_conf, OPERATOR_OWNED, model);
        write_file(&writer, "names", "@HOST@\n", OPERATOR_OWNED, NULL);
    }
    for (uint32_t i = 0; i < plan->databases.n; i++) {
        (void)snprintf(writer.part, sizeof writer.part, "%s-db", plan->databases.at[i].database);
        begin_part(&writer, &plan->databases.at[i], template_proxy_sh);
        write_file(&writer, "proxy.conf", template_proxy_conf, OPERATOR_OWNED, NULL);
        write_file(&writer, "roles.sql", template_roles_sql, OPERATOR_OWNED, NULL);
        write_file(&writer, "names", "@HOST@\n", OPERATOR_OWNED, NULL);
    }
    if (*plan->backup != '\0') {
        (void)snprintf(writer.part, sizeof writer.part, "backup");
        begin_part(&writer, &backup, template_backup_sh);
        write_file(&writer, "backup.env", template_backup_env, OPERATOR_OWNED, NULL);
    }
    /* Write run.sh last, so that an interrupted first run leaves nothing to execute. */
    (void)snprintf(writer.part, sizeof writer.part, ".");
    write_file(&writer, "run.sh", template_run_sh, SCRIPT, NULL);
    return writer.result;
}
