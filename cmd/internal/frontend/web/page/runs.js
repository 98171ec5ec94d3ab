// The page that compares runs and groups of seeds. Its address holds the selection and all other choices.
import { el, fill, card, text, int, whole, figure, option, choose } from './dom.js';
import { Chart, Cursor } from './chart.js';
import { Sentence, tab, link } from './stream.js';
import { Study } from './study.js';
import { Table, columnsOf, unitOf, plural, most } from './table.js';
import { save, tableAsCSV, chartAsSVG } from './export.js';

const nothing = '-'; // This stands for an empty selection in the address.

// runsPage shows the runs and groups whose IDs are in picked. If that is null, it shows the newest ones.
export function runsPage(main, runs, picked) {
  let study, rows, chosen, curves, timer, request, answered = Date.now();
  const grouped = () => option('group') !== 'off', overTime = () => option('over') === 'time' && !byTime.disabled;
  const unit = () => unitOf(chosen.length ? chosen.map((id) => study.byId.get(id)) : study.listed);

  const cursor = new Cursor(), say = new Sentence(), point = (id) => charts.forEach((c) => c.stress(id));
  const charts = [new Chart('training loss', { height: 'middle', format: figure, scaleName: 'loss', cursor }), new Chart('', { height: 'middle', format: figure, scaleName: 'second', log: false, cursor })];
  const [loss, second] = charts, metric = el('select', { 'aria-label': 'metric', onchange: () => change({ metric: metric.value }) });
  const download = (title, label, file) => el('a', { href: '#', class: 'save', 'aria-label': label, onclick: (e) => { e.preventDefault(); save(...file()); } }, title);
  second.head.replaceWith(metric);
  for (const c of charts) {
    c.scale.after(download('SVG', 'save the chart as SVG', () => [(c === loss ? 'loss' : curves?.metric || 'chart') + '.svg', 'image/svg+xml', chartAsSVG(c, overTime() ? 'time' : unit())]));
  }
  const filter = el('input', { type: 'search', placeholder: 'filter: a word, or field=value', 'aria-label': 'filter', value: option('filter'), oninput: () => change({ filter: filter.value }) });
  const button = (title, onclick) => el('button', { type: 'button', onclick }, title), count = el('span', { class: 'count' }), shared = el('span');
  const group = button('group seeds', regroup), bySteps = button('', () => change({ over: '' })), byTime = button('time', () => change({ over: 'time' }));
  const table = new Table({ point, sort: (sort) => change({ sort }), choose: (id, yes) => { picked = yes ? [...chosen, id] : chosen.filter((x) => x !== id); change({}); } });
  say.box.hidden = true;
  main.replaceChildren(say.box, el('div', { class: 'charts pair' }, loss.box, second.box), card('',
    el('div', { class: 'tools' }, filter, group, el('span', { class: 'axis', role: 'group', 'aria-label': 'curves over' }, 'over ', bySteps, byTime), shared, count,
      download('CSV', 'save the table as CSV', () => ['runs.csv', 'text/csv', tableAsCSV(study, rows, plural(unitOf(rows)))])),
    el('div', { class: 'scroll' }, table.box)));
  link('', ''); tab({ text: 'Runs' });

  // regroup turns grouping on or off, and carries the selection over.
  function regroup() {
    const members = picked && chosen.flatMap((id) => study.byId.get(id).runs);
    picked &&= [...new Set(members.map((r) => (!grouped() && r.group) || r.id))].slice(0, most);
    change({ group: grouped() ? 'off' : '' });
  }

  function change(options) {
    const ids = picked ? '/' + (picked.map(encodeURIComponent).join(',') || nothing) : '';
    choose(options, '#/runs' + ids);
    show();
    poll();
  }

  // newest returns the default selection. Curves over rounds and over steps do not belong in one chart.
  function newest() {
    const all = study.listed.filter((row) => row.curves).filter((row, i, list) => row.unit === list[0].unit);
    return all.slice(0, all.some((row) => row.members.length) ? most : 4).sort((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true })).map((row) => row.id);
  }

  function show() {
    study = new Study(runs, { grouped: grouped(), filter: option('filter') });
    chosen = picked ? [...new Set(picked)].filter((id) => study.byId.has(id)).slice(0, most) : newest();
    const columns = columnsOf(study, option('metric')), sort = option('sort'), by = columns.find((c) => c.id === sort.replace(/^-/, ''));
    rows = by ? study.sorted(by.key, sort.startsWith('-')) : study.listed;
    table.show(rows, columns, chosen, sort);
    const listed = rows.reduce((n, row) => n + row.runs.length, 0), more = study.fields.length - study.columns.length;
    count.textContent = `${listed < runs.length ? int(listed) + ' of ' : ''}${int(runs.length)} ${runs.length > 1 ? 'runs' : 'run'}` + (more ? `; the CSV has ${more} more ${more > 1 ? 'fields' : 'field'}` : '');
    shared.textContent = text(study.shared.join(', '), 80);
    bySteps.textContent = plural(unit());
    group.hidden = !study.hasGroups;
    group.ariaPressed = grouped();
    paint();
  }

  function paint() {
    if (!curves) return;
    byTime.disabled = ![curves.loss, curves.chosen].flatMap(Object.values).some((k) => k.stretches.at(-1)?.[1] > 0); // Simulated rounds may have no times.
    byTime.ariaPressed = overTime();
    bySteps.ariaPressed = !overTime();
    const shown = curves.metrics.find((m) => m.name === curves.metric);
    fill(metric, curves.metrics, () => curves.metrics.map((m) => el('option', { value: m.name }, text(m.title, 60))));
    metric.value = curves.metric;
    metric.hidden = !shown;
    if (shown) second.of(shown);
    const drawn = chosen.map((id) => study.byId.get(id)), names = study.legend(drawn);
    for (const [chart, byId, name] of [[loss, curves.loss, 'loss'], [second, curves.chosen, curves.metric]]) {
      Object.assign(chart, { time: overTime(), unit: unit() });
      chart.set(drawn.map((row, i) => ({ stretches: [], ...byId[row.id], last: row.result(name)?.value ?? byId[row.id]?.last,
        id: row.id, name: names[i], runs: row.runs.length, color: '--run' + i })));
    }
  }

  // poll fetches the curves, after the list of runs if withList is set, and plans the next poll.
  async function poll(withList) {
    clearTimeout(timer);
    request?.abort();
    const { signal } = request = new AbortController();
    const get = async (what) => { const r = await fetch(what, { signal }); return r.ok ? r.json() : Promise.reject({ why: await r.text() }); };
    let reading = false;
    try {
      if (withList && document.hidden) return;
      if (withList) { runs = await get('runs'); show(); }
      curves = await get('curves?' + new URLSearchParams([...chosen.map((id) => ['show', id]), ['metric', option('metric')]]));
      answered = Date.now();
      say.box.hidden = true;
      tab({ text: 'Runs' });
      reading = curves.reading < 1;
      link('', reading ? `reading, ${whole(curves.reading)}` : '');
      paint();
      if (!reading && !performance.getEntriesByName('study').length) requestAnimationFrame(() => performance.mark('study')); // `make bench-page` reads when that was.
    } catch (failure) {
      if (signal.aborted) return;
      say.box.hidden = false;
      say.cutOff(answered, failure.why);
    }
    timer = setTimeout(() => poll(!reading), reading ? 50 : runs.some((r) => r.state === 'running') ? 2000 : 5000);
  }

  const wake = () => poll(true);
  document.addEventListener('visibilitychange', wake);
  for (const r of runs) if (r.group && picked?.includes(r.id)) table.opened.add(r.group);
  show();
  poll();
  return () => { clearTimeout(timer); request.abort(); document.removeEventListener('visibilitychange', wake); };
}
