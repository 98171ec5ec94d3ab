// A chart of curves on a canvas. A curve is stretches of steps, each with its least,
// greatest and mean value: the band and the line. None is left out, so a single spike
// among all steps stays visible, and nothing here grows with the length of a run.
import { el, fill, text, color, int, exact, span, valued, option, choose } from './dom.js';

const [FROM, TIME, N, MIN, MAX, MEAN] = [0, 1, 2, 3, 4, 5]; // of a stretch
export const font = '12px system-ui, -apple-system, "Segoe UI", Roboto, "DejaVu Sans", sans-serif';
const spans = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10800, 21600, 43200, 86400];

// Charts that share a cursor show the values of the same moment.
export class Cursor {
  constructor() { this.charts = []; this.at = null; }
  move(at) { if (at !== this.at) { this.at = at; this.charts.forEach((c) => c.draw()); } }
}

export class Chart {
  // options: format of values, tick of the axis, height, scaleName (under which the address keeps whether the axis is
  // logarithmic; without one it is linear), log (the default for that), zero (the axis must show 0), time (over seconds, not steps), cursor, unit of steps.
  constructor(title, options) {
    Object.assign(this, { curves: [], marks: [], log: null, tick: exact, unit: 'step' }, options);
    this.canvas = el('canvas', { tabindex: 0, role: 'img', class: options.height });
    this.value = el('output', {});
    this.scale = this.scaleName ? el('button', { type: 'button', title: 'logarithmic axis', onclick: () => { choose({ [this.scaleName]: this.isLog ? 'linear' : 'log' }); this.draw(); } }, 'log') : null;
    this.head = el('h2', {}, title);
    this.key = el('p', { class: 'key' });
    this.box = el('section', { class: 'card chart' }, el('header', {}, this.head, this.value, this.scale), this.canvas, this.key);
    this.title = title;
    this.cursor ??= new Cursor();
    this.cursor.charts.push(this);
    const c = this.canvas, at = (e) => this.cursor.move(this.lo + (e.offsetX - this.left) / (this.right - this.left) * (this.hi - this.lo));
    c.addEventListener('pointermove', (e) => this.to && at(e));
    c.addEventListener('pointerleave', () => this.cursor.move(null));
    c.addEventListener('blur', () => this.cursor.move(null));
    c.addEventListener('keydown', (e) => {
      const by = { ArrowLeft: -1, ArrowRight: 1, PageDown: -10, PageUp: 10, Home: -1e9, End: 1e9 }[e.key];
      if (e.key === 'Escape') this.cursor.move(null);
      if (!by || !this.to) return;
      e.preventDefault();
      this.cursor.move(Math.min(this.hi, Math.max(this.lo, (this.cursor.at ?? this.hi) + by * (this.hi - this.lo) / 100)));
    });
    new ResizeObserver(() => this.draw()).observe(c);
    (this.scheme = matchMedia('(prefers-color-scheme: dark)')).onchange = () => this.draw();
  }
  // of says which measure the curves are of.
  of(m) {
    this.title = text(m.title);
    if (this.head.textContent !== this.title) this.head.textContent = this.title;
    this.format = (x) => valued(x, m);
    this.tick = m.unit === '%' ? (x) => exact(100 * x) + ' %' : exact;
  }
  set(curves, marks = []) { this.curves = curves; this.marks = marks; this.draw(); }
  // stress fades all curves but the one with this ID, if there is one.
  stress(id) { this.stressed = id; this.draw(); }
  draw() { this.due ??= requestAnimationFrame(() => { this.due = null; this.paint(); }); }

  x(s, width) { return this.time ? s[TIME] : s[FROM] + (width - 1) / 2; }

  paint() {
    const c = this.canvas, W = c.clientWidth, H = c.clientHeight, dpr = devicePixelRatio || 1, g = c.getContext('2d');
    if (!W) return;
    if (c.width !== Math.round(W * dpr) || c.height !== Math.round(H * dpr)) { c.width = Math.round(W * dpr); c.height = Math.round(H * dpr); }
    g.setTransform(dpr, 0, 0, dpr, 0, 0);
    g.clearRect(0, 0, W, H);
    g.font = font;
    const { curves, X, Y, top, bottom, ...scale } = this.plot(g, W, H, color, this.stressed);
    Object.assign(this, scale);
    if (!curves.length) { this.read([]); return; }
    if (!Chart.drawn) { Chart.drawn = true; performance.mark('curve'); } // `make bench-page` reads when that was
    this.scale?.setAttribute('aria-pressed', this.isLog);
    const at = this.cursor.at === null ? null : Math.min(this.hi, this.cursor.at);
    const found = curves.map((k) => [k, at === null ? k.points.at(-1) : nearest(k.points, at)]);
    if (at !== null) {
      const x = Math.round(X(found.length === 1 ? found[0][1][0] : at)) + 0.5;
      g.lineWidth = 1; g.strokeStyle = color('--soft'); line(g, x, top, x, bottom);
      for (const [k, p] of found) { g.fillStyle = color(k.color || '--water'); g.beginPath(); g.arc(X(p[0]), Y(p[3]), 3.5, 0, 7); g.fill(); }
    }
    this.read(found, at);
  }

  // plot draws the axes and the curves on g, and returns its scales. color looks up a colour by its CSS name.
  plot(g, W, H, color, stressed) {
    const curves = this.curves.map((k) => ({ ...k, points: k.stretches.map((s) => [this.x(s, k.width), s[MIN], s[MAX], s[MEAN], s]) })).filter((k) => k.points.length);
    let min = Infinity, max = -Infinity, least = Infinity, hi = 0;
    for (const k of curves) for (const p of k.points) { min = Math.min(min, p[1]); max = Math.max(max, p[2]); hi = Math.max(hi, p[0]); if (p[3] > 0) least = Math.min(least, p[1] > 0 ? p[1] : p[3]); }
    const to = hi;
    if (!curves.length) { g.fillStyle = color('--soft'); g.textAlign = 'center'; g.fillText('no values', W / 2, H / 2); return { curves, to }; }
    const lo = 0;
    hi ||= 1;
    const log = !!this.scale && least < Infinity && min >= 0 && ({ log: true, linear: false }[option(this.scaleName)] ?? this.log ?? max > 30 * least);
    if (log) min = least; else if (this.zero) min = Math.min(0, min);
    if (!(max > min)) { const d = Math.abs(max) * 0.1 || 1; min -= this.zero ? 0 : d; max += d; }
    const f = log ? Math.log : (v) => v, ticks = log && max > 5 * min ? powers(min, max) : steps(min, max, H > 200 ? 6 : 3), bottom = H - 22, top = 8;
    const left = Math.ceil(Math.max(24, ...ticks.map((t) => g.measureText(this.tick(t)).width)) + 10), right = W - 6;
    const X = (x) => left + (x - lo) / (hi - lo) * (right - left), Y = (v) => bottom - (f(log ? Math.max(v, min) : v) - f(min)) / (f(max) - f(min)) * (bottom - top);

    g.lineWidth = 1; g.strokeStyle = color('--grid'); g.fillStyle = color('--soft');
    g.textAlign = 'right'; g.textBaseline = 'middle';
    for (const t of ticks) { const y = Math.round(Y(t)) + 0.5; line(g, left, y, right, y); g.fillText(this.tick(t), left - 8, y); }
    g.textAlign = 'center'; g.textBaseline = 'alphabetic';
    const many = Math.max(2, Math.floor((right - left) / 90));
    for (const [t, name] of this.time ? times(hi, many) : steps(lo, hi, many).filter(Number.isInteger).map((t) => [t, int(t)])) {
      const w = g.measureText(name).width / 2;
      g.fillText(name, Math.min(right - w, Math.max(left + w, X(t))), H - 4);
    }
    for (const m of this.marks) {
      const x = Math.round(X(this.time ? this.when(m.step) : m.step)) + 0.5;
      if (x < left || x > right + 1) continue;
      g.strokeStyle = color(m.bad ? '--bad' : '--warn'); g.setLineDash([3, 3]); line(g, x, top, x, bottom); g.setLineDash([]);
    }
    for (const k of curves) {
      const p = thin(k.points, (X(k.points.at(-1)[0]) - X(k.points[0][0])) / 2);
      const strength = stressed !== k.id && curves.some((other) => other.id === stressed) ? 0.2 : 1;
      g.fillStyle = g.strokeStyle = color(k.color || '--water');
      g.globalAlpha = strength * (curves.length > 4 && stressed !== k.id ? 0.12 : 0.2);
      g.beginPath();
      for (const q of p) g.lineTo(X(q[0]), Y(q[2]));
      for (const q of p.toReversed()) g.lineTo(X(q[0]), Y(q[1]));
      g.fill();
      g.globalAlpha = strength; g.lineWidth = 1.8; g.lineJoin = 'round';
      g.beginPath();
      for (const q of p) g.lineTo(X(q[0]), Y(q[3]));
      g.stroke();
      if (p.length < 30) for (const q of p) { g.beginPath(); g.arc(X(q[0]), Y(q[3]), 2.4, 0, 7); g.fill(); }
    }
    g.globalAlpha = 1;
    return { curves, X, Y, top, bottom, left, right, lo, hi, to, isLog: log };
  }

  // read says in words what the curve shows: its last value, or the mean of the stretch at the cursor.
  read(found, at = null) {
    const value = ([k, p]) => this.format(at === null ? k.last ?? p[3] : p[3]);
    let say = '';
    if (found.length === 1 && !found[0][0].name) {
      const p = found[0][1], s = p[4];
      say = value(found[0]);
      if (at !== null) say += (p[1] < p[2] ? ` (${this.format(p[1])} to ${this.format(p[2])})` : '') + (this.time ? ` after ${span(s[TIME])}` : ` at ${this.unit} ${int(s[FROM])}`);
    } else if (at !== null) say = this.time ? `after ${span(at)}` : `at ${this.unit} ${int(at)}`;
    const named = found.filter(([k]) => k.name).map((x) => [x[0].color, x[0].name, value(x)]);
    fill(this.key, named, () => named.map(([shade, name, value]) => {
      const dot = el('i', { class: 'dot' });
      dot.style.background = `var(${shade})`;
      return el('span', {}, dot, name, el('b', {}, value));
    }));
    if (this.value.value !== say) this.value.value = say;
    this.canvas.ariaLabel = [this.title, say, ...named.flatMap((x) => x.slice(1))].join(' ');
  }
}

function line(g, x1, y1, x2, y2) { g.beginPath(); g.lineTo(x1, y1); g.lineTo(x2, y2); g.stroke(); }

// thin joins neighbours until there are at most so many points, as the server does.
function thin(points, most) {
  const n = Math.ceil(points.length / Math.max(most, 8)), out = [];
  if (n < 2) return points;
  for (let i = 0; i < points.length; i += n) {
    const part = points.slice(i, i + n), all = part.reduce((a, p) => a + p[4][N], 0);
    const mean = (j) => part.reduce((a, p) => a + p[j] * p[4][N], 0) / all;
    out.push([mean(0), Math.min(...part.map((p) => p[1])), Math.max(...part.map((p) => p[2])), mean(3)]);
  }
  return out;
}
function nearest(points, x) {
  let a = 0, b = points.length - 1;
  while (b - a > 1) { const m = (a + b) >> 1; points[m][0] <= x ? a = m : b = m; }
  return x - points[a][0] < points[b][0] - x ? points[a] : points[b];
}
function steps(min, max, many) {
  const rough = (max - min) / many, e = 10 ** Math.floor(Math.log10(rough)), d = e * [1, 2, 5, 10].find((m) => m * e >= rough * 0.999), out = [];
  for (let i = Math.ceil(min / d - 1e-6); i * d <= max + d * 1e-6; i++) out.push(+(i * d).toPrecision(12));
  return out.length > 1 || many > 9 ? out : steps(min, max, many + 1); // one line says nothing
}
// times returns the ticks of a time axis with their labels, in a unit that makes them whole numbers.
function times(max, many) {
  const d = spans.find((s) => max / s < many + 1) || 86400 * Math.ceil(max / 86400 / many);
  const [size, unit] = [[86400, 'd'], [3600, 'h'], [60, 'min'], [1, 's']].find(([s]) => d >= s);
  return Array.from({ length: Math.floor(max / d) + 1 }, (_, i) => [i * d, `${i * d / size} ${unit}`]);
}
function powers(min, max) {
  const out = [], fine = max / min < 300 ? [1, 2, 5] : [1];
  for (let e = Math.floor(Math.log10(min)); e <= Math.log10(max); e++) for (const m of fine) { const v = +(m * 10 ** e).toPrecision(3); if (v >= min && v <= max) out.push(v); }
  return out;
}
