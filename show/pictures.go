package show

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/internal/show/showfile"
	"gamed/protocol"
)

const maxPictureFileBytes = 64 << 20 // before scaling

// loadPictures reads and scales the pictures that are files in dir. A question whose picture cannot be read gets a warning instead.
func (s *loadedShow) loadPictures(dir string) {
	s.pictures = map[string][]byte{}
	for i, q := range s.Questions {
		isAddress := strings.Contains(q.Picture, "://") || strings.HasPrefix(q.Picture, "data:")
		if q.Picture == "" || isAddress || s.pictures[q.Picture] != nil {
			continue
		}

		picture, change, err := readPicture(dir, q.Picture)
		if err == nil {
			s.pictures[q.Picture] = picture
		} else {
			change = "is left out: " + err.Error()
			s.Questions[i].Picture = ""
		}

		if change != "" {
			location := fmt.Sprintf("question %d (%.40q)", i+1, q.Text)
			s.warnings = append(s.warnings, showfile.Warning{Location: location, Message: fmt.Sprintf("the picture %.80q %s", q.Picture, change)})
		}
	}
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

// uploadPictures puts the pictures' addresses in the place of their names. An address is random: a name or a hash could tell the answer.
func (t *showTarget) uploadPictures(ctx context.Context, c *client.Client, show loadedShow) error {
	base := ".."
	if _, _, _, hasBranches := protocol.SplitBranch(t.showTopic()); hasBranches { // the nodes of an island do not have the hub's files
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

	for i, q := range show.Questions {
		if address, ok := addresses[q.Picture]; ok {
			show.Questions[i].Picture = address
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
