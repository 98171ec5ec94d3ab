// The table of a study's sites or simulated clients: their rounds, latest evaluations and states.
import { el, fill, int, figure } from './dom.js';

const pageRows = 20;

export class Sites {
  constructor() {
    this.page = 0;
    const turn = (name, by) => el('button', { type: 'button', onclick: () => this.draw(this.page + by) }, name);
    this.filter = el('input', { type: 'search', placeholder: 'name, number or state', 'aria-label': 'filter', oninput: () => this.draw(0) });
    this.count = el('span', { class: 'count' });
    this.previous = turn('previous', -1);
    this.next = turn('next', 1);
    this.tools = el('div', { class: 'tools' }, this.filter, this.count, this.previous, this.next);
    this.title = el('h2', {});
    this.head = el('tr', {});
    this.body = el('tbody', {});
    this.box = el('section', { class: 'card sites', hidden: true }, this.title, this.tools,
      el('div', { class: 'scroll' }, el('table', { class: 'runs list' }, el('thead', {}, this.head), this.body)));
  }

  // show takes a message, which has the results only if they have changed, and the word for its clients.
  show(m, noun) {
    if (m.results || m.news.whole) this.results = m.results;
    const { rows = [], metrics = [], clients } = this.results || {};
    this.rows = (m.sites || rows).map((x, number) => ({ ...rows[number], ...x, number,
      state: [x.absent && 'absent', x.awaited_since && 'awaited', x.state].filter(Boolean).join(', ') }));
    const evaluation = rows.some((x) => x.evaluation) ? ['evaluated in round', 'examples', 'loss', ...metrics] : [];
    // A column has a title, the value of a row, and for numbers their format.
    this.columns = [m.sites && ['name', (x) => x.name], ['number', (x) => x.number, String], ['rounds', (x) => x.rounds, int],
      ['last round', (x) => x.last_round || null, int], ...evaluation.map((title, i) => [title, (x) => x.evaluation?.[i], i < 2 ? int : figure]),
      this.rows.some((x) => x.state) && ['state', (x) => x.state]].filter(Boolean);
    this.title.textContent = m.sites ? 'sites' : clients > rows.length ? `the first ${int(rows.length)} ${noun}` : noun;
    this.box.hidden = !this.rows.length;
    this.tools.hidden = this.rows.length <= pageRows;
    this.draw(this.page);
  }

  sortBy(column) {
    this.sign = this.sorted === column ? -this.sign : 1;
    this.sorted = column;
    this.draw(0);
  }

  // listed returns the rows that match the filter, in the chosen order. Rows without a value come last.
  listed() {
    const wanted = this.filter.value.trim().toLowerCase(), value = this.columns[this.sorted]?.[1];
    const rows = this.rows.filter((x) => [x.name, x.number, x.state].join(' ').toLowerCase().includes(wanted));
    const order = (a, b) => (a == null) - (b == null) || this.sign * ((a > b) - (a < b));
    return value ? rows.sort((a, b) => order(value(a), value(b))) : rows;
  }

  draw(page) {
    const rows = this.listed(), last = Math.max(0, Math.ceil(rows.length / pageRows) - 1);
    this.page = Math.min(page, last);
    this.previous.disabled = this.page === 0;
    this.next.disabled = this.page === last;
    const first = this.page * pageRows, css = (i) => i > 0 && !!this.columns[i][2] && 'n';
    const cells = rows.slice(first, first + pageRows).map((x) => this.columns.map(([, value, format = String]) => (value(x) == null ? 'none' : format(value(x)))));
    this.count.textContent = rows.length ? `${int(first + 1)} to ${int(first + cells.length)} of ${int(rows.length)}` : 'no match';
    fill(this.head, this.columns, () => this.columns.map(([title], i) => el('th', { class: css(i), scope: 'col' }, el('button', { type: 'button', onclick: () => this.sortBy(i) }, title))));
    [...this.head.children].forEach((th, i) => { th.ariaSort = i !== this.sorted ? null : this.sign > 0 ? 'ascending' : 'descending'; });
    fill(this.body, cells, () => cells.map((row) => el('tr', {}, row.map((x, i) => el('td', { class: css(i), 'data-title': i > 0 && this.columns[i][0] }, x)))));
  }
}
