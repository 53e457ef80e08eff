#include "tests/sim/system/features.h"

#include "tests/sim/system/runtime/scheduler.h"

#define FEATURE_ROW(identifier, name, percent) {name, percent},
static const struct {
    const char *name;
    uint32_t percent;
} features[] = {FEATURES(FEATURE_ROW)};

static uint64_t enabled;

void features_draw(uint64_t with, uint64_t without)
{
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++)
        enabled |= features[feature].percent > 0 && sim_chance(features[feature].percent) ? FEATURE_BIT(feature) : 0;
    enabled = (enabled | with) & ~without;
    for (enum feature feature = 0; feature < FEATURE_COUNT; feature++)
        if (feature_is_enabled(feature))
            sim_trace("feature: %s", feature_name(feature));
}

bool feature_is_enabled(enum feature feature)
{
    return (enabled & FEATURE_BIT(feature)) != 0;
}

enum feature feature_pick(uint64_t set)
{
    if ((set & enabled) == 0)
        return FEATURE_COUNT;
    for (;;) {
        const enum feature feature = sim_below(FEATURE_COUNT);
        if ((set & enabled & FEATURE_BIT(feature)) != 0)
            return feature;
    }
}

const char *feature_name(enum feature feature)
{
    return features[feature].name;
}
