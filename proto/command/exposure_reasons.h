/* The reasons of the exposures that a restart of the agent opens. Below feature level 7, these strings take the place
 * of Exposure.cause, so they must not change. Only exposure_find_cause() compares them. */
#ifndef LAPSE_PROTO_COMMAND_EXPOSURE_REASONS_H
#define LAPSE_PROTO_COMMAND_EXPOSURE_REASONS_H

/* An instance has deregistered with open sessions. */
#define EXPOSURE_REASON_STOPPED "the point stopped without verifying that all of its sessions were terminated"
/* A session has an exposure of its own, because that of its instance would not match every command that covers it. */
#define EXPOSURE_REASON_RESTARTING "the point is passing the session to its next process"
/* One exposure with this reason stands for all sessions that a presenter has opened with the same
 * logins. It names no grant, and matches only the commands that cover that presenter or those logins. */
#define EXPOSURE_REASON_PRESENTER "the point is passing a presenter's sessions to its next process"

#endif
