// The latest jobs, and one line on rebalancing.
import {ApiError, api, counted, find, html, messageOf, replaceIfChanged, sum, table} from './common.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */
/** @typedef {{id: number, kind: string, state: string, done: number, total: number, reason: string, note: string,
 *     opened_ms: number, ended_ms: number, keyspace: number, partition: number, from: number, to: number,
 *     name: string}} Job */

const JOBS_SHOWN = 8;
const PAUSE_MS = 5000; // a shorter time without a job does not end a rebalancing
const REBALANCING = ['drain', 'move', 'split', 'merge'];

/** What the job works on. @param {Job} job @param {Snapshot} snapshot */
function subjectOf({kind, keyspace, partition, from, to, name}, {cluster}) {
  if (kind === 'drain') return `node ${from}`;
  if (kind === 'move') return `p${partition}: ${from || 'new'} → ${to || 'none'}`;
  if (kind === 'split' || kind === 'merge') return `p${partition}`;
  return name || cluster.keyspaces.find(({id}) => id === keyspace)?.name || '';
}

/** @param {Job} job @returns {?number} in per cent */
const progressOf = ({done, total}) => (total > 0 ? Math.min(100, Math.floor((100 * done) / total)) : null);

/** The coordinator plans a few moves at a time, so the spread of the replicas tells how much may follow.
 * @param {Job[]} all @param {Snapshot} snapshot */
function rebalancing(all, {cluster, reports}) {
  const steps = all.filter(({kind}) => REBALANCING.includes(kind)), open = steps.filter(({ended_ms}) => ended_ms === 0);
  let sinceMs = reports.get(cluster.node)?.wall_ms ?? Date.now(), done = 0;
  const ended = steps.filter(({ended_ms}) => ended_ms > 0).sort((a, b) => b.ended_ms - a.ended_ms);
  for (const {ended_ms, opened_ms, state} of [...open, ...ended]) {
    if (ended_ms > 0 && ended_ms < sinceMs - PAUSE_MS) break;
    sinceMs = Math.min(sinceMs, opened_ms);
    done += Number(state === 'done');
  }
  const held = cluster.nodes.filter(({roles}) => roles.includes('storage'))
    .map(({id}) => cluster.partitions.filter(({nodes}) => nodes.includes(id)).length);
  const least = Math.min(...held), most = Math.max(...held);
  const spread = held.length > 0 ? ` Replicas on each node: ${least < most ? `${least} to ${most}` : most}.` : '';
  if (open.length + done === 0) return `No rebalancing is under way.${spread}`;
  const kinds = REBALANCING.flatMap((kind) => {
    const jobs = open.filter((job) => job.kind === kind), paused = jobs.filter(({state}) => state === 'paused').length;
    const progress = Math.floor(sum(jobs.map((job) => progressOf(job) ?? 0)) / jobs.length);
    return jobs.length > 0 ? `${counted(jobs.length, kind)} at ${progress}%${paused ? `, ${paused} paused` : ''}` : [];
  });
  return `Rebalancing is under way: ${[`${counted(done, 'job')} done`, ...kinds].join('; ')}.${spread}`;
}

/** @param {Snapshot} snapshot */
export async function showJobs(snapshot) {
  /** @type {Job[]} */
  let all;
  try {
    all = (await api('v1/jobs')).jobs;
  } catch (error) {
    const isUnavailable = error instanceof ApiError && error.status >= 500;
    const why = isUnavailable ? 'the catalog, which lists the jobs, has no leader in reach.' : messageOf(error);
    find('#rebalancing').textContent = 'Whether rebalancing is under way is unknown.';
    find('#jobs').replaceChildren(html('p', 'muted', `Unknown: ${why}`));
    return;
  }
  all.sort((a, b) => Number(a.ended_ms > 0) - Number(b.ended_ms > 0) || b.id - a.id);
  const rows = all.slice(0, JOBS_SHOWN).map((job) => [String(job.id), job.kind, subjectOf(job, snapshot),
    html('span', job.state === 'failed' ? 'bad' : job.state === 'done' ? 'good' : '', job.state),
    progressOf(job) === null ? '' : `${progressOf(job)}%`, job.note || job.reason]);
  find('#rebalancing').textContent = rebalancing(all, snapshot);
  replaceIfChanged(find('#jobs'), table(['Id', 'Kind', 'Of', 'State', 'Progress', 'Note'], rows, 'No job has run.'));
}
