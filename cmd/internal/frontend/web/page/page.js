// Which page the address asks for.
import { el } from './dom.js';
import { Sentence, tab, link } from './stream.js';

const main = document.getElementById('main'), nav = document.querySelector('nav');
let leave = () => {};

// alone returns a sentence that is all of the page.
function alone() {
  const s = new Sentence();
  main.replaceChildren(s.box);
  return s;
}

const ask = (what) => fetch(what).catch(() => null);

// decoded is a part of an address, which anybody may have written.
function decoded(part) {
  try { return decodeURIComponent(part); } catch { return part; }
}

async function route() {
  leave();
  leave = () => {};
  const mine = route.newest = {}, old = () => mine !== route.newest; // another page was asked for meanwhile
  const again = (ms) => setTimeout(() => old() || route(), ms);
  const [path] = location.hash.replace(/^#\/?/, '').split('?'), [page, rest = ''] = path.split('/');
  const answer = await ask('site');
  if (old()) return;
  if (!answer?.ok) {
    const why = await answer?.text();
    if (!old()) alone().cutOff(route.failed ??= Date.now(), why);
    again(2000);
    return;
  }
  route.failed = null;
  const overview = await answer.json();
  if (old()) return;
  const links = [['runs', 'Runs', overview.runs > 1 || !overview.home], ['cluster', 'Cluster', overview.cluster]];
  nav.replaceChildren(...links.filter((l) => l[2]).map(([to, name]) => el('a', { href: '#/' + to, 'aria-current': (page || 'runs') === to && 'page' }, name)));
  const open = async (module, show) => { const code = await module; if (!old()) leave = show(code); }; // Only the page that is shown is loaded.
  if (page === 'run') { open(import('./job.js'), (m) => m.jobPage(main, decoded(rest))); return; }
  if (page === 'cluster') { open(import('./cluster.js'), (m) => m.clusterPage(main)); return; }
  if (!page && overview.home) { location.replace('#/run/' + encodeURIComponent(overview.home)); return; }
  const comparing = import('./runs.js'), list = await ask('runs'), runs = list?.ok ? await list.json() : [];
  if (old()) return;
  if (runs.length) { open(comparing, (m) => m.runsPage(main, runs, rest ? rest.split(',').map(decoded) : null)); return; }
  alone().say(overview.trouble ?? { level: 'fine', text: 'No runs here yet', hint: 'Start one with tributary up; this page finds it.' });
  link('', ''); tab({ text: 'Runs' });
  again(5000);
}
document.querySelector('.skip').onclick = (e) => { e.preventDefault(); main.focus(); }; // The address says which page is shown.
addEventListener('hashchange', route);
route();
