/* The messages of lapse.v1 that the first byte of an input selects; shared by fuzz_messages.c and
 * make_corpus_messages.c. Only append to this list, because the corpus contains the numbers. */
#ifndef LAPSE_TESTS_FUZZ_FUZZ_MESSAGES_H
#define LAPSE_TESTS_FUZZ_FUZZ_MESSAGES_H

#define FUZZ_MESSAGES(X)                                                                                               \
    X(Grant)                                                                                                           \
    X(RequestRequest)                                                                                                  \
    X(ListRequest)                                                                                                     \
    X(WatchResponse)                                                                                                   \
    X(DecisionRequest)                                                                                                 \
    X(EndRequest)                                                                                                      \
    X(UseRequest)                                                                                                      \
    X(GetRequest)                                                                                                      \
    X(GetResponse)                                                                                                     \
    X(CheckRequest)                                                                                                    \
    X(CheckResponse)                                                                                                   \
    X(WatchRequest)                                                                                                    \
    X(MutationResponse)                                                                                                \
    X(StatusResponse)                                                                                                  \
    X(SetRolesRequest)                                                                                                 \
    X(CommitResponse)                                                                                                  \
    X(TransferLeadershipRequest)                                                                                       \
    X(TransferLeadershipResponse)                                                                                      \
    X(AddNodeRequest)                                                                                                  \
    X(AddNodeResponse)                                                                                                 \
    X(RemoveNodeRequest)                                                                                               \
    X(RemoveNodeResponse)                                                                                              \
    X(BulkRevokeRequest)                                                                                               \
    X(BulkRevokeResponse)                                                                                              \
    X(ResolveExposureRequest)                                                                                          \
    X(GetBarrierRequest)                                                                                               \
    X(SubscribeRequest)                                                                                                \
    X(SubscribeResponse)                                                                                               \
    X(FindPointsRequest)                                                                                               \
    X(ListSessionsRequest)                                                                                             \
    X(EndSessionRequest)                                                                                               \
    X(PreviewRequest)                                                                                                  \
    X(PreferRequest)                                                                                                   \
    X(ListExposuresRequest)

/* Decoders that have callbacks or are handwritten share the number 0. */
enum fuzz_message {
    FUZZ_OTHERS,
#define FUZZ_NUMBER(name) FUZZ_##name,
    FUZZ_MESSAGES(FUZZ_NUMBER)
#undef FUZZ_NUMBER
        FUZZ_MESSAGE_KINDS
};

#endif
