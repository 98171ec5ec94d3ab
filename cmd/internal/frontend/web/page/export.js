// Files that the user takes along: the table as CSV, and a chart as SVG.
import { el, svg } from './dom.js';
import { isNumber } from './study.js';

export function save(name, type, content) {
  const href = URL.createObjectURL(new Blob([content], { type }));
  el('a', { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}

// cell writes a value for CSV. An apostrophe keeps a spreadsheet from taking text for a formula, also where it splits
// rows at semicolons.
function cell(value = '') {
  if (value === '' || isNumber(value)) return value;
  return `"${String(value).replace(/(^|[;\t\r\n])(?=[\s"]*[=+\-@])/g, "$1'").replaceAll('"', '""')}"`;
}

// tableAsCSV has all fields in which runs differ, and all metrics with every digit.
export function tableAsCSV(study, rows, steps) {
  const metrics = [...new Set(rows.flatMap((row) => row.results.map((x) => x.name)))], grouped = rows.some((row) => row.members.length);
  const columns = [['run', (row) => row.name], ...study.fields.map((path) => [path, (row) => row.field(path)]),
    ['runs', (row) => row.runs.length], ['finished', (row) => row.runs.filter((r) => r.state === 'finished').length],
    ...metrics.flatMap((name) => [[name, (row) => row.result(name)?.value], grouped && [name + '_std', (row) => row.result(name)?.deviation]]),
    ['state', (row) => row.state], [steps + ' done', (row) => row.step], ['seconds', (row) => row.seconds]].filter(Boolean);
  const lines = [columns.map(([title]) => title), ...rows.map((row) => columns.map(([, of]) => of(row)))];
  return '\ufeff' + lines.map((line) => line.map((x) => cell(x)).join(',') + '\r\n').join('');
}

// Recorder has the methods of a canvas that a chart uses, and writes SVG elements instead of pixels.
class Recorder {
  constructor(root, ruler) { Object.assign(this, { root, measureText: (s) => ruler.measureText(s), globalAlpha: 1, path: '' }); }
  beginPath() { this.path = ''; }
  lineTo(x, y) { this.path += `${this.path ? 'L' : 'M'}${x.toFixed(1)} ${y.toFixed(1)}`; }
  arc(x, y, r) { this.path = `M${(x - r).toFixed(1)} ${y.toFixed(1)}a${r} ${r} 0 1 0 0 -.01`; }
  fill() { this.root.append(svg('path', { d: this.path + 'Z', fill: this.fillStyle, 'fill-opacity': this.globalAlpha })); }
  stroke() { this.root.append(svg('path', { d: this.path, fill: 'none', stroke: this.strokeStyle, 'stroke-width': this.lineWidth, 'stroke-linejoin': 'round' })); }
  fillText(s, x, y) {
    const anchor = { right: 'end', center: 'middle' }[this.textAlign];
    this.root.append(svg('text', { x: x.toFixed(1), y: (y + (this.textBaseline === 'middle' ? 4 : 0)).toFixed(1), fill: this.fillStyle, 'text-anchor': anchor }, s));
  }
}

// chartAsSVG draws a chart with its title, axis label and legend, in the light colours.
export function chartAsSVG(chart, axis) {
  const paper = document.body.appendChild(el('i', { class: 'paper' })), color = (name) => getComputedStyle(paper).getPropertyValue(name).trim();
  const shown = chart.curves.filter((k) => k.stretches.length), W = Math.max(640, ...shown.map((k) => 200 + 6.5 * k.name.length)), H = 340, height = H + 72 + 18 * shown.length;
  const plot = svg('g', { transform: 'translate(12 34)' }), ink = color('--ink');
  chart.plot(new Recorder(plot, chart.canvas.getContext('2d')), W - 24, H, color);
  const root = svg('svg', { viewBox: `0 0 ${W} ${height}`, width: W, height, 'font-family': 'Helvetica, Arial, sans-serif', 'font-size': 12 },
    svg('rect', { width: W, height, fill: '#fff' }), svg('text', { x: 12, y: 22, 'font-size': 14, 'font-weight': 'bold', fill: ink }, chart.title), plot,
    svg('text', { x: W / 2, y: H + 50, 'text-anchor': 'middle', fill: color('--soft') }, axis),
    shown.flatMap((k, i) => [svg('rect', { x: 12, y: H + 64 + 18 * i, width: 16, height: 4, fill: color(k.color) }),
      svg('text', { x: 34, y: H + 70 + 18 * i, fill: ink }, k.name + (k.runs > 1 ? ` (mean and range of ${k.runs} runs)` : ''))]));
  paper.remove();
  return new XMLSerializer().serializeToString(root);
}
