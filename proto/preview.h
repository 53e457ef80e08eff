/* The common text of the errors that reject a data directory, backup, node or enforcement point of the preview releases
 * 0.1 to 0.4. */
#ifndef LAPSE_PROTO_PREVIEW_H
#define LAPSE_PROTO_PREVIEW_H

#define PREVIEW_RELEASE "Lapse 0.1 to 0.4, which this release does not support"
#define PREVIEW_MIGRATION                                                                                              \
    "run `lapse export` with the 0.4 binary, then `lapse apply` on a new cluster (see CHANGELOG.md)"

#endif
