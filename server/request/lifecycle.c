#include "server/request/lifecycle.h"

#define TO(state) (1u << REQUEST_##state)

/* request_conclude() may queue or park a request for a retry, suspend it as a large command, or delay its reply. */
#define ON_REPLY (TO(QUEUED) | TO(PARKED) | TO(SUSPENDED) | TO(PACED) | TO(ENDED))

const uint16_t request_transitions[REQUEST_ENDED + 1] = {
    [REQUEST_ROUTING] =
        TO(ROUTING) | TO(COLLECTED) | TO(PROPOSED) | TO(READING) | TO(FORWARDED) | TO(AWAITING) | ON_REPLY,
    [REQUEST_QUEUED] = TO(ROUTING) | TO(QUEUED) | TO(PARKED) | TO(ENDED),
    [REQUEST_PARKED] = TO(ROUTING) | TO(QUEUED) | TO(PARKED) | TO(ENDED),
    [REQUEST_COLLECTED] = TO(ROUTING) | TO(QUEUED) | TO(PARKED) | TO(ENDED),
    [REQUEST_PROPOSED] = TO(ROUTING) | ON_REPLY,
    /* A read may wait again, for a clock entry. A follower passes a read that it cannot serve to the leader. */
    [REQUEST_READING] = TO(ROUTING) | TO(READING) | TO(FORWARDED) | ON_REPLY,
    [REQUEST_FORWARDED] = ON_REPLY,
    [REQUEST_SUSPENDED] = TO(ROUTING),
    [REQUEST_AWAITING] = TO(ROUTING) | TO(PARKED) | TO(ENDED),
    [REQUEST_PACED] = TO(ENDED),
    [REQUEST_ENDED] = 0,
};
