/* Named settings of clusters, in $XDG_CONFIG_HOME/lapse/config or ~/.config/lapse/config.
 *
 *   use = prod
 *
 *   [prod]
 *   endpoints = lapse1.example.org:7400,lapse2.example.org:7400
 *   ca-file = /home/dev1/.lapse/ca.pem
 *   certificate = /home/dev1/.lapse/dev1.pem
 *   key = /home/dev1/.lapse/dev1.key
 *
 *   [login.example.org]
 *   login = login.example.org
 *   ...                                            the other settings are files that `lapse login` has made
 *
 * The file is refused when others can read or write it: they could send the owner's commands to another cluster. */
#ifndef LAPSE_CLIENT_CLI_PROFILE_H
#define LAPSE_CLIENT_CLI_PROFILE_H

#include "base/arena.h"

#define PROFILES_MAX 64
#define PROFILE_NAME_MAX 40
#define PROFILE_PATH_SIZE 512

enum profile_setting {
    PROFILE_NONE, /* not a setting of profiles */
    PROFILE_ENDPOINTS,
    PROFILE_AUTHORITIES,
    PROFILE_CERTIFICATE,
    PROFILE_KEY,
    PROFILE_LOGIN, /* the cluster's login port, which renews the certificate */
    PROFILE_SETTINGS
};

struct profile {
    const char *name;
    const char *values[PROFILE_SETTINGS]; /* NULL: not set */
    struct arena *strings;                /* has the texts, when the profile is in `profiles` */
};

/* The file's contents. A zeroed struct is empty and closed. */
struct profiles {
    struct profile items[PROFILES_MAX];
    size_t n;
    const char *in_use; /* a profile's name, or NULL */
    struct arena strings;
    char directory[PROFILE_PATH_SIZE];
    int lock; /* lock on the directory while the file is changed; 0: none */
};

/* Reads the file; a missing file is empty. `to_change`: locks the file until profiles_close. Call profiles_close after
 * a failure, too. FAILED_PRECONDITION with the file's name and a remedy. */
lapse_result profiles_open(struct profiles *profiles, bool to_change, struct lapse_error *error) LAPSE_MUST_USE;
void profiles_close(struct profiles *profiles);
/* Replaces the file atomically. Needs `to_change`. */
lapse_result profiles_save(struct profiles *profiles, struct lapse_error *error) LAPSE_MUST_USE;

/* Borrowed from `profiles`. NOT_FOUND suggests a similar name. */
lapse_result profiles_find(struct profiles *profiles, const char *name, struct profile **profile,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Adds a copy of `profile`; the first profile becomes the one in use. INVALID_ARGUMENT, ALREADY_EXISTS,
 * RESOURCE_EXHAUSTED. */
lapse_result profiles_add(struct profiles *profiles, const struct profile *profile,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* `profile` points into `profiles`. If it was in use, no profile is in use afterwards. */
void profiles_remove(struct profiles *profiles, struct profile *profile);

#endif
