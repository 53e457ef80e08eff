/* Repeatedly takes a backup from a random node and restores it (G10). */
#ifndef LAPSE_TESTS_SIM_BACKUP_H
#define LAPSE_TESTS_SIM_BACKUP_H

#include "tests/sim/sim.h"

struct backups *backups_new(struct sim *sim);
/* Must be called after the nodes are freed. */
void backups_free(struct backups *backups);

#endif
