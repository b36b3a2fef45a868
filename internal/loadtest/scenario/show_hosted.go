package scenario

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/part"
)

// This file makes a load test play what a host gets with "gamed show start": its rules, the calls of the player's page, and the export.
// The flag --bare omits these.

// The reading phase costs one broadcast however long it is, so bots get a short one.
const (
	readingTime    = 100 * time.Millisecond
	maxReadingTime = 3 * readingTime // for a long question
)

// addHostedRules sets the options of gamed show start --pause --auto-close=false. The checks need each question to run for its whole time.
func addHostedRules(show *trivia.Show) {
	show.Title = "Load test"
	show.HasPages = true
	show.HasLobby = true
	show.HasFilter = true
	show.HasExport = true
	show.NeedsApproval = true
	show.Reading = readingTime.Seconds()
}

// nicknameOf returns one of 208 names, so a crowd has namesakes. It has no digits, because the word filter reads them as letters.
func nicknameOf(bot uint64) string {
	names := [...]string{"Otter", "Falcon", "Badger", "Heron", "Lynx", "Walrus", "Gecko", "Panda"}
	return fmt.Sprintf("%s %c.", names[bot/26%uint64(len(names))], 'A'+bot%26)
}

// enterNickname makes the only call of the player's page between the join and the first question.
func (b *bot) enterNickname(ctx context.Context) error {
	nick := nicknameOf(b.plan.bot)
	began := time.Now()
	_, err := b.Call(ctx, b.branchTopic, "nick", part.NewMap().Text("nick", nick))
	b.recordLobbyCall("nick", began, err)
	if err != nil {
		return err
	}

	b.mu.Lock()
	b.rec.Nick = nick
	b.mu.Unlock()
	return nil
}

// downloadExport reads all pages of the export. After an error it starts again, as a host would.
func (s *showScenario) downloadExport(ctx context.Context) *check.Export {
	ctx, stop := context.WithTimeout(ctx, s.stepTimeout())
	defer stop()

	began := time.Now()
	export := &check.Export{}
	err := wait.Poll(ctx, s.stepTimeout(), func() (err error) {
		export.CSV, err = s.readExportPages(ctx)
		return err
	})
	if err != nil {
		export.Problem = err.Error()
	}
	export.Took = time.Since(began)
	return export
}

func (s *showScenario) readExportPages(ctx context.Context) (string, error) {
	var text strings.Builder
	for cursor := client.Payload(part.NewMap().Payload()); len(cursor) > 0; {
		reply, err := s.host.Call(ctx, s.topic, "export", cursor)
		if err != nil {
			return "", err
		}

		var page struct {
			CSV  string
			Next client.Payload
		}
		if err := reply.Decode(&page); err != nil {
			return "", err
		}
		text.WriteString(page.CSV)
		cursor = page.Next
	}
	return text.String(), nil
}

// sharedPayloads stores each broadcast once for all bots. Otherwise the "stage" pushes of 100,000 bots would take a gigabyte.
//
// It has no mutex: all bots call it at the same moment, and on a saturated machine they would queue for seconds.
type sharedPayloads struct{ byHash sync.Map }

func (s *sharedPayloads) intern(p client.Payload) client.Payload {
	stored, _ := s.byHash.LoadOrStore(xxhash.Sum64(p), p)
	if shared := stored.(client.Payload); bytes.Equal(shared, p) {
		return shared
	}
	return p
}
