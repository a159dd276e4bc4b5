// Polls the node that served the page, which asks the others, and shows the page that the URL's fragment names.
import {showCap} from './cap.js';
import {hideChanges} from './changes.js';
import {address, api, askNodes, find, sleep} from './common.js';
import {showKeys} from './keys.js';
import {recordLoad} from './load.js';
import {showNotices, showSilence} from './notices.js';
import {showOverview} from './overview.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {Record<string, (snapshot: Snapshot) => Promise<void>>} */
const PAGES = {overview: showOverview, keys: showKeys, cap: showCap};
const POLL_MS = 1000, POLL_MS_PER_PARTITION = 5; // a status lists every replica
const OVERDUE_POLLS = 3; // longer than a question to a silent node takes
/** @type {?Snapshot} */
let latest = null;
let answeredAt = 0;

const pollMs = () => Math.max(POLL_MS, POLL_MS_PER_PARTITION * (latest?.cluster.partitions.length ?? 0));
/** @param {unknown} [error] */
const showStale = (error) => showSilence(error, latest?.cluster, Date.now() - answeredAt);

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
  if (current !== 'keys') hideChanges();
  await PAGES[current](latest);
}

addEventListener('hashchange', show);
find('#range').onchange = show;
for (;;) {
  const overdue = setInterval(showStale, OVERDUE_POLLS * pollMs());
  try {
    if (!document.hidden) {
      latest = await poll();
      answeredAt = Date.now();
      recordLoad(latest);
      showNotices(latest);
      await show();
    }
  } catch (error) {
    showStale(error);
  }
  clearInterval(overdue);
  await sleep(pollMs());
}
