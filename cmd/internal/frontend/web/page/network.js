// The nodes of a decentralized job in their topology, and their distances from the mean of all nodes.
import { el, svg, fill, card, int, figure } from './dom.js';
import { Chart } from './chart.js';

const radius = 120;

// layout returns the position of each node, and the distance between adjacent positions.
function layout({ topology, nodes }) {
  const all = [...Array(nodes).keys()];
  if (topology === 'torus') {
    const rows = all.findLast((r) => r * r <= nodes && nodes % r === 0), columns = nodes / rows, gap = 2 * radius / columns;
    return [all.map((i) => [(i % columns - (columns - 1) / 2) * gap, (Math.floor(i / columns) - (rows - 1) / 2) * gap]), gap];
  }
  const hubs = topology === 'star' ? 1 : 0, angle = 2 * Math.PI / (nodes - hubs);
  return [all.map((i) => (i < hubs ? [0, 0] : [radius * Math.sin(i * angle), -radius * Math.cos(i * angle)])), radius * angle];
}

function graph(network, distances, most) {
  const [at, gap] = layout(network), r = Math.max(1.5, Math.min(13, gap / 2.6));
  const edge = ([from, to]) => {
    const [x, y] = at[from], dx = at[to][0] - x, dy = at[to][1] - y, length = Math.hypot(dx, dy);
    const bend = network.topology === 'torus' && length > 1.5 * gap ? 0.8 * gap / length : 0; // Such an edge passes other nodes.
    return svg('path', { d: `M${x} ${y}q${dx / 2 + bend * dy} ${dy / 2 - bend * dx} ${dx} ${dy}`, 'marker-end': network.directed && 'url(#arrow)' });
  };
  const node = ([x, y], i) => svg('g', { transform: `translate(${x} ${y})` }, svg('title', {}, `node ${i}`, distances && `: ${figure(distances[i])} from the mean`),
    svg('circle', { r }), svg('circle', { r, class: 'distance', 'fill-opacity': most ? distances[i] / most : 0 }), r > 7 && svg('text', {}, i));
  return svg('svg', { viewBox: '-140 -140 280 280', role: 'img', 'aria-label': 'the nodes and their neighbours' },
    svg('marker', { id: 'arrow', orient: 'auto', refX: r, overflow: 'visible' }, svg('path', { d: 'M-6 -3L0 0L-6 3' })), network.edges.map(edge), at.map(node));
}

export class Network {
  constructor(cursor) {
    this.picture = card();
    this.chart = new Chart('consensus distance', { height: 'middle', format: figure, scaleName: 'distance', unit: 'round', cursor });
    this.box = el('div', { class: 'charts pair network', hidden: true }, this.picture, this.chart.box);
  }

  show(m, run) {
    const network = this.network = m.network ?? this.network, consensus = m.status.consensus, curve = run.curves.consensus_distance;
    this.box.hidden = !network;
    if (!network) return;
    this.chart.set(curve ? [curve] : []);
    const distances = consensus?.nodes?.length === network.nodes && consensus.nodes, most = distances && Math.max(...distances);
    fill(this.picture, [network, consensus], () => [el('h2', {}, `${int(network.nodes)} nodes, topology ${network.topology}`), graph(network, distances, most),
      el('small', {}, !network.edges.length && 'There are too many edges to draw. ', network.topology === 'one_peer' && 'The rounds take these edges in turn. ',
        distances && `Colour shows the distance from the mean after round ${int(consensus.round)}. Node ${distances.indexOf(most)} is farthest, at ${figure(most)}.`)]);
  }
}
