/* Reads PAM service files as libpam does, to determine whether a user can pass a service's modules without
 * pam_lapse. */
#include "client/agent/sessions/pam_services.h"

#include <dirent.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/check.h"

#define DEPTH_MAX 8 /* Maximum depth of included files. */
#define PATH_SIZE 512

/* The result of evaluating the modules of one type, such as "account", in order. */
struct stack {
    const char *const *directories;
    const char *type;
    int n;               /* Number of modules. */
    int jumped;          /* Number of following modules that a jump such as [success=2] may skip. */
    bool admits;         /* An earlier module may already have admitted a user. */
    bool requires_lapse; /* Users that no earlier module has admitted must pass pam_lapse. */
    bool is_closed;      /* Only root can pass. */
};

/* --- One line ----------------------------------------------------------------------------------------------------- */

static bool is_module(const char *path, const char *name)
{
    const char *slash = strrchr(path, '/');
    return strcmp(slash == NULL ? path : slash + 1, name) == 0;
}

/* Splits off the next word. A word in brackets may contain spaces. */
static char *next_word(char **rest)
{
    char *word = *rest + strspn(*rest, " \t");
    char *end = *word == '[' ? word + strcspn(word, "]") : word + strcspn(word, " \t");
    end += *end == ']';
    *rest = end + (*end != '\0');
    *end = '\0';
    return word;
}

static void read_service(struct stack *stack, const char *service, int depth);

static void parse_line(struct stack *stack, char *line, int depth)
{
    line[strcspn(line, "#\n")] = '\0';
    const char *type = next_word(&line);
    if (strcmp(type, "@include") == 0) {
        read_service(stack, next_word(&line), depth - 1);
        return;
    }
    if (strcmp(type + (*type == '-'), stack->type) != 0)
        return;
    const char *control = next_word(&line), *module = next_word(&line);
    if (strcmp(control, "include") == 0 || strcmp(control, "substack") == 0) {
        read_service(stack, module, depth - 1);
    } else {
        bool is_certain = !stack->admits && stack->jumped == 0;
        const char *jump = strstr(control, "success=");
        int n = jump == NULL ? 0 : atoi(jump + strlen("success="));
        stack->n++;
        stack->jumped -= stack->jumped > 0;
        if (is_certain && (strcmp(control, "required") == 0 || strcmp(control, "requisite") == 0 ||
                           strstr(control, "default=die") != NULL || strstr(control, "default=bad") != NULL)) {
            stack->requires_lapse = stack->requires_lapse || is_module(module, "pam_lapse.so");
            stack->is_closed = stack->is_closed || is_module(module, "pam_deny.so");
        }
        if (!is_module(module, "pam_rootok.so") && !is_module(module, "pam_lapse.so")) {
            stack->admits = stack->admits || strcmp(control, "sufficient") == 0 || strstr(control, "=done") != NULL;
            stack->jumped = n > stack->jumped ? n : stack->jumped;
        }
    }
}

/* --- One service -------------------------------------------------------------------------------------------------- */

static FILE *open_service(const char *const *directories, const char *service)
{
    char path[PATH_SIZE];
    FILE *file = NULL;
    for (; *directories != NULL && file == NULL; directories++)
        if (snprintf(path, sizeof path, "%s/%s", *directories, service) < (int)sizeof path)
            file = fopen(path, "re");
    return file;
}

/* A backslash at the end of a line continues the line. */
static void read_service(struct stack *stack, const char *service, int depth)
{
    char *line = NULL;
    size_t size = 0;
    struct buf whole;
    FILE *file = depth == 0 ? NULL : open_service(stack->directories, service);
    if (file == NULL)
        return;
    buf_init(&whole, 64 * 1024);
    for (ssize_t n = getline(&line, &size, file); n > 0; n = getline(&line, &size, file)) {
        bool is_continued = n > 1 && line[n - 1] == '\n' && line[n - 2] == '\\';
        if (!lapse_is_ok(buf_append(&whole, line, is_continued ? (size_t)n - 2 : (size_t)n)) || is_continued)
            continue;
        if (lapse_is_ok(buf_append(&whole, "", 1)))
            parse_line(stack, (char *)whole.data, depth);
        whole.len = 0;
    }
    buf_free(&whole);
    free(line);
    (void)fclose(file);
}

static struct stack read_stack(const char *const *directories, const char *service, const char *type)
{
    struct stack stack = {.directories = directories, .type = type};
    read_service(&stack, service, DEPTH_MAX);
    return stack;
}

/* --- All services ------------------------------------------------------------------------------------------------- */

/* Returns true for services that give no access: included fragments, services that only change a user's own entry or
 * are reserved for root, and services that run after a login. */
static bool is_exempt_service(const char *service)
{
    static const char *const names[] = {"system-auth",    "password-auth", "postlogin",   "fingerprint-auth",
                                        "smartcard-auth", "config-util",   "other",       "passwd",
                                        "chpasswd",       "chfn",          "chsh",        "newusers",
                                        "runuser",        "runuser-l",     "systemd-user"};
    if (*service == '.' || strncmp(service, "common-", 7) == 0 || strchr(service, '~') != NULL ||
        strstr(service, ".dpkg-") != NULL || strstr(service, ".rpm") != NULL)
        return true;
    for (size_t i = 0; i < ARRAY_LEN(names); i++)
        if (strcmp(service, names[i]) == 0)
            return true;
    return false;
}

struct advice {
    const char *service, *text;
    bool may_be_meant;
};

static const struct advice *advice_for(const char *service)
{
#define SU                                                                                                             \
    "allows root access without a grant; restrict it to root by adding \"auth requisite pam_deny.so\" after the "      \
    "pam_rootok.so line"
    static const struct advice known[] = {
        {"sudo", "allows root access without a grant; add the lines from pam_lapse(8) before the other lines", false},
        {"sudo-i", "allows root access without a grant; add the same pam_lapse lines as for sudo", false},
        {"su", SU, false},
        {"su-l", SU, false},
        {"polkit-1",
         "allows root access without a grant through pkexec and systemd-run; copy the file to /etc/pam.d, and add "
         "sudo's pam_lapse account line with subject=user:%u",
         false},
        {"login", "allows console logins without a grant; keep this as emergency access for when the agent is down",
         true},
        {"cron", NULL, true}, /* scheduled_work.c checks these three. */
        {"crond", NULL, true},
        {"atd", NULL, true},
        {NULL, "allows logins without a grant; add the lines from pam_lapse(8) before the other lines", false}};
    const struct advice *advice = known;
    while (advice->service != NULL && strcmp(advice->service, service) != 0)
        advice++;
    return advice;
}

struct checking {
    const char *const *directories;
    pam_services_cb each;
    void *arg;
    uint32_t n_protected, n_faults;
};

static bool requires_grant(const struct checking *checking, const char *service)
{
    return read_stack(checking->directories, service, "account").requires_lapse ||
           read_stack(checking->directories, service, "auth").requires_lapse;
}

/* cron and atd authenticate no user, so only the account modules count. */
bool pam_service_is_restricted(const char *const *directories, const char *service)
{
    const struct stack account = read_stack(directories, service, "account");
    return account.is_closed || account.requires_lapse;
}

static void count_protected(struct checking *checking, const char *service)
{
    checking->n_protected += requires_grant(checking, service);
}

/* Databases open no PAM sessions, and neither does polkit for the users that it admits. */
static bool lacks_session(const struct checking *checking, const char *service)
{
    const struct stack session = read_stack(checking->directories, service, "session");
    return session.n > 0 && !session.requires_lapse && strcmp(service, "polkit-1") != 0;
}

static void check_service(struct checking *checking, const char *service)
{
    static const struct advice session = {.text = "its sessions are not terminated when a grant is revoked or expires; "
                                                  "add the session line from pam_lapse(8)"};
    const struct advice *advice = advice_for(service);
    if (requires_grant(checking, service)) {
        if (!lacks_session(checking, service))
            return;
        advice = &session;
    } else if (advice->text == NULL || read_stack(checking->directories, service, "auth").is_closed ||
               read_stack(checking->directories, service, "account").is_closed) {
        return;
    }
    checking->each(checking->arg, service, advice->text);
    checking->n_faults += !advice->may_be_meant;
}

/* Visits each service once. A file in an earlier directory overrides a file of the same name in a later one. */
static void for_each_service(struct checking *checking, void (*visit)(struct checking *checking, const char *service))
{
    for (const char *const *directory = checking->directories; *directory != NULL; directory++) {
        struct dirent **entries = NULL;
        int n = scandir(*directory, &entries, NULL, alphasort);
        for (int i = 0; i < n; i++) {
            char path[PATH_SIZE];
            bool replaced = false;
            for (const char *const *earlier = checking->directories; earlier != directory && !replaced; earlier++)
                replaced = snprintf(path, sizeof path, "%s/%s", *earlier, entries[i]->d_name) < (int)sizeof path &&
                           access(path, F_OK) == 0;
            if (!replaced && !is_exempt_service(entries[i]->d_name))
                visit(checking, entries[i]->d_name);
            free(entries[i]);
        }
        free(entries);
    }
}

uint32_t pam_services_check(const char *const *directories, pam_services_cb each, void *arg)
{
    struct checking checking = {.directories = directories, .each = each, .arg = arg};
    for_each_service(&checking, count_protected);
    if (checking.n_protected == 0) {
        each(arg, "PAM", "no service requires a grant; add the lines from pam_lapse(8) to sshd, sudo and sudo-i");
        return 1;
    }
    for_each_service(&checking, check_service);
    return checking.n_faults;
}
