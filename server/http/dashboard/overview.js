// The overview page: links, traffic, partitions, nodes, hot keys and jobs.
import {Chart, drawTopology} from './charts.js';
import {api, colour, find, html, labelled, messageOf, printable, short, size, sum, table} from './common.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */
/** @typedef {import('./common.js').Status} Status */

const rateChart = new Chart(find('#rate'), ['reads', 'writes', 'failed']);
const latencyChart = new Chart(find('#latency'), ['read p50', 'write p50', 'read p99', 'write p99']);
/** @type {Map<number, Status>} */
let previous = new Map();

/** Interpolates within a bucket, as Prometheus does.
 * @param {number[]} counts @param {number[]} boundsUs @param {number} q @returns {?number} milliseconds */
function quantile(counts, boundsUs, q) {
  let rank = q * sum(counts);
  if (rank === 0) return null;
  for (const [i, upper] of boundsUs.entries()) {
    const lower = boundsUs[i - 1] ?? 0;
    if (rank <= counts[i]) return (lower + ((upper - lower) * rank) / counts[i]) / 1000;
    rank -= counts[i];
  }
  return Math.max(...boundsUs) / 1000;
}

/** Adds a point to the charts, from the counters of the nodes that answered twice in a row.
 * @param {Snapshot} snapshot */
export function recordTraffic({statuses}) {
  const rates = {reads: 0, writes: 0, failed: 0};
  /** @type {{reads: number[], writes: number[]}} */
  const counts = {reads: [], writes: []};
  /** @type {number[]} */
  let bounds = [];
  for (const [id, {traffic, uptime_ms}] of statuses) {
    const before = previous.get(id), old = before?.traffic;
    if (!before || !old || !traffic || uptime_ms <= before.uptime_ms || traffic.failures < old.failures) continue;
    const seconds = (uptime_ms - before.uptime_ms) / 1000;
    for (const kind of /** @type {const} */ (['reads', 'writes'])) {
      const rise = traffic[kind].map((count, i) => Math.max(0, count - old[kind][i]));
      counts[kind] = rise.map((count, i) => count + (counts[kind][i] ?? 0));
      rates[kind] += sum(rise) / seconds;
    }
    rates.failed += (traffic.failures - old.failures) / seconds;
    bounds = traffic.bounds_us;
  }
  previous = statuses;
  if (bounds.length === 0) return;
  rateChart.add([rates.reads, rates.writes, rates.failed]);
  latencyChart.add([0.5, 0.99].flatMap((q) => [quantile(counts.reads, bounds, q), quantile(counts.writes, bounds, q)]));
}

/** @param {Snapshot} snapshot */
function drawPartitions({cluster, statuses}) {
  const groups = [...statuses.values()].flatMap((status) => status.groups);
  const led = new Map(groups.filter((group) => group.role === 'leader').map((group) => [group.id, group]));
  /** @param {number} id */
  const load = (id) => (led.get(id)?.reads ?? 0) + (led.get(id)?.writes ?? 0);
  const busiest = Math.max(1, ...cluster.partitions.map((partition) => load(partition.id)));
  find('#partitions').replaceChildren(...cluster.keyspaces.flatMap((keyspace) => {
    const partitions = cluster.partitions.filter((partition) => partition.keyspace === keyspace.id);
    const isDense = partitions.length > 48, isAp = keyspace.mode === 'ap';
    const cells = partitions.map(({id, leader, nodes}) => {
      const isLed = statuses.has(leader), bar = html('i', '');
      const who = isAp ? `on ${nodes.join(',')}` : isLed ? `node ${leader}` : 'no leader';
      const rate = isAp ? '' : `${short(Math.round(load(id)))}/s`;
      const text = [html('span', '', who), html('b', '', `p${id}`), html('div', '', rate)];
      const cell = html('div', isLed || isAp ? 'cell' : 'cell leaderless', ...(isDense ? [] : text), bar);
      bar.style.width = `${(100 * load(id)) / busiest}%`;
      if (isLed || isAp) cell.style.background = colour(isAp ? 6 : leader - 1);
      cell.title = `partition ${id}: ${who}, replicas on ${nodes.join(', ')}, ${short(load(id))} requests/s`;
      return cell;
    });
    const facts = [keyspace.mode.toUpperCase(), keyspace.conflict, keyspace.kind];
    if (!isAp) facts.push(`${short(sum(partitions.map(({id}) => led.get(id)?.keys ?? 0)))} keys`);
    facts.push(size(sum(partitions.map(({id}) => led.get(id)?.bytes ?? 0))));
    return [html('h3', '', keyspace.name, html('small', '', facts.filter(Boolean).join(' · '))),
      html('div', isDense ? 'cells dense' : 'cells', ...cells)];
  }));
}

/** @param {number} ms */
function age(ms) {
  const minutes = Math.floor(ms / 60000);
  if (minutes < 120) return minutes < 2 ? `${Math.floor(ms / 1000)} s` : `${minutes} min`;
  return minutes < 2880 ? `${Math.floor(minutes / 60)} h` : `${Math.floor(minutes / 1440)} d`;
}

/** @param {Snapshot} snapshot */
function drawNodes({cluster, statuses}) {
  const rows = cluster.nodes.map((node) => {
    const status = statuses.get(node.id);
    const trouble = !status ? 'out of reach' : status.full ? 'disk full' : status.clock_alarm ? 'clock wrong' : '';
    const figures = !status ? Array(6).fill('') : [
      status.groups.length, status.groups.filter((group) => group.role === 'leader').length, status.ap?.hints ?? 0,
      status.connections, size(status.disk_bytes), age(status.uptime_ms)].map(String);
    return [labelled(node.id - 1, String(node.id)), node.host, node.zone || '–',
      html('span', trouble ? 'bad' : node.state === 'up' ? 'good' : 'warn', trouble || node.state), ...figures];
  });
  const heads = ['Node', 'Address', 'Zone', 'State', 'Replicas', 'Leads', 'Hints', 'Connections', 'Disk', 'Uptime'];
  find('#nodes').replaceChildren(table(heads, rows, ''));
}

/** @param {Snapshot} snapshot */
async function hotKeys({cluster, statuses}) {
  const answers = await Promise.all([...statuses.keys()].map((id) => api(`v1/hot?limit=8&node=${id}`)));
  /** @type {{key: string, keyspace: number, partition: number, ops: number, leads: boolean}[]} */
  const keys = answers.flatMap((answer) => answer.hot);
  const rows = keys.filter((hot) => hot.leads).sort((a, b) => b.ops - a.ops).slice(0, 8).map((hot) => [
    html('span', 'data', printable(Uint8Array.from(hot.key.match(/../g) ?? [], (hex) => parseInt(hex, 16)))),
    cluster.keyspaces.find(({id}) => id === hot.keyspace)?.name ?? '', `p${hot.partition}`, short(hot.ops)]);
  return table(['Key', 'Keyspace', 'Partition', 'Requests/s'], rows, 'No key is busy.');
}

async function jobs() {
  /** @type {{id: number, kind: string, state: string, done: number, total: number, reason: string, note: string,
   *     ended_ms: number}[]} */
  const all = (await api('v1/jobs')).jobs;
  all.sort((a, b) => Number(a.ended_ms > 0) - Number(b.ended_ms > 0) || b.id - a.id);
  const rows = all.slice(0, 8).map((job) => [String(job.id), job.kind,
    html('span', job.state === 'failed' ? 'bad' : job.state === 'done' ? 'good' : '', job.state),
    job.total > 0 ? `${Math.floor((100 * job.done) / job.total)}%` : '', job.note || job.reason]);
  return table(['Id', 'Kind', 'State', 'Progress', 'Note'], rows, 'No job has run.');
}

/** @param {string} selector @param {Promise<HTMLElement>} content */
async function fill(selector, content) {
  find(selector).replaceChildren(await content.catch((error) => html('p', 'error', messageOf(error))));
}

/** @param {Snapshot} snapshot */
export async function showOverview(snapshot) {
  drawTopology(find('#topology'), snapshot);
  drawPartitions(snapshot);
  drawNodes(snapshot);
  await Promise.all([fill('#hot', hotKeys(snapshot)), fill('#jobs', jobs())]);
}
