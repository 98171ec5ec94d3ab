// The page of one run: how far it is, whom it waits for, its curves, the river and what
// happened.
import { el, fill, card, text, int, valued, whole, figure, rate, span, ago } from './dom.js';
import { Chart, Cursor } from './chart.js';
import { Run, Stream, Sentence, tab, link } from './stream.js';
import { river } from './river.js';
import { Network } from './network.js';
import { Rounds } from './rounds.js';
import { Sites } from './sites.js';

const drawn = { silent: true, halt: true, failover: true, rollback: false, move: false, back: false }; // events on the curves: is it bad?

// table has a title for each column. On a narrow screen, its cells carry their titles.
const table = (titles, rows) => el('div', { class: 'scroll' }, el('table', { class: 'runs list' }, el('tr', { class: 'hide' }, titles.map((x, i) => el('th', { class: i > 0 && 'n' }, x))),
  rows.map((cells) => el('tr', {}, cells.map((x, i) => el('td', { class: i > 0 && 'n', 'data-title': i > 0 && titles[i] }, x))))));

export function jobPage(main, id) {
  const run = new Run(), cursor = new Cursor(), say = new Sentence();
  const loss = new Chart('training loss', { height: 'tall', format: figure, scaleName: 'loss', cursor });
  const judged = new Chart('', { height: 'low', format: figure, cursor });
  const speed = new Chart('steps per second', { height: 'low', format: rate, zero: true, time: true });
  const top = el('section', { class: 'card top' }), learners = card(), clients = card(), tables = card(), metrics = card(), flow = card(), events = card(), places = card();
  const done = el('i', {}), cut = el('u', { title: 'latest checkpoint' }), bar = el('div', { class: 'bar', role: 'progressbar', 'aria-label': 'steps made' }, done, cut);
  const head = el('div', {}), big = el('div', { class: 'big' }), facts = el('p', { class: 'facts' });
  const rounds = new Rounds(), network = new Network(cursor), consortium = new Sites();
  top.append(head, big, bar, facts);
  const charts = el('div', { class: 'charts' }, loss.box, judged.box, speed.box), below = el('div', { class: 'below' }, flow, events);
  main.replaceChildren(top, say.box, charts, network.box, consortium.box, rounds.box, metrics, tables, clients, learners, below, places);

  function show(m) {
    const s = m.status, unit = m.unit, part = s.steps ? s.step / s.steps : +(s.state === 'finished'), going = m.live && s.state === 'running';
    fill(head, [m.name, m.about], () => [el('h1', {}, m.name), el('p', { class: 'about' }, m.about)]);
    big.textContent = whole(part, s.steps >= 10000 && part < 1 ? 1 : 0);
    done.style.width = 100 * part + '%';
    cut.hidden = !s.checkpoint; cut.style.left = `${Math.min(100, 100 * s.checkpoint / s.steps)}%`;
    bar.setAttribute('aria-valuenow', Math.floor(100 * part));
    const recent = (run.curves.steps_per_second?.stretches || []).slice(-8), pace = recent.reduce((a, x) => a + x[5], 0) / recent.length || s.steps_per_second;
    const stuck = m.say.level === 'stuck', left = going && !stuck && pace > 0 && s.steps > s.step && span((s.steps - s.step) / pace);
    const now = stuck ? 0 : s.steps_per_second || 0;
    const list = [[s.step > s.steps ? int(s.step) : `${int(s.step)} of ${int(s.steps)}`, unit + 's'], [left, 'left'], [going && rate(now), unit + 's/s'], [m.seconds && (m.seconds < 10 ? m.seconds.toFixed(1) + ' s' : span(m.seconds)), 'long'],
      [s.loss && figure(s.loss), 'loss'], ...(s.measures || []).slice(0, 2).map((x) => [valued(x.value, x), x.title]), [s.checkpoint && int(s.checkpoint), 'latest checkpoint'],
      [now && s.saving && rate(s.mb_per_second), `MB/s, ${whole(s.saving)} saved`]];
    fill(facts, list, () => list.filter((f) => f[0]).map(([v, k]) => el('span', {}, el('b', {}, v), ' ' + k)));
    say.say(m.say);
    link(m.live && !m.last ? 'live' : '', m.reading < 1 ? `reading, ${whole(m.reading)}` : m.last && m.live ? 'ended just now' : !m.live ? 'as it was left' : s.age_seconds > 2.5 ? `as of ${span(s.age_seconds)} ago` : 'live');
    tab({ part, text: `${whole(part)} ${text(m.name, 60)}`, level: m.say.level });

    const marks = run.events.filter((e) => e.kind in drawn && e.step > 0).map((e) => ({ step: e.step, bad: drawn[e.kind] }));
    judged.of(m.judged);
    speed.title = speed.head.textContent = unit + 's per second';
    bar.ariaLabel = unit + 's made';
    // The charts show the same last values as the header. A run's final evaluation may come after its curve has ended.
    const result = s.measures?.find((x) => x.name === m.judged.name)?.value;
    for (const [chart, name, last] of [[loss, 'loss', s.loss], [judged, m.judged.name, result], [speed, 'steps_per_second', going ? now : null]]) {
      const curve = run.curves[name];
      chart.unit = unit;
      chart.set(curve ? [{ ...curve, last: last ?? curve.last }] : [], marks);
    }
    speed.when = (step) => { const c = run.curves.loss; return (c?.stretches.findLast((x) => x[0] <= step) || [0, 0])[1]; };
    speed.box.hidden = !run.curves.steps_per_second && !m.live;
    // A study of zero rounds has no curves.
    charts.hidden = unit === 'round' && !s.steps && !run.rounds.length;
    charts.classList.toggle('pair', speed.box.hidden);
    network.show(m, run);
    const members = network.box.hidden ? 'clients' : 'nodes';
    flow.hidden = !m.live || !(s.workers?.length || s.nodes?.length);
    if (!flow.hidden) river(flow, s, going && !stuck);
    learners.hidden = !going || !s.learners;
    if (s.learners) fill(learners, s.learners, () => [el('h2', {}, `learners, goodput ${whole(s.goodput)}`), table(['name', 'tokens/s', 'kB/s up', 'kB/s down', 'steps counted', 'rounds missed'],
      s.learners.map((l) => [l.why || l.name, rate(l.tokens_per_second), rate(l.sent_bytes_per_second / 1e3), rate(l.received_bytes_per_second / 1e3), whole(l.counted), int(l.missed_rounds)]))]);
    clients.hidden = !m.live || !s.clients;
    const sites = (s.clients || []).map((c) => [c.name, int(c.number), c.state]);
    fill(clients, sites, () => [el('h2', {}, 'registered clients'), table(['name', 'number', 'state'], sites)]);
    consortium.show(m, members);
    const e = m.live && s.embeddings, mb = (bytes) => rate(bytes / 1e6);
    tables.hidden = !e;
    if (e) fill(tables, e, () => [el('h2', {}, `embeddings, ${whole(e.used_ratio)} of ${mb(e.limit_bytes)} MB`), table(['table', 'rows', 'MB'],
      e.tables.map((t) => [t.name, int(t.rows), mb(t.bytes)]))]);
    const reported = (s.measures || []).filter((x) => /^(client|fit)_/.test(x.name)).map((x) => [x.title, valued(x.value, x)]);
    metrics.hidden = !reported.length;
    fill(metrics, reported, () => [el('h2', {}, `metrics of the ${members}`), table(['metric', 'mean by examples'], reported)]);
    rounds.show(m.rounds, run);
    what();
    where(m.live ? s : {});
  }

  // where lists the servers with their shards, backups and parts of the latest checkpoint, and the last failover.
  function where(s) {
    const columns = [['owns', 'owns shards'], s.replicas && ['backups', 'runs backups'], ['holds', 'holds checkpoint parts']].filter(Boolean), f = s.last_failover;
    const rows = (s.places || []).map((p) => [p.name + (p.name === s.coordinator ? ' (coordinator)' : ''), ...columns.map(([k]) => p[k]?.join(', ') ?? 'none')]);
    const notes = [s.without_backup && `Shards without a backup: ${s.without_backup.join(', ')}.`,
      f && `Failovers: ${s.failovers}. The last was at step ${int(f.step)} and took ${f.seconds.toFixed(1)} s: ${f.text}.`,
      (s.stream_refused || s.stream_damaged) && `Replication messages: ${int(s.stream_refused || 0)} refused, ${int(s.stream_damaged || 0)} damaged.`].filter(Boolean);
    places.hidden = !rows.length && !notes.length;
    fill(places, [rows, notes], () => [el('h2', {}, 'servers'), rows.length > 0 && table(['server', ...columns.map((c) => c[1])], rows), ...notes.map((x) => el('p', {}, x))]);
  }

  function what() {
    const list = run.events.toReversed().slice(0, 100);
    events.hidden = !list.length;
    below.classList.toggle('alone', flow.hidden || events.hidden);
    fill(events, list.map((e) => [e.text, ago(e.time)]), () => [el('h2', {}, 'what happened'),
      el('ol', { tabindex: 0, 'aria-label': 'what happened' }, list.map((e) => el('li', { class: e.kind }, el('time', { title: new Date(e.time).toLocaleString() }, ago(e.time)), el('span', {}, e.text))))]);
  }

  const stream = new Stream('run=' + encodeURIComponent(id), say, (m) => { run.take(m); show(m); }, () => {
    flow.hidden = places.hidden = true;
    below.classList.add('alone');
  });
  return () => stream.close();
}
