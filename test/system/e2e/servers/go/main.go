package main

import (
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
)

func serve(w http.ResponseWriter, r *http.Request) {
	send := func(parts ...string) {
		for _, part := range parts {
			io.WriteString(w, part)
			w.(http.Flusher).Flush()
		}
	}
	switch r.URL.Path {
	case "/early":
		w.WriteHeader(401)
		io.WriteString(w, "refused")
	case "/cookies":
		w.Header()["Set-Cookie"] = []string{"a=1", "b=2"}
		send("ok")
	case "/redirect":
		w.Header().Set("Location", "/there")
		w.WriteHeader(302)
	case "/empty":
		w.WriteHeader(204)
	case "/large":
		w.Header().Set("Content-Length", "3000000")
		send(strings.Repeat("x", 3000000))
	case "/stream":
		send("one", "two", "three")
	case "/short":
		w.Header().Set("Content-Length", "100")
		fallthrough
	case "/broken":
		send("part")
		panic(http.ErrAbortHandler)
	default:
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s|%s|%s|%s|%s|%s|%d|%d", r.Method, r.URL.EscapedPath(), r.URL.RawQuery, r.Header.Get("Content-Length"),
			strings.Join(r.Header.Values("X-Test"), ","), r.Header.Get("Cookie"), len(body), crc32.ChecksumIEEE(body))
	}
}

func main() {
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Getenv("PORT"), http.HandlerFunc(serve)))
}
