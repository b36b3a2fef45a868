package part

// TallyKind says what a room asks of its player parts. The values are stored.
type TallyKind uint8

// The kinds of a TallyRequest.
const (
	TallyFinal TallyKind = iota + 1 // closes a round, and returns its sum
	TallyPeek                       // returns the sum of a round so far, and leaves it open
	TallyQuery                      // runs a read-only hook in all player parts
	TallyScan                       // is a query over a range of the players
)

// TallyRequest asks a room's player parts for a [Tally]. It is comparable: a room coalesces equal requests that run at the same time.
type TallyRequest struct {
	Kind  TallyKind `msgpack:"kind"`
	Round string    `msgpack:"round"` // for TallyFinal and TallyPeek
	Query Query     `msgpack:"query"` // for TallyQuery and TallyScan
}

// FinalTally returns the request that closes a round.
func FinalTally(round string) TallyRequest { return TallyRequest{Kind: TallyFinal, Round: round} }

// IsFinal reports whether the request closes a round. All others only read.
func (r TallyRequest) IsFinal() bool { return r.Kind == TallyFinal }

// IsQuery reports whether the request is a query or a scan, and so has no round.
func (r TallyRequest) IsQuery() bool { return r.Kind == TallyQuery || r.Kind == TallyScan }

// Selects reports whether the request covers a player. Only a scan leaves players out.
func (r TallyRequest) Selects(player string) bool {
	if r.Kind != TallyScan {
		return true
	}
	position := ScanPosition(player)
	return position >= r.Query.From && position < r.Query.To
}
