// What every page shows: the header, and notices about injected faults, the cluster's role and the serving node.
import {roleOf} from './archive.js';
import {ApiError, age, baseOf, counted, find, html, messageOf, replaceIfChanged, setBadge} from './common.js';
import {findingsOf} from './findings.js';
import {failureOf, limitOf} from './partitions.js';

/** @typedef {import('./common.js').Cluster} Cluster */
/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {Record<string, string>} */
const OUTSIDE = {removed: 'was removed from the cluster',
  refused: 'is refused by the cluster, and may have been removed'};

/** @type {Record<string, string>} These notices explain the roles other than primary and standby. */
const ROLES = {promoting: 'This cluster is being promoted. Some keyspaces take no writes until that is finished.',
  yielding: 'This cluster has stopped its writes for a switchover.',
  fenced: 'Another cluster was promoted, so this one takes no writes.',
  demoted: 'This cluster was demoted. It takes no writes, and its follower will replace its keys.'};

/** @param {string} selector @param {import('./common.js').Child[]} children none hides it */
function notice(selector, ...children) {
  find(selector).hidden = children.length === 0;
  replaceIfChanged(find(selector), ...html('p', '', ...children).childNodes);
}

/** @param {Cluster} [cluster] */
function otherNodes(cluster) {
  const links = (cluster?.nodes ?? []).filter(({id, http}) => id !== cluster?.node && http !== 0).map((node) => {
    const link = html('a', '', `node ${node.id}`);
    link.setAttribute('href', baseOf(node) + location.hash);
    return link;
  });
  if (links.length === 0) return ['Run kvctl doctor.'];
  return ['Open the page of ', ...links.flatMap((link) => [link, ', ']), 'or run kvctl doctor.'];
}

/** @param {import('./common.js').Fault} fault */
function describe({kind, groups, delay_ms, ttl_ms}) {
  const between = groups.length > 0 ? `between nodes ${groups.map((group) => group.join(',')).join(' and ')}`
    : 'on every link';
  return `${kind === 'delay' ? `a delay of ${delay_ms} ms` : 'a cut'} ${between}, for another ${age(ttl_ms)}`;
}

/** @param {Snapshot} snapshot @returns {['good' | 'warn' | 'bad', string]} */
function healthOf(snapshot) {
  const {cluster, statuses} = snapshot;
  if (cluster.membership in OUTSIDE) return ['bad', `this node ${OUTSIDE[cluster.membership]}`];
  if (!cluster.user.may_read_all) {
    const failing = cluster.partitions.filter((partition) => failureOf(partition, snapshot)).length;
    const short = cluster.partitions.filter(({health}) => health === 'short').length;
    const limit = cluster.partitions.map((partition) => limitOf(partition, snapshot)).find(Boolean);
    if (failing > 0) return ['bad', `${counted(failing, 'partition')} out of service`];
    if (limit) return ['warn', `writes are refused: ${limit}`];
    if (short > 0) return ['warn', `${counted(short, 'partition')} under-replicated`];
    return cluster.keyspaces.length > 0 ? ['good', 'your keyspaces are in reach'] : ['warn', 'no keyspace is readable'];
  }
  const findings = findingsOf(snapshot), answer = `${statuses.size} of ${cluster.nodes.length} nodes answer`;
  if (findings.length === 0) return ['good', answer];
  return [findings[0].severity === 'critical' ? 'bad' : 'warn', `${answer}, ${counted(findings.length, 'finding')}`];
}

/** @param {Snapshot} snapshot @returns {import('./common.js').Child[]} nothing for a primary */
function roleNotice(snapshot) {
  const role = roleOf(snapshot); // Only a user who may read all keyspaces learns the role.
  if (!role) return snapshot.cluster.read_only ? ['This cluster is not the primary, so it takes no writes.'] : [];
  if (role !== 'standby') return role in ROLES ? [ROLES[role]] : [];
  const ages = [...snapshot.reports.values()].flatMap((report) => report.standby_age_ms ?? []);
  const behind = ages.length > 0 ? `${age(Math.min(...ages))} behind` : 'and holds no moment yet';
  return [`This cluster is a standby, ${behind}. It takes writes only after `,
    html('code', '', 'kvctl backup switchover DEST'), ' or ', html('code', '', 'kvctl backup promote DEST')];
}

/** @param {'warn' | 'bad'} mood a bad one also fades the page @param {import('./common.js').Child[]} children */
function staleNotice(mood, ...children) {
  find('#stale').className = `notice ${mood}`;
  notice('#stale', ...children);
}

/** @param {Snapshot} snapshot */
export function showNotices(snapshot) {
  const {cluster} = snapshot, {faults} = cluster.injected, outside = OUTSIDE[cluster.membership];
  setBadge(find('#health'), ...healthOf(snapshot));
  find('#where').textContent = `cluster ${cluster.name}, seen from node ${cluster.node}`;
  find('#user').textContent = cluster.user.name ? `signed in as ${cluster.user.name}` : 'not signed in';
  find('#cap-tab').hidden = !cluster.faults_enabled;
  staleNotice('bad', ...(outside ? [`Node ${cluster.node} ${outside}. What follows is out of date. `,
    ...otherNodes(cluster)] : []));
  notice('#injected', ...(faults.length > 0 ? [`A fault is injected: ${faults.map(describe).join('; ')}. End it with `,
    html('code', '', 'kvctl fault clear')] : []));
  notice('#standby', ...roleNotice(snapshot));
}

/** Says that a poll takes long, although it has not failed. @param {?number} ageMs of the figures, if there are any */
export function showDelay(ageMs) {
  setBadge(find('#health'), 'warn', 'waiting for answers');
  staleNotice('warn', `The answers are slow to come.${ageMs === null ? '' : ` What follows is ${age(ageMs)} old.`}`);
}

/** @param {unknown} error of the last poll
 * @param {Cluster | undefined} cluster as last seen @param {number} ageMs */
export function showSilence(error, cluster, ageMs) {
  // While the browser asks for a password, the request waits as it would for a silent node.
  const hasTimedOut = error instanceof DOMException && error.name === 'TimeoutError';
  const login = cluster?.user.name ? ', or asks for a new login' : hasTimedOut ? ', or asks for a login' : '';
  const silence = `this node does not answer${login}`;
  setBadge(find('#health'), 'bad', error instanceof ApiError ? messageOf(error) : silence);
  notice('#injected');
  notice('#standby');
  staleNotice('bad', `No current figures. ${cluster ? `What follows is ${age(ageMs)} old. ` : ''}`,
    ...otherNodes(cluster));
}
