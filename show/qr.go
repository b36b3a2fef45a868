package show

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"

	"rsc.io/qr"
)

// printQRCode prints a QR code, black on white whatever the terminal's colours. A character is two modules high.
func printQRCode(out io.Writer, text string) error {
	code, err := qr.Encode(text, qr.L)
	if err != nil {
		return fmt.Errorf("the QR code of %s: %w", text, err)
	}

	const margin = 3
	bit := map[bool]int{true: 1}
	var b strings.Builder
	for y := -margin; y < code.Size+margin; y += 2 {
		b.WriteString("\n  \x1b[30;107m")
		for x := -margin; x < code.Size+margin; x++ {
			b.WriteRune([]rune(" ▀▄█")[bit[code.Black(x, y)]+2*bit[code.Black(x, y+1)]])
		}
		b.WriteString("\x1b[0m")
	}

	_, err = fmt.Fprint(out, b.String(), "\n\n")
	return err
}

// qrCodeTurn lets one request draw at a time. Drawing takes milliseconds, so a flood would otherwise occupy all processors.
var qrCodeTurn = make(chan struct{}, 1)

// serveQRCode draws the QR code for the big screen. The route is unauthenticated, so the text's length is limited.
func serveQRCode(w http.ResponseWriter, r *http.Request) {
	text := r.URL.Query().Get("text")
	if len(text) > 300 {
		http.Error(w, "text: want at most 300 bytes", http.StatusBadRequest)
		return
	}

	png, err := drawQRCode(r.Context(), text)
	if err != nil {
		http.Error(w, "The code cannot be drawn: "+err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "image/png")
	_, _ = w.Write(png)
}

func drawQRCode(ctx context.Context, text string) (png []byte, err error) {
	select {
	case qrCodeTurn <- struct{}{}:
		defer func() { <-qrCodeTurn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	code, err := qr.Encode(text, qr.M)
	if err != nil {
		return nil, err
	}
	return code.PNG(), nil
}
