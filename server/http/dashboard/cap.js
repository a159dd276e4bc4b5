// The CAP page. The browser is both clients, and talks to one node on each side of the cut.
import {Chart, drawTopology} from './charts.js';
import {ApiError, api, find, html, labelled, messageOf, setBadge, sleep} from './common.js';

/** @typedef {import('./common.js').Cluster} Cluster */
/** @typedef {import('./common.js').NodeInfo} NodeInfo */

const ROUND_MS = 300, ATTEMPTS_SHOWN = 44;
/** @type {Cluster} */
let cluster;
/** @type {Experiment[]} */
let experiments = [];
let isRunning = false;

/** @param {NodeInfo} node */
function baseOf(node) {
  const host = node.host.includes(':') ? `[${node.host}]` : node.host;
  return node.id === cluster.node ? '' : `${location.protocol}//${host}:${node.http}/`;
}

/** This node stays in the majority. @returns {NodeInfo[]} */
function minority() {
  return cluster.nodes.filter(({id}) => id !== cluster.node).slice(-Math.floor((cluster.nodes.length - 1) / 2));
}

/** One client of one counter. */
class Side {
  /** @param {NodeInfo} node @param {string} name @param {number} step @param {string} path with a query */
  constructor(node, name, step, path) {
    this.step = step;
    this.node = node;
    this.name = name;
    this.url = baseOf(node) + path;
    /** @type {('good' | 'warn' | 'bad')[]} accepted, outcome unknown, refused */
    this.attempts = [];
    this.accepted = 0;
    this.uncertain = 0;
    /** @type {?number} */
    this.value = null;
  }

  /** @param {string} quorum as a query parameter, or empty */
  async write(quorum) {
    /** @type {'good' | 'warn' | 'bad'} */
    let outcome = 'good';
    try {
      await api(`${this.url}&incr=${this.step}${quorum}`, 'POST');
      this.accepted += this.step;
    } catch (error) {
      outcome = error instanceof ApiError && error.status !== 504 ? 'bad' : 'warn';
      if (outcome === 'warn') this.uncertain += this.step;
      if (!(error instanceof ApiError)) showError(`The browser cannot reach ${this.url}`);
    }
    this.attempts = [...this.attempts.slice(1 - ATTEMPTS_SHOWN), outcome];
  }

  async read() {
    try {
      this.value = Number((await api(`${this.url}&format=json`)).value);
    } catch (error) {
      this.value = error instanceof ApiError && error.status === 404 ? 0 : null;
    }
  }

  /** @param {number} index */
  render(index) {
    return html('div', '', labelled(index, `${this.name}, node ${this.node.id}: adds ${this.step}`),
      html('div', this.value === null ? 'count bad' : 'count', this.value === null ? 'refused' : String(this.value)),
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
    for (;;) {
      const isWatched = location.hash === '#cap';
      if (isRunning && isWatched) await Promise.all(this.sides.map((side) => side.write(quorum)));
      await sleep(ROUND_MS);
      if (!isWatched) continue;
      await Promise.all(this.sides.map((side) => side.read()));
      this.render();
    }
  }

  render() {
    const [a, b] = this.sides, verdict = find(`#cap-${this.mode} .verdict`), uncertain = a.uncertain + b.uncertain;
    if (a.value === null) setBadge(verdict, 'bad', 'the majority is refused');
    else if (b.value === null) setBadge(verdict, 'bad', 'the minority is refused');
    else if (a.value === b.value && a.value >= a.accepted + b.accepted) setBadge(verdict, 'good', 'both sides agree');
    else if (this.mode === 'cp') setBadge(verdict, 'good', 'both sides are served');
    else setBadge(verdict, 'warn', 'diverged: each side misses writes');
    find(`#cap-${this.mode} .sides`).replaceChildren(a.render(0), b.render(1));
    find(`#cap-${this.mode} .ledger`).textContent = `Accepted: ${a.accepted} + ${b.accepted} = ` +
      `${a.accepted + b.accepted}${uncertain > 0 ? `, and ${uncertain} with an unknown outcome` : ''}.`;
    this.chart.add([a.value, b.value, a.accepted + b.accepted]);
  }
}

/** @param {string} text */
function showError(text) {
  find('#cap-error').textContent = text;
}

async function start() {
  const here = cluster.nodes.find(({id}) => id === cluster.node), there = minority().find(({http}) => http !== 0);
  if (cluster.nodes.length < 3 || !here || !there) throw new Error('This needs three nodes that take clients.');
  const shape = {partitions: 1, replicas: Math.min(cluster.nodes.length, 16)};
  const specs = {'cap-cp': shape, 'cap-ap': {...shape, mode: 'ap', conflict: 'counter'}};
  for (const [name, spec] of Object.entries(specs)) {
    if (!cluster.keyspaces.some((keyspace) => keyspace.name === name)) await api(`v1/keyspaces/${name}`, 'PUT', spec);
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
  };
}

onClick('#cap-start', async () => {
  if (experiments.length === 0) await start();
  isRunning = !isRunning;
  find('#cap-start').textContent = isRunning ? 'Stop writing' : 'Write again';
  find('#cap-cut').removeAttribute('disabled');
});
onClick('#cap-cut', () => api('v1/faults/partition', 'PUT', {groups: minority().map(({id}) => id).join()}));
onClick('#cap-heal', () => api('v1/faults', 'DELETE'));

/** Nodes that this one cannot reach are asked directly. @param {import('./common.js').Snapshot} snapshot */
export async function showCap(snapshot) {
  const statuses = new Map(snapshot.statuses);
  cluster = snapshot.cluster;
  const distant = cluster.nodes.filter(({id, http}) => http !== 0 && !statuses.has(id));
  await Promise.allSettled(distant.map(async (node) => statuses.set(node.id, await api(`${baseOf(node)}v1/status`))));
  drawTopology(find('#cap-topology'), {cluster, statuses});
}
