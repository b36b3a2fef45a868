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

// Call does nothing.
func (NoHooks) Call(*Context, *Message) {}

// Answered does nothing.
func (NoHooks) Answered(*Context, string, protocol.Code, Payload) {}

// Delivered does nothing.
func (NoHooks) Delivered(*Context, *Delivery) {}

// Timer does nothing.
func (NoHooks) Timer(*Context, string) {}

// Down does nothing.
func (NoHooks) Down(*Context, Down) {}

// Left does nothing.
func (NoHooks) Left(*Context, string) {}

// Expiring does nothing.
func (NoHooks) Expiring(*Context) {}

// AppendSync appends nothing.
func (NoHooks) AppendSync(dst []byte, _ *Context, _ string) ([]byte, Scope) { return dst, ScopeRoom }

// Session does nothing.
func (NoHooks) Session(*Context, bool) {}

// Joined does nothing.
func (NoHooks) Joined(*Context, Payload) {}

// StandingReceived does nothing.
func (NoHooks) StandingReceived(*Context) {}

// DerivePushes does nothing.
func (NoHooks) DerivePushes(*Context, *SharedValue) {}

// Query adds nothing.
func (NoHooks) Query(*Context, string, *SharedValue, *QueryResult) {}

// IsInPlay returns false.
func (NoHooks) IsInPlay() bool { return false }

// Tick does nothing.
func (NoHooks) Tick(*Context) {}

// Connected does nothing.
func (NoHooks) Connected(*Context, string, bool) {}

// Collected does nothing.
func (NoHooks) Collected(*Context, TallyRequest, Tally, Uncounted) {}

// Stoppage does nothing.
func (NoHooks) Stoppage(*Context, Stoppage) {}

// View returns nil.
func (NoHooks) View(*Context, string) Payload { return nil }

// Replay returns p.
func (NoHooks) Replay(_ *Context, _ uint64, _ string, p Payload) Payload { return p }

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
