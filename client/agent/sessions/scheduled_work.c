#include "client/agent/sessions/scheduled_work.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"

#define FIRST_USER_ID 1000 /* Accounts with a lower ID are root or system accounts. */
#define REPORT_SIZE (PATH_MAX + 256)
#define LINGER_ACTION "org.freedesktop.login1.set-self-linger"

/* A way to start work outside a session. */
struct scheduler {
    const char *name, *program;
    const char *services[2]; /* Its PAM service on Debian, and on other systems. */
    const char *allow_file;  /* If this file exists, only root and the accounts in it can add jobs. */
    const char *deny_file;   /* If it is not NULL and neither file exists, only root can add jobs. */
    const char *spools[2];   /* Its directories of jobs on Debian, and on other systems. */
    bool has_named_jobs;     /* A job's file has the name of its account. Otherwise the account owns the file. */
    const char *remedy;      /* The step that removes a job. */
};

static const struct scheduler schedulers[] = {
    {.name = "cron",
     .program = "/usr/bin/crontab",
     .services = {"cron", "crond"},
     .allow_file = "/etc/cron.allow",
     .spools = {"/var/spool/cron/crontabs", "/var/spool/cron"},
     .has_named_jobs = true,
     .remedy = "remove it with crontab -r -u, or list the account in /etc/cron.allow"},
    {.name = "atd",
     .program = "/usr/bin/at",
     .services = {"atd"},
     .allow_file = "/etc/at.allow",
     .deny_file = "/etc/at.deny",
     .spools = {"/var/spool/cron/atjobs", "/var/spool/at"},
     .remedy = "remove it with atrm, or list the account in /etc/at.allow"},
};

static const struct scheduler lingering = {.name = "lingering",
                                           .spools = {"/var/lib/systemd/linger"},
                                           .has_named_jobs = true,
                                           .remedy = "unless you have allowed that, run loginctl disable-linger"};

struct check {
    pam_services_cb each;
    void *arg;
    uint32_t n_faults;
};

static bool exists(const char *path)
{
    return access(path, F_OK) == 0;
}

static void report_fault(struct check *check, const struct scheduler *scheduler, const char *text)
{
    check->each(check->arg, scheduler->name, text);
    check->n_faults++;
}

/* Reports the error in errno, unless the path does not exist. */
static void report_unreadable(struct check *check, const struct scheduler *scheduler, const char *path)
{
    char text[REPORT_SIZE] = "";
    if (errno == ENOENT)
        return;
    cstr_append(text, sizeof text, "cannot read %s: %s; run the check as root", path, strerror(errno));
    report_fault(check, scheduler, text);
}

/* --- Existing jobs ------------------------------------------------------------------------------------------------ */

static bool is_listed(const char *allow_file, const char *account)
{
    char line[LOGIN_NAME_MAX + 2];
    bool is_found = false;
    FILE *file = allow_file == NULL ? NULL : fopen(allow_file, "re");
    if (file == NULL)
        return false;
    while (!is_found && fgets(line, sizeof line, file) != NULL) {
        line[strcspn(line, "\n")] = '\0';
        is_found = strcmp(line, account) == 0;
    }
    (void)fclose(file);
    return is_found;
}

static void check_job(const struct check *check, const struct scheduler *scheduler, const char *spool, const char *name)
{
    char path[PATH_MAX] = "", text[REPORT_SIZE] = "";
    struct stat status;
    cstr_append(path, sizeof path, "%s/%s", spool, name);
    if (name[0] == '.' || lstat(path, &status) != 0 || !S_ISREG(status.st_mode))
        return;
    const struct passwd *account = scheduler->has_named_jobs ? getpwnam(name) : getpwuid(status.st_uid);
    if (account == NULL || account->pw_uid < FIRST_USER_ID || is_listed(scheduler->allow_file, account->pw_name))
        return;
    cstr_append(text, sizeof text, "%s starts work of %s without a grant; %s", path, account->pw_name,
                scheduler->remedy);
    check->each(check->arg, scheduler->name, text);
}

static void check_jobs(struct check *check, const struct scheduler *scheduler)
{
    for (size_t i = 0; i < ARRAY_LEN(scheduler->spools) && scheduler->spools[i] != NULL; i++) {
        struct dirent **entries = NULL;
        const int n = scandir(scheduler->spools[i], &entries, NULL, alphasort);
        if (n < 0)
            report_unreadable(check, scheduler, scheduler->spools[i]);
        for (int j = 0; j < n; j++) {
            check_job(check, scheduler, scheduler->spools[i], entries[j]->d_name);
            free(entries[j]);
        }
        free((void *)entries);
    }
}

/* --- cron and at -------------------------------------------------------------------------------------------------- */

static void check_scheduler(struct check *check, const struct scheduler *scheduler, const char *const *pam_directories)
{
    char text[REPORT_SIZE] = "";
    if (!exists(scheduler->program))
        return;
    for (size_t i = 0; i < ARRAY_LEN(scheduler->services) && scheduler->services[i] != NULL; i++)
        if (pam_service_is_restricted(pam_directories, scheduler->services[i]))
            return;
    if (!exists(scheduler->allow_file) && (scheduler->deny_file == NULL || exists(scheduler->deny_file))) {
        cstr_append(text, sizeof text,
                    "allows users to schedule jobs that continue after a revocation; list the permitted accounts in %s",
                    scheduler->allow_file);
        report_fault(check, scheduler, text);
    }
    check_jobs(check, scheduler);
}

/* --- Lingering ---------------------------------------------------------------------------------------------------- */

/* polkit's directories of rules. It runs the files in the order of their names, and then of these directories. */
static const char *const rule_directories[] = {"/etc/polkit-1/rules.d", "/run/polkit-1/rules.d",
                                               "/usr/local/share/polkit-1/rules.d", "/usr/share/polkit-1/rules.d"};

/* The first file of rules that names the action. */
struct linger_rule {
    char name[NAME_MAX + 1]; /* "" if no file names it. */
    bool denies;
};

static void blank_comments(char *script)
{
    for (char *at = script; (at = strchr(at, '/')) != NULL; at++) {
        const char *end = at[1] == '/' ? strchr(at, '\n') : at[1] == '*' ? strstr(at + 2, "*/") : at;
        memset(at, ' ', end == NULL ? strlen(at) : (size_t)(end - at));
    }
}

/* Returns true if a script has a result that keeps a user out. polkit.Result.NOT_HANDLED does not. */
static bool has_denial(const char *script)
{
    static const char no[] = "polkit.Result.NO";
    for (const char *at = script; (at = strstr(at, no)) != NULL; at++)
        if (!isalpha((unsigned char)at[sizeof no - 1]))
            return true;
    return strstr(script, "polkit.Result.AUTH_ADMIN") != NULL;
}

/* The rules are JavaScript, which this function does not evaluate. */
static void read_rules(struct check *check, const char *directory, const char *name, struct linger_rule *first)
{
    char path[PATH_MAX] = "", *script = NULL;
    size_t size = 0;
    const char *suffix = strrchr(name, '.');
    if (suffix == NULL || strcmp(suffix, ".rules") != 0 || (first->name[0] != '\0' && strcmp(name, first->name) >= 0))
        return;
    cstr_append(path, sizeof path, "%s/%s", directory, name);
    FILE *file = fopen(path, "re");
    if (file == NULL) {
        report_unreadable(check, &lingering, path);
        return;
    }
    if (getdelim(&script, &size, '\0', file) > 0) {
        blank_comments(script);
        if (strstr(script, LINGER_ACTION) != NULL) {
            (void)snprintf(first->name, sizeof first->name, "%s", name);
            first->denies = has_denial(script);
        }
    }
    free(script);
    (void)fclose(file);
}

static bool is_lingering_denied(struct check *check)
{
    struct linger_rule first = {0};
    for (size_t i = 0; i < ARRAY_LEN(rule_directories); i++) {
        DIR *directory = opendir(rule_directories[i]);
        if (directory == NULL) {
            report_unreadable(check, &lingering, rule_directories[i]);
            continue;
        }
        for (const struct dirent *entry; (entry = readdir(directory)) != NULL;)
            read_rules(check, rule_directories[i], entry->d_name, &first);
        (void)closedir(directory);
    }
    return first.denies;
}

/* Without polkit, logind lets only root enable lingering. */
static void check_lingering(struct check *check)
{
    const bool has_polkit = exists("/usr/lib/polkit-1/polkitd") ||
                            exists("/usr/share/dbus-1/system-services/org.freedesktop.PolicyKit1.service");
    const bool has_logind = exists("/usr/share/polkit-1/actions/org.freedesktop.login1.policy");
    const uint32_t n_faults = check->n_faults;
    if (has_polkit && has_logind && !is_lingering_denied(check) && check->n_faults == n_faults)
        report_fault(check, &lingering,
                     "polkit allows users to keep services and timers running after a revocation; add the rule "
                     "for " LINGER_ACTION " from pam_lapse(8)");
    check_jobs(check, &lingering);
}

uint32_t scheduled_work_check(const char *const *pam_directories, pam_services_cb each, void *arg)
{
    struct check check = {.each = each, .arg = arg};
    for (size_t i = 0; i < ARRAY_LEN(schedulers); i++)
        check_scheduler(&check, &schedulers[i], pam_directories);
    check_lingering(&check);
    return check.n_faults;
}
