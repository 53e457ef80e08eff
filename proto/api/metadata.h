/* The gRPC metadata that clients can send with a call. */
#ifndef LAPSE_PROTO_API_METADATA_H
#define LAPSE_PROTO_API_METADATA_H

/* Allows the node to respond from its own state without contacting a quorum. Only read calls accept it. */
#define METADATA_STALE "lapse-stale"

#endif
