package part

// Payout is a room's decision to pay a prize; see crowd.Payout. Its keys are stored, and sent between clusters.
type Payout struct {
	Number int64
	Total  int64
	Key    string
}

// IsAfter orders payouts by Number, and then by Total.
func (p Payout) IsAfter(other Payout) bool {
	return p.Number > other.Number || p.Number == other.Number && p.Total > other.Total
}
