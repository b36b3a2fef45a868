package wire

// EventDegraded is the push that reports the state of the client's node: {"on": …}. A node that is cut off adds "cut_off": true.
const EventDegraded = "degraded"

// EventOffsetReset is the push that tells a client where its own stream continues, after a gap or a start from the store. Its offset need
// not follow the client's.
const EventOffsetReset = "offset_reset"

// ForkedOffset is what a client names in HELLO in place of an offset that it got from a node that was cut off. No stream reaches it, so the
// server reports the topic as missed. It is the largest integer that JavaScript can hold.
const ForkedOffset = 1<<53 - 1
