package node

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
)

// maxStaticFile is the size of the largest file that is cached in memory with a compressed copy, in bytes.
const maxStaticFile = 1 << 20

// staticFile is a file that never changes while the node runs. It is compressed once, so compression adds no cost to a request.
type staticFile struct {
	contentType string
	hash        string
	plain       []byte
	gzipped     []byte // nil if compression gains too little
}

// newFileServer is http.FileServerFS with compression and ETags for embedded files.
func newFileServer(files fs.FS) http.Handler {
	handlers := map[string]http.Handler{}
	_ = fs.WalkDir(files, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && isStatic(entry) {
			handlers[urlPathOf(name)] = newStaticHandler(name, func() ([]byte, error) { return fs.ReadFile(files, name) })
		}
		return nil // the fallback reports a file that cannot be read
	})

	fallback := http.FileServerFS(files)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		handler, ok := handlers[r.URL.Path]
		if !ok {
			handler = fallback
		}
		handler.ServeHTTP(w, r)
	})
}

// urlPathOf returns where a file is served. An index.html has the path of its directory.
func urlPathOf(name string) string {
	if dir, file := path.Split(name); file == "index.html" {
		return "/" + dir
	}
	return "/" + name
}

// isStatic reports whether a file is small and embedded. Only files on a disk have a modification time, and those may change.
func isStatic(entry fs.DirEntry) bool {
	info, err := entry.Info()
	return err == nil && info.Mode().IsRegular() && info.ModTime().IsZero() && info.Size() <= maxStaticFile
}

// newStaticHandler serves one file. It reads and compresses the file at the first request, so that startup is not delayed.
func newStaticHandler(name string, read func() ([]byte, error)) http.Handler {
	load := sync.OnceValues(func() (*staticFile, error) {
		content, err := read()
		return newStaticFile(name, content), err
	})

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		file, err := load()
		if err != nil {
			http.Error(w, "This file cannot be read: "+err.Error(), http.StatusInternalServerError)
			return
		}
		file.serveRequest(w, r)
	})
}

func newStaticFile(name string, content []byte) *staticFile {
	sum := sha256.Sum256(content)
	contentType := cmp.Or(mime.TypeByExtension(path.Ext(name)), http.DetectContentType(content))
	file := &staticFile{contentType: contentType, hash: fmt.Sprintf("%x", sum[:12]), plain: content}

	var gzipped bytes.Buffer
	zipper := gzip.NewWriter(&gzipped)
	_, _ = zipper.Write(content) // writes to a bytes.Buffer never fail
	_ = zipper.Close()
	if gzipped.Len() < len(content)*9/10 {
		file.gzipped = gzipped.Bytes()
	}
	return file
}

func (f *staticFile) serveRequest(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("Content-Type", f.contentType)
	h.Set("Cache-Control", "no-cache") // the browser revalidates each time, so a reload gets a new version at once
	h.Add("Vary", "Accept-Encoding")

	content := f.plain
	tag := f.hash
	if f.gzipped != nil && acceptsGzip(r) {
		content = f.gzipped
		tag += "-gzip"
		h.Set("Content-Encoding", "gzip")
	}

	h.Set("ETag", strconv.Quote(tag))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
}

func acceptsGzip(r *http.Request) bool {
	for offer := range strings.SplitSeq(r.Header.Get("Accept-Encoding"), ",") {
		coding, weight, _ := strings.Cut(strings.ReplaceAll(offer, " ", ""), ";q=")
		if coding == "gzip" {
			return weight == "" || strings.Trim(weight, "0.") != ""
		}
	}
	return false
}
