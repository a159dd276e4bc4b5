// The cells of the partitions. The nodes decide how healthy each is.
import {budgetsOf} from './caches.js';
import {colour, find, html, short, size, sum} from './common.js';

/** @typedef {import('./common.js').Partition} Partition */
/** @typedef {import('./common.js').Snapshot} Snapshot */

/** @type {import('./common.js').Keyspace} what partition 0 holds */
const CATALOG = {id: 0, name: 'The catalog', kind: '', mode: 'cp', feed: false};
const DENSE_FROM_CELLS = 49;
/** @type {Record<string, string>} the obstacles that refuse only writes */
const LIMITS = {read_only: 'read-only', disk_full: 'disks full', over_budget: 'over budget'};

/** @param {(number | null | undefined)[]} parts @param {(total: number) => string} format @param {string} what */
function total(parts, format, what) {
  const known = parts.flatMap((part) => part ?? []);
  if (known.length === parts.length && parts.length > 0) return format(sum(known));
  return sum(known) > 0 ? `at least ${format(sum(known))}` : `${what} unknown`;
}

/** @param {number} keys */
const keyCount = (keys) => `${short(keys)} key${keys === 1 ? '' : 's'}`;

/** The whole replicas by the leader's verdict; without one, those to which this node has a link.
 * @param {{replicas: {role: string, standing?: string}[]} | undefined} group as its leader has it
 * @param {Partition} partition @param {Snapshot} snapshot */
function copiesOf(group, {nodes, health}, {cluster, statuses}) {
  const voters = group?.replicas.filter(({role, standing}) => standing && (role === 'voter' || role === 'incoming'));
  const links = statuses.get(cluster.node)?.links ?? [], all = voters?.length || nodes.length;
  const whole = (voters?.length ? voters.filter(({standing}) => standing === 'whole')
    : nodes.filter((id) => id === cluster.node || links.some(({node, up}) => node === id && up))).length;
  if (whole < all) return `${whole} of ${all}`;
  return health === 'short' ? `only ${whole}` : '';
}

/** @type {WeakMap<Snapshot, Set<string>>} */
const reported = new WeakMap();

/** Whether a node that has examined its replicas names the partition or its keyspace under that check.
 * @param {Snapshot} snapshot @param {string} name @param {Partition} partition */
function isFound(snapshot, name, {id, keyspace}) {
  if (!reported.has(snapshot)) {
    const findings = [...snapshot.reports.values()].flatMap((report) => report.findings);
    reported.set(snapshot, new Set(findings.flatMap(({check, subject, partitions}) =>
      partitions?.map((partition) => `${check} partition ${partition}`) ?? `${check} ${subject}`)));
  }
  return [`partition ${id}`, `keyspace ${keyspace}`].some((what) => reported.get(snapshot)?.has(`${name} ${what}`));
}

/** @param {Partition} partition @param {Snapshot} snapshot */
export const isAp = ({keyspace}, {cluster}) => cluster.keyspaces.find(({id}) => id === keyspace)?.mode === 'ap';

/** @param {Partition} partition @param {Snapshot} snapshot @returns {string} why it does not serve; empty if it does */
export function failureOf(partition, snapshot) {
  if (partition.obstacle === 'quarantined' || isFound(snapshot, 'quarantined', partition)) return 'quarantined';
  if (partition.health === 'lost' || isFound(snapshot, 'majority_lost', partition)) {
    return isAp(partition, snapshot) ? 'no quorum' : 'no majority';
  }
  if (partition.obstacle === 'restoring' || isFound(snapshot, 'restore_unfinished', partition)) return 'restoring';
  return partition.health === 'leaderless' && !isAp(partition, snapshot) ? 'no leader' : '';
}

/** @param {Partition} partition @param {Snapshot} snapshot
 * @returns {string} why it serves reads but refuses writes; empty otherwise */
export function limitOf(partition, snapshot) {
  if (failureOf(partition, snapshot)) return '';
  return LIMITS[partition.obstacle ?? (isFound(snapshot, 'budget_spent', partition) ? 'over_budget' : '')] ?? '';
}

/** Returns the figures of each partition that has any, by its id. A CP partition's leader counts its keys and its
 * requests, except for writes across partitions, which the nodes that coordinate them count. Each owner of an AP
 * partition counts its own copy, and the coordinating nodes count all its requests.
 * @param {Snapshot} snapshot @param {Map<number, import('./common.js').Group>} led
 * @returns {Map<number, {rate: number, keys?: number, bytes?: ?number}>} */
function figuresOf(snapshot, led) {
  const statuses = [...snapshot.statuses.values()], figures = new Map();
  const copies = Map.groupBy(statuses.flatMap(({ap_partitions = []}) => ap_partitions), ({id}) => id);
  const meters = Map.groupBy(statuses.flatMap(({coordinated = []}) => coordinated), ({id}) => id);
  for (const partition of snapshot.cluster.partitions.filter((each) => !failureOf(each, snapshot))) {
    const {id} = partition, leader = isAp(partition, snapshot) ? undefined : led.get(id);
    if (isAp(partition, snapshot) ? !statuses.some(({coordinated}) => coordinated) : !leader) continue;
    const counted = leader ?? copies.get(id)?.toSorted((a, b) => b.keys - a.keys)[0];
    const coordinated = (meters.get(id) ?? []).map(({reads, writes}) => (leader ? writes : reads + writes));
    const rate = sum(coordinated) + (leader ? leader.reads + leader.writes : 0);
    figures.set(id, {rate, keys: counted?.keys, bytes: counted?.bytes});
  }
  return figures;
}

/** @param {Snapshot} snapshot */
export function drawPartitions(snapshot) {
  const {cluster, statuses} = snapshot;
  const failures = new Map(cluster.partitions.map((partition) => [partition.id, failureOf(partition, snapshot)]));
  const groups = [...statuses.values()].flatMap((status) => status.groups);
  const led = new Map(groups.filter(({id, role}) => role === 'leader' && !failures.get(id)).map((g) => [g.id, g]));
  const figures = figuresOf(snapshot, led);
  /** @param {number} id */
  const load = (id) => figures.get(id)?.rate ?? 0;
  /** @param {Partition} partition */
  const isShort = (partition) => !failures.get(partition.id) &&
    (['short', 'leaderless'].includes(partition.health) || isFound(snapshot, 'under_replicated', partition));
  const busiest = Math.max(1, ...cluster.partitions.map((partition) => load(partition.id)));

  /** @param {Partition} partition @param {boolean} hasLeader @param {boolean} isDense */
  function cellOf(partition, hasLeader, isDense) {
    const {id, leader, nodes} = partition, failure = failures.get(id), bar = html('i', '');
    const who = failure || (hasLeader ? `node ${leader}` : `on ${nodes.join(',')}`);
    const rate = figures.has(id) ? `${short(Math.round(load(id)))}/s` : '';
    const lacksCopies = (isShort(partition) || partition.health === 'lost') && statuses.has(cluster.node);
    const limit = limitOf(partition, snapshot);
    const remark = limit || (lacksCopies ? copiesOf(led.get(id), partition, snapshot) : '');
    const text = [html('header', '', html('b', '', `p${id}`), html('span', '', who)),
      html('div', '', rate, remark && html('em', '', remark))];
    const state = failure ? 'leaderless' : `${isShort(partition) ? 'short' : ''} ${limit ? 'limited' : ''}`;
    const cell = html('div', `cell ${state}`, ...(isDense ? [] : text), bar);
    bar.style.width = `${(100 * load(id)) / busiest}%`;
    if (!failure) cell.style.backgroundColor = colour(hasLeader ? leader - 1 : 6);
    cell.title = [`partition ${id}: ${who}`, isShort(partition) && 'under-replicated', limit,
      `replicas on ${nodes.join(', ')}`, rate].filter(Boolean).join('; ');
    return cell;
  }

  find('#partitions').replaceChildren(...[...cluster.keyspaces, CATALOG].flatMap((keyspace) => {
    const partitions = cluster.partitions.filter((partition) => partition.keyspace === keyspace.id);
    const isDense = partitions.length >= DENSE_FROM_CELLS, hasLeaders = keyspace.mode !== 'ap';
    const facts = keyspace === CATALOG ? ['nodes, keyspaces, users and jobs']
      : [keyspace.mode.toUpperCase(), keyspace.conflict, keyspace.kind];
    const [budget] = budgetsOf(snapshot, keyspace.id);
    if (keyspace !== CATALOG && cluster.user.may_monitor) {
      facts.push(total(partitions.map(({id}) => figures.get(id)?.keys), keyCount, 'keys'),
        total(partitions.map(({id}) => figures.get(id)?.bytes), size, 'size'),
        budget && `budget ${size(budget.max_bytes)}`);
    }
    /** @param {Partition[]} some @param {string} mood @param {string} what */
    const mark = ({length}, mood, what) =>
      (length > 0 ? html('small', mood, `${length} of ${partitions.length} ${what}`) : '');
    return [html('h3', '', keyspace.name, html('small', '', facts.filter(Boolean).join(' · ')),
      mark(partitions.filter(({id}) => failures.get(id)), 'bad', 'out of service'),
      ...Object.values(LIMITS).map((limit) =>
        mark(partitions.filter((p) => limitOf(p, snapshot) === limit), 'warn', `refusing writes: ${limit}`)),
      mark(partitions.filter(isShort), 'warn', 'under-replicated')),
    html('div', isDense ? 'cells dense' : 'cells', ...partitions.map((p) => cellOf(p, hasLeaders, isDense)))];
  }));
}
