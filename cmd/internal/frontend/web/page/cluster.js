// The cluster: processes as boxes with what they hold of each job.
import { el, fill, card, text, whole, percent, span, holdings, ended } from './dom.js';
import { Stream, Sentence, tab, link } from './stream.js';

export function clusterPage(main) {
  const say = new Sentence(), nodes = card(), jobs = el('div', { class: 'jobs' });
  main.replaceChildren(say.box, nodes, jobs);

  const held = (h) => el('li', {}, el('a', { href: '#/run/' + encodeURIComponent(h.run) }, h.job), el('span', { class: 'shards', title: `shards ${h.shards?.join(', ') ?? 'none'}` }, h.shards?.slice(0, 64).map(() => el('i', {})), h.backups?.slice(0, 64).map(() => el('i', { class: 'backup' }))),
    el('small', {}, holdings(h) + (h.coordinates ? ', coordinates' : '')));
  const box = (n) => el('li', { class: 'node ' + n.state }, el('b', { title: text(n.name) }, n.name), el('small', { class: 'state' }, n.seconds ? `${n.state} for ${span(n.seconds)}` : n.state),
    el('small', {}, n.role + (n.address ? ' at ' + n.address : '') + (n.remark ? ', ' + n.remark : '')), n.holds.length ? el('ul', {}, n.holds.map(held)) : null);
  const worker = (w, s) => el('tr', {}, el('td', {}, w.name), el('td', { class: w.alive || ended(s) ? '' : 'stuck' }, w.alive ? 'alive' : ended(s) ? 'has left' : `silent for ${span(w.silent_seconds)}`), el('td', { class: 'n' }, (w.ranks || []).slice(0, 8).join(', ') + ((w.ranks || []).length > 8 ? ', …' : '')),
    el('td', { class: 'n' + (w.awaited > 0.25 ? ' late' : '') }, percent(w.awaited || 0, 0)));
  const sentence = (verdict) => { const s = new Sentence(); s.say(verdict); return s.box; };
  const job = (j) => card('', el('header', {}, el('h2', {}, el('a', { href: '#/run/' + encodeURIComponent(j.run) }, j.status.job)), el('output', {}, `${j.status.state}, ${whole(j.status.step / j.status.steps)}`)),
    sentence(j.say), j.status.workers?.length ? el('table', {}, el('thead', {}, el('tr', {}, ['worker', 'state', 'ranks', 'waited for'].map((t, i) => el('th', { class: i > 1 && 'n', scope: 'col' }, t)))), el('tbody', {}, j.status.workers.slice(0, 100).map((w) => worker(w, j.status)))) : null);

  const stream = new Stream('cluster', say, (m) => {
    say.say(m.say);
    fill(nodes, m.nodes.map((n) => ({ ...n, seconds: span(n.seconds) })), () => [el('h2', {}, 'processes'), el('ul', { class: 'nodes' }, m.nodes.map(box))]);
    fill(jobs, m.jobs, () => m.jobs.map(job));
    link('live', 'live');
    tab({ text: 'Cluster', level: m.say.level });
  });
  return () => stream.close();
}
