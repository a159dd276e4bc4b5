// The CAP page. The browser is both clients, and talks to one node on each side of the cut.
import {Chart, drawTopology} from './charts.js';
import {ApiError, UNKNOWN, address, api, baseOf, find, html, labelled, messageOf, setBadge, sleep} from './common.js';

/** @typedef {import('./common.js').Cluster} Cluster */
/** @typedef {import('./common.js').NodeInfo} NodeInfo */

const ROUND_MS = 300, ATTEMPTS_SHOWN = 44;
const DROPPED = 'its keyspace is gone';
/** @type {Cluster} */
let cluster;
/** @type {Experiment[]} */
let experiments = [];
let isRunning = false;
/** @type {import('./common.js').Snapshot['statuses']} */
let answering = new Map();

/** The nodes to cut off: that of the second client, and others as long as they are a minority of the CP replicas.
 * @param {NodeInfo} there */
function minority(there) {
  const keyspace = cluster.keyspaces.find(({name}) => name === 'cap-cp');
  const holders = cluster.partitions.find((partition) => partition.keyspace === keyspace?.id)?.nodes ?? [];
  const others = holders.filter((id) => id !== cluster.node && id !== there.id).sort((a, b) => b - a);
  const room = Math.floor((holders.length - 1) / 2) - Number(holders.includes(there.id));
  return [there.id, ...others.slice(0, Math.max(0, room))];
}

/** One client of one counter. */
class Side {
  /** @param {NodeInfo} node @param {string} name @param {number} step @param {string} path with a query */
  constructor(node, name, step, path) {
    this.step = step;
    this.node = node;
    this.name = name;
    this.url = (node.id === cluster.node ? '' : baseOf(node)) + path;
    /** @type {('good' | 'warn' | 'bad')[]} accepted, outcome unknown, refused */
    this.attempts = [];
    this.accepted = 0;
    this.uncertain = 0;
    /** @type {?number} */
    this.value = null;
    this.obstacle = ''; // why its last read says nothing about the cut
    this.refusal = ''; // why its last write was refused
  }

  /** @param {string} quorum as a query parameter, or empty */
  async write(quorum) {
    /** @type {'good' | 'warn' | 'bad'} */
    let outcome = 'good';
    try {
      await api(`${this.url}&incr=${this.step}${quorum}`, 'POST');
      this.accepted += this.step;
      this.refusal = '';
    } catch (error) {
      outcome = error instanceof ApiError && error.status !== 504 ? 'bad' : 'warn';
      if (outcome === 'warn') this.uncertain += this.step;
      else this.refusal = messageOf(error);
    }
    this.attempts = [...this.attempts.slice(1 - ATTEMPTS_SHOWN), outcome];
  }

  async read() {
    let value = null, obstacle = '';
    try {
      value = Number((await api(`${this.url}&format=json`)).value);
    } catch (error) {
      if (!(error instanceof ApiError)) obstacle = `the browser cannot reach node ${this.node.id}`;
      else if (error.code === 'NOT_FOUND') value = 0;
      else if (error.code === 'NO_KEYSPACE') obstacle = DROPPED;
      else if (![503, 504].includes(error.status)) obstacle = `node ${this.node.id} says: ${error.message}`;
    }
    Object.assign(this, {value, obstacle});
  }

  /** @param {number} index */
  render(index) {
    const count = this.obstacle ? html('div', 'count muted', UNKNOWN)
      : html('div', this.value === null ? 'count bad' : 'count', String(this.value ?? 'refused'));
    return html('div', '', labelled(index, `${this.name}, node ${this.node.id}: adds ${this.step}`), count,
      html('div', 'attempts', ...this.attempts.map((outcome) => html('i', outcome))));
  }
}

/** One keyspace, with a client on each side. */
class Experiment {
  /** @param {'cp' | 'ap'} mode @param {NodeInfo[]} nodes one of the majority, one of the minority */
  constructor(mode, nodes) {
    const path = `v1/kv/cap-${mode}/counter-${Date.now()}?timeout=700ms${mode === 'ap' ? '&r=1' : ''}`;
    this.mode = mode;
    this.sides = nodes.map((node, i) => new Side(node, ['Majority', 'Minority'][i], [2, 1][i], path));
    this.chart = new Chart(find(`#cap-${mode} .history`), ['majority reads', 'minority reads', 'accepted in all'],
      {width: 600, mayCoincide: true});
    this.run();
  }

  /** Rounds go on after the clients stop writing, so that convergence can be watched at rest. */
  async run() {
    const quorum = this.mode === 'ap' ? '&w=1' : '';
    do {
      const isWatched = address().page === 'cap';
      if (isRunning && isWatched) await Promise.all(this.sides.map((side) => side.write(quorum)));
      await sleep(ROUND_MS);
      if (!isWatched) continue;
      await Promise.all(this.sides.map((side) => side.read()));
      if (experiments.includes(this)) this.render();
    } while (experiments.includes(this));
  }

  render() {
    const [a, b] = this.sides, verdict = find(`#cap-${this.mode} .verdict`), uncertain = a.uncertain + b.uncertain;
    const refusal = a.refusal || b.refusal;
    if (a.obstacle || b.obstacle) setBadge(verdict, 'warn', a.obstacle || b.obstacle);
    else if (a.value === null) setBadge(verdict, 'bad', 'the majority is refused');
    else if (b.value === null) setBadge(verdict, 'bad', 'the minority is refused');
    else if (isRunning && refusal) setBadge(verdict, 'bad', `writes are refused: ${refusal}`);
    else if (a.value === b.value && a.value >= a.accepted + b.accepted) setBadge(verdict, 'good', 'both sides agree');
    else if (this.mode === 'cp') setBadge(verdict, 'good', 'both sides are served');
    else setBadge(verdict, 'warn', 'diverged: each side misses writes');
    find(`#cap-${this.mode} .sides`).replaceChildren(a.render(0), b.render(1));
    find(`#cap-${this.mode} .ledger`).textContent = `Accepted: ${a.accepted} + ${b.accepted} = ` +
      `${a.accepted + b.accepted}${uncertain > 0 ? `, and ${uncertain} with an unknown outcome` : ''}.`;
    this.chart.add([a.value, b.value, a.accepted + b.accepted]);
    showButtons();
  }
}

const needsStart = () => experiments.length === 0 || experiments.some(({sides}) => sides[0].obstacle === DROPPED);

function showButtons() {
  find('#cap-start').textContent = needsStart() ? 'Start the clients' : isRunning ? 'Stop writing' : 'Write again';
  find('#cap-cut').toggleAttribute('disabled', needsStart());
}

/** @param {string} text */
function showError(text) {
  find('#cap-error').textContent = text;
}

async function start() {
  const here = cluster.nodes.find(({id}) => id === cluster.node);
  const there = cluster.nodes.filter(({id, http}) => id !== cluster.node && http !== 0 && answering.has(id)).at(-1);
  if (cluster.nodes.length < 3 || !here || !there) throw new Error('This needs three nodes that take clients.');
  const {keyspaces} = /** @type {Cluster} */ (await api('v1/cluster')); // one may have been dropped just now
  const shape = {partitions: 1, replicas: Math.min(cluster.nodes.length, 16)};
  const specs = {'cap-cp': shape, 'cap-ap': {...shape, mode: 'ap', conflict: 'counter'}};
  for (const [name, spec] of Object.entries(specs)) {
    if (!keyspaces.some((keyspace) => keyspace.name === name)) await api(`v1/keyspaces/${name}`, 'PUT', spec);
  }
  experiments = [new Experiment('cp', [here, there]), new Experiment('ap', [here, there])];
}

/** @param {string} selector @param {() => Promise<unknown>} action */
function onClick(selector, action) {
  const button = /** @type {HTMLButtonElement} */ (find(selector));
  button.onclick = async () => {
    showError('');
    button.disabled = true;
    await action().catch((error) => showError(messageOf(error)));
    button.disabled = false;
    showButtons();
  };
}

onClick('#cap-start', async () => {
  const isNew = needsStart();
  if (isNew) await start();
  isRunning = isNew || !isRunning;
});
onClick('#cap-cut', async () => {
  cluster = await api('v1/cluster'); // the last poll may be older than the keyspace
  await api('v1/faults/partition', 'PUT', {groups: minority(experiments[0].sides[1].node).join()});
});
onClick('#cap-heal', () => api('v1/faults', 'DELETE'));

/** @param {import('./common.js').Snapshot} snapshot */
export async function showCap(snapshot) {
  cluster = snapshot.cluster;
  answering = snapshot.statuses;
  find('#cap-controls').hidden = Boolean(cluster.user.name);
  find('#cap-locked').hidden = !cluster.user.name;
  drawTopology(find('#cap-topology'), snapshot);
}
