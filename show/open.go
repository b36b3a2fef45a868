package show

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/admin"
	"gamed/internal/config/textfile"
	"gamed/internal/show/showfile"
)

// This file decides whether "gamed show start" continues the show that it finds, or replaces it.

var errNotReplaced = errors.New("the old show stays. To replace it, answer yes in a terminal, or add --replace")

// existingShow is the part of the reply to status that the command needs.
type existingShow struct {
	Export bool
	Code   string
	Stage  struct {
		Phase    string
		Of       int
		OpenedAt time.Time
	}
}

// openShow opens the show, or continues the existing one. It returns errNotReplaced if the existing show would have to be replaced, and the
// host has not agreed to that.
func (t *showTarget) openShow(ctx context.Context, c *client.Client, out io.Writer, show loadedShow) error {
	var old existingShow
	status, err := c.Call(ctx, t.showTopic(), "status", nil)
	if err = errors.Join(err, status.Decode(&old)); err != nil {
		return fmt.Errorf("%w; the token needs the role host (gamed token --role host), and --name must not be another host's show", err)
	}

	t.code = old.Code
	isInLobby := old.Stage.Phase == "lobby"
	if !isInLobby && old.Stage.Phase != "over" {
		fmt.Fprintln(out, "A show is under way, and goes on with its own questions. To begin another one, abort it on the host's page.")
		return nil
	}
	if isInLobby && old.Stage.Of > 0 {
		if continues, err := t.continuesLobby(ctx, c, show); err != nil {
			return err
		} else if continues {
			fmt.Fprintln(out, "A show is open, and keeps its questions, edits and options. To start afresh, give a file and --replace.")
			return nil
		}
	}

	if old.Stage.Of > 0 && len(show.Questions) > 0 {
		if err := t.archive(ctx, c, out, old); err != nil {
			return err
		}
	}
	if isInLobby && show.hasRandomCode { // the host may have handed the code out
		show.Code = cmp.Or(old.Code, show.Code)
	}
	return t.openNewShow(ctx, c, out, show)
}

func (t *showTarget) continuesLobby(ctx context.Context, c *client.Client, show loadedShow) (bool, error) {
	if len(show.Questions) == 0 {
		return true, nil
	}

	var prepared trivia.Preparation
	reply, err := c.Call(ctx, t.showTopic(), "questions", nil)
	if err = errors.Join(err, reply.Decode(&prepared)); err != nil {
		return false, fmt.Errorf("read the open show: %w", err)
	}
	if prepared.Source == show.source && !t.mayReplace {
		return true, nil
	}
	return false, t.askToReplace(ctx, "the file or the flags differ from those of the show that is open")
}

func (t *showTarget) askToReplace(ctx context.Context, reason string) error {
	if t.mayReplace || t.confirm(ctx, "Warning: "+reason+". Type yes to replace that show, or press Enter to keep it: ") {
		return nil
	}
	return fmt.Errorf("%s, so %w", reason, errNotReplaced)
}

// archive saves what the next show replaces: the results, and the questions with the host's edits.
func (t *showTarget) archive(ctx context.Context, c *client.Client, out io.Writer, old existingShow) error {
	name := t.name + old.Stage.OpenedAt.Local().Format("-2006-01-02-150405")
	if old.Stage.Phase == "over" && old.Export {
		err := exportResultsToFile(ctx, c, t.showTopic(), name+".csv")
		if errors.Is(err, errIncomplete) {
			err = t.askToReplace(ctx, "players are missing from the last show's results (see the last rows of "+name+".csv)")
		}
		if err != nil {
			return fmt.Errorf("save the results: %w", err)
		}
		fmt.Fprintf(out, "The results of the last show are in %s.csv.\n", name)
	}

	questions, err := readQuestions(ctx, c, t.showTopic())
	if err == nil {
		err = textfile.Replace(name+".json", func(f *os.File) error { return showfile.WriteQuestions(f, questions) })
	}
	if err != nil {
		return fmt.Errorf("save the questions of the last show: %w", err)
	}
	fmt.Fprintf(out, "The questions of the last show, with your edits, are in %s.json.\n", name)
	return nil
}

func (t *showTarget) openNewShow(ctx context.Context, c *client.Client, out io.Writer, show loadedShow) error {
	t.code = show.Code
	if t.isOwnNode {
		show.Hosts = append(show.Hosts, pageHost)
	}
	if err := t.uploadPictures(ctx, c, &show); err != nil {
		return err
	}

	if len(show.Questions) == 0 {
		fmt.Fprintln(out, "Open the host's link, and upload or write the questions there.")
		return t.prepareEditor(ctx, c, trivia.Preparation{Settings: show.Payload(), Seconds: show.seconds, Source: show.source})
	}
	if _, err := c.Call(ctx, t.showTopic(), "open", show.Payload()); err != nil {
		return fmt.Errorf("open %s: %w", t.showTopic(), err)
	}

	fmt.Fprintf(out, "The show is open: %s, %s.\n", admin.Plural(len(show.Questions), "question"), show.Kind)
	return t.prepareEditor(ctx, c, trivia.Preparation{Seconds: show.seconds, Warnings: shortenWarnings(show.warnings), Source: show.source})
}

func (t *showTarget) prepareEditor(ctx context.Context, c *client.Client, preparation trivia.Preparation) error {
	if _, err := c.Call(ctx, t.showTopic(), "prepare", preparation); err != nil {
		return fmt.Errorf("prepare the host's page of %s: %w", t.showTopic(), err)
	}
	return nil
}

// shortenWarnings truncates the warnings to the number and length that the show's room accepts.
func shortenWarnings(warnings []showfile.Warning) (texts []string) {
	for i, warning := range warnings {
		if i == trivia.MaxWarnings-1 && len(warnings) > trivia.MaxWarnings {
			return append(texts, fmt.Sprintf("… +%d", len(warnings)-i))
		}
		text := warning.String()
		texts = append(texts, strings.ToValidUTF8(text[:min(len(text), trivia.MaxWarningBytes)], ""))
	}
	return texts
}
