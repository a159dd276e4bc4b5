// The overview page: findings, links, nodes, load, caches, the archive, partitions, events, hot keys and jobs.
import {drawArchive} from './archive.js';
import {drawCaches} from './caches.js';
import {drawTopology} from './charts.js';
import {UNKNOWN, age, askNodes, find, html, isLinked, keyText, keyTitle, labelled, replaceIfChanged, short, size,
  table} from './common.js';
import {drawEvents, drawFindings, findingsOf} from './findings.js';
import {showJobs} from './jobs.js';
import {cpuPercent, showLoad} from './load.js';
import {drawPartitions, failureOf, isAp} from './partitions.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {Record<string, string>} What a finding about a node makes of its state. */
const TROUBLES = {disk_full: 'disk full', disk_stalled: 'disk stalled', disk_filling: 'disk filling',
  clock_wrong: 'clock wrong', replica_behind: 'behind', certificate_expired: 'certificate expired',
  node_unreachable: 'link cut', no_cluster: 'not in the cluster', connections_full: 'connections full',
  overloaded: 'overloaded', node_stopping: 'stopping', state_damaged: 'state damaged'};
const HOT_RATE_MIN = 1; // A key is listed from this many requests a second on.
const HOT_KEYS = 8, HOT_KEYS_ASKED = 32, SHOWN_CHARACTERS = 200;
/** @type {Set<unknown>} the sections whose answers are awaited */
const filling = new Set();

/** @param {Snapshot} snapshot */
function drawNodes(snapshot) {
  const findings = findingsOf(snapshot), {partitions, user} = snapshot.cluster;
  const led = partitions.filter((partition) => !isAp(partition, snapshot) && !failureOf(partition, snapshot));
  const counts = user.may_read_all ? ['Replicas', 'Leads'] : ['Your replicas', 'Leads of them'];
  const heads = ['Version', 'CPU', 'Data', 'Free disk', ...counts, 'Hints', 'Connections', 'Uptime'];
  const rows = snapshot.cluster.nodes.map((node) => {
    const status = snapshot.statuses.get(node.id), cpu = cpuPercent(node.id);
    const trouble = findings.find(({subject, check}) => subject === `node ${node.id}` && check in TROUBLES);
    let state = html('span', node.state === 'up' ? 'good' : 'warn', node.state);
    if (!status && isLinked(snapshot, node.id)) state = html('span', 'warn', 'slow to answer');
    else if (!status) state = html('span', 'bad', 'out of reach');
    else if (trouble) state = html('span', trouble.severity === 'critical' ? 'bad' : 'warn', TROUBLES[trouble.check]);
    const figures = !status ? heads.map(() => UNKNOWN) : [
      status.version, cpu === null ? UNKNOWN : `${cpu.toFixed(0)}%`, size(status.disk_bytes),
      status.free_bytes === undefined ? UNKNOWN : size(status.free_bytes),
      partitions.filter(({nodes}) => nodes.includes(node.id)).length,
      led.filter(({leader}) => leader === node.id).length,
      status.ap?.counting_hints ? UNKNOWN : status.ap?.hints ?? 0, status.connections, age(status.uptime_ms)];
    return [labelled(node.id - 1, String(node.id)), node.host, node.zone || UNKNOWN, state, ...figures.map(String)];
  });
  replaceIfChanged(find('#nodes'), table(['Node', 'Address', 'Zone', 'State', ...heads], rows, ''));
}

/** Each request is counted by one node. A node's `ops` is an upper bound, so this adds up its reads and writes.
 * @param {Snapshot} snapshot */
async function showHotKeys({cluster, statuses}) {
  const nodes = cluster.nodes.filter(({id}) => statuses.has(id));
  const answers = await askNodes(cluster, `v1/hot?limit=${HOT_KEYS_ASKED}`, nodes);
  /** @type {Map<string, {key: string, keyspace: number, partition: number, ops: number}>} */
  const keys = new Map();
  /** @param {number} id */
  const keyspaceOf = (id) => cluster.keyspaces.find((keyspace) => keyspace.id === id);
  for (const hot of [...answers.values()].flatMap((answer) => answer.hot)) {
    const name = `${hot.keyspace} ${hot.key}`;
    keys.set(name, {...hot, ops: (keys.get(name)?.ops ?? 0) + hot.reads + hot.writes});
  }
  /** @param {string} hex */
  const bytes = (hex) => Uint8Array.from(hex.match(/../g) ?? [], (pair) => parseInt(pair, 16));
  const busy = [...keys.values()].filter(({ops}) => ops >= HOT_RATE_MIN);
  const rows = busy.sort((a, b) => b.ops - a.ops).slice(0, HOT_KEYS).map((hot) => [
    html('span', 'data', keyTitle(keyText(bytes(hot.key)), SHOWN_CHARACTERS)),
    keyspaceOf(hot.keyspace)?.name ?? '', `p${hot.partition}`, short(hot.ops)]);
  const none = answers.size < cluster.nodes.length ? 'No key is busy on the nodes in reach.' : 'No key is busy.';
  replaceIfChanged(find('#hot'),
    table(['Key', 'Keyspace', 'Partition', 'Requests/s'], rows, answers.size > 0 ? none : 'Unknown.'));
}

/** A section that waits for a quorum holds up no other.
 * @param {(snapshot: Snapshot) => Promise<void>} show @param {Snapshot} snapshot */
function fill(show, snapshot) {
  if (filling.has(show)) return;
  filling.add(show);
  show(snapshot).finally(() => filling.delete(show));
}

/** @param {Snapshot} snapshot */
export async function showOverview(snapshot) {
  const {may_monitor, may_read_all} = snapshot.cluster.user;
  for (const part of document.querySelectorAll('.monitors')) part.toggleAttribute('hidden', !may_monitor);
  for (const part of document.querySelectorAll('.reads-all')) part.toggleAttribute('hidden', !may_read_all);
  find('#limited').hidden = may_read_all;
  drawPartitions(snapshot);
  drawCaches(snapshot);
  drawArchive(snapshot);
  if (!may_monitor) return;
  drawTopology(find('#topology'), snapshot);
  drawNodes(snapshot);
  if (!may_read_all) return;
  drawFindings(snapshot);
  drawEvents(snapshot);
  if (snapshot.cluster.user.may_see_hot_keys) fill(showHotKeys, snapshot);
  fill(showJobs, snapshot);
  fill(showLoad, snapshot);
}
