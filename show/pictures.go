package show

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/show/showfile"
	"gamed/protocol"
)

const maxPictureFileBytes = 64 << 20 // before scaling

func isURL(picture string) bool {
	return strings.Contains(picture, "://") || strings.HasPrefix(picture, "data:")
}

// loadPictures reads and scales the pictures that are embedded or files in dir. One that cannot be read gets a warning instead.
func (s *loadedShow) loadPictures(dir string, embedded map[string][]byte) {
	for q, address := range s.Pictures() {
		name := *address
		if name == "" || isURL(name) || s.pictures[name] != nil {
			continue
		}

		change, err := s.loadPicture(dir, name, embedded[name])
		if err != nil {
			change = "is left out: " + err.Error()
			*address = ""
		}

		location := "logo"
		if q > 0 {
			location = fmt.Sprintf("question %d (%.40q)", q, s.Questions[q-1].Text)
		}
		if change != "" {
			s.warnings = append(s.warnings, showfile.Warning{Location: location, Message: fmt.Sprintf("the picture %.80q %s", name, change)})
		}
	}
}

func (s *loadedShow) loadPicture(dir, name string, embedded []byte) (change string, err error) {
	var picture []byte
	switch _, isUploaded := trivia.FileTopic(strings.TrimPrefix(name, "../pictures/")); {
	case embedded != nil:
		picture, change, err = scalePicture(embedded)
	case isUploaded:
		return "is only on the server that it was uploaded to, for 30 days: check it on the host's page", nil
	default:
		picture, change, err = readPicture(dir, name)
	}
	if err == nil {
		s.pictures[name] = picture
	}
	return change, err
}

// loadLogo applies --logo. The host has typed this path, so it may be in any folder.
func (s *loadedShow) loadLogo(path string) (err error) {
	if path == "" || isURL(path) {
		s.Logo = cmp.Or(path, s.Logo)
		return nil
	}

	s.Logo = "--logo" // the path could equal that of a question's picture, which is relative to another folder
	if _, err = os.Stat(path); err == nil {
		s.pictures[s.Logo], _, err = readPicture(filepath.Dir(path), filepath.Base(path))
	}
	if err != nil {
		return fmt.Errorf("--logo %s: %w", path, err)
	}
	return nil
}

// readPicture refuses a path that leaves the folder: a quiz from somebody else must not publish the host's other files.
func readPicture(dir, path string) (picture []byte, change string, err error) {
	f, err := os.OpenInRoot(dir, path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, "", errors.New("there is no such file: put it beside the questions, or add it on the host's page")
	} else if err != nil {
		return nil, "", err
	}
	defer f.Close()

	content, err := io.ReadAll(io.LimitReader(f, maxPictureFileBytes+1))
	if err != nil {
		return nil, "", err
	} else if len(content) > maxPictureFileBytes {
		return nil, "", errors.New("it is larger than 64 MiB: scale it down")
	}
	return scalePicture(content)
}

// uploadPictures uploads the show's pictures, and replaces their names in the show by their URLs. The URLs are random, because a file name
// or a content hash could give away the answer.
func (t *showTarget) uploadPictures(ctx context.Context, c *client.Client, show *loadedShow) error {
	base := ".."
	if _, _, _, hasBranches := protocol.SplitBranch(t.showTopic()); hasBranches { // other clusters do not have this one's files
		base = strings.TrimSuffix(t.siteURL, "/")
	}

	addresses := map[string]string{}
	for name, picture := range show.pictures {
		id, err := uploadPicture(ctx, c, t.showTopic(), picture)
		if err != nil {
			return fmt.Errorf("upload %s: %w", name, err)
		}
		addresses[name] = base + "/pictures/" + id
	}

	for _, name := range show.Pictures() {
		if address, ok := addresses[*name]; ok {
			*name = address
		}
	}
	return nil
}

func uploadPicture(ctx context.Context, c *client.Client, topic string, picture []byte) (id string, err error) {
	var random [16]byte
	_, _ = rand.Read(random[:]) // it never fails
	id = hex.EncodeToString(random[:])

	pieces := slices.Collect(slices.Chunk(picture, trivia.ChunkBytes))
	for i, piece := range pieces {
		chunk := trivia.Chunk{File: id, Index: i, Count: len(pieces), Data: base64.StdEncoding.EncodeToString(piece), IsPicture: true}
		if _, err := c.Call(ctx, topic, "upload", chunk); err != nil {
			return "", err
		}
	}
	return id, nil
}
