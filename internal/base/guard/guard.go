// Package guard protects all HTTP endpoints of this project. It allows only reads, requires
// a token, and rejects requests from other pages that a browser has open.
package guard

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// policy allows a page what it brings itself: no inline script, no frame around it, no
// address elsewhere, no markup made from text.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Guard stands before a handler. A request that brings the token as a bearer header passes;
// browsers bring it once in the address and then in a cookie.
type Guard struct {
	Token string   // never empty
	Hosts []string // names by which it may be called, besides its addresses and localhost
}

// Wrap returns h behind the guard.
func (g *Guard) Wrap(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		head := w.Header()
		head.Set("Content-Security-Policy", policy)
		head.Set("X-Content-Type-Options", "nosniff")
		head.Set("Referrer-Policy", "no-referrer")
		head.Set("Cross-Origin-Resource-Policy", "same-origin")
		head.Set("Cross-Origin-Opener-Policy", "same-origin")
		head.Set("Cache-Control", "no-store")
		if r.Method != http.MethodGet && r.Method != http.MethodHead {
			head.Set("Allow", "GET, HEAD")
			http.Error(w, "only GET and HEAD: nothing here can be changed", http.StatusMethodNotAllowed)
			return
		}
		if code, text := g.check(w, r); code != http.StatusOK {
			if code == http.StatusUnauthorized {
				head.Set("WWW-Authenticate", "Bearer")
			}
			if code != http.StatusSeeOther {
				http.Error(w, text, code)
			}
			return
		}
		h.ServeHTTP(w, r)
	})
}

// check returns OK for a request that may pass; after See Other the answer is complete.
func (g *Guard) check(w http.ResponseWriter, r *http.Request) (int, string) {
	if given, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); ok {
		if !same(given, g.Token) {
			return http.StatusUnauthorized, "this is not the token"
		}
		return http.StatusOK, ""
	}
	// From here on the asker may be a browser that a foreign page sends: by a name that
	// suddenly means this machine, or with the user's own cookie.
	host, port := split(r.Host)
	if !g.known(host) {
		return http.StatusForbidden, "not served under this name: use the address, or start with --http-host and the name"
	}
	if foreign(r) {
		return http.StatusForbidden, "not served to other sites"
	}
	cookie := "tributary_" + port // cookies are shared among the ports of a host
	if r.TLS != nil {
		cookie = "__Host-" + cookie // browsers accept such a cookie only over TLS
	}
	if given := r.URL.Query().Get("token"); given != "" {
		if !same(given, g.Token) {
			return http.StatusUnauthorized, "this is not the token; each start makes a new one, unless --http-token names it"
		}
		http.SetCookie(w, &http.Cookie{Name: cookie, Value: g.pass(), Path: "/", HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteLaxMode})
		w.Header().Set("Location", without(r.URL)) // keeps the token out of the address bar, history and copied links
		w.WriteHeader(http.StatusSeeOther)
		return http.StatusSeeOther, ""
	}
	if c, err := r.Cookie(cookie); err != nil {
		return http.StatusUnauthorized, "the token is missing: open the address with ?token=, as it was printed, or send it as a bearer"
	} else if !same(c.Value, g.pass()) {
		return http.StatusUnauthorized, "this port is served with a new token, as after a restart: open the address that was printed last"
	}
	return http.StatusOK, ""
}

// pass returns the cookie's value, which grants access to this server without revealing the token.
func (g *Guard) pass() string {
	m := hmac.New(sha256.New, []byte(g.Token))
	m.Write([]byte("cookie"))
	return hex.EncodeToString(m.Sum(nil))
}

// known reports whether a browser may address this server as host. IP addresses and localhost are always allowed; other
// names must be listed, because a name's owner can make it resolve to this machine.
func (g *Guard) known(host string) bool {
	if _, err := netip.ParseAddr(host); err == nil || strings.EqualFold(host, "localhost") {
		return true
	}
	return slices.ContainsFunc(g.Hosts, func(name string) bool { return strings.EqualFold(name, host) })
}

// foreign reports whether a page of another origin has caused a request. Following a link from
// one is allowed: the page that opens is ours.
func foreign(r *http.Request) bool {
	if o := r.Header.Get("Origin"); o != "" {
		if u, err := url.Parse(o); err != nil || !strings.EqualFold(u.Host, r.Host) {
			return true
		}
	}
	switch r.Header.Get("Sec-Fetch-Site") {
	case "", "none", "same-origin":
		return false
	}
	return r.Header.Get("Sec-Fetch-Mode") != "navigate" || r.Header.Get("Sec-Fetch-Dest") != "document"
}

// without is the address on this server without its token.
func without(u *url.URL) string {
	q := u.Query()
	q.Del("token")
	// One slash: behind two stands another server's name.
	to := url.URL{Path: "/" + strings.TrimLeft(u.Path, `/\`), RawQuery: q.Encode()}
	return to.String()
}

func split(hostport string) (host, port string) {
	host, port, err := net.SplitHostPort(hostport)
	if err != nil {
		return strings.Trim(hostport, "[]"), "80"
	}
	return host, port
}

func same(a, b string) bool {
	x, y := sha256.Sum256([]byte(a)), sha256.Sum256([]byte(b)) // so that the length does not show either
	return subtle.ConstantTimeCompare(x[:], y[:]) == 1
}
