//go:build integration

package hostile

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/game"
	"gamed/games"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// hoardVariable is an environment variable. With it this test binary runs as gamed, with all games and two that limit nothing.
const hoardVariable = "HOSTILE_HOARD"

func serveHoard() {
	if os.Getenv(hoardVariable) != "" {
		os.Exit(cli.Program{Games: catalog.Of(games.With(hoardGame(), vistas)...)}.Main(os.Args[1:]))
	}
}

// hoard is the state of a player or a room.
type hoard struct{ Bytes []byte }

type growth struct{ Bytes int }

type gift struct{ To, Text string }

const giftEvent game.Event[gift] = "gift"

// randomBytes returns bytes that the store cannot compress.
func randomBytes(n int) []byte {
	b := make([]byte, n)
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], rand.Uint64())
	_, _ = rand.NewChaCha8(seed).Read(b) // it never fails
	return b
}

// hoardGame lets a client, also a guest, grow players and rooms as it likes, and push to any player.
func hoardGame() game.Game {
	return game.Game{Name: "hoard", Guests: []string{"*"},
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("grow", func(h *hoard, _ *game.PlayerContext, in growth) (int, error) {
				h.Bytes = append(h.Bytes, randomBytes(in.Bytes)...)
				return len(h.Bytes), nil
			}),
			game.On("shrink", func(h *hoard, _ *game.PlayerContext, in growth) (int, error) {
				h.Bytes = h.Bytes[:max(len(h.Bytes)-in.Bytes, 0)]
				return len(h.Bytes), nil
			}),
			game.On("ignore", func(_ *hoard, c *game.PlayerContext, _ game.None) (game.None, error) {
				c.Defer()
				return game.None{}, nil
			}),
			game.On("give", func(_ *hoard, c *game.PlayerContext, in gift) (game.None, error) {
				c.Deliver(game.Address{Player: in.To, Topic: "hoard:"}, giftEvent, in)
				return game.None{}, nil
			}),
			game.OnDeliver(giftEvent, func(h *hoard, c *game.PlayerContext, in gift) error {
				h.Bytes = []byte(in.Text)
				c.Push(giftEvent, in)
				return nil
			}),
			game.OnDelivered(giftEvent, func(*hoard, *game.PlayerContext, gift, error) {}),
		),
		Room: game.RoomOf(
			game.On("store", func(_ *game.None, c *game.RoomContext, in growth) (game.None, error) {
				game.TableOf[hoard](c, "rows").Put(c.Player()+strconv.FormatInt(time.Now().UnixNano(), 36), hoard{randomBytes(in.Bytes)})
				return game.None{}, nil
			}, game.Anyone),
		)}
}

type vista struct{ Tiles []string }

// vistas has rooms without state, whose view has about 1 MB. So only their views take memory.
var vistas = game.Game{Name: "vista", Guests: []string{"*"}, Room: game.RoomOf(
	game.Sync(func(game.None, *game.RoomContext) vista { return vista{Tiles: slices.Repeat([]string{longLine}, 500)} }))}

// hoardCommand returns the command of a node with hoardGame.
func hoardCommand() *exec.Cmd {
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), hoardVariable+"=1")
	return cmd
}

func callOf(ref int, topic, event string, payload *part.Map) []byte {
	return wire.AppendCall(nil, uint64(ref), topic, event, payload.Payload())
}

var longLine = strings.Repeat("x", 2000)
