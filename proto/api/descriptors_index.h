/* Looks up the descriptors of all services of this build, which are embedded as a google.protobuf.FileDescriptorSet. */
#ifndef LAPSE_PROTO_API_DESCRIPTORS_INDEX_H
#define LAPSE_PROTO_API_DESCRIPTORS_INDEX_H

#include "base/bytes.h"

/* One file of the set. The slices point into the embedded data. */
struct descriptor_file {
    struct slice bytes; /* A google.protobuf.FileDescriptorProto. */
    struct slice name;
    struct slice package;
};

/* Iterates over the files. Start with `*position` set to 0. Returns false at the end. */
bool descriptor_file_next(size_t *position, struct descriptor_file *file);
bool descriptor_file_by_name(struct slice name, struct descriptor_file *file);
/* Finds the file that declares a service, method, message or enum. `symbol` is a full name without a leading dot, such
 * as "lapse.v1.Grants.Get". */
bool descriptor_file_by_symbol(struct slice symbol, struct descriptor_file *file);
/* Stores the name of a file's import with index `i`. Returns false if there is none. */
bool descriptor_import(const struct descriptor_file *file, size_t i, struct slice *name);
/* Stores the name, without the package, of a file's service with index `i`. Returns false if there is none. */
bool descriptor_service(const struct descriptor_file *file, size_t i, struct slice *name);
/* Returns true if a service with the full name "package.Service" exists. */
bool descriptor_has_service(struct slice full_name);

#endif
