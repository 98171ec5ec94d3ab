// Which page the address asks for.
import { el, text } from './dom.js';
import { Sentence, tab, link } from './stream.js';

const main = document.getElementById('main'), nav = document.querySelector('nav');
let leave = () => {};

function trouble(title, ...more) {
  const s = new Sentence();
  s.say('stuck', title, ...more);
  main.replaceChildren(s.box);
  link('', ''); tab({ text: title, level: 'stuck' });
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
  const [path, query] = location.hash.replace(/^#\/?/, '').split('?'), [page, rest = ''] = path.split('/');
  const answer = await ask('site');
  if (old()) return;
  if (!answer) { trouble('No connection', 'The ps that serves this page has ended or cannot be reached.'); again(2000); return; }
  if (!answer.ok) { trouble(text(await answer.text())); return; }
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
  if (runs.length) { open(comparing, (m) => m.runsPage(main, runs, rest ? rest.split(',').map(decoded) : null, new URLSearchParams(query))); return; }
  const s = new Sentence();
  s.say('fine', 'No runs here yet', 'Start one with tributary up; this page finds it.');
  main.replaceChildren(s.box);
  link('', ''); tab({ text: 'Runs' });
  again(5000);
}
addEventListener('hashchange', route);
route();
