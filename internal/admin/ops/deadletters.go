package ops

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"gamed/internal/admin"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

var (
	retryLetterQuery = newQuery("letter-retry", (*Service).handleRetryDeadLetter)
	dropLetterQuery  = newQuery("letter-drop", (*Service).handleDropDeadLetter)
)

func init() {
	implementAction(admin.RetryLetter, (*Service).RetryLetter)
	implementAction(admin.DropLetter, (*Service).DropLetter)
}

func (s *Service) ownedEntityProblems() map[string]entity.Problem {
	return s.core.Problems.Current(func(key string) bool { return s.core.Partitions.Owns(shard.PartitionOf(key)) })
}

// listUndeliveredMessages returns the dead letters and the waiting durable messages in the states of this node's entities. The id of one is
// its sender's key, "@" and a number.
func (s *Service) listUndeliveredMessages() (list []admin.DeadLetter) {
	for key, problem := range s.ownedEntityProblems() {
		for _, l := range problem.StuckMessages {
			row := admin.DeadLetter{Time: l.Sent, Node: s.router.Self().Name, Key: key, Bytes: l.Size, Cause: l.Cause, IsWaiting: !l.IsDead,
				ID: key + "@" + strconv.FormatUint(l.ID, 36), What: fmt.Sprintf("%.64s %.64s to %.64s", l.To.Topic, l.Event, envelope.KeyOf(l.To))}
			list = append(list, row)
		}
	}
	return list
}

// longUpgradeWait is the age from which `gamed check` reports a message that waits for another version of its game. Such messages are
// normal during an upgrade. An upgrade is gated on `gamed check`, and could never finish if they were reported at once.
const longUpgradeWait = time.Hour

// diagnoseStatesAndDeliveries returns findings about the unreadable states and undelivered messages of this node's entities.
func (s *Service) diagnoseStatesAndDeliveries() (findings []admin.Finding) {
	unreadable := 0
	dead := 0
	waiting := 0
	example := ""
	for key, problem := range s.ownedEntityProblems() {
		if problem.Unreadable != "" {
			unreadable, example = unreadable+1, max(example, fmt.Sprintf("%s, %.200s", key, problem.Unreadable))
		}
		for _, l := range problem.StuckMessages {
			if l.IsDead {
				dead++
			} else if time.Since(l.Sent) > longUpgradeWait {
				waiting++
			}
		}
	}

	add := func(n int, level admin.Level, text, todo string) {
		if n > 0 {
			findings = append(findings, admin.Finding{Level: level, Text: fmt.Sprintf("%s: %d", text, n), Todo: todo})
		}
	}

	add(unreadable, admin.Critical, "saved states that this version of a game cannot read ("+example+")",
		"They are kept as they are. Stop the upgrade, and roll back or add a game.Upgrade.")
	add(dead, admin.Warning, "dead letters", "See gamed cluster deadletters. Fix the cause, then retry or drop them.")
	add(waiting, admin.Warning, "messages that have waited for more than an hour for another version of a game",
		"See gamed cluster deadletters. Finish the upgrade, or drop them.")
	return findings
}

// RetryLetter implements admin.RetryLetter.
func (s *Service) RetryLetter(ctx context.Context, id string) error {
	return s.askOwnerOfDeadLetter(ctx, retryLetterQuery, id)
}

// DropLetter implements admin.DropLetter.
func (s *Service) DropLetter(ctx context.Context, id string) error {
	return s.askOwnerOfDeadLetter(ctx, dropLetterQuery, id)
}

// askOwnerOfDeadLetter sends a query about a dead letter to the owner of its sender. letterID is the id that operators see.
func (s *Service) askOwnerOfDeadLetter(ctx context.Context, q query[letterRequest, none], letterID string) error {
	key, digits, _ := strings.Cut(letterID, "@")
	number, err := strconv.ParseUint(digits, 36, 64)
	if err != nil {
		return fmt.Errorf("%w: letter %q: want an id that gamed cluster deadletters shows", admin.ErrInvalid, letterID)
	}

	_, err = q.askOwner(ctx, s, key, letterRequest{SenderKey: key, Number: number})
	return err
}

func (s *Service) handleRetryDeadLetter(_ context.Context, r letterRequest) (none, error) {
	return none{}, s.retryOrDropDeadLetter(r, true)
}

func (s *Service) handleDropDeadLetter(_ context.Context, r letterRequest) (none, error) {
	return none{}, s.retryOrDropDeadLetter(r, false)
}

// retryOrDropDeadLetter needs no load from the store: an entity with dead letters is always in memory.
func (s *Service) retryOrDropDeadLetter(r letterRequest, isRetry bool) error {
	type sender interface {
		RetryOrDropMessage(w *shard.Worker, id uint64, isRetry bool) error
	}
	refusal := entity.ErrNoStuckMessage
	err := s.withOwnedEntity(r.SenderKey, func(w *shard.Worker, e shard.Entity) {
		if from, ok := e.(sender); ok {
			refusal = from.RetryOrDropMessage(w, r.Number, isRetry)
		}
	})

	switch {
	case err != nil:
		return err
	case errors.Is(refusal, entity.ErrNoStuckMessage), errors.Is(refusal, entity.ErrNotDeadLetter):
		return fmt.Errorf("%w: %w", admin.ErrNotFound, refusal)
	}
	return wrapUnavailable(refusal)
}
