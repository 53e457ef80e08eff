/* Tests which node addresses a login tries, and in which order. */
#include <arpa/inet.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/cli/login/login_targets.h"
#include "tests/unit/unit.h"

#define NODES 3

/* Replaces libc's function. Only login.example.com resolves. */
int getaddrinfo(const char *host, const char *service, const struct addrinfo *hints, struct addrinfo **found)
{
    static struct sockaddr_in addresses[NODES];
    (void)service, (void)hints;
    if (strcmp(host, "login.example.com") != 0)
        return EAI_NONAME;
    *found = NULL;
    for (unsigned i = 0; i < NODES; i++) {
        struct addrinfo *at = calloc(1, sizeof *at);
        addresses[i] = (struct sockaddr_in){.sin_family = AF_INET, .sin_addr.s_addr = htonl(0x0A000001u + i)};
        *at = (struct addrinfo){.ai_family = AF_INET,
                                .ai_addr = (struct sockaddr *)&addresses[i],
                                .ai_addrlen = sizeof addresses[i],
                                .ai_next = *found};
        *found = at;
    }
    return 0;
}

void freeaddrinfo(struct addrinfo *found)
{
    while (found != NULL) {
        struct addrinfo *next = found->ai_next;
        free(found);
        found = next;
    }
}

/* Returns the endpoints in the order in which they are tried. A plus sign marks an endpoint that was learned from the
 * cluster. */
static const char *list_endpoints(const char *given, const char *learned, const char *preferred)
{
    static char list[4096];
    struct login_target targets[LIMIT_LOGIN_TARGETS];
    size_t n = login_targets_list(given, learned, preferred, targets), len = 0;
    list[0] = '\0';
    for (size_t i = 0; i < n; i++)
        len += (size_t)snprintf(list + len, sizeof list - len, "%s%s ", targets[i].is_learned ? "+" : "",
                                targets[i].endpoint);
    return list;
}

Test(login_targets, each_ip_address_of_a_name_is_a_target_and_the_preferred_one_comes_first)
{
    expect_str_eq(list_endpoints("login.example.com", "", ""), "10.0.0.3:7403 10.0.0.2:7403 10.0.0.1:7403 ");
    expect_str_eq(list_endpoints("login.example.com", "", "10.0.0.2:7403"),
                  "10.0.0.2:7403 10.0.0.3:7403 10.0.0.1:7403 ");
}

Test(login_targets, learned_addresses_follow_the_given_ones_without_duplicates)
{
    expect_str_eq(list_endpoints("a,[::1], b:1", "b:1,c:7403,a:7403", ""), "a:7403 [::1]:7403 b:1 +c:7403 ");
    expect_str_eq(list_endpoints("a,b", "c:7403", "c:7403"), "+c:7403 a:7403 b:7403 ");
}

Test(login_targets, a_preferred_node_that_is_no_longer_listed_is_not_tried)
{
    expect_str_eq(list_endpoints("a,b", "c:7403", "d:7403"), "a:7403 b:7403 +c:7403 ");
}
