/* The command table has one row for each replicated command (store/operations/command_table.c). The store, the replica
 * and the node read a command's properties from its row. The table is constant, so any thread may read it. */
#ifndef LAPSE_STORE_COMMAND_TABLE_H
#define LAPSE_STORE_COMMAND_TABLE_H

#include "proto/command/command.h"

struct apply;
struct store;

/* The callers that may run a command. One matching bit is sufficient. */
enum authority {
    BY_CLUSTER = 1 << 0,        /* The leader itself, without a principal. */
    BY_ROLE_REQUESTER = 1 << 1, /* A principal with the role requester. */
    /* An approver other than the requester and the subject, unless the rule allows self-approval. */
    BY_OTHER_APPROVER = 1 << 2,
    BY_ENFORCER = 1 << 3,      /* A principal with the role enforcer. */
    BY_OPERATOR = 1 << 4,      /* A principal with the role operator. */
    BY_THE_REQUESTER = 1 << 5, /* The grant's requester. */
    BY_THE_SUBJECT = 1 << 6,   /* The grant's subject. */
    BY_ITS_APPROVER = 1 << 7,  /* An approver of the grant. */
    /* Any principal with the role approver. It may receive an error about the grant's state, but may not decide the
     * request. */
    BY_ROLE_APPROVER = 1 << 8,
    BY_PROBER = 1 << 9,          /* A principal with the role prober. */
    BY_THE_RESPONSIBLE = 1 << 10 /* The person responsible for the grant. */
};

struct command_callers {
    uint32_t permitted;  /* Bits of enum authority. */
    const char *refusal; /* The error message for other callers. */
    /* The permission depends on a grant or on the command's content, so the handler checks it. Otherwise the store
     * checks it before it calls the handler. */
    bool is_checked_by_handler;
};

/* The resources that a command requires, in ascending order (docs/design/replication.md#storage). */
enum command_needs {
    NEEDS_NOTHING = 1, /* The command ends access, or keeps the cluster able to end it. It may use the disk reserve. */
    NEEDS_DISK,        /* The command is refused while the disks are full. */
    NEEDS_DISK_AND_MEMORY, /* The command is also refused while a voter is low on memory. */
};

enum command_flag {
    CMD_PRIORITY = 1 << 0,      /* Overtakes other commands on its way to the log, if it has NEEDS_NOTHING. */
    CMD_LEADER_ONLY = 1 << 1,   /* The leader rejects it if another node has forwarded it. */
    CMD_BEFORE_INIT = 1 << 2,   /* Is accepted before the cluster is initialized. */
    CMD_ADMITS_ACCESS = 1 << 3, /* Is rejected even for operators while a restored cluster is closed. */
    CMD_WHILE_LOCKED = 1 << 4,  /* A locked caller may submit it, to give up its own access. */
    /* The store cannot remember an outcome that has no revision of its own. A command that may take effect without an
     * event therefore has one of the next three flags. */
    CMD_NO_KEY = 1 << 5,             /* Must not have a request key. */
    CMD_NO_KEY_IF_INTERNAL = 1 << 6, /* Must not have a request key if it has no principal. */
    CMD_KEY_NEEDS_EVENT = 1 << 7,    /* Its request key is remembered only if it has emitted an event. */
    CMD_OPTIONAL_GRANT = 1 << 8,     /* Its field `grant` may be zero. */
    CMD_LARGE_OBJECT = 1 << 9,       /* Its object may exceed LIMIT_OBJECT_BYTES. */
    /* Can do nothing but end access, so it cannot undo a later command if it is applied late. Removing a role, a policy
     * or a group member does not qualify, because it can lift a restriction. Use command_only_ends_access. */
    CMD_ONLY_ENDS = 1 << 10,
};

struct command_spec {
    /* Checks the syntax and limits without reading the store. NULL if the common checks of command_validate() are
     * sufficient. */
    lapse_result (*validate)(const struct command *command, struct lapse_error *error);
    /* The handler. Checks the command against the state, and then changes the state (store/state/apply.h). */
    lapse_result (*apply)(struct apply *apply);
    struct command_callers callers;
    enum command_needs needs; /* 0 if `classify` is set. */
    uint32_t flags;           /* Bits of enum command_flag. */
    /* Returns the needs of a command for which they depend on the content. The command may be invalid. */
    enum command_needs (*classify)(const struct store *store, const struct command *command);
};

/* Returns the row of a command type. For an unknown type, all members of the row are zero. */
const struct command_spec *command_spec_of(enum command_type type);
/* Returns the resources that a decoded command requires in the store's current state. */
enum command_needs command_needs_of(const struct store *store, const struct command *command);
/* Returns whether a decoded command can do nothing but end access. For some commands, that depends on the content. */
bool command_only_ends_access(const struct command *command);

#endif
