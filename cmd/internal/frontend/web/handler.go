package web

import (
	"bytes"
	"compress/gzip"
	"embed"
	"io/fs"
	"net/http"
	"path"
	"regexp"
	"strings"
	"sync"

	"tributary/internal/base/shell"
)

//go:embed page
var files embed.FS

// Handler returns the HTTP handler for the pages. It does not authenticate requests, so put a [guard.Guard] in front of
// it.
func (s *Server) Handler() *http.ServeMux {
	s.init()
	mux := http.NewServeMux()
	mux.HandleFunc("GET /site", s.serveOverview)
	mux.HandleFunc("GET /runs", s.serveRuns)
	mux.HandleFunc("GET /curves", s.serveCurves)
	mux.HandleFunc("GET /brief", s.serveBrief)
	mux.HandleFunc("GET /stream", s.serveStream)
	if s.Metrics != nil {
		mux.Handle("GET /metrics", s.Metrics)
	}
	for name, b := range assets() {
		pattern := "GET /" + name
		if name == "page.html" {
			pattern = "GET /{$}"
		}
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { b.serve(w, r) })
	}
	return mux
}

// asset is a static file of the page, in plain and in compressed form.
type asset struct {
	kind          string
	plain, packed []byte
}

var kinds = map[string]string{".html": "text/html; charset=utf-8", ".css": "text/css", ".js": "text/javascript"}

// commentLine matches a line of JavaScript that is only a comment. Browsers need not load those.
var commentLine = regexp.MustCompile(`(?m)^ *//.*$`)

var assets = sync.OnceValue(func() map[string]asset {
	all := map[string]asset{}
	names, err := fs.Glob(files, "page/*")
	if err != nil {
		panic(err)
	}
	for _, name := range names {
		b, err := files.ReadFile(name)
		if err != nil {
			panic(err)
		}
		b = []byte(shell.Named(string(b))) // The commands that the page suggests must use this program's name.
		b = commentLine.ReplaceAll(b, nil)
		var packed bytes.Buffer
		z, err := gzip.NewWriterLevel(&packed, gzip.BestCompression)
		if err != nil {
			panic(err)
		}
		z.Write(b) // Writing to memory cannot fail.
		z.Close()
		all[path.Base(name)] = asset{kinds[path.Ext(name)], b, packed.Bytes()}
	}
	return all
})

func (a asset) serve(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", a.kind)
	b := a.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		b = a.packed
	}
	w.Write(b) // An error means that the browser has disconnected.
}
