// Polls the node that served the page, which asks the others, and shows the page that the URL's fragment names.
import {showCap} from './cap.js';
import {ApiError, age, api, askNodes, find, messageOf, setBadge, sleep} from './common.js';
import {findingsOf} from './findings.js';
import {showKeys} from './keys.js';
import {recordLoad} from './load.js';
import {showOverview} from './overview.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {Record<string, (snapshot: Snapshot) => Promise<void>>} */
const PAGES = {overview: showOverview, keys: showKeys, cap: showCap};
const POLL_MS = 1000, POLL_MS_PER_PARTITION = 5; // a status lists every replica
/** @type {?Snapshot} */
let latest = null;
let answeredAt = 0;

/** @returns {Promise<Snapshot>} */
async function poll() {
  /** @type {import('./common.js').Cluster} */
  const cluster = await api('v1/cluster');
  const ids = cluster.nodes.map(({id}) => id);
  const [statuses, reports] = await Promise.all([askNodes(ids, 'v1/status'), askNodes(ids, 'v1/doctor')]);
  return {cluster, statuses: statuses.answers, reports: reports.answers, refusal: reports.refusal};
}

/** @param {Snapshot} snapshot */
function showHeader(snapshot) {
  const {cluster, statuses, refusal} = snapshot, findings = findingsOf(snapshot);
  const reached = `${statuses.size} of ${cluster.nodes.length} nodes in reach`;
  const count = `${findings.length} finding${findings.length === 1 ? '' : 's'}`;
  if (refusal) setBadge(find('#health'), 'warn', 'this user may not monitor the cluster');
  else if (findings.length === 0) setBadge(find('#health'), 'good', reached);
  else setBadge(find('#health'), findings[0].severity === 'critical' ? 'bad' : 'warn', `${reached}, ${count}`);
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
  await PAGES[current](latest);
}

addEventListener('hashchange', show);
find('#range').onchange = show;
for (;;) {
  try {
    if (!document.hidden) {
      latest = await poll();
      answeredAt = Date.now();
      find('#stale').hidden = true;
      recordLoad(latest);
      showHeader(latest);
      await show();
    }
  } catch (error) {
    setBadge(find('#health'), 'bad', error instanceof ApiError ? messageOf(error) : 'this node does not answer');
    const shown = latest ? `What follows is ${age(Date.now() - answeredAt)} old.` : '';
    find('#stale').textContent = `No current figures. ${shown} Open another node's page, or run kvctl doctor.`;
    find('#stale').hidden = false;
  }
  await sleep(Math.max(POLL_MS, POLL_MS_PER_PARTITION * (latest?.cluster.partitions.length ?? 0)));
}
