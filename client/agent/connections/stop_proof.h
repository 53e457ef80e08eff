/* The proof that an agent has stopped without leaving an admitted connection open. The next agent then need not reset
 * the connections on its ports, which may belong to other sites.
 *
 * A proof must become invalid when any other agent runs, including a release that has no code for proofs. The stopping
 * agent therefore moves the location's ID aside and leaves an empty file, which every release replaces before it admits
 * a connection. The proof contains:
 * - The boot ID, the network namespace and the ports.
 * - The inode and change time of the empty file. A copy or a restored backup has another change time.
 * - The modification time of the state directory, in which an agent without connections.ports also writes files.
 *
 * In both functions, `directory` and `detail` are the arguments of point_location, and `directory` is a child of the
 * state directory. The caller must hold the lock on `directory`. */
#ifndef LAPSE_CLIENT_AGENT_CONNECTIONS_STOP_PROOF_H
#define LAPSE_CLIENT_AGENT_CONNECTIONS_STOP_PROOF_H

#include <stdbool.h>

/* Writes the proof. Call it after the last write to the state directory. If the location was discarded, or if a file
 * cannot be written, the next agent finds no valid proof. */
void stop_proof_write(const char *directory, const char *detail);
/* Removes the proof and restores the location's ID. Returns true if the proof was valid. Call it before point_location,
 * and before any write to the state directory. */
bool stop_proof_consume(const char *directory, const char *detail);

#endif
