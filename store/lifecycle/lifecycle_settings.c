/* The cluster's lifecycle settings. The settings are stored in one object of the kind OBJECT_CLUSTER, which exists once
 * an operator has changed a setting. */
#include "store/lifecycle/lifecycle_settings.h"

#include "proto/model.h"
#include "store/changes/objects.h"
#include "store/lifecycle/limits.h"

static lapse_result decode_settings(struct slice bytes, struct lifecycle_settings *settings, struct lapse_error *error)
{
    *settings = (struct lifecycle_settings){0};
    if (!lifecycle_settings_read(bytes, settings))
        return lapse_fail(error, LAPSE_INVALID_ARGUMENT,
                          "settings: invalid lapse.v1.LifecycleSettings; no number may be negative");
    if (settings->movers_max > LIMIT_MOVERS_MAX || settings->leavers_max > LIMIT_LEAVERS_MAX ||
        settings->leavers_kept_ms > LIMIT_LEAVERS_RETENTION_MS_MAX)
        return lapse_fail(error, LAPSE_OUT_OF_RANGE,
                          "settings: the limits are %u movers, %u leavers, and a retention of %lld days for leavers",
                          LIMIT_MOVERS_MAX, LIMIT_LEAVERS_MAX, (long long)(LIMIT_LEAVERS_RETENTION_MS_MAX / 86400000));
    return lapse_ok();
}

lapse_result lifecycle_validate(const struct command *command, struct lapse_error *error)
{
    struct lifecycle_settings settings;
    lapse_result result = decode_settings(command->set_lifecycle.settings, &settings, error);
    if (lapse_is_ok(result) &&
        (command->set_lifecycle.settings.len == 0 || settings.set_by.len > 0 || settings.revision != 0))
        return lapse_fail(
            error, LAPSE_INVALID_ARGUMENT,
            "settings: specify at least one setting, and omit set_by and revision, which the cluster sets");
    return result;
}

lapse_result lifecycle_apply(struct apply *apply)
{
    struct store *store = apply->store;
    struct lifecycle_settings requested, settings = store_lifecycle(store);
    lapse_result result = decode_settings(apply->command->set_lifecycle.settings, &requested, apply_error(apply));
    if (!apply_acts(apply, result))
        return result;
    settings.movers_max = requested.movers_max > 0 ? requested.movers_max : settings.movers_max;
    settings.leavers_max = requested.leavers_max > 0 ? requested.leavers_max : settings.leavers_max;
    settings.leavers_kept_ms = requested.leavers_kept_ms > 0 ? requested.leavers_kept_ms : settings.leavers_kept_ms;
    settings.set_by = apply->command->principal;
    settings.revision = store->revision + 1;
    buf_clear(&store->scratch);
    struct wire_writer writer = wire_writer(&store->scratch);
    lifecycle_settings_write(&writer, &settings);
    CHECK(!writer.failed);
    objects_publish(apply, STORE_EVENT_LIFECYCLE_SET,
                    &(struct object){OBJECT_CLUSTER, slice_str(CLUSTER_LIFECYCLE), buf_slice(&store->scratch), 0});
    return result;
}

const char *lifecycle_check(const struct store *store, struct slice value)
{
    struct lifecycle_settings settings;
    bool is_valid = lapse_is_ok(decode_settings(value, &settings, NULL)) && settings.movers_max > 0 &&
                    settings.leavers_max > 0 && settings.leavers_kept_ms > 0 && settings.revision <= store->revision;
    return is_valid ? NULL : "invalid lifecycle settings";
}
