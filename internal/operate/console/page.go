package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"
)

// dist holds the page. Without `make build` it lacks index.html.
//
//go:embed all:page/dist
var dist embed.FS

const index = "page/dist/index.html"

// Built reports whether this program contains the page.
func Built() bool {
	_, err := fs.Stat(dist, index)
	return err == nil
}

// serveFile serves a file of the page, compressed if the build has stored it so.
func serveFile(w http.ResponseWriter, r *http.Request) {
	if !Built() {
		http.Error(w, "This program was built without the page of the console. Build it with: make build", http.StatusNotFound)
		return
	}
	name, h := "page/dist"+path.Clean(r.URL.Path), w.Header()
	if r.URL.Path == "/" {
		name = index
	}
	h.Set("Content-Type", cmp.Or(mime.TypeByExtension(path.Ext(name)), "application/octet-stream"))
	var data []byte
	err := fs.ErrNotExist
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		if data, err = dist.ReadFile(name + ".gz"); err == nil {
			h.Set("Content-Encoding", "gzip")
		}
	}
	if err != nil {
		data, err = dist.ReadFile(name)
	}
	if err != nil {
		http.NotFound(w, r)
		return
	}
	h.Set("Cache-Control", "no-cache") // the browser asks whether its copy is still valid
	h.Set("Vary", "Accept-Encoding")
	h.Set("ETag", fmt.Sprintf(`"%x"`, sha256.Sum256(data)))
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(data))
}
