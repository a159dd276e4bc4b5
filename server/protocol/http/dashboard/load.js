// The charts of load. The nodes keep the last hour; the latest minute comes from the counters of each poll.
import {Chart} from './charts.js';
import {askNodes, find, size, sum} from './common.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */
/**
 * @typedef {{duration_ms: number, reads: number[], writes: number[], failures: number, cpu_ms?: number,
 *     free_bytes?: number}} Sample  of one node; reads and writes are counted by latency
 * @typedef {{time: number, samples: Map<number, Sample>, nodes: number}} Slot
 *     The samples are by node, and the time is in seconds. `nodes` is how many nodes were running then.
 * @typedef {{interval_ms: number, bounds_us: number[], samples: (Sample & {age_ms: number, nodes?: number})[]}} History
 */

const LIVE_SECONDS = 60, FETCH_SECONDS = 20;
const range = /** @type {HTMLSelectElement} */ (find('#range'));
const width = 310;
const charts = {
  rate: new Chart(find('#rate'), ['reads', 'writes', 'failed'], {width}),
  latency: new Chart(find('#latency'), ['read p50', 'write p50', 'read p99', 'write p99'], {width}),
  cpu: new Chart(find('#cpu'), [], {width}),
  disk: new Chart(find('#disk'), [], {width, format: size, base: 1024}),
};
/** @type {Slot[]} */
let past = [];
/** @type {Slot[]} */
let live = [];
/** @type {number[]} */
let boundsUs = [];
/** @type {Snapshot['statuses']} */
let previous = new Map();
let fetched = -Infinity;

const now = () => Date.now() / 1000;

/** Interpolates within a bucket, as Prometheus does.
 * @param {number[][]} histograms @param {number} q @returns {?number} milliseconds */
function quantile(histograms, q) {
  let rank = q * sum(histograms.flat());
  if (rank === 0) return null;
  for (const [i, upper] of boundsUs.entries()) {
    const lower = boundsUs[i - 1] ?? 0, count = sum(histograms.map((counts) => counts[i] ?? 0));
    if (rank <= count) return (lower + ((upper - lower) * rank) / count) / 1000;
    rank -= count;
  }
  return Math.max(...boundsUs) / 1000;
}

/** @param {Sample} [sample] @returns {?number} */
const percentOf = (sample) => (sample?.cpu_ms === undefined ? null : (100 * sample.cpu_ms) / sample.duration_ms);
/** @param {number} node @returns {?number} of one core, since the poll before */
export const cpuPercent = (node) => percentOf(live.at(-1)?.samples.get(node));

/** Takes a sample of each node that answered twice in a row. @param {Snapshot} snapshot */
export function recordLoad({statuses}) {
  /** @type {Map<number, Sample>} */
  const samples = new Map();
  for (const [id, {traffic, uptime_ms, cpu_seconds, free_bytes}] of statuses) {
    const before = previous.get(id), old = before?.traffic;
    if (!before || !old || !traffic || uptime_ms <= before.uptime_ms || traffic.failures < old.failures) continue;
    /** @param {'reads' | 'writes'} kind */
    const rise = (kind) => traffic[kind].map((count, i) => Math.max(0, count - old[kind][i]));
    const cpuMs = 1000 * ((cpu_seconds ?? NaN) - (before.cpu_seconds ?? NaN));
    samples.set(id, {duration_ms: uptime_ms - before.uptime_ms, reads: rise('reads'), writes: rise('writes'),
      failures: traffic.failures - old.failures, cpu_ms: cpuMs >= 0 ? cpuMs : undefined, free_bytes});
    boundsUs = traffic.bounds_us;
  }
  const nodes = Math.max(0, ...[...statuses.values()].map(({links = []}) => 1 + links.filter(({up}) => up).length));
  live = live.filter(({time}) => time > now() - LIVE_SECONDS);
  if (previous.size > 0) live.push({time: now(), samples, nodes});
  previous = statuses;
}

/** The latest interval is left out, because some nodes may not have taken its sample yet.
 * @param {Snapshot} snapshot */
async function fetchPast({cluster, statuses}) {
  const time = fetched = now();
  /** @type {Map<number, History>} */
  const histories = await askNodes(cluster, 'v1/history', cluster.nodes.filter(({id}) => statuses.has(id)));
  /** @type {Map<number, Slot>} by age in intervals */
  const slots = new Map();
  for (const [id, {interval_ms, bounds_us, samples}] of histories) {
    boundsUs = bounds_us;
    for (const sample of samples.filter(({age_ms}) => age_ms >= interval_ms)) {
      const index = Math.floor(sample.age_ms / interval_ms);
      const slot = slots.get(index) ??
        {time: time - ((index + 0.5) * interval_ms) / 1000, samples: new Map(), nodes: 0};
      slot.nodes = Math.max(slot.nodes, sample.nodes ?? histories.size);
      slots.set(index, slot);
      slot.samples.set(id, sample);
    }
  }
  past = [...slots.values()].sort((a, b) => a.time - b.time);
}

/** @param {Snapshot} snapshot */
export async function showLoad(snapshot) {
  if (Math.abs(now() - fetched) >= FETCH_SECONDS) await fetchPast(snapshot);
  const seconds = Number(range.value), ids = snapshot.cluster.nodes.map(({id}) => id);
  const slots = [...past.filter(({time}) => time < (live[0]?.time ?? Infinity)), ...live];
  /** Plots figures of all nodes together. Where a node that ran has no sample, as before its restart, they are partial.
   * @param {Chart} chart @param {(all: Sample[]) => (number | null)[]} valuesOf */
  const plot = (chart, valuesOf) => chart.show(slots.map(({time, samples, nodes}) =>
    ({time, values: valuesOf([...samples.values()]), isPartial: samples.size < nodes})), seconds);
  /** @param {Chart} chart @param {(sample?: Sample) => ?number} valueOf */
  const plotByNode = (chart, valueOf) =>
    chart.show(slots.map(({time, samples}) => ({time, values: ids.map((id) => valueOf(samples.get(id)))})), seconds);
  /** @param {Sample[]} all @param {(sample: Sample) => number} count */
  const rate = (all, count) => (all.length > 0 ? sum(all.map((s) => (1000 * count(s)) / s.duration_ms)) : null);
  for (const chart of [charts.cpu, charts.disk]) chart.setNodes(ids);
  plot(charts.rate, (all) => [rate(all, (s) => sum(s.reads)), rate(all, (s) => sum(s.writes)),
    rate(all, (s) => s.failures)]);
  plot(charts.latency, (all) => [0.5, 0.99].flatMap((q) => [quantile(all.map((s) => s.reads), q),
    quantile(all.map((s) => s.writes), q)]));
  plotByNode(charts.cpu, percentOf);
  plotByNode(charts.disk, (sample) => sample?.free_bytes ?? null);
  find('#load-scope').textContent = [snapshot.statuses.size < ids.length && 'only of the nodes in reach',
    charts.rate.points.some(({isPartial}) => isPartial) && "dashed where some node's figures are missing"]
    .filter(Boolean).join('; ');
}
