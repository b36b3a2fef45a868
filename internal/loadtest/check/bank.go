package check

import (
	"fmt"
	"time"
)

// BankRecord is everything that the players saw in a bank scenario.
type BankRecord struct {
	Savers []*SaverRecord
	Calm   bool // the test abandoned no session, and no node was cut off
}

// SaverRecord is what one player deposited, and the replies.
type SaverRecord struct {
	Name     string
	Deposits []Deposit // acknowledged deposits, in order; each was sent after the one before was acknowledged
	InDoubt  *Deposit  // the last deposit, if it was never acknowledged
	Refused  string    // why a deposit was rejected permanently
	Balance  int64     // balance at the end
	Problem  string    // why the balance is unknown

	Connects, Sessions int64 // WELCOMEs, and sessions begun, until the last deposit
}

// Deposit is one deposit. The player may have sent it several times, but it is acknowledged once.
type Deposit struct {
	ID      string
	Amount  int64
	Balance int64 // the balance in the reply
	Sent    time.Time
	Done    time.Time
	Node    string // the node of the player's connection when the reply came
}

// describeLastCorrectBalance helps to find an error. It names the last reply with the right balance, and the next reply.
func (s *SaverRecord) describeLastCorrectBalance() string {
	var expected int64
	text := "the balance was never correct"
	for i, d := range s.Deposits {
		expected += d.Amount
		if d.Balance != expected {
			continue
		}
		text = fmt.Sprintf("%s at %s was correct", d.ID, d.Done.Format(timeFormat))
		if i+1 < len(s.Deposits) {
			next := s.Deposits[i+1]
			text += fmt.Sprintf(", then %s at %s returned %d", next.ID, next.Done.Format(timeFormat), next.Balance)
		}
	}
	return text
}

// JudgeBank lists every guarantee that was violated in a bank scenario. It uses nothing but the record.
func JudgeBank(r *BankRecord) []Violation {
	var f Findings
	for _, s := range r.Savers {
		var expected int64
		for _, d := range s.Deposits {
			expected += d.Amount
			if d.Balance != expected {
				f.Add(ReplyWrong, "%s, deposit %s of %d: got balance %d, want %d", s.Name, d.ID, d.Amount, d.Balance, expected)
			}
		}

		if r.Calm && s.Sessions > 1 {
			f.Add(SessionLost, "%s had %d sessions", s.Name, s.Sessions)
		}

		most := expected
		switch {
		case s.Refused != "":
			f.Add(CallRefused, "%s, deposit %s", s.Name, s.Refused)
		case s.InDoubt != nil:
			f.Add(CallUnanswered, "%s, deposit %s was never acknowledged", s.Name, s.InDoubt.ID)
			most += s.InDoubt.Amount
		}

		switch {
		case s.Problem != "":
			f.Add(BalanceUnread, "%s: %s", s.Name, s.Problem)
		case s.Balance < expected:
			f.Add(MoneyLost, "%s has %d, want %d from %d acknowledged deposits; %s",
				s.Name, s.Balance, expected, len(s.Deposits), s.describeLastCorrectBalance())
		case s.Balance > most:
			f.Add(MoneyExtra, "%s has %d, want %d from %d acknowledged deposits; %s",
				s.Name, s.Balance, expected, len(s.Deposits), s.describeLastCorrectBalance())
		}
	}
	return f.List()
}
