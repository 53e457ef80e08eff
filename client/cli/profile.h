/* Profiles are named connection settings, stored in $XDG_CONFIG_HOME/lapse/config or ~/.config/lapse/config.
 *
 *   use = prod
 *   [prod]
 *   endpoints = lapse1.example.org:7400,lapse2.example.org:7400
 *   ca-file = /home/dev1/.lapse/ca.pem
 *   certificate = /home/dev1/.lapse/dev1.pem
 *   key = /home/dev1/.lapse/dev1.key
 *   [login.example.org]
 *   login = login.example.org
 *   ...                                            the other settings name files that `lapse login` has created
 *
 * The file is rejected if other users can read or write it, because they could redirect the owner's commands to another
 * cluster. */
#ifndef LAPSE_CLIENT_CLI_PROFILE_H
#define LAPSE_CLIENT_CLI_PROFILE_H

#include "base/arena.h"

#define PROFILES_MAX 64
#define PROFILE_NAME_MAX 40
#define PROFILE_PATH_SIZE 512

enum profile_setting {
    PROFILE_NONE, /* Marks a flag that is not a profile setting. */
    PROFILE_ENDPOINTS,
    PROFILE_CA_FILE,
    PROFILE_CERTIFICATE,
    PROFILE_KEY,
    PROFILE_LOGIN, /* The cluster's login port, which renews the certificate. */
    PROFILE_SETTINGS
};

struct profile {
    const char *name;
    const char *values[PROFILE_SETTINGS]; /* The value of each setting, or NULL if it is not set. */
    struct arena *strings;                /* Owns the strings if the profile is in a `struct profiles`. */
};

/* The file's contents. A zeroed struct is empty and closed. */
struct profiles {
    struct profile items[PROFILES_MAX];
    size_t n;
    const char *in_use; /* Name of the profile in use, or NULL. */
    struct arena strings;
    char directory[PROFILE_PATH_SIZE];
    int lock; /* Locks the directory while the file is changed; 0: not locked. */
};

/* Reads the file. A missing file counts as empty. If `to_change` is set, the file stays locked until profiles_close.
 * Call profiles_close even after a failure. Returns FAILED_PRECONDITION with the file's name and a remedy. */
lapse_result profiles_open(struct profiles *profiles, bool to_change, struct lapse_error *error) LAPSE_MUST_USE;
void profiles_close(struct profiles *profiles);
/* Replaces the file atomically. The profiles must have been opened with `to_change`. */
lapse_result profiles_save(struct profiles *profiles, struct lapse_error *error) LAPSE_MUST_USE;

/* Finds a profile, which `profiles` continues to own. A NOT_FOUND error suggests a similar name. */
lapse_result profiles_find(struct profiles *profiles, const char *name, struct profile **profile,
                           struct lapse_error *error) LAPSE_MUST_USE;
/* Adds a copy of `profile`. The first profile becomes the profile in use. Fails with INVALID_ARGUMENT, ALREADY_EXISTS
 * or RESOURCE_EXHAUSTED. */
lapse_result profiles_add(struct profiles *profiles, const struct profile *profile,
                          struct lapse_error *error) LAPSE_MUST_USE;
/* Removes `profile`, which points into `profiles`. If it was in use, no profile is in use afterwards. */
void profiles_remove(struct profiles *profiles, struct profile *profile);

#endif
