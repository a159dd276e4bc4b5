// Polls the node that served the page, which asks the others, and shows the page that the URL's fragment names.
import {showCap} from './cap.js';
import {address, api, askNodes, find, sleep} from './common.js';
import {hideKeys, showKeys} from './keys.js';
import {recordLoad} from './load.js';
import {showDelay, showNotices, showSilence} from './notices.js';
import {showOverview} from './overview.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {Record<string, (snapshot: Snapshot) => Promise<void>>} */
const PAGES = {overview: showOverview, keys: showKeys, cap: showCap};
const POLL_MS = 1000, POLL_MS_PER_PARTITION = 5; // a status lists every replica
const OVERDUE_POLLS = 3; // longer than a question to a silent node takes
/** @type {?Snapshot} */
let latest = null;
let answeredAt = 0;
/** @type {unknown} why the last poll failed; null if it did not */
let failure = null;

const pollMs = () => Math.max(POLL_MS, POLL_MS_PER_PARTITION * (latest?.cluster.partitions.length ?? 0));

/** A poll that is only slow does not make the node silent. */
function showStale() {
  const ageMs = Date.now() - answeredAt;
  if (failure) showSilence(failure, latest?.cluster, ageMs);
  else showDelay(latest && ageMs);
}

/** Asks for nothing that this user would be refused, since each refusal is audited. @returns {Promise<Snapshot>} */
async function poll() {
  /** @type {import('./common.js').Cluster} */
  const cluster = await api('v1/cluster');
  const [statuses, reports] = await Promise.all([cluster.user.may_monitor ? askNodes(cluster, 'v1/status') : new Map(),
    cluster.user.may_read_all ? askNodes(cluster, 'v1/doctor') : new Map()]);
  return {cluster, statuses, reports};
}

async function show() {
  if (!latest) return;
  const wanted = address().page;
  const isOffered = Object.hasOwn(PAGES, wanted) && (wanted !== 'cap' || latest.cluster.faults_enabled);
  const current = isOffered ? wanted : 'overview';
  for (const name of Object.keys(PAGES)) {
    find(`#page-${name}`).hidden = name !== current;
    find(`nav a[href="#${name}"]`).ariaCurrent = name === current ? 'page' : null;
  }
  if (current !== 'keys') hideKeys();
  await PAGES[current](latest);
}

async function refresh() {
  const overdue = setInterval(showStale, OVERDUE_POLLS * pollMs());
  try {
    latest = await poll();
  } catch (error) {
    failure = error;
    return showStale();
  } finally {
    clearInterval(overdue);
  }
  failure = null;
  answeredAt = Date.now();
  recordLoad(latest);
  showNotices(latest);
  await show();
}

addEventListener('hashchange', show);
addEventListener('pagehide', hideKeys); // The browser may keep the page, and show it again after Back.
find('#range').onchange = show;
for (;;) {
  if (!document.hidden) await refresh().catch(reportError);
  await sleep(pollMs());
}
