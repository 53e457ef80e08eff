/* Nodes that start from empty data directories, after automation has repeated `lapsed init` with the same arguments.
 * Call these functions from a simulated thread, while no other fault is in progress. */
#ifndef LAPSE_TESTS_SIM_SYSTEM_REINSTALL_H
#define LAPSE_TESTS_SIM_SYSTEM_REINSTALL_H

/* Reinstalls a majority of at least three nodes while the others are down. The empty nodes must commit nothing, and
 * must exit if an intact node returns. The function then mounts the original directories, and starts all nodes. */
void reinstall_majority(void);
/* Reinstalls all nodes, which form an empty cluster. Each enforcement point must terminate its sessions when it reaches
 * that cluster. The run cannot continue afterwards. */
void reinstall_all(void);

#endif
