// The value of one key, whatever its type.
import {ApiError, age, api, bytesOf, counted, find, html, isTransient, keyBytes, keyParameter, keyTitle, messageOf,
  printable, replaceIfChanged, shortened, size, table} from './common.js';

/** @typedef {import('./common.js').Keyspace} Keyspace */
/** @typedef {{facts: string, content?: HTMLElement, expiresMs?: number, hasFailed?: boolean}} Shown
 *     expiresMs: a Unix time, below 1 for none; hasFailed: reading it again may succeed */

const SHOWN_BYTES = 65536, SHOWN_ELEMENTS = 100, SHOWN_CHARACTERS = 1000;
/** @type {Shown} */
const MISSING = {facts: 'There is no such key.'};
/** @type {?{keyspace: Keyspace, key: string, shown?: Shown}} `shown` is absent while it is read */
let open = null;

/** @param {any[]} flat @returns {any[][]} */
const pairs = (flat) => flat.flatMap((first, i) => (i % 2 === 0 ? [[first, flat[i + 1]]] : []));
/** For each type of collection: the commands, without their key, that count it and read its first elements, and how
 * that reply becomes a table.
 * @type {Record<string, {count: string, read: (n: number) => (string | number)[], heads: string[],
 *     rows: (reply: any) => any[][]}>} */
const COLLECTIONS = {
  hash: {count: 'HLEN', read: (n) => ['HSCAN', 0, 'COUNT', n], heads: ['Field', 'Value'],
    rows: ([, flat]) => pairs(flat)},
  set: {count: 'SCARD', read: (n) => ['SSCAN', 0, 'COUNT', n], heads: ['Member'],
    rows: ([, members]) => Array.from(members, (member) => [member])},
  list: {count: 'LLEN', read: (n) => ['LRANGE', 0, n - 1], heads: ['Index', 'Value'],
    rows: (values) => [...values.entries()]},
  zset: {count: 'ZCARD', read: (n) => ['ZRANGE', 0, n - 1, 'WITHSCORES'], heads: ['Member', 'Score'],
    rows: (reply) => pairs(reply.flat())},
  stream: {count: 'XLEN', read: (n) => ['XRANGE', '-', '+', 'COUNT', n], heads: ['Id', 'Field', 'Value'],
    rows: (entries) => [...entries].flatMap(([id, flat]) => pairs(flat).map((pair, i) => [i ? '' : id, ...pair]))},
};

/** @param {string} type @param {number} length @param {number} shown */
const describe = (type, length, shown) =>
  `${type}, ${counted(length, 'element')}${shown < length ? `; the first ${shown}` : ''}`;

/** @param {string | number | {base64: string}} element */
function elementCell(element) {
  const bytes = typeof element === 'object' ? bytesOf('', element.base64) : bytesOf(String(element));
  return html('span', 'data', shortened(printable(bytes), SHOWN_CHARACTERS));
}

/** @param {number} ms a Unix time */
function deadline(ms) {
  const date = new Date(ms), when = Number.isNaN(date.getTime()) ? '' : ` ${date.toLocaleString()},`;
  return `, expires${when} in ${age(Math.max(0, ms - Date.now()))}`;
}

/** @param {Keyspace} keyspace @param {any[][]} commands @returns {Promise<any[]>} */
const transact = async ({name}, commands) => (await api('v1/txn', 'POST', {keyspace: name, commands})).results;

/** @param {Keyspace} keyspace @param {object} key @param {string} type @param {number} elements
 * @returns {Promise<Shown>} */
async function readCollection(keyspace, key, type, elements) {
  const {count, read, heads, rows} = COLLECTIONS[type], [command, ...rest] = read(elements);
  try {
    const [length, reply, expiresMs] =
      await transact(keyspace, [[count, key], [command, key, ...rest], ['PEXPIRETIME', key]]);
    const all = rows(reply), shown = type === 'stream' ? reply.length : all.length;
    return {facts: describe(type, length, shown), expiresMs,
      content: table(heads, all.map((row) => row.map(elementCell)), 'It is empty.')};
  } catch (error) {
    if (elements === 1 || !(error instanceof ApiError && error.code === 'TOO_BIG')) throw error;
    return readCollection(keyspace, key, type, Math.ceil(elements / 10));
  }
}

/** @param {Keyspace} keyspace @param {string} text of the key @returns {Promise<Shown>} */
async function read(keyspace, text) {
  if (keyspace.mode !== 'ap') { // an AP keyspace has no transactions
    const key = {base64: btoa(Array.from(keyBytes(text), (byte) => String.fromCharCode(byte)).join(''))};
    const [type] = await transact(keyspace, [['TYPE', key]]);
    if (type === 'none') return MISSING;
    if (type !== 'string') return readCollection(keyspace, key, type, SHOWN_ELEMENTS);
  }
  const found = await api(`v1/kv/${keyspace.name}/?format=json&key=${keyParameter(text)}`);
  const several = found.members ?? found.siblings, expiresMs = found.expire_ms;
  if (several) {
    const rows = Array.from(several.slice(0, SHOWN_ELEMENTS), (element) => [elementCell(element)]);
    const facts = found.members ? describe('set', several.length, rows.length)
      : counted(several.length, 'concurrent value');
    return {facts, expiresMs, content: table([found.members ? 'Member' : 'Value'], rows, '')};
  }
  const value = bytesOf(found.value, found.value_base64);
  const facts = [size(value.length), found.version && `version ${found.version}`, `partition ${found.partition}`];
  return {facts: facts.filter(Boolean).join(', '), expiresMs,
    content: html('pre', 'data', shortened(printable(value), SHOWN_BYTES))};
}

/** @param {Shown} shown */
const drawFacts = ({facts, expiresMs = 0}) =>
  replaceIfChanged(find('#key-facts'), new Text(facts + (expiresMs > 0 ? deadline(expiresMs) : '')));

/** @param {string} title @param {Shown} shown */
function draw(title, shown) {
  find('#key-name').textContent = title;
  drawFacts(shown);
  find('#key-value').replaceChildren(shown.content ?? '');
}

export function clearValue() {
  open = null;
  draw('Choose a key', {facts: ''});
}

/** @param {Keyspace} keyspace @param {string} key @param {boolean} isShown it is read again, and stays meanwhile */
export async function showValue(keyspace, key, isShown) {
  const current = open = {keyspace, key}, title = keyTitle(key, SHOWN_CHARACTERS);
  if (!isShown) draw(title, {facts: 'Reading…'});
  const shown = await read(keyspace, key).catch((error) => (error instanceof ApiError && error.code === 'NOT_FOUND'
    ? MISSING : {facts: messageOf(error), hasFailed: isTransient(error)}));
  if (current !== open) return;
  open.shown = shown;
  draw(title, shown);
}

/** Counts the deadline down, and reads the key again once it has passed or if the last read failed. */
export function refreshValue() {
  if (!open?.shown) return;
  const {hasFailed, expiresMs = 0} = open.shown;
  drawFacts(open.shown);
  if (hasFailed || (expiresMs > 0 && expiresMs <= Date.now())) showValue(open.keyspace, open.key, true);
}
