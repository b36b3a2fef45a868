package trivia

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"path"
	"regexp"
	"strconv"
	"strings"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// This file implements the hosts' uploads: pictures, and files of questions. Each file is a room of its own, so it is replicated like all
// state, and the show's room stays small. The show's room checks the host and the quota. Package show serves the files over HTTP.

// Limits of uploads, in bytes.
const (
	ChunkBytes      = 32 << 10 // size of every chunk except the last
	MaxPictureBytes = 512 << 10

	maxUploadedBytes = 96 << 20 // quota per show
)

// ChunksTable is the table in the room of a file. It has each [Chunk] under its index.
const ChunksTable = "chunks"

const (
	filePrefix    = "file..x"
	pictureExpiry = 30 * 24 * time.Hour // after the last show that was opened with it
	draftExpiry   = 12 * time.Hour      // how long a file may wait for its show

	chunkMessage  game.Event[forwardedChunk] = "chunk"
	keepMessage   game.Event[game.None]      = "keep"
	deleteMessage game.Event[game.None]      = "delete"
)

// Chunk is a piece of a file, and the payload of upload.
type Chunk struct {
	File      string // 32 random hexadecimal digits, in lower case. Whoever knows them can read the file
	Index     int    `limit:"0..511"`
	Count     int    `limit:"1..512"`              // number of chunks in the file
	Data      string `limit:"..43692"`             // ChunkBytes in base64
	IsPicture bool   `msgpack:"picture,omitempty"` // otherwise it has questions, and replaces the last such file
}

type forwardedChunk struct {
	Chunk  Chunk
	Caller game.Caller
}

var fileID = regexp.MustCompile(`^[0-9a-f]{32}$`)

// FileTopic returns the room of a file. ok is false for a malformed id.
func FileTopic(id string) (topic string, ok bool) {
	return fileAddress(id).Topic, fileID.MatchString(id)
}

// FileTopicOfHash is [FileTopic] for the hash of a file's id. The hash is the last element of the URL from which pages preload the next
// picture.
func FileTopicOfHash(hash string) (topic string, ok bool) {
	return "trivia:" + filePrefix + hash, fileID.MatchString(hash)
}

func hashFileID(id string) string {
	sum := sha256.Sum256([]byte(id))
	return hex.EncodeToString(sum[:16])
}

func fileAddress(id string) game.Address {
	topic, _ := FileTopicOfHash(hashFileID(id))
	return game.Address{Topic: topic}
}

// preloadAddress returns where pages get the next question's picture, encrypted; "": nowhere. They load it only between questions, when no
// answer needs the network. A show with branches preloads nothing, because the branches do not have the questions.
func (r room) preloadAddress(c *game.RoomContext) string {
	isBetweenQuestions := r.Phase == lobby || r.Phase == showing
	if !isBetweenQuestions || !r.hasNextQuestion() || hasBranches(c) {
		return ""
	}

	next, _ := questions(c).Get(strconv.Itoa(r.Q + 1))
	id, isUploaded := strings.CutPrefix(next.Picture, "../pictures/")
	if !isUploaded {
		return ""
	}
	return "../pictures/ahead/" + hashFileID(id)
}

// upload is what a show knows of one of its files.
type upload struct {
	Chunks    int
	IsPicture bool
	At        time.Time
}

func uploads(c *game.RoomContext) game.Table[upload] { return game.TableOf[upload](c, "uploads") }

// uploadChunk replies once the file's room has the chunk.
func (r *room) uploadChunk(c *game.RoomContext, in Chunk) (none game.None, _ error) {
	known, isKnown := uploads(c).Get(in.File)
	switch {
	case !fileID.MatchString(in.File) || in.Index >= in.Count:
		return none, errors.New(`invalid chunk: "file" must be 32 hexadecimal digits, and "index" must be less than "count"`)
	case in.IsPicture && in.Count*ChunkBytes > MaxPictureBytes:
		return none, errors.New("the picture is too large: a picture may have 512 KiB at most: scale it down")
	case isKnown && (known.Chunks != in.Count || known.IsPicture != in.IsPicture):
		return none, errors.New(`invalid chunk: "count" and "picture" must be the same in all chunks of a file`)
	case !isKnown:
		if err := r.reserveSpace(c, in); err != nil {
			return none, err
		}
	}

	r.expireIfUnopened(c)
	c.Deliver(fileAddress(in.File), chunkMessage, forwardedChunk{Chunk: in, Caller: c.Defer()})
	return none, nil
}

// reserveSpace registers a new file. If there is no space, it evicts the old files that no question uses.
func (r *room) reserveSpace(c *game.RoomContext, in Chunk) error {
	isUsed := map[string]bool{path.Base(r.Logo): true}
	for _, q := range r.listQuestions(c) {
		isUsed[path.Base(q.Picture)] = true
	}

	excess := in.Count*ChunkBytes - maxUploadedBytes
	for _, file := range uploads(c).All() {
		excess += file.Chunks * ChunkBytes
	}

	for id, file := range uploads(c).All() {
		isReplaced := !file.IsPicture && !in.IsPicture
		isStale := !isUsed[id] && c.Now().Sub(file.At) > draftExpiry
		if isReplaced || isStale && excess > 0 {
			excess -= file.Chunks * ChunkBytes
			uploads(c).Delete(id)
			c.Deliver(fileAddress(id), deleteMessage, game.None{})
		}
	}

	if excess > 0 {
		return game.Refuse(protocol.CodeConflict, "a show can take 96 MiB of files in 12 hours: give pictures as addresses, or use another name")
	}
	uploads(c).Put(in.File, upload{Chunks: in.Count, IsPicture: in.IsPicture, At: c.Now()})
	return nil
}

func (*room) acknowledgeChunk(c *game.RoomContext, sent forwardedChunk, refused error) {
	c.Reply(sent.Caller, game.None{}, refused)
}

// Pictures returns pointers to the addresses of the logo and of each question's picture, in that order. An address may be empty.
func (s *Show) Pictures() []*string {
	addresses := []*string{&s.Logo}
	for i := range s.Questions {
		addresses = append(addresses, &s.Questions[i].Picture)
	}
	return addresses
}

// keepPictures renews the expiry of a show's pictures.
func keepPictures(c *game.RoomContext, show Show) {
	isKept := map[string]bool{}
	for _, address := range show.Pictures() {
		id := path.Base(*address)
		if fileID.MatchString(id) && !isKept[id] {
			isKept[id] = true
			c.Deliver(fileAddress(id), keepMessage, game.None{})
		}
	}
}

// storedFile is the state of a file's room. Only the show that has sent the first chunk may change the file: all players learn a picture's
// id, and one of them may be the host of another show.
type storedFile struct{ Show string }

var fileRoom = game.RoomOf(
	game.OnDeliver(chunkMessage, (*storedFile).storeChunk),
	game.OnDeliver(keepMessage, (*storedFile).keepFile),
	game.OnDeliver(deleteMessage, (*storedFile).deleteFile),
	game.OnJoin(refuseJoin[storedFile]),
)

func refuseJoin[S any](*S, *game.RoomContext, game.None) error {
	return game.Refuse(protocol.CodeForbidden, "this is no show")
}

func (f *storedFile) storeChunk(c *game.RoomContext, in forwardedChunk) error {
	if f.Show != "" && f.Show != c.From().Topic {
		return game.Refuse(protocol.CodeForbidden, "this file belongs to another show: choose another id")
	}

	f.Show = c.From().Topic
	game.TableOf[Chunk](c, ChunksTable).Put(strconv.Itoa(in.Chunk.Index), in.Chunk)
	if in.Chunk.IsPicture {
		c.ExpireAfter(pictureExpiry)
	} else {
		c.ExpireAfter(draftExpiry)
	}
	return nil
}

// keepFile handles a request to keep the file for longer. That needs no work, because any message restarts the expiry of the file's room.
// If the file does not exist, keepFile closes the empty room.
func (f *storedFile) keepFile(c *game.RoomContext, _ game.None) error {
	if f.Show == "" {
		c.Close()
	}
	return nil
}

func (f *storedFile) deleteFile(c *game.RoomContext, _ game.None) error {
	if f.Show == "" || f.Show == c.From().Topic {
		c.Close()
	}
	return nil
}
