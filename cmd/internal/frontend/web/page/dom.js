// Elements, and numbers as people read them. Whatever a run says about itself becomes
// text here and nowhere markup.

const controls = /[\u0000-\u0008\u000b-\u001f\u007f-\u009f\u200e\u200f\u202a-\u202e\u2066-\u2069\ufffe\uffff]/g;

// text is a string that can neither turn the words around it nor fill the page.
export function text(s, most = 400) {
  s = String(s).replace(controls, '\ufffd');
  return s.length > most ? s.slice(0, most) + '…' : s;
}

const make = (create) => (tag, attrs, ...kids) => {
  const e = create(tag);
  for (const [k, v] of Object.entries(attrs || {})) {
    if (k.startsWith('on')) e.addEventListener(k.slice(2), v);
    else if (v !== false && v != null) e.setAttribute(k, v === true ? '' : v);
  }
  add(e, kids);
  return e;
};
export const el = make((tag) => document.createElement(tag));
export const svg = make((tag) => document.createElementNS('http://www.w3.org/2000/svg', tag));

function add(e, kids) {
  for (const k of kids.flat()) if (k !== null && k !== undefined && k !== false) e.append(k instanceof Node ? k : text(k));
}

// fill gives an element new content, if a key says that it would differ.
export function fill(e, key, kids) {
  key = JSON.stringify(key);
  if (e.shown === key) return;
  e.shown = key;
  e.replaceChildren();
  add(e, kids());
}

export const color = (name) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();

const thin = '\u202f';
export const int = (n) => Math.round(n).toLocaleString('en').replaceAll(',', thin);
export const percent = (x, digits = 2) => (100 * x).toFixed(digits) + thin + '%';
// whole rounds down: a job is at 100 % when it has made the last step.
export const whole = (part, digits = 0) => (Math.floor((100 * Math.min(1, Math.max(0, part || 0)) + 1e-9) * 10 ** digits) / 10 ** digits).toFixed(digits) + thin + '%';
const number = (x, digits) => x.toLocaleString('en', digits).replaceAll(',', thin).replace('E', 'e');
const extreme = (x, least, most) => x !== 0 && (Math.abs(x) < least || Math.abs(x) >= most);
// exact writes a round number with all its digits, so that the labels of an axis differ.
export const exact = (x) => number(x, { maximumSignificantDigits: 12, notation: extreme(x, 1e-4, 1e10) ? 'scientific' : 'standard' });
// figure writes a result with the digits that the terminal prints; see measure.Number.
export function figure(x) {
  if (extreme(x, 1e-4, 1e12)) return number(x, { minimumSignificantDigits: 4, maximumSignificantDigits: 4, notation: 'scientific' });
  if (extreme(x, 0.01, Infinity)) return x.toPrecision(4);
  return number(x, Math.abs(x) < 1000 ? { minimumFractionDigits: 4, maximumFractionDigits: 4 } : { maximumFractionDigits: Math.abs(x) < 1e6 ? 4 : 0 });
}
// valued is a value of a measure, which has a unit.
export const valued = (x, { unit }) => (unit === '%' ? percent(x) : unit ? x.toFixed(1) + thin + unit : figure(x));
export const rate = (x) => (x >= 100 ? int(x) : x >= 1 || !x ? x.toFixed(x >= 10 ? 0 : 1) : x.toPrecision(2));

export function span(s) {
  if (!isFinite(s)) return '';
  if (s < 90) return Math.max(0, Math.round(s)) + ' s';
  if (s < 5400) return Math.round(s / 60) + ' min';
  return s < 172800 ? +(s / 3600).toFixed(1) + ' h' : +(s / 86400).toFixed(1) + ' days';
}
// ago moves in steps of five seconds, for each change is one that a browser has to draw.
export function ago(time) {
  const s = (Date.now() - new Date(time)) / 1000;
  if (isNaN(s)) return '';
  return s < 5 ? 'just now' : (s < 60 ? 5 * Math.floor(s / 5) + ' s' : span(s)) + ' ago';
}

// The address keeps the viewer's choices. option reads one, and choose replaces some, and perhaps the path.
const address = () => [location.hash.split('?')[0], new URLSearchParams(location.hash.split('?')[1])];
export const option = (name) => address()[1].get(name) ?? '';
export function choose(options, path = address()[0]) {
  const query = address()[1];
  for (const [name, value] of Object.entries(options)) value ? query.set(name, value) : query.delete(name);
  history.replaceState(null, '', path + (query.size ? '?' + query : ''));
}

// command is a line for a shell, with a button that copies it.
export function command(line) {
  const b = el('button', { type: 'button', onclick: () => navigator.clipboard.writeText(line).then(() => { b.textContent = 'copied'; setTimeout(() => { b.textContent = 'copy'; }, 1500); }) }, 'copy');
  return el('span', { class: 'command' }, el('code', {}, line), navigator.clipboard && line.search(controls) < 0 ? b : null);
}

export const card = (title, ...kids) => el('section', { class: 'card' }, title ? el('h2', {}, title) : null, kids);

// holdings counts the shards and backups of a job that a server runs.
const count = (list, noun) => `${int(list?.length ?? 0)} ${noun}${list?.length === 1 ? '' : 's'}`;
export const holdings = (n) => count(n.shards, 'shard') + (n.backups ? ', ' + count(n.backups, 'backup') : '');

// ended reports whether a job needs no workers, so that their absence is no failure.
export const ended = (status) => status.state === 'finished' || status.state === 'stopped';
