// The table of runs and groups.
import { el, fill, text, int, valued, span, ago } from './dom.js';

export const most = 8; // The charts have as many colours as can be told apart.

// spread formats a result as "mean ± deviation", with its unit once.
function spread(x) {
  if (!x) return '';
  return x.deviation === undefined ? valued(x.value, x) : [valued(x.value, x).split('\u202f')[0], el('small', {}, ' ± ' + valued(x.deviation, x))];
}

// unitOf says what the rows count.
export const unitOf = (rows) => [...new Set(rows.map((row) => row.unit))].sort().join(' or ') || 'step';
export const plural = (unit) => unit.replace(' or', 's or') + 's';

function state(row) {
  const n = row.members.length, left = row.unfinished.map((r) => r.step || 0).sort((a, b) => a - b);
  if (!left.length) return row.state;
  const upTo = left[0] === left.at(-1) ? int(left[0]) : `${int(left[0])} to ${int(left.at(-1))}`;
  return [`${n - left.length} of ${n} finished`, el('small', { class: 'note' }, `${left.length} ${left.length > 1 ? 'runs count' : 'run counts'} only up to ${row.unit} ${upTo}`)];
}

// columnsOf lists the columns. The results are each row's first two, and the metric of the second chart.
export function columnsOf(study, metric) {
  const rows = study.listed, columns = [{ id: 'run', title: 'run', key: (row) => row.name }];
  for (const id of study.summaries) columns.push({ id, title: id, css: 'field', key: (row) => row.runs[0][id], cell: (row) => text(row.runs[0][id] ?? '', 28) });
  for (const path of study.columns) {
    columns.push({ id: 'job.' + path, title: path, css: 'field', key: (row) => row.field(path),
      cell: (row) => el('span', { title: text(row.field(path)) }, text(row.field(path), 28)) });
  }
  const results = [0, 1].map((i) => [`result${i + 1}`, (row) => row.results[i]]);
  if (rows.some((row) => row.results.findIndex((x) => x.name === metric) > 1)) results.push(['metric', (row) => row.result(metric)]);
  for (const [id, of] of results) {
    const titles = new Set(rows.map((row) => of(row)?.title).filter(Boolean));
    if (!titles.size) continue;
    columns.push({ id, title: titles.size > 1 ? 'result' : [...titles][0], css: 'n', key: (row) => of(row)?.value,
      cell: (row) => el('span', { title: of(row) && text(of(row).title) }, spread(of(row)), titles.size > 1 && of(row) ? el('small', { class: 'note' }, text(of(row).title, 28)) : '') });
  }
  return [...columns,
    { id: 'state', title: 'state', css: 'state', key: (row) => row.state, cell: (row) => el('span', { class: row.level }, state(row)) },
    { id: 'steps', title: plural(unitOf(rows)), css: 'n', key: (row) => row.step, cell: (row) => (row.step ? int(row.step) : '') },
    { id: 'took', title: 'took', css: 'n hide', key: (row) => row.seconds, cell: (row) => (row.seconds ? span(row.seconds) : '') },
    { id: 'when', title: 'when', css: 'n hide', key: (row) => row.time, cell: (row) => ago(row.time) }];
}

export class Table {
  // on has the functions choose(id, yes), sort(order) and point(id).
  constructor(on) {
    this.on = on;
    this.opened = new Set();
    this.box = el('table', { class: 'runs list' });
  }

  // show draws the rows, and keeps the keyboard's focus where it was.
  show(rows, columns, chosen, sort) {
    this.again = () => this.show(rows, columns, chosen, sort);
    const shown = rows.flatMap((row) => [[row], ...(this.opened.has(row.id) ? row.members.map((m) => [m, 'member']) : [])]);
    const focus = document.activeElement?.dataset.key;
    fill(this.box, [shown.map(([row]) => [row.runs, ago(row.time)]), columns.map((c) => c.title), chosen, sort], () => [
      el('thead', {}, el('tr', {}, columns.map((c) => this.heading(c, sort)))),
      el('tbody', {}, shown.map(([row, css]) => el('tr', { class: css, onpointerenter: () => this.on.point(row.id), onpointerleave: () => this.on.point(null) },
        el('td', {}, this.name(row, chosen)), columns.slice(1).map((c) => el('td', { class: c.css, 'data-title': text(c.title, 60) }, c.cell(row))))))]);
    if (focus) this.box.querySelector(`[data-key="${CSS.escape(focus)}"]`)?.focus({ preventScroll: true });
  }

  heading(c, sort) {
    const [now, next] = sort === c.id ? ['ascending', '-' + c.id] : sort === '-' + c.id ? ['descending', ''] : [null, c.id];
    return el('th', { class: c.css, scope: 'col', 'aria-sort': now }, el('button', { type: 'button', 'data-key': 'sort ' + c.id, onclick: () => this.on.sort(next) }, text(c.title, 60).split(/(?<=\.)/).flatMap((part) => [part, el('wbr')])));
  }

  name(row, chosen) {
    const at = chosen.indexOf(row.id), dot = el('i', { class: 'dot' }), open = this.opened.has(row.id);
    if (at >= 0) dot.style.background = `var(--run${at})`;
    const box = el('input', { type: 'checkbox', 'data-key': 'show ' + row.id, 'aria-label': `show ${text(row.name, 80)}`, checked: at >= 0,
      disabled: at < 0 && (!row.curves || chosen.length >= most), onchange: (e) => this.on.choose(row.id, e.target.checked) });
    const toggle = () => { this.opened[open ? 'delete' : 'add'](row.id); this.again(); };
    return el('span', { class: 'name' }, box, dot, row.members.length
      ? el('button', { type: 'button', 'data-key': 'open ' + row.id, 'aria-expanded': String(open), onclick: toggle }, el('b', {}, row.name), el('small', {}, ` ${row.members.length} runs`))
      : el('a', { href: '#/run/' + encodeURIComponent(row.id), 'data-key': 'go ' + row.id, title: text(row.id) }, row.id));
  }
}
