// The river: workers flow together into the model and part again into the servers. Who
// is late runs amber, who is gone runs dry.
import { el, svg, fill, int, span, percent, holdings, ended } from './dom.js';

const row = 46; // height of one of them in pixels; the server sends no more than twelve of each side
const bend = (x1, y1, x2, y2) => `M${x1} ${y1}C${(x1 + x2) / 2} ${y1} ${(x1 + x2) / 2} ${y2} ${x2} ${y2}`;

function ranks(r, noun) {
  return r.length ? `${noun} ${r.slice(0, 5).join(', ')}${r.length > 5 ? ` and ${r.length - 5} more` : ''}` : 'spare';
}

// worker gives the class of a worker's stream and what to say of it.
function worker(w, s, waited) {
  const served = w.ranks || [];
  if (ended(s) && (w.alive || served.length)) return ['', s.state];
  if (ended(s)) return ['dry', 'has left'];
  if (!w.alive) return ['dry' + (served.length ? ' bad' : ''), served.length ? `silent for ${span(w.silent_seconds)}` : 'gone, others do its work'];
  if (waited.has(w.name)) return ['late', 'waited for now'];
  if (s.slow?.worker === w.name || w.awaited > 0.25) return ['late', `late ${percent(w.awaited || s.slow.share, 0)} of the time`];
  return ['', ranks(served, s.consensus ? 'node' : 'rank')];
}

function server(n, waited) {
  if (!n.alive || waited.has(n.name)) return ['dry bad', 'does not answer'];
  if (n.leaving) return ['', 'leaving'];
  return ['', holdings(n)];
}

// river draws the workers and servers of a status into a card.
export function river(box, s, flowing) {
  const w = s.waiting_for, waited = new Set(w && w.seconds > 0.5 && w.kind !== 'checkpoint' ? w.names || [] : []);
  const ws = (s.workers || []).map((w) => [w.name, ...worker(w, s, waited)]), ns = (s.nodes || []).map((n) => [n.name, ...server(n, waited)]);
  flowing &&= !ws.some((w) => w[1].includes('bad')) && !ns.some((n) => n[1]);
  fill(box, [ws, ns, flowing, s.alive, s.all_workers], () => {
    const height = Math.max(ws.length, ns.length, 2) * row, mid = height / 2, W = 300, xa = 0.46 * W, xb = 0.58 * W;
    const unit = Math.min(10, 44 / Math.max(1, ws.length)), trunk = unit * ws.length, part = trunk / Math.max(1, ns.length);
    const y = (i, n) => (i + 0.5) * height / n, lane = (i, n, wide) => mid + (i - (n - 1) / 2) * wide;
    const paths = [], flows = [];
    const stream = (d, cls, width) => {
      paths.push(svg('path', { d, class: cls, 'stroke-width': cls.includes('dry') ? 2 : Math.max(1, width - 1), 'vector-effect': 'non-scaling-stroke' }));
      if (flowing && !cls.includes('dry')) flows.push(svg('path', { d, 'vector-effect': 'non-scaling-stroke' }));
    };
    ws.forEach((w, i) => stream(bend(0, y(i, ws.length), xa, lane(i, ws.length, unit)), w[1], unit));
    if (trunk) paths.push(svg('path', { d: `M${xa - 0.5} ${mid}H${xb + 0.5}`, 'stroke-width': trunk - 1, 'vector-effect': 'non-scaling-stroke' }));
    ns.forEach((n, i) => stream(bend(xb, lane(i, ns.length, part), W, y(i, ns.length)), n[1], part));
    const side = (list, cls) => el('ul', { class: cls }, list.map(([name, state, say]) => el('li', { class: state }, el('b', { title: name.slice(0, 400) }, name), el('small', {}, say))));
    const title = ended(s) ? 'workers and servers' : `${int(s.alive)} worker${s.alive === 1 ? ' feeds' : 's feed'} ${int(s.all_nodes)} server${s.all_nodes === 1 ? '' : 's'}`;
    return [el('h2', {}, title, ws.length < s.all_workers ? `; the ${ws.length} of ${int(s.all_workers)} that cost most time` : ''),
      el('div', { class: 'river' }, side(ws, 'from'), svg('svg', { viewBox: `0 0 ${W} ${height}`, height, preserveAspectRatio: 'none', 'aria-hidden': 'true' }, paths, svg('g', { class: 'flow' }, flows)), side(ns, 'to'))];
  });
  // The water moves with the news, not by itself: a page that is open costs next to nothing.
  if (flowing) box.querySelector('.flow').style.strokeDashoffset = `${-6 * (river.beat = (river.beat || 0) + 1)}px`;
}
