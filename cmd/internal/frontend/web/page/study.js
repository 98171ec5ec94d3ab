// Study turns the list of runs into the rows and columns of a table. It does not touch the document.
import { text, valued, span, ago } from './dom.js';

const maxColumns = 6;
// A run's rule, model and data each stand for several fields, so that different kinds of jobs share a column.
const summaries = { rule: ['strategy', 'optimizer.rule', 'decentralized.rule'], model: ['model.kind', 'model.hidden'], data: ['data.name', 'world.name'] };
const collator = new Intl.Collator('en', { numeric: true });
export const isNumber = (s) => /^-?[0-9.]+(e[-+]?[0-9]+)?$/.test(s) && !isNaN(s);
const distinct = (list) => [...new Set(list)];
const mean = (xs) => xs.reduce((a, x) => a + x, 0) / xs.length;

// order compares numbers by value and other text naturally, so that seed-2 precedes seed-10.
const order = (a, b) => (isNumber(a) && isNumber(b) ? a - b : collator.compare(a, b));
const rank = (path) => ({ strategy: -1, seed: 1, name: 2 })[path] || 0, inOrder = (a, b) => rank(a) - rank(b) || order(a, b);

// Row is one run, or a group of runs that differ only in seed and name.
class Row {
  constructor(id, runs) {
    this.id = id;
    this.runs = runs;
    this.members = runs.length > 1 ? runs.map((r) => new Row(r.id, [r])).sort((a, b) => order(a.field('seed'), b.field('seed'))) : [];
    this.name = this.members.length ? sharedName(this.members.map((m) => m.id)) : id;
    this.unfinished = this.members.length ? runs.filter((r) => r.state !== 'finished') : [];
    this.state = distinct(runs.map((r) => r.state)).join(', ');
    this.level = ['stuck', 'late'].find((l) => runs.some((r) => r.level === l));
    this.step = Math.max(...runs.map((r) => r.step || 0));
    this.seconds = mean(runs.map((r) => r.seconds || 0));
    this.time = Math.max(...runs.map((r) => +new Date(r.time))) || undefined;
    this.curves = runs.some((r) => r.curves);
    this.unit = runs[0].rounds ? 'round' : 'step';
    this.results = results(runs.filter((r) => !this.unfinished.includes(r)));
  }
  // field returns the value of a job field. A group may have several seeds and names.
  field(path) {
    if (!this.members.length || (path !== 'seed' && path !== 'name')) return Object.hasOwn(this.runs[0].fields ?? {}, path) ? this.runs[0].fields[path] : '';
    const all = distinct(this.members.map((m) => m.field(path)));
    return all.length > 3 && all.every((x, i) => x - all[0] === i) ? `${all[0]} to ${all.at(-1)}` : all.join(', ');
  }
  result(name) { return this.results.find((x) => x.name === name); }
  // matches reports whether each word is in a field or a column of the row. list has all runs.
  matches(words, list) {
    if (!words.length) return true;
    const pairs = this.runs.flatMap((r) => [['run', r.id], ...['state', ...Object.keys(summaries)].map((key) => [key, r[key] ?? '']), ...Object.entries({ ...list[r.like].common, ...r.fields })]);
    pairs.push(['run', this.name], [this.unit + 's', this.step], ['took', span(this.seconds)], ['when', ago(this.time)],
      ...this.results.flatMap((x) => [x.name, x.title].map((key) => [key, valued(x.value, x).replace(/(?<=\d)\s(?=\d)/g, '')])));
    const all = pairs.map((pair) => pair.join('=')).join(' ').replace(/\s/g, ' ').toLowerCase() + ' ';
    return words.every((w) => all.includes(w.includes('=') && !w.endsWith('=') && !w.startsWith('=') ? w + ' ' : w)); // lr=0.1 must not find lr=0.15.
  }
}

// sharedName returns the whole words with which all IDs begin, such as FedAvg for FedAvg-1 and FedAvg-2.
function sharedName(ids) {
  const words = ids.map((id) => id.split(/(?<=[-_/=., ])|(?<=\D)(?=\d+$)/)), same = words[0].findIndex((w, i) => words.some((other) => other[i] !== w));
  return words[0].slice(0, same).join('').replace(/([-_/=., ]+(seed|s))?[-_/=., ]*$/, '') || ids[0] + ' …';
}

// results returns the mean and the sample standard deviation of each metric, over the runs that have it.
function results(runs) {
  const byName = Map.groupBy(runs.flatMap((r) => [...r.measures ?? [], ...r.latest ?? []]), (v) => v.name);
  return [...byName.values()].map((all) => {
    const xs = all.map((v) => v.value), value = mean(xs);
    return { ...all[0], value, deviation: xs.length > 1 ? Math.sqrt(xs.reduce((a, x) => a + (x - value) ** 2, 0) / (xs.length - 1)) : undefined };
  });
}

export class Study {
  constructor(runs, { grouped, filter }) {
    const words = filter.toLowerCase().split(/\s+/).filter(Boolean);
    this.hasGroups = runs.some((r) => r.group);
    this.all = [...Map.groupBy(runs, (r) => (grouped && r.group) || r.id)].map(([id, members]) => new Row(id, members));
    this.listed = this.all.filter((row) => row.matches(words, runs));
    this.byId = new Map(this.all.flatMap((row) => [row, ...row.members]).map((row) => [row.id, row]));
    this.fields = distinct(runs.flatMap((r) => Object.keys(r.fields ?? {}))).sort(inOrder);
    const values = (key) => distinct(runs.map((r) => r[key]).filter(Boolean)), keys = Object.keys(summaries);
    this.shared = keys.filter((key) => values(key).length === 1).map((key) => `${key} ${values(key)[0]}`);
    this.summaries = keys.filter((key) => values(key).length > 1 && runs.some((r) => r[key] !== r.fields?.strategy)); // The strategies may say it already.
    const others = this.fields.filter((path) => !this.summaries.some((key) => summaries[key].includes(path))), room = maxColumns - this.summaries.length;
    this.columns = others.length > room ? mostTelling(others, this.listed, this.summaries.includes('rule')).slice(0, room).sort(inOrder) : others;
  }
  // legend names each row by the settings in which the rows differ or, if those are many, by some that tell them apart.
  // Rows that are alike also get their names.
  legend(rows) {
    const main = Object.values(summaries).flat(), fields = distinct([...main, ...this.fields]).filter((path) => path !== 'name');
    const telling = (few) => mostTelling(fields, rows.length > 1 ? rows : this.all, few).sort(inOrder), paths = telling(telling(false).length > 4);
    const labels = rows.map((row) => paths.filter((path) => row.field(path))
      .map((path) => (path === 'strategy' ? '' : lastKey(path, paths) + '=') + text(row.field(path), 40)).join(' '));
    return labels.map((label, i) => (label && labels.filter((other) => other === label).length < 2 ? label : `${label} ${text(rows[i].name, 60)}`.trim()));
  }
  // sorted returns the listed rows in the order of a key. Rows without a value come last.
  sorted(key, descending) {
    const value = (row) => String(key(row) ?? '');
    return this.listed.toSorted((a, b) => !value(a) - !value(b) || order(value(a), value(b)) * (descending ? -1 : 1));
  }
}

// differs reports whether rows differ in a field for another reason than their strategies.
const differs = (path, rows) => distinct(rows.map((row) => row.field(path))).length > 1 && rows.some((row) => row.field(path) && !row.runs[0].implied?.includes(path));

// lastKey shortens optimizer.hyper.lr to lr, unless another of the paths ends that way, or the word says too little.
const lastKey = (path, paths, key = path.split('.').at(-1)) => (/^(name|kind|rule|every)$/.test(key) || paths.filter((other) => other.split('.').at(-1) === key).length > 1 ? path : key);

// mostTelling picks up to six fields in which rows differ: the strategy, then those that tell most rows apart. With
// few, it stops when no further field tells more of them apart.
function mostTelling(fields, rows, few) {
  rows = rows.filter((row) => row.runs[0].fields);
  const picked = [], left = new Set(fields.filter((path) => differs(path, rows)));
  let keys = rows.map(() => '');
  const keysWith = (path) => keys.map((key, i) => key + '\n' + rows[i].field(path));
  const score = (path) => (path === 'strategy' ? Infinity : path === 'seed' || path === 'name' ? 0 : new Set(keysWith(path)).size);
  while (left.size && picked.length < maxColumns) {
    const [best, apart] = [...left].map((path) => [path, score(path)]).reduce((a, b) => (b[1] > a[1] ? b : a));
    if (few && apart === new Set(keys).size) break;
    picked.push(best);
    left.delete(best);
    keys = keysWith(best);
  }
  return picked;
}
