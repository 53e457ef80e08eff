/* Where a role's access can go on beside the sessions that one server of PostgreSQL lists: at its standbys, at another server
 * behind the same address, or as a prepared transaction, which has no session.
 *
 * Each is a question in SQL, for whoever asks it in their own way and time. Any role may ask; without pg_read_all_stats the
 * server hides addresses, and whether somebody is a standby or only keeps the log. Each row of an answer is one text, for a
 * sentence to people. It has control characters of nobody's choice, and may be long: a gid has up to 200 bytes. */
#ifndef LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_ELSEWHERE_H
#define LAPSE_CLIENT_ENFORCE_DB_POSTGRES_PG_ELSEWHERE_H

/* "walreceiver (10.0.0.7)": each standby that follows this server and isn't among $1, an array of addresses and names. A standby
 * can have standbys of its own: ask there, too. */
extern const char pg_other_standbys[];
/* "'order 4711' of orders_read in the database orders": each prepared transaction whose owner is among $1, an array of roles.
 * Who uses SET ROLE prepares as that role. Only its owner and superusers can roll it back, in its database. */
extern const char pg_prepared_transactions[];
/* "10": so many can be prepared here (max_prepared_transactions). No row when none can. */
extern const char pg_prepared_max[];
/* A row that says so when somebody between answers for the server, such as a pooler: its process for this connection isn't $1,
 * as PQbackendPID has it. */
extern const char pg_pooler[];
/* Another text for each running server: another one when it was started again, or when the address has moved. */
extern const char pg_which_server[];

#endif
