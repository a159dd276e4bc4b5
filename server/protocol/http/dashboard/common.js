// Requests, formatting and DOM construction. Text reaches the page only as text nodes, never as markup.

/**
 * @typedef {{id: number, host: string, http: number, zone: string, state: string, roles: string}} NodeInfo
 * @typedef {{id: number, name: string, kind: string, mode: string, conflict?: string, feed: boolean}} Keyspace
 * @typedef {{id: number, keyspace: number, leader: number, nodes: number[], health: string,
 *     obstacle?: string}} Partition
 * @typedef {{name?: string, start: string, may_monitor: boolean, may_read_all: boolean, may_see_hot_keys: boolean}} User
 * @typedef {{kind: string, groups: number[][], delay_ms: number, ttl_ms: number}} Fault
 * @typedef {{node: number, name: string, faults_enabled: boolean, nodes: NodeInfo[], keyspaces: Keyspace[],
 *     partitions: Partition[], membership: string, read_only: boolean, user: User,
 *     injected: {faults: Fault[]}}} Cluster
 * @typedef {{id: number, role: string, reads: number, writes: number, keys: number, bytes: ?number,
 *     replicas: {role: string, standing?: string}[]}} Group
 * @typedef {{failures: number, bounds_us: number[], reads: number[], writes: number[]}} Traffic
 * @typedef {{uptime_ms: number, disk_bytes: number, free_bytes?: number, cpu_seconds?: number, version: string,
 *     connections: number, groups: Group[], links?: {node: number, up: boolean}[], traffic?: Traffic,
 *     ap?: {hints: number, counting_hints?: boolean}, ap_partitions?: {id: number, keys: number, bytes: number}[],
 *     coordinated?: {id: number, reads: number, writes: number}[], budgets?: Budget[]}} Status
 * @typedef {{keyspace: number, eviction?: string, max_bytes: number, used_bytes: number, hits: number, misses: number,
 *     evicted_keys: number}} Budget
 * @typedef {{check: string, severity: string, subject: string, text: string, advice: string, command: string,
 *     risky_advice?: string, risky_command?: string, partitions?: number[]}} Finding
 * @typedef {{report_age_ms: ?number, timeline?: number, refusal?: string, damaged_chunk?: number,
 *     newest_damaged: boolean, gap?: {start_age_ms: ?number, end_age_ms: ?number},
 *     keyspaces: {keyspace: number, age_ms: ?number, lags: boolean}[]}} Archive
 * @typedef {{wall_ms: number, backup_age_ms: ?number, standby_age_ms?: ?number, role: string, archive?: Archive,
 *     findings: Finding[],
 *     events: {age_ms: number, severity: string, topic: string, text: string}[]}} Report
 * @typedef {{cluster: Cluster, statuses: Map<number, Status>, reports: Map<number, Report>}} Snapshot
 *     A node that did not answer, or that this user may not ask, has no status and no report.
 * @typedef {Node | string} Child
 */

export class ApiError extends Error {
  /** @param {number} status @param {string} message @param {string} [code] */
  constructor(status, message, code = '') {
    super(message);
    this.status = status;
    this.code = code;
  }
}

/** A page opened as user:password@host may not fetch URLs that inherit these. @param {string} url */
export const absolute = (url) => new URL(url, location.origin + location.pathname);

/** The address of another node's HTTP port. @param {NodeInfo} node */
export const baseOf = ({host, http}) => `${location.protocol}//${host.includes(':') ? `[${host}]` : host}:${http}/`;

/**
 * @param {string} url
 * @param {string} [method]
 * @param {object} [body]
 * @param {number} [timeoutMs]
 * @returns {Promise<any>} the JSON response
 */
export async function api(url, method = 'GET', body = undefined, timeoutMs = 8000) {
  const signal = AbortSignal.timeout(timeoutMs);
  const response = await fetch(absolute(url), {method, body: body && JSON.stringify(body), cache: 'no-store', signal});
  const json = await response.json();
  if (response.status < 400) return json;
  throw new ApiError(response.status, json.error?.message ?? response.statusText, json.error?.code);
}

const DIRECT_MS = 2000; // a node that does not answer holds up the whole poll

/** Whether an injected fault lies between that node and the one that served the page.
 * @param {Cluster} cluster @param {number} id */
export const isBeyondFault = (cluster, id) => id !== cluster.node && cluster.injected.faults.some(({groups}) =>
  !groups.some((group) => group.includes(id) && group.includes(cluster.node)));

/** Whether the node that served the page is that node, or has a link to it.
 * @param {Pick<Snapshot, 'cluster' | 'statuses'>} snapshot @param {number} id */
export const isLinked = ({cluster, statuses}, id) =>
  id === cluster.node || Boolean(statuses.get(cluster.node)?.links?.some(({node, up}) => node === id && up));

/** Asks several nodes through this one. Those behind an injected fault are asked directly, unless that needs a login.
 * @param {Cluster} cluster @param {string} path @param {NodeInfo[]} [nodes]
 * @returns {Promise<Map<number, any>>} the answers that came */
export async function askNodes(cluster, path, nodes = cluster.nodes) {
  const outcomes = await Promise.allSettled(nodes.map((node) => {
    const isDirect = isBeyondFault(cluster, node.id) && node.http !== 0 && !cluster.user.name;
    return isDirect ? api(baseOf(node) + path, 'GET', undefined, DIRECT_MS)
      : api(`${path}${path.includes('?') ? '&' : '?'}node=${node.id}`);
  }));
  return new Map(outcomes.flatMap((outcome, i) => ('value' in outcome ? [[nodes[i].id, outcome.value]] : [])));
}

/** @returns {{page: string, query: URLSearchParams}} of a fragment such as #keys?prefix=user: */
export function address() {
  const [page, ...query] = location.hash.slice(1).split('?');
  return {page, query: new URLSearchParams(query.join('?'))};
}

/** Stands for a figure that is not known. */
export const UNKNOWN = '–';

/** @param {unknown} error */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));
/** Whether the same request may succeed later. Others are not repeated, since refusals are audited.
 * @param {unknown} error */
export const isTransient = (error) => !(error instanceof ApiError) || error.status >= 500;
/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
/** @param {number[]} numbers */
export const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);
/** The index of a series that counts failures. */
export const FAILURES = -1;
/** @param {number} index of a series, or a node's id minus one */
export const colour = (index) => (index === FAILURES ? 'var(--bad)' : `var(--c${index % 7})`);

/** @param {string} selector @returns {HTMLElement} */
export function find(selector) {
  const element = document.querySelector(selector);
  if (!element) throw new Error(`the page has no ${selector}`);
  return /** @type {HTMLElement} */ (element);
}

/** @param {string} tag @param {string} className @param {Child[]} children */
export function html(tag, className, ...children) {
  const element = document.createElement(tag);
  element.className = className;
  element.append(...children);
  return element;
}

/** Changes only what differs, so that a selection in the rest lasts. The children must have no handlers.
 * @param {Node} parent @param {Node[]} children */
export function replaceIfChanged(parent, ...children) {
  for (const [i, child] of children.entries()) {
    const old = parent.childNodes[i];
    if (!old) parent.appendChild(child);
    else if (old.cloneNode().isEqualNode(child.cloneNode())) replaceIfChanged(old, ...child.childNodes);
    else old.replaceWith(child);
  }
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
}

/** @param {number} number @param {string} noun */
export const counted = (number, noun) => `${number} ${noun}${number === 1 ? '' : 's'}`;

/** @param {string} tag @param {Record<string, string | number>} attributes @param {Child[]} children */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/** @param {number} index @param {string} text */
export function labelled(index, text) {
  const dot = html('span', '', '● ');
  dot.style.color = colour(index);
  return html('span', '', dot, text);
}

/** @param {string[]} heads @param {Child[][]} rows @param {string} whenEmpty */
export function table(heads, rows, whenEmpty) {
  if (rows.length === 0) return html('p', 'muted', whenEmpty);
  /** @param {string} tag @param {Child[]} cells */
  const row = (tag, cells) => html('tr', '', ...cells.map((cell) => html(tag, '', cell)));
  return html('table', '', row('th', heads), ...rows.map((cells) => row('td', cells)));
}

/** @param {HTMLElement} badge @param {'good' | 'warn' | 'bad'} mood @param {string} text */
export function setBadge(badge, mood, text) {
  badge.classList.remove('good', 'warn', 'bad');
  badge.classList.add(mood);
  badge.textContent = text;
}

/** Three significant digits: 0.25, 1.23K, 45M. */
export const short = new Intl.NumberFormat('en', {notation: 'compact', maximumSignificantDigits: 3}).format;

/** @param {number} bytes */
export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${(bytes / 1024 ** power).toFixed(power === 0 ? 0 : 1)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB'][power]}`;
}

/** @param {number} ms */
export function age(ms) {
  const minutes = Math.floor(ms / 60000);
  if (minutes < 120) return minutes < 2 ? `${Math.floor(ms / 1000)} s` : `${minutes} min`;
  return minutes < 2880 ? `${Math.floor(minutes / 60)} h` : `${Math.floor(minutes / 1440)} d`;
}

/** @param {Uint8Array} bytes @param {string} prefix of each pair of digits */
export const hexOf = (bytes, prefix) =>
  Array.from(bytes, (byte) => prefix + byte.toString(16).padStart(2, '0')).join('');
/** @param {string} text */
const escaped = (text) => hexOf(new TextEncoder().encode(text), '\\x');

/** Bytes as text. What is not UTF-8, control characters other than tab and newline, and a backslash that would be
 * taken for an escape become \xNN.
 * @param {Uint8Array} bytes @param {boolean} [isCut] More bytes follow, so the last character may be incomplete. */
function printable(bytes, isCut = false) {
  try {
    const text = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true}).decode(bytes, {stream: isCut});
    return text.replace(/[^\P{Cc}\t\n]|\\(?=x[\da-f]{2})/gu, escaped);
  } catch {
    return Array.from(bytes, (byte) => String.fromCharCode(byte)).join('')
      .replace(/[^ -~]|\\(?=x[\da-f]{2})/g, (character) => hexOf(Uint8Array.of(character.charCodeAt(0)), '\\x'));
  }
}

/** A key as one line that can be typed. No two keys have the same text. @param {Uint8Array} bytes */
export const keyText = (bytes) => printable(bytes).replace(/[\t\n\p{Bidi_Control}]/gu, escaped);
/** The inverse of keyText(). @param {string} text */
export const keyBytes = (text) => Uint8Array.from(text.split(/\\x([\da-f]{2})/)
  .flatMap((part, i) => (i % 2 === 1 ? parseInt(part, 16) : [...new TextEncoder().encode(part)])));
/** For the query of a request. @param {string} text of a key or a prefix */
export const keyParameter = (text) => hexOf(keyBytes(text), '%');
/** @param {{key?: string, key_base64?: string}} item of a scan or a feed */
export const keyOf = ({key, key_base64}) => keyText(bytesOf(key, key_base64));
/** @param {string} text of a key @param {number} length */
export const keyTitle = (text, length) => shortened(text, length) || '(the empty key)';

/** Of a member that JSON gives as text or, if it is not UTF-8, in base64.
 * @param {string} [text] @param {string} [base64] */
const bytesOf = (text, base64) =>
  (base64 === undefined ? new TextEncoder().encode(text) : Uint8Array.from(atob(base64), (c) => c.charCodeAt(0)));

/** @param {string} text @param {number} length */
const shortened = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** Returns the printable beginning of a value. It decodes no more than that, because a value may have many megabytes.
 * @param {string | number | {base64: string}} value @param {number} length of the result, in characters
 * @param {boolean} [isCut] The value is itself only the beginning of a longer one. */
export function excerpt(value, length, isCut = false) {
  const isBase64 = typeof value === 'object', whole = isBase64 ? value.base64 : String(value);
  const start = whole.slice(0, 4 * (length + 1)); // A character of the result takes at most four of base64.
  isCut ||= start.length < whole.length;
  const text = printable(isBase64 ? bytesOf('', start) : bytesOf(start), isCut);
  return isCut ? `${text.slice(0, length)}…` : shortened(text, length);
}

/** Returns the value of a key or of a change in the form that excerpt() takes.
 * @param {{value?: string, value_base64?: string}} item */
export const valueOf = ({value = '', value_base64}) => (value_base64 === undefined ? value : {base64: value_base64});
