// The value of one key, whatever its type.
import {ApiError, age, api, bytesOf, counted, find, html, messageOf, printable, shortened, size, table}
  from './common.js';

/** @typedef {import('./common.js').Keyspace} Keyspace */
/** @typedef {{key?: string, key_base64?: string}} Name */
/** @typedef {[string, HTMLElement | '']} Shown a description, and the content */

const SHOWN_BYTES = 65536, SHOWN_ELEMENTS = 100, SHOWN_ELEMENT_CHARACTERS = 1000;
/** @type {Shown} */
const MISSING = ['There is no such key.', ''];
let reads = 0;

/** @param {any[]} flat @returns {any[][]} */
const pairs = (flat) => flat.flatMap((first, i) => (i % 2 === 0 ? [[first, flat[i + 1]]] : []));
/** For each type of collection: the commands, without their key, that count it and read its first elements, and how
 * that reply becomes a table.
 * @type {Record<string, {count: string, read: (string | number)[], heads: string[], rows: (reply: any) => any[][]}>} */
const COLLECTIONS = {
  hash: {count: 'HLEN', read: ['HSCAN', 0, 'COUNT', SHOWN_ELEMENTS], heads: ['Field', 'Value'],
    rows: ([, flat]) => pairs(flat)},
  set: {count: 'SCARD', read: ['SSCAN', 0, 'COUNT', SHOWN_ELEMENTS], heads: ['Member'],
    rows: ([, members]) => Array.from(members, (member) => [member])},
  list: {count: 'LLEN', read: ['LRANGE', 0, SHOWN_ELEMENTS - 1], heads: ['Index', 'Value'],
    rows: (values) => [...values.entries()]},
  zset: {count: 'ZCARD', read: ['ZRANGE', 0, SHOWN_ELEMENTS - 1, 'WITHSCORES'], heads: ['Member', 'Score'],
    rows: (reply) => pairs(reply.flat())},
  stream: {count: 'XLEN', read: ['XRANGE', '-', '+', 'COUNT', SHOWN_ELEMENTS], heads: ['Id', 'Field', 'Value'],
    rows: (entries) => [...entries].flatMap(([id, flat]) => pairs(flat).map((pair, i) => [i ? '' : id, ...pair]))},
};

/** @param {Name} name */
export const titleOf = ({key, key_base64}) => printable(bytesOf(key, key_base64)) || '(the empty key)';

/** @param {string} type @param {number} length @param {number} shown */
const describe = (type, length, shown) =>
  `${type}, ${counted(length, 'element')}${shown < length ? `; the first ${shown}` : ''}`;

/** @param {string | number | {base64: string}} element */
function elementCell(element) {
  const bytes = typeof element === 'object' ? bytesOf('', element.base64) : bytesOf(String(element));
  return html('span', 'data', shortened(printable(bytes), SHOWN_ELEMENT_CHARACTERS));
}

/** @param {number} [ms] a Unix time; below 1 for none */
const deadline = (ms = 0) =>
  (ms > 0 ? `, expires ${new Date(ms).toLocaleString()}, in ${age(Math.max(0, ms - Date.now()))}` : '');

/** @param {Keyspace} keyspace @param {any[][]} commands @returns {Promise<any[]>} */
const transact = async ({name}, commands) => (await api('v1/txn', 'POST', {keyspace: name, commands})).results;

/** @param {Keyspace} keyspace @param {string | object} key @param {string} type @returns {Promise<Shown>} */
async function readCollection(keyspace, key, type) {
  const {count, read: [command, ...rest], heads, rows} = COLLECTIONS[type];
  const [length, reply, expiry] =
    await transact(keyspace, [[count, key], [command, key, ...rest], ['PEXPIRETIME', key]]);
  const all = rows(reply), shown = type === 'stream' ? reply.length : all.length;
  return [describe(type, length, shown) + deadline(expiry),
    table(heads, all.map((row) => row.map(elementCell)), 'It is empty.')];
}

/** @param {Keyspace} keyspace @param {Name} name @returns {Promise<Shown>} */
async function read(keyspace, name) {
  if (keyspace.mode !== 'ap') { // an AP keyspace has no transactions
    const key = name.key ?? {base64: name.key_base64}, [type] = await transact(keyspace, [['TYPE', key]]);
    if (type === 'none') return MISSING;
    if (type !== 'string') return readCollection(keyspace, key, type);
  }
  const key = Array.from(bytesOf(name.key, name.key_base64), (byte) => `%${byte.toString(16).padStart(2, '0')}`);
  const found = await api(`v1/kv/${keyspace.name}/?format=json&key=${key.join('')}`);
  if (found.members) {
    const rows = Array.from(found.members.slice(0, SHOWN_ELEMENTS), (member) => [elementCell(member)]);
    return [describe('set', found.members.length, rows.length) + deadline(found.expire_ms),
      table(['Member'], rows, '')];
  }
  if (found.siblings) {
    return [`${found.siblings.length} concurrent values`, html('pre', 'data', JSON.stringify(found.siblings, null, 1))];
  }
  const value = bytesOf(found.value, found.value_base64);
  const facts = [size(value.length), found.version && `version ${found.version}`, `partition ${found.partition}`];
  return [facts.filter(Boolean).join(', ') + deadline(found.expire_ms),
    html('pre', 'data', shortened(printable(value), SHOWN_BYTES))];
}

/** @param {string} title @param {Shown} shown */
function draw(title, [facts, content]) {
  find('#key-name').textContent = title;
  find('#key-facts').textContent = facts;
  find('#key-value').replaceChildren(content);
}

export function clearValue() {
  reads++;
  draw('Choose a key', ['', '']);
}

/** @param {Keyspace} keyspace @param {Name} name @param {boolean} isShown it is read again, and stays meanwhile */
export async function showValue(keyspace, name, isShown) {
  const current = ++reads;
  if (!isShown) draw(titleOf(name), ['Reading…', '']);
  const shown = await read(keyspace, name).catch((error) => /** @type {Shown} */ (
    error instanceof ApiError && error.code === 'NOT_FOUND' ? MISSING : [messageOf(error), '']));
  if (current === reads) draw(titleOf(name), shown);
}
