// What a page hears of runs. The server sends one form of message: "replace the curve
// from step S on", so that to begin, to come back and to be rolled back are the same.
import { el, fill, span, command } from './dom.js';

// Run holds what the server has sent about one run. Users name curves, so their map has no prototype.
export class Run {
  constructor() { this.curves = Object.create(null); this.events = []; this.rounds = []; }

  take(m) {
    const n = m.news;
    if (n.whole) { this.curves = Object.create(null); this.events = []; this.rounds = []; }
    for (const p of n.patches) {
      const old = this.curves[p.curve];
      this.curves[p.curve] = { width: p.width, last: p.last, stretches: (old ? old.stretches.filter((s) => s[0] < p.from) : []).concat(p.stretches) };
    }
    if (n.events.some((e) => e.kind === 'checkpoint')) this.events = this.events.filter((e) => e.kind !== 'checkpoint'); // the newest is enough
    this.events.push(...n.events);
    if (m.rounds) this.rounds = this.rounds.filter((r) => r.round < m.rounds.from).concat(m.rounds.columns).slice(-m.rounds.most);
  }
}

// Stream listens while the page is seen. A hidden one closes it, for browsers allow six
// to a host, and asks now and then for its title alone.
export class Stream {
  // take gets each message. While the server is silent, sentence says so, and lost is called.
  constructor(query, sentence, take, lost) {
    Object.assign(this, { query, sentence, take, lost });
    this.heard = Date.now();
    this.look = () => (document.hidden ? this.hide() : this.open());
    document.addEventListener('visibilitychange', this.look);
    this.clock = setInterval(() => this.check(), 500);
    this.look();
  }
  open() {
    clearInterval(this.brief);
    if (this.over || this.source?.readyState < 2) return;
    this.heard = Date.now();
    this.source = new EventSource('stream?' + this.query);
    this.source.onmessage = (e) => { this.heard = Date.now(); this.gone = false; this.why = ''; this.take(JSON.parse(e.data)); };
    this.source.addEventListener('alive', () => { this.heard = Date.now(); });
    this.source.addEventListener('over', () => { this.over = true; this.source.close(); });
    this.source.onerror = () => { this.gone = true; };
  }
  hide() {
    this.source?.close();
    clearInterval(this.brief);
    if (this.over) return;
    const ask = () => fetch('brief?' + this.query).then((r) => r.json()).then((b) => tab(b), () => tab({ level: 'stuck', text: 'No connection' }));
    this.brief = setInterval(ask, 10000);
  }
  // check notices that the page's own server is gone. A browser gives up for good when
  // what it reaches refuses; then this asks why, and begins anew.
  check() {
    if (document.hidden || this.over) return;
    const quiet = Date.now() - this.heard;
    if (quiet > (this.gone ? 1000 : 6000) && this.source.readyState !== 2) this.report();
    if (this.source.readyState !== 2 || this.again) return;
    this.again = setTimeout(async () => {
      const r = await fetch('brief?' + this.query).catch(() => null);
      this.why = r && !r.ok ? await r.text() : '';
      this.again = null;
      if (this.over) return;
      if (!r?.ok) this.report();
      const heard = this.heard;
      this.open();
      this.heard = heard;
    }, 1000);
  }
  report() { this.sentence.cutOff(this.heard, this.why); this.lost?.(); }
  close() {
    this.over = true;
    this.source?.close();
    clearInterval(this.clock); clearInterval(this.brief); clearTimeout(this.again);
    document.removeEventListener('visibilitychange', this.look);
  }
}

const shades = { fine: '#0b86ad', late: '#e08a00', stuck: '#d2324b' };

// tab shows in title and icon how a run stands: {part, text, level}.
export function tab({ part, text, level = 'fine' }) {
  document.title = (level === 'fine' ? '' : '⚠ ') + text;
  const icon = document.getElementById('icon'), color = shades[level], a = 2 * Math.PI * Math.min(0.999, part ?? 0.999);
  const arc = `M8 2A6 6 0 ${a > Math.PI ? 1 : 0} 1 ${(8 + 6 * Math.sin(a)).toFixed(2)} ${(8 - 6 * Math.cos(a)).toFixed(2)}`;
  const href = 'data:image/svg+xml,' + encodeURIComponent(`<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16" fill="none" stroke-width="3.5"><circle cx="8" cy="8" r="6" stroke="#8885"/><path d="${arc}" stroke="${color}"/></svg>`);
  if (icon.getAttribute('href') !== href) icon.setAttribute('href', href);
}

// link says at the top of the page how fresh it is.
export function link(cls, text) {
  const e = document.getElementById('link');
  if (e.className !== cls) e.className = cls;
  if (e.textContent !== text) e.textContent = text;
}

// sentence is the line that says whom a job waits for, and what to do.
export class Sentence {
  constructor() { this.box = el('section', { class: 'say', role: 'status' }); this.text = el('strong', {}); this.more = el('span', {}); this.box.append(this.text, this.more); }
  say({ level, text: first, hint, command: line }) {
    this.box.className = 'say ' + level;
    fill(this.text, first, () => [first]);
    fill(this.more, [hint, line], () => [hint, line && command(line)]);
  }
  // cutOff says that the page's server has been silent since a time, or why it refuses.
  cutOff(since, why) {
    this.say({ level: 'stuck', text: why || `No connection for ${span((Date.now() - since) / 1000)}`,
      hint: why ? '' : 'The command that serves this page has ended or cannot be reached. If you start it again, open the address that it prints.' });
    link('gone', 'not connected');
    tab({ text: 'No connection', level: 'stuck' });
  }
}
