#include "client/cli/profile.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/private_file.h"
#include "base/replace_file.h"
#include "base/settings.h"
#include "base/shell.h"
#include "base/suggest.h"

#define FILE_PATH_SIZE (PROFILE_PATH_SIZE + 16)

static const char *copy_string(struct arena *strings, const char *text)
{
    char *copy = arena_alloc(strings, strlen(text) + 1);
    memcpy(copy, text, strlen(text));
    return copy;
}

/* --- Location of the file ----------------------------------------------------------------------------------------- */

/* Finds the configuration directory. The XDG specification requires a relative $XDG_CONFIG_HOME to be ignored. */
static lapse_result find_directory(struct profiles *profiles, struct lapse_error *error)
{
    const char *config = getenv("XDG_CONFIG_HOME"), *home = getenv("HOME");
    int n = -1;
    if (config != NULL && *config == '/')
        n = snprintf(profiles->directory, sizeof profiles->directory, "%s/lapse", config);
    else if (home != NULL && *home == '/')
        n = snprintf(profiles->directory, sizeof profiles->directory, "%s/.config/lapse", home);
    if (n > 0 && (size_t)n < sizeof profiles->directory)
        return lapse_ok();
    profiles->directory[0] = '\0';
    return lapse_fail(
        error, LAPSE_FAILED_PRECONDITION,
        "cannot locate the directory for profiles; set HOME or XDG_CONFIG_HOME to a directory that you own");
}

static const char *path_of(const struct profiles *profiles, char path[FILE_PATH_SIZE])
{
    (void)snprintf(path, FILE_PATH_SIZE, "%s/config", profiles->directory);
    return path;
}

/* Locks the directory, after creating it and its parent if they are missing. */
static lapse_result lock_directory(struct profiles *profiles, struct lapse_error *error)
{
    char above[PROFILE_PATH_SIZE];
    (void)snprintf(above, sizeof above, "%s", profiles->directory);
    *strrchr(above, '/') = '\0';
    (void)mkdir(above, 0700);
    (void)mkdir(profiles->directory, 0700);
    profiles->lock = file_lock(profiles->directory, false);
    if (profiles->lock < 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION, "cannot use the directory %s: %s", profiles->directory,
                          strerror(errno));
    return lapse_ok();
}

/* --- Reading ------------------------------------------------------------------------------------------------------ */

static bool name_is_valid(const char *name)
{
    size_t len = strlen(name);
    return len > 0 && len <= PROFILE_NAME_MAX &&
           strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-") == len;
}

static struct profile *profile_named(struct profiles *profiles, const char *name)
{
    for (size_t i = 0; i < profiles->n; i++)
        if (strcmp(profiles->items[i].name, name) == 0)
            return &profiles->items[i];
    return NULL;
}

/* Finds the profile, or adds an empty one. */
static lapse_result get_profile(void *arg, const char *name, uint32_t line, void **profile, struct lapse_error *error)
{
    struct profiles *profiles = arg;
    (void)line;
    *profile = profile_named(profiles, name);
    if (*profile != NULL)
        return lapse_ok();
    if (!name_is_valid(name))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "invalid profile name \"%s\"; use 1 to %d letters, digits, dots, dashes and underscores",
                          name, PROFILE_NAME_MAX);
    if (profiles->n == PROFILES_MAX)
        return lapse_fail(error, LAPSE_RESOURCE_EXHAUSTED,
                          "the limit of %d profiles is reached; remove a profile first", PROFILES_MAX);
    profiles->items[profiles->n] =
        (struct profile){.name = copy_string(&profiles->strings, name), .strings = &profiles->strings};
    *profile = &profiles->items[profiles->n++];
    return lapse_ok();
}

static lapse_result set_in_use(const struct setting *setting, const char *value, void *config,
                               struct lapse_error *error)
{
    struct profiles *profiles = config;
    (void)setting, (void)error;
    profiles->in_use = copy_string(&profiles->strings, value);
    return lapse_ok();
}

static lapse_result set_value(const struct setting *setting, const char *value, void *config, struct lapse_error *error)
{
    (void)error;
    *(const char **)setting_member(setting, config) = copy_string(((struct profile *)config)->strings, value);
    return lapse_ok();
}

#define VALUE(setting) set_value, SETTING_MEMBER(struct profile, values[setting])
static const struct setting file_settings[] = {{"", "use", set_in_use, .fallback = ""}, {.key = NULL}};
static const struct setting profile_settings[] = {{NULL, "endpoints", VALUE(PROFILE_ENDPOINTS)},
                                                  {NULL, "ca-file", VALUE(PROFILE_CA_FILE)},
                                                  {NULL, "certificate", VALUE(PROFILE_CERTIFICATE)},
                                                  {NULL, "key", VALUE(PROFILE_KEY)},
                                                  {NULL, "login", VALUE(PROFILE_LOGIN)},
                                                  {.key = NULL}};

static const char *value_of(const struct setting *setting, const struct profile *profile)
{
    return *(const char *const *)((const char *)profile + setting->offset);
}

static lapse_result check_owner(const char *path, const struct stat *file, struct lapse_error *error)
{
    if (file->st_uid != geteuid() && file->st_uid != 0)
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: the file belongs to another user, who could redirect your commands to another cluster",
                          path);
    if (!file_is_private(path, file))
        return lapse_fail(error, LAPSE_FAILED_PRECONDITION,
                          "%s: other users can read or change the file; run: chmod 600 %s%s", path,
                          SHELL_WORD(path, "FILE"), file_group_hint(file));
    return lapse_ok();
}

static lapse_result read_file(struct profiles *profiles, const char *path, struct lapse_error *error)
{
    struct stat file;
    if (stat(path, &file) != 0 && (errno == ENOENT || errno == ENOTDIR))
        return lapse_ok();
    lapse_result result = check_owner(path, &file, error);
    const struct settings_part parts[] = {{file_settings, profiles},
                                          {profile_settings, profiles, .prefix = "", .get = get_profile}};
    return lapse_is_ok(result) ? settings_read(path, parts, ARRAY_LEN(parts), error) : result;
}

lapse_result profiles_open(struct profiles *profiles, bool to_change, struct lapse_error *error)
{
    char path[FILE_PATH_SIZE];
    memset(profiles, 0, sizeof *profiles);
    lapse_result result = find_directory(profiles, error);
    if (!lapse_is_ok(result))
        return to_change ? result : lapse_ok();
    if (to_change)
        result = lock_directory(profiles, error);
    return lapse_is_ok(result) ? read_file(profiles, path_of(profiles, path), error) : result;
}

void profiles_close(struct profiles *profiles)
{
    arena_free(&profiles->strings);
    file_unlock(profiles->lock);
    memset(profiles, 0, sizeof *profiles);
}

/* --- Writing ------------------------------------------------------------------------------------------------------ */

/* Parses the new file before it replaces the old file. A value that contains a comment, or an overlong line, would make
 * it invalid. */
static lapse_result read_back(const char *path, struct lapse_error *error)
{
    struct profiles again = {0};
    struct lapse_error inner;
    lapse_result result = read_file(&again, path, &inner);
    profiles_close(&again);
    if (lapse_is_ok(result))
        return result;
    return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "cannot store this value in a profile: %s",
                      strrchr(inner.message, ':') == NULL ? inner.message : strrchr(inner.message, ':') + 2);
}

static void print_profiles(const struct profiles *profiles, FILE *file)
{
    fputs("# Generated by `lapse profile`. Comments that you add are not preserved.\n", file);
    if (profiles->in_use != NULL)
        fprintf(file, "use = %s\n", profiles->in_use);
    for (size_t i = 0; i < profiles->n; i++) {
        fprintf(file, "\n[%s]\n", profiles->items[i].name);
        for (const struct setting *setting = profile_settings; setting->key != NULL; setting++)
            if (value_of(setting, &profiles->items[i]) != NULL)
                fprintf(file, "%s = %s\n", setting->key, value_of(setting, &profiles->items[i]));
    }
}

lapse_result profiles_save(struct profiles *profiles, struct lapse_error *error)
{
    const struct replace_options options = {.follows_link = true, .validate = read_back};
    char path[FILE_PATH_SIZE], *text = NULL;
    size_t len = 0;
    FILE *file = open_memstream(&text, &len);
    CHECK(profiles->lock > 0 && file != NULL);
    print_profiles(profiles, file);
    CHECK(fclose(file) == 0);
    lapse_result result = replace_file(path_of(profiles, path), slice_of(text, len), options, error);
    free(text);
    if (result.code != LAPSE_UNAVAILABLE)
        return result;
    /* For a command, UNAVAILABLE means that the cluster is unreachable. */
    if (error != NULL)
        error->code = LAPSE_FAILED_PRECONDITION;
    return lapse_failed(LAPSE_FAILED_PRECONDITION);
}

/* --- Finding, adding and removing profiles ------------------------------------------------------------------------ */

lapse_result profiles_find(struct profiles *profiles, const char *name, struct profile **profile,
                           struct lapse_error *error)
{
    char hint[SUGGEST_TEXT_SIZE];
    struct suggestion suggestion = {.typed = name};
    struct profile *found = profile_named(profiles, name);
    if (found != NULL) {
        *profile = found;
        return lapse_ok();
    }
    for (size_t i = 0; i < profiles->n; i++)
        suggest_offer(&suggestion, profiles->items[i].name);
    return lapse_fail(error, LAPSE_NOT_FOUND, "there is no profile \"%s\"%s; `lapse profile list` lists the profiles",
                      name, suggest_text(&suggestion, hint));
}

lapse_result profiles_add(struct profiles *profiles, const struct profile *profile, struct lapse_error *error)
{
    void *added;
    if (profile_named(profiles, profile->name) != NULL)
        return lapse_fail(error, LAPSE_ALREADY_EXISTS,
                          "profile %s already exists; choose another name, or run: lapse profile remove %s",
                          profile->name, SHELL_WORD(profile->name, "NAME"));
    for (const struct setting *setting = profile_settings; setting->key != NULL; setting++) {
        const char *value = value_of(setting, profile);
        if (value != NULL && !slice_is_text(slice_str(value), false))
            return lapse_fail(error, LAPSE_INVALID_ARGUMENT, "%s: the value contains a control character",
                              setting->key);
    }
    lapse_result result = get_profile(profiles, profile->name, 0, &added, error);
    if (!lapse_is_ok(result))
        return result;
    for (const struct setting *setting = profile_settings; setting->key != NULL; setting++)
        if (value_of(setting, profile) != NULL)
            (void)set_value(setting, value_of(setting, profile), added, error).code;
    if (profiles->n == 1)
        profiles->in_use = ((struct profile *)added)->name;
    return lapse_ok();
}

void profiles_remove(struct profiles *profiles, struct profile *profile)
{
    size_t at = (size_t)(profile - profiles->items);
    CHECK(at < profiles->n);
    if (profiles->in_use != NULL && strcmp(profiles->in_use, profile->name) == 0)
        profiles->in_use = NULL;
    memmove(profile, profile + 1, (profiles->n - at - 1) * sizeof *profile);
    profiles->n--;
}
