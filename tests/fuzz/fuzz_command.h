/* Facts about the store of fuzz_command.c that its seeds need: the first byte of an active grant's ID, and the barrier
 * that waits for instance 1. */
#ifndef LAPSE_TESTS_FUZZ_FUZZ_COMMAND_H
#define LAPSE_TESTS_FUZZ_FUZZ_COMMAND_H

#define FUZZ_ACTIVE_GRANT 4
#define FUZZ_BARRIER 14u
/* ID of an exposure in the fuzzer's store. It belongs to a deregistered point instance that guarded the same location
 * as instance 1. */
#define FUZZ_EXPOSURE 17u

/* SHA-256 of the key of "user:dev6", who is logged in by the issuer "corp" as "00u1". */
#define FUZZ_LOGIN_KEY "the key of somebody who is there"

#endif
