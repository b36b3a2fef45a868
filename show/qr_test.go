package show

import (
	"context"
	"errors"
	"testing"
)

func TestQRCode_RenderedOneAtATime(t *testing.T) {
	qrCodeTurn <- struct{}{}
	defer func() { <-qrCodeTurn }()

	gone, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := drawQRCode(gone, "x"); !errors.Is(err, context.Canceled) {
		t.Errorf("drawQRCode canceled while waiting = %v, want context.Canceled", err)
	}
}
