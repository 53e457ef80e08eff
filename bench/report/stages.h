/* The stages of a revocation that `failover` times. Their names are those of its samples and series. */
#ifndef LAPSE_BENCH_REPORT_STAGES_H
#define LAPSE_BENCH_REPORT_STAGES_H

/* The stages from STAGE_PERMIT on need enforcement points, so only Lapse has them. */
enum stage { STAGE_COMMITTED, STAGE_SUBSCRIBER, STAGE_PERMIT, STAGE_ENFORCED, STAGES };

static inline const char *stage_name(enum stage stage)
{
    return (const char *const[STAGES]){"committed", "subscriber", "permit", "enforced"}[stage];
}

static inline const char *stage_label(enum stage stage)
{
    return (const char *const[STAGES]){"committed", "last subscriber", "last permit", "enforced"}[stage];
}

#endif
