// Runs side by side. The address holds which of them, and over what.
import { el, fill, card, text, int, valued, figure, span, ago } from './dom.js';
import { Chart, Cursor } from './chart.js';
import { Run, Stream, tab, link } from './stream.js';

const most = 8; // as many as there are colours that can be told apart

export function runsPage(main, runs, chosen, over) {
  let stream;
  const got = new Map(), cursor = new Cursor(), time = over === 'time';
  if (!chosen) chosen = runs.filter((r) => r.curves).filter((r, i, all) => r.rounds === all[0].rounds).slice(0, 4).map((r) => r.id);
  chosen = chosen.slice(0, most);
  const loss = new Chart('training loss', { height: 'middle', format: figure, wide: true, cursor, time });
  const judged = new Chart('', { height: 'middle', format: figure, cursor, time });
  const table = el('table', {}), charts = el('div', { class: 'charts pair' }, loss.box, judged.box);
  const address = (ids, by) => `#/runs/${ids.map(encodeURIComponent).join(',')}${by ? '?over=time' : ''}`;
  const axis = el('p', { class: 'axis', role: 'group', 'aria-label': 'curves over' }, 'over ',
    ['steps', 'time'].map((t) => el('button', { type: 'button', 'aria-pressed': String((t === 'time') === time), onclick: () => { location.hash = address(chosen, t === 'time'); } }, t)));
  main.replaceChildren(charts, card('', axis, el('div', { class: 'scroll' }, table)));
  link('', ''); tab({ text: 'Runs' });

  const shade = (id) => `var(--run${chosen.indexOf(id)})`;
  const paint = () => {
    const by = chosen.map((id) => got.get(id)?.last.judged).find((m) => m); // runs that are judged by another measure have no curve beside these
    const of = (name) => chosen.filter((id) => got.get(id)?.curves[name]).map((id) => ({ ...got.get(id).curves[name], name: id, color: getComputedStyle(document.documentElement).getPropertyValue('--run' + chosen.indexOf(id)).trim() }));
    loss.set(of('loss'));
    if (by) { judged.of(by); judged.set(of(by.name)); }
  };
  const listen = () => {
    stream?.close();
    stream = null;
    if (chosen.length) stream = new Stream(chosen.map((id) => 'run=' + encodeURIComponent(id)).join('&'), (m) => {
      if (!got.has(m.run)) got.set(m.run, new Run(m.run));
      got.get(m.run).take(m);
      paint();
    }, (quiet) => link('gone', `not connected for ${span(quiet)}`));
  };
  const choose = (id, yes) => {
    chosen = yes ? chosen.concat(id) : chosen.filter((x) => x !== id);
    history.replaceState(null, '', address(chosen, time));
    got.clear();
    list(); listen(); paint();
  };

  const row = (r) => {
    const on = chosen.includes(r.id), dot = el('i', { class: 'dot' });
    if (on) dot.style.background = shade(r.id);
    const box = el('input', { type: 'checkbox', 'aria-label': `show ${text(r.id, 80)}`, checked: on, disabled: !r.curves || (!on && chosen.length >= most), onchange: (e) => choose(r.id, e.target.checked) });
    const n = (x, cls = '') => el('td', { class: 'n ' + cls }, x || '');
    return el('tr', {}, el('td', {}, el('span', { class: 'name' }, box, dot, el('a', { href: '#/run/' + encodeURIComponent(r.id), title: text(r.id) }, r.id))),
      el('td', { class: r.level }, r.state), ...[0, 1].map((i) => n(r.measures?.[i] && valued(r.measures[i].value, r.measures[i]), i ? 'hide' : '')), n(r.step && int(r.step)), n(r.seconds && span(r.seconds), 'hide'), n(ago(r.time), 'hide'));
  };
  // heading is the title of what a column holds, if all runs have the same there.
  const heading = (i) => {
    const all = new Set(runs.map((r) => r.measures?.[i]?.title).filter((t) => t));
    return all.size === 1 ? [...all][0] : all.size ? 'result' : '';
  };
  const list = () => fill(table, [runs.map((r) => ({ ...r, time: ago(r.time) })), chosen], () => {
    const focus = document.activeElement?.closest?.('tr'), at = focus && [...table.querySelectorAll('tbody tr')].indexOf(focus);
    if (at >= 0) queueMicrotask(() => table.querySelectorAll('tbody tr')[at]?.querySelector('input')?.focus());
    return [el('thead', {}, el('tr', {}, [['run'], ['state'], [heading(0), 'n'], [heading(1), 'n hide'], ['steps', 'n'], ['took', 'n hide'], ['when', 'n hide']].map(([t, c]) => el('th', { class: c, scope: 'col' }, t)))),
      el('tbody', {}, runs.map(row))];
  });
  const clock = setInterval(async () => {
    if (document.hidden) return;
    try { runs = await (await fetch('runs')).json(); list(); } catch { /* the stream says that nobody answers */ }
  }, 10000);
  list(); listen();
  return () => { clearInterval(clock); stream?.close(); };
}
