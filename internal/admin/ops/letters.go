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

func (s *Service) troubles() map[string]entity.Problem {
	return s.core.Problems.Current(func(key string) bool { return s.core.Partitions.Owns(shard.PartitionOf(key)) })
}

// keptLetters returns the letters that this node's entities have in their states. The id of one is its sender's key, "@" and a number.
func (s *Service) keptLetters() (list []admin.DeadLetter) {
	for key, trouble := range s.troubles() {
		for _, l := range trouble.StuckMessages {
			row := admin.DeadLetter{Time: l.Sent, Node: s.router.Self().Name, Key: key, Bytes: l.Size, Cause: l.Cause, IsWaiting: !l.IsDead,
				ID: key + "@" + strconv.FormatUint(l.ID, 36), What: fmt.Sprintf("%.64s %.64s to %.64s", l.To.Topic, l.Event, envelope.KeyOf(l.To))}
			list = append(list, row)
		}
	}
	return list
}

// longWait is the age from which a message that waits for another version is a finding. An upgrade goes by `gamed check`, and could never
// end if each such message stopped it.
const longWait = time.Hour

// gameFindings returns the troubles of this node's entities.
func (s *Service) gameFindings() (findings []admin.Finding) {
	unreadable := 0
	dead := 0
	waiting := 0
	example := ""
	for key, trouble := range s.troubles() {
		if trouble.Unreadable != "" {
			unreadable, example = unreadable+1, max(example, fmt.Sprintf("%s, %.200s", key, trouble.Unreadable))
		}
		for _, l := range trouble.StuckMessages {
			if l.IsDead {
				dead++
			} else if time.Since(l.Sent) > longWait {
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
	add(dead, admin.Warning, "dead letters", "See gamed deadletters. Mend the cause, then retry or drop them.")
	add(waiting, admin.Warning, "messages that have waited for more than an hour for another version of a game",
		"See gamed deadletters. Finish the upgrade, or drop them.")
	return findings
}

// RetryLetter implements admin.Source.
func (s *Service) RetryLetter(ctx context.Context, id string) error {
	key, _, _ := strings.Cut(id, "@")
	return s.onOwner(ctx, key, "letter-retry", id, nil)
}

// DropLetter implements admin.Source.
func (s *Service) DropLetter(ctx context.Context, id string) error {
	key, _, _ := strings.Cut(id, "@")
	return s.onOwner(ctx, key, "letter-drop", id, nil)
}

// endLetter answers the queries "letter-retry" and "letter-drop". An entity with letters is always in memory.
func (s *Service) endLetter(id string, isRetry bool) error {
	key, digits, _ := strings.Cut(id, "@")
	number, err := strconv.ParseUint(digits, 36, 64)
	if err != nil {
		return fmt.Errorf("%w: letter %q: want an id that gamed deadletters shows", admin.ErrInvalid, id)
	}

	type sender interface {
		RetryOrDropMessage(w *shard.Worker, id uint64, isRetry bool) error
	}
	refusal := entity.ErrNoStuckMessage
	err = s.onEntity(key, func(w *shard.Worker, e shard.Entity) {
		if from, ok := e.(sender); ok {
			refusal = from.RetryOrDropMessage(w, number, isRetry)
		}
	})

	switch {
	case err != nil:
		return err
	case errors.Is(refusal, entity.ErrNoStuckMessage), errors.Is(refusal, entity.ErrNotDeadLetter):
		return fmt.Errorf("%w: %w", admin.ErrNotFound, refusal)
	}
	return unavailable(refusal)
}
