package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// tab is a page of a real browser. An exception in it, a breach of its policy or a request
// to elsewhere fails the test.
type tab struct {
	t   *testing.T
	ctx context.Context

	mu      sync.Mutex
	homes   []string                   // servers that it may ask; guarded by mu
	streams map[network.RequestID]bool // that are open; guarded by mu
	wrongs  []string                   // guarded by mu
	allowed *regexp.Regexp
}

// chromium is the browser to test with.
func chromium(t *testing.T) string {
	t.Helper()
	if os.Getenv("TRIBUTARY_BROWSER") != "1" {
		t.Skip("SKIPPED, NOT TESTED: the pages in a real browser; use `make test-browser`")
	}
	if name := os.Getenv("TRIBUTARY_CHROMIUM"); name != "" {
		return name
	}
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Fatal("no chromium in PATH; TRIBUTARY_CHROMIUM may name one")
	return ""
}

// newTab starts a browser, with flags beside the usual ones.
func newTab(t *testing.T, flags ...chromedp.ExecAllocatorOption) *tab {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(chromium(t)), chromedp.WindowSize(1280, 900), chromedp.UserDataDir(t.TempDir()),
		chromedp.Flag("disable-component-update", true), chromedp.Flag("disable-quic", true))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // it refuses to run as root with one
	}
	ctx, stop := chromedp.NewExecAllocator(context.Background(), append(options, flags...)...)
	ctx, cancel := chromedp.NewContext(ctx)
	b := &tab{t: t, ctx: ctx, streams: map[network.RequestID]bool{}}
	t.Cleanup(func() {
		if t.Failed() {
			b.shot(t.Name())
		}
		if err := chromedp.Cancel(ctx); err != nil {
			t.Logf("the browser ends: %v", err)
		}
		cancel()
		stop()
		b.mu.Lock()
		defer b.mu.Unlock()
		for _, wrong := range b.wrongs {
			t.Error(wrong)
		}
	})
	if err := chromedp.Listen(ctx, b.heard); err != nil {
		t.Fatal(err)
	}
	return b
}

// heard notes what no page may do.
func (b *tab) heard(event any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	wrong := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		wrong = "exception: " + e.ExceptionDetails.Text
		if x := e.ExceptionDetails.Exception; x != nil {
			wrong += " " + x.Description
		}
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError {
			wrong = fmt.Sprintf("the page complains: %s", e.Args[0].Value)
		}
	case *log.EventEntryAdded:
		// Of a server that was killed the browser says so itself.
		if e.Entry.Level == log.EntryLevelError && e.Entry.Source != log.EntrySourceNetwork {
			wrong = "the browser complains: " + e.Entry.Text
		}
	case *network.EventLoadingFinished:
		delete(b.streams, e.RequestID)
	case *network.EventLoadingFailed:
		delete(b.streams, e.RequestID)
	case *network.EventRequestWillBeSent:
		if strings.Contains(e.Request.URL, "/stream?") {
			b.streams[e.RequestID] = true
		}
		if url := e.Request.URL; !slices.Contains(b.homes, home.FindString(url)) && !strings.HasPrefix(url, "data:") {
			wrong = "it asks elsewhere: " + url
		}
	}
	if wrong != "" && (b.allowed == nil || !b.allowed.MatchString(wrong)) {
		b.wrongs = append(b.wrongs, wrong)
	}
}

// listens waits until the page has so many streams open.
func (b *tab) listens(n int) {
	b.t.Helper()
	await(b.t, patience, say(fmt.Sprintf("the page has not %d streams open", n)), func() bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return len(b.streams) == n
	})
}

func (b *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, actions...); err != nil {
		b.t.Fatal(err)
	}
}

// open goes to an address; the page may ask its server from then on.
func (b *tab) open(url string) {
	b.t.Helper()
	b.mu.Lock()
	b.homes = append(b.homes, home.FindString(url))
	b.mu.Unlock()
	b.do(chromedp.Navigate(url))
}

var home = regexp.MustCompile("^http://[^/]+/")

// eval returns what a JavaScript expression gives as text.
func (b *tab) eval(js string) string {
	b.t.Helper()
	s, err := chromedp.Run(b.ctx, chromedp.Evaluate[string]("String("+js+")"))
	if err != nil {
		b.t.Fatalf("%s: %v", js, err)
	}
	return s
}

// sentence is what the page says of whom the job waits for.
const sentence = `document.querySelector('.say')?.innerText ?? document.body.innerText`

// reads waits until a JavaScript expression gives text that matches a pattern.
func (b *tab) reads(js, pattern string, within time.Duration) string {
	b.t.Helper()
	want, got := regexp.MustCompile(pattern), ""
	begin := time.Now()
	await(b.t, within, func() string { return fmt.Sprintf("the page says %q, want %q", got, pattern) }, func() bool {
		got = b.eval(js)
		return want.MatchString(got)
	})
	b.t.Logf("after %v: %.200q", time.Since(begin).Round(10*time.Millisecond), got)
	return got
}

// hide makes the page believe that its tab is hidden, or seen again.
func (b *tab) hide(hidden bool) {
	b.t.Helper()
	b.eval(fmt.Sprintf("Object.defineProperty(document, 'hidden', {value: %v, configurable: true}), document.dispatchEvent(new Event('visibilitychange'))", hidden))
}

// look sets width, height and colours of the page.
func (b *tab) look(width, height int64, scheme string) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, height))
	media := emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}
	if _, err := chromedp.Call(b.ctx, emulation.SetEmulatedMedia, media); err != nil {
		b.t.Fatal(err)
	}
}

// shot keeps a picture of the whole page in the folder TRIBUTARY_SHOTS, if there is one.
func (b *tab) shot(name string) {
	dir := os.Getenv("TRIBUTARY_SHOTS")
	if dir == "" {
		return
	}
	png, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir, strings.ReplaceAll(name, "/", "-")+".png"), png, 0o644)
	}
	if err != nil {
		b.t.Logf("no picture %s: %v", name, err)
	}
}

// wideAndNarrow checks that the page fits a phone, and keeps pictures of it there and on a desktop.
func (b *tab) wideAndNarrow(name string) {
	b.t.Helper()
	b.look(375, 800, "light")
	b.reads("document.documentElement.scrollWidth", "^375$", patience)
	b.shot(name + "-narrow")
	b.look(1280, 900, "light")
	b.shot(name)
}
