package monitor

import (
	"testing"

	"gamed/internal/envelope/envelopetest"
)

func TestFormats(t *testing.T) {
	envelopetest.Golden(t, &Watch{}, &WatchWorker{}, &Down{}, &storedWatch{}, &watcher{})
}
