// Polls the node that served the page, which asks the others, and shows the page that the URL's fragment names.
import {showCap} from './cap.js';
import {ApiError, api, find, messageOf, setBadge, sleep} from './common.js';
import {showKeys} from './keys.js';
import {recordTraffic, showOverview} from './overview.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {Record<string, (snapshot: Snapshot) => Promise<void>>} */
const PAGES = {overview: showOverview, keys: showKeys, cap: showCap};
const POLL_MS = 1000, POLL_MS_PER_PARTITION = 5; // a status lists every replica
/** @type {?Snapshot} */
let latest = null;

/** @returns {Promise<Snapshot>} */
async function poll() {
  /** @type {import('./common.js').Cluster} */
  const cluster = await api('v1/cluster');
  const answers = await Promise.allSettled(cluster.nodes.map(({id}) => api(`v1/status?node=${id}`)));
  const statuses = new Map();
  for (const [i, answer] of answers.entries()) {
    if (answer.status === 'fulfilled') statuses.set(cluster.nodes[i].id, answer.value);
  }
  return {cluster, statuses};
}

/** @param {Snapshot} snapshot */
function showHeader({cluster, statuses}) {
  const leaderless = cluster.partitions.filter(({leader}) => !statuses.has(leader)).length;
  const reached = `${statuses.size} of ${cluster.nodes.length} nodes in reach`;
  if (statuses.size === 0) setBadge(find('#health'), 'warn', 'this user may not read the status');
  else if (leaderless > 0) setBadge(find('#health'), 'bad', `${reached}, ${leaderless} partitions without a leader`);
  else setBadge(find('#health'), statuses.size < cluster.nodes.length ? 'warn' : 'good', reached);
  find('#where').textContent = `cluster ${cluster.name}, seen from node ${cluster.node}`;
  find('#cap-tab').hidden = !cluster.faults_enabled;
}

async function show() {
  if (!latest) return;
  const wanted = location.hash.slice(1);
  const isOffered = Object.hasOwn(PAGES, wanted) && (wanted !== 'cap' || latest.cluster.faults_enabled);
  const current = isOffered ? wanted : 'overview';
  for (const name of Object.keys(PAGES)) {
    find(`#page-${name}`).hidden = name !== current;
    find(`nav a[href="#${name}"]`).ariaCurrent = name === current ? 'page' : null;
  }
  showHeader(latest);
  await PAGES[current](latest);
}

addEventListener('hashchange', show);
for (;;) {
  try {
    if (!document.hidden) {
      latest = await poll();
      recordTraffic(latest);
      await show();
    }
  } catch (error) {
    setBadge(find('#health'), 'bad', error instanceof ApiError ? messageOf(error) : 'this node does not answer');
  }
  await sleep(Math.max(POLL_MS, POLL_MS_PER_PARTITION * (latest?.cluster.partitions.length ?? 0)));
}
