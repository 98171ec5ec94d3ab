// Rounds of a federated job: a column for each, in it a square for each client drawn.
import { el, fill, color, int } from './dom.js';
import { font } from './chart.js';

const outcomes = { c: ['counted', '--stream'], e: ['still at work', '--deep'], d: ['dropped', '--late'], r: ['refused', '--bad'] };

const top = 18; // the height of the rounds' numbers, in pixels

export class Rounds {
  constructor() {
    this.canvas = el('canvas', { tabindex: 0, role: 'img' });
    this.value = el('output', {});
    this.never = el('p', { class: 'never' });
    this.legend = el('p', { class: 'legend' }, Object.values(outcomes).map(([name, c]) => { const i = el('i', {}); i.style.background = `var(${c})`; return el('span', {}, i, name); }));
    this.box = el('section', { class: 'card rounds', hidden: true }, el('header', {}, el('h2', {}, 'clients by round'), this.value, this.legend), el('div', { class: 'scroll' }, this.canvas), this.never);
    this.canvas.addEventListener('pointermove', (e) => this.point(Math.floor(e.offsetX / this.size), Math.floor((e.offsetY - top) / this.size)));
    this.canvas.addEventListener('pointerleave', () => this.point(-1, 0));
    this.canvas.addEventListener('keydown', (e) => {
      const by = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[e.key];
      if (!by || !this.rounds) return;
      e.preventDefault();
      const [x, y] = this.at || [this.rounds.length, 0];
      this.point(Math.min(this.rounds.length - 1, Math.max(0, x + by[0])), Math.max(0, y + by[1]));
    });
    new ResizeObserver(() => this.paint()).observe(this.box);
  }

  show(m, run) {
    this.box.hidden = !run.rounds.length;
    if (!m) return;
    this.rounds = run.rounds;
    this.never.hidden = !m.clients;
    fill(this.never, [m.clients, m.never, m.some], () => [m.never ? `${int(m.never)} of ${int(m.clients)} clients were never drawn: ${m.some.join(', ')}${m.never > m.some.length ? ', …' : ''}` : `Each of the ${int(m.clients)} clients was drawn at least once.`]);
    this.paint();
  }

  paint() {
    if (!this.rounds?.length || this.box.hidden) return;
    const c = this.canvas, view = c.parentElement, room = view.clientWidth, high = Math.max(...this.rounds.map((r) => r.clients.length));
    const s = this.size = Math.max(5, Math.min(16, Math.floor(room / this.rounds.length), Math.floor(260 / high))), dpr = devicePixelRatio || 1;
    const W = Math.max(60, s * this.rounds.length), H = top + s * high, follows = view.scrollLeft + room >= view.scrollWidth - 2 || room !== this.room;
    c.width = W * dpr; c.height = H * dpr; c.style.width = W + 'px'; c.style.height = H + 'px';
    if (follows) view.scrollLeft = W; // The newest round stays in view, unless the viewer has scrolled back.
    this.room = room;
    const g = c.getContext('2d'), gap = s > 7 ? 2 : 1, paints = Object.fromEntries(Object.entries(outcomes).map(([k, [, name]]) => [k, color(name)]));
    g.scale(dpr, dpr);
    // The numbers count back from the newest round. Each ends above its column.
    Object.assign(g, { font, textAlign: 'right', fillStyle: color('--soft') });
    const every = 5 * Math.ceil(12 / s), newest = this.rounds.length - 1;
    for (let x = newest; x === newest || x * s > 30; x -= every) { const name = int(this.rounds[x].round); g.fillText(name, Math.max(g.measureText(name).width, (x + 1) * s - gap), 12); }
    g.translate(0, top);
    this.rounds.forEach((r, x) => { for (let y = 0; y < r.clients.length; y++) { g.fillStyle = paints[r.outcomes[y]]; g.fillRect(x * s, y * s, s - gap, s - gap); } });
    if (this.at) { g.strokeStyle = color('--ink'); g.lineWidth = 1.5; g.strokeRect(this.at[0] * s - 0.5, this.at[1] * s - 0.5, s - gap + 1, s - gap + 1); }
  }

  point(x, y) {
    const r = this.rounds?.[x], client = r?.clients[y];
    this.at = client === undefined ? null : [x, y];
    const say = client === undefined ? '' : `round ${int(r.round)}: client ${int(client)} ${outcomes[r.outcomes[y]][0]}`;
    this.value.value = say;
    this.canvas.setAttribute('aria-label', say || 'clients by round');
    this.paint();
  }
}
