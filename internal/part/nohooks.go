package part

import "gamed/protocol"

// NoHooks implements every hook of [Player] and [Room] as a no-op. Built-in parts and those of tests embed it, and override what they need.
// A part that wraps another, or that runs an author's handlers, must not embed it: a new hook would compile there and do nothing.
type NoHooks struct{}

// Stateless is NoHooks for a part without state.
type Stateless struct{ NoHooks }

// Snapshot appends nothing.
func (Stateless) Snapshot(dst []byte) []byte { return dst }

// Restore accepts anything.
func (Stateless) Restore([]byte) error { return nil }

// Upgrade does nothing.
func (NoHooks) Upgrade(*Context) {}

// OnCall does nothing.
func (NoHooks) OnCall(*Context, *Message) {}

// OnReply does nothing.
func (NoHooks) OnReply(*Context, string, protocol.Code, Payload) {}

// OnDelivered does nothing.
func (NoHooks) OnDelivered(*Context, *Delivery) {}

// OnTimer does nothing.
func (NoHooks) OnTimer(*Context, string) {}

// OnDown does nothing.
func (NoHooks) OnDown(*Context, Down) {}

// OnLeave does nothing.
func (NoHooks) OnLeave(*Context, string) {}

// OnClose does nothing.
func (NoHooks) OnClose(*Context) {}

// AppendSync appends nothing.
func (NoHooks) AppendSync(dst []byte, _ *Context, _ string) ([]byte, Scope) { return dst, ScopeRoom }

// OnSession does nothing.
func (NoHooks) OnSession(*Context, bool) {}

// OnView does nothing.
func (NoHooks) OnView(*Context, Payload) {}

// OnStanding does nothing.
func (NoHooks) OnStanding(*Context) {}

// DerivedPushes does nothing.
func (NoHooks) DerivedPushes(*Context, *SharedValue) {}

// OnQuery adds nothing.
func (NoHooks) OnQuery(*Context, string, *SharedValue, *Accumulator) {}

// InPlay returns false.
func (NoHooks) InPlay() bool { return false }

// OnTick does nothing.
func (NoHooks) OnTick(*Context) {}

// OnConnection does nothing.
func (NoHooks) OnConnection(*Context, string, bool) {}

// OnTally does nothing.
func (NoHooks) OnTally(*Context, TallyRequest, Tally, Uncounted) {}

// OnStoppage does nothing.
func (NoHooks) OnStoppage(*Context, Stoppage) {}

// View returns nil.
func (NoHooks) View(*Context, string) Payload { return nil }

// OnReplay returns p.
func (NoHooks) OnReplay(_ *Context, _ uint64, _ string, p Payload) Payload { return p }

// Standing returns nil.
func (NoHooks) Standing(*Context) Payload { return nil }

// HasBranchMembers returns false.
func (NoHooks) HasBranchMembers() bool { return false }

// HoldsClock returns false.
func (NoHooks) HoldsClock() bool { return false }

// Status returns the zero Status.
func (NoHooks) Status() Status { return Status{} }

// Prize returns 0.
func (NoHooks) Prize() int64 { return 0 }

// LastPayout returns the zero value.
func (NoHooks) LastPayout() Payout { return Payout{} }
