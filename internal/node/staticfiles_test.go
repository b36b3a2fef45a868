package node

import (
	"compress/gzip"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
)

func TestPages_CompressedAndCached(t *testing.T) {
	html := strings.Repeat("<p>hello</p>", 100)
	onDisk := &fstest.MapFile{Data: []byte("old"), ModTime: time.Now()}
	files := fstest.MapFS{"page/index.html": {Data: []byte(html)}, "page/news.txt": onDisk}
	mux := http.NewServeMux()
	MountPages(mux, []part.Game{{Name: "quiz", Page: files}}, true)
	get := func(path, encodings, tag string) *httptest.ResponseRecorder {
		request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
		request.Header.Set("Accept-Encoding", encodings)
		request.Header.Set("If-None-Match", tag)
		answer := httptest.NewRecorder()
		mux.ServeHTTP(answer, request)
		return answer
	}

	for path, contentType := range map[string]string{"/quiz/": "text/html", "/gamed.js": "text/javascript"} {
		zipped := get(path, "br, gzip;q=0.5", "")
		h := zipped.Header()
		if h.Get("Content-Encoding") != "gzip" || h.Get("Vary") != "Accept-Encoding" || !strings.HasPrefix(h.Get("Content-Type"), contentType) {
			t.Fatalf("%s: headers = %v, want gzip, Vary: Accept-Encoding and %s", path, h, contentType)
		}
		unzipper, err := gzip.NewReader(zipped.Body)
		testkit.Must(t, err)
		text, err := io.ReadAll(unzipper)
		testkit.Must(t, err)

		if plain := get(path, "gzip; q=0.0", h.Get("ETag")); plain.Body.String() != string(text) {
			t.Errorf("GET %s without gzip = %d %v, want the uncompressed body", path, plain.Code, plain.Header())
		}
		if cached := get(path, "gzip", h.Get("ETag")); cached.Code != http.StatusNotModified {
			t.Errorf("GET %s with a matching ETag = %d, want 304", path, cached.Code)
		}
	}

	get("/quiz/news.txt", "", "")
	onDisk.Data = []byte("new")
	if text := get("/quiz/news.txt", "", "").Body.String(); text != "new" {
		t.Errorf("body after the file changed = %q, want new", text)
	}
}
