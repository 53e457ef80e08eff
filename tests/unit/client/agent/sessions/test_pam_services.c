/* Tests which PAM services are reported as ways to bypass the grant for sudo. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "client/agent/sessions/pam_services.h"
#include "tests/unit/unit.h"

#define LAPSE(type) type " required pam_lapse.so subject=user:%i action=sudo\n"
#define UNIX                                                                                                           \
    "auth [success=1 default=ignore] pam_unix.so\nauth requisite pam_deny.so\n"                                        \
    "account [success=1 new_authtok_reqd=done default=ignore] pam_unix.so\naccount requisite pam_deny.so\n"            \
    "session required pam_unix.so\n"

static char root[] = "/tmp/lapse-test-pam-XXXXXX";
static char ours[64], vendors[64];
static char named[1024];

static void write_service(const char *directory, const char *name, const char *text)
{
    char path[128];
    (void)snprintf(path, sizeof path, "%s/%s", directory, name);
    FILE *file = fopen(path, "w");
    expect_not_null(file);
    expect_geq(fputs(text, file), 0);
    expect_eq(fclose(file), 0);
}

static void setup(void)
{
    expect_not_null(mkdtemp(root));
    (void)snprintf(ours, sizeof ours, "%s/etc", root);
    (void)snprintf(vendors, sizeof vendors, "%s/lib", root);
    expect_eq(mkdir(ours, 0700) | mkdir(vendors, 0700), 0);
    write_service(ours, "sudo", LAPSE("account") LAPSE("session") UNIX);
}

static void teardown(void)
{
    char command[64];
    (void)snprintf(command, sizeof command, "rm -r %s", root);
    expect_eq(system(command), 0);
}

static void on_fault(void *arg, const char *service, const char *text)
{
    (void)arg, (void)text;
    strncat(named, service, sizeof named - strlen(named) - 2);
    strncat(named, " ", 2);
}

static uint32_t check_services(void)
{
    const char *const directories[] = {ours, vendors, NULL};
    named[0] = '\0';
    return pam_services_check(directories, on_fault, NULL);
}

TestSuite(pam_services, .init = setup, .fini = teardown);

Test(pam_services, a_service_with_the_module_is_not_reported_wherever_the_line_appears)
{
    write_service(ours, "common-lapse", LAPSE("account") LAPSE("session"));
    write_service(ours, "sudo-i", "@include common-lapse\n" UNIX);
    write_service(ours, "doas", "account include common-lapse\nsession substack common-lapse\n" UNIX);
    write_service(ours, "sshd",
                  "account [success=ok default=die] \\\n /usr/lib/security/pam_lapse.so\n" LAPSE("-session") UNIX);
    expect_eq(check_services(), 0, "%s", named);
    expect_str_eq(named, "");
}

Test(pam_services, each_service_without_the_module_is_reported)
{
    write_service(ours, "su", "auth sufficient pam_rootok.so\n" UNIX);
    write_service(ours, "some-port", "@include common-auth\n");
    write_service(ours, "common-auth", UNIX);
    write_service(vendors, "polkit-1", UNIX);
    write_service(ours, "passwd", UNIX);
    expect_eq(check_services(), 3);
    expect_str_eq(named, "some-port su polkit-1 ");
}

Test(pam_services, a_line_that_can_be_bypassed_does_not_count)
{
    write_service(ours, "a", "account optional pam_lapse.so\n" LAPSE("session"));
    write_service(ours, "b", "account sufficient pam_localuser.so\n" LAPSE("account") LAPSE("session"));
    write_service(ours, "c", "account [success=1 default=ignore] pam_unix.so\n" LAPSE("account") LAPSE("session"));
    write_service(ours, "d", "# " LAPSE("account") LAPSE("session"));
    write_service(ours, "e", UNIX LAPSE("account") LAPSE("session"));
    expect_eq(check_services(), 5);
    expect_str_eq(named, "a b c d e ");
}

Test(pam_services, root_only_services_need_no_grant)
{
    write_service(ours, "su", "auth sufficient pam_rootok.so\nauth requisite pam_deny.so\n" UNIX);
    write_service(ours, "su-l", "auth include su\n");
    write_service(ours, "polkit-1", "account requisite pam_deny.so\n");
    write_service(vendors, "polkit-1", UNIX);
    expect_eq(check_services(), 0, "%s", named);
}

Test(pam_services, a_service_that_opens_untracked_sessions_is_reported)
{
    write_service(ours, "sshd", LAPSE("account") UNIX);
    write_service(ours, "mariadb", LAPSE("auth") LAPSE("account"));
    expect_eq(check_services(), 1);
    expect_str_eq(named, "sshd ");
}

Test(pam_services, the_console_may_be_left_open_on_purpose)
{
    write_service(ours, "login", UNIX);
    expect_eq(check_services(), 0);
    expect_str_eq(named, "login ");
}

Test(pam_services, reports_when_no_service_uses_the_module)
{
    write_service(ours, "sudo", UNIX);
    expect_eq(check_services(), 1);
    expect_str_eq(named, "PAM ");
}
