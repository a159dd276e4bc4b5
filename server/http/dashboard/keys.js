// The key browser. It only reads.
import {api, find, html, messageOf, printable, size, table} from './common.js';

/** @typedef {{key?: string, key_base64?: string, type?: string, version: string, expire_ms?: number}} Item */

const PAGE_KEYS = 50, PAGE_REQUESTS = 20, SHOWN_BYTES = 65536, SHOWN_ELEMENTS = 100;
const SHOWN_ELEMENT_CHARACTERS = 1000;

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
const keyspaces = /** @type {HTMLSelectElement} */ (find('#keyspace'));
const prefix = /** @type {HTMLInputElement} */ (find('#prefix'));
let cursor = '', searches = 0, selections = 0;
/** @type {Set<string>} They have no transactions. */
let apKeyspaces = new Set();

/** @param {string} [text] @param {string} [base64] */
const bytesOf = (text, base64) =>
  (base64 === undefined ? new TextEncoder().encode(text) : Uint8Array.from(atob(base64), (c) => c.charCodeAt(0)));

/** @param {string} text @param {number} length */
const shortened = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text);

/** @param {string} type @param {number} length @param {number} shown */
const describe = (type, length, shown) =>
  `${type}, ${length} element${length === 1 ? '' : 's'}${shown < length ? `; the first ${shown}` : ''}`;

/** @param {string | number | {base64: string}} element */
function elementCell(element) {
  const bytes = typeof element === 'object' ? bytesOf('', element.base64) : bytesOf(String(element));
  return html('span', 'data', shortened(printable(bytes), SHOWN_ELEMENT_CHARACTERS));
}

/** @param {string} keyspace @param {Item} item @param {string} type @returns {Promise<[string, HTMLElement]>} */
async function readCollection(keyspace, item, type) {
  const {count, read: [command, ...rest], heads, rows} = COLLECTIONS[type], key = item.key ?? {base64: item.key_base64};
  const commands = [[count, key], [command, key, ...rest]];
  const [length, reply] = (await api('v1/txn', 'POST', {keyspace, commands})).results;
  const all = rows(reply), shown = type === 'stream' ? reply.length : all.length;
  return [describe(type, length, shown), table(heads, all.map((row) => row.map(elementCell)), 'It is empty.')];
}

/** @param {string} keyspace @param {Item} item @returns {Promise<[string, HTMLElement]>} a description, the content */
async function readValue(keyspace, item) {
  if (item.type && !apKeyspaces.has(keyspace)) return readCollection(keyspace, item, item.type);
  const key = Array.from(bytesOf(item.key, item.key_base64), (byte) => `%${byte.toString(16).padStart(2, '0')}`);
  const read = await api(`v1/kv/${keyspace}/?format=json&key=${key.join('')}`);
  if (read.members) {
    const rows = Array.from(read.members.slice(0, SHOWN_ELEMENTS), (member) => [elementCell(member)]);
    return [describe('set', read.members.length, rows.length), table(['Member'], rows, '')];
  }
  if (read.siblings) {
    return [`${read.siblings.length} concurrent values`, html('pre', 'data', JSON.stringify(read.siblings, null, 1))];
  }
  const value = bytesOf(read.value, read.value_base64), text = printable(value);
  const expiry = read.expire_ms ? `, expires ${new Date(read.expire_ms).toLocaleString()}` : '';
  return [`${size(value.length)}, version ${read.version}, partition ${read.partition}${expiry}`,
    html('pre', 'data', shortened(text, SHOWN_BYTES))];
}

/** @param {string} keyspace @param {Item} item */
function keyButton(keyspace, item) {
  const name = printable(bytesOf(item.key, item.key_base64)) || '(the empty key)';
  const button = html('button', 'data', name);
  button.onclick = async () => {
    const selection = ++selections;
    const [facts, content] = await readValue(keyspace, item).catch((error) => [messageOf(error), '']);
    if (selection !== selections) return;
    find('#key-name').textContent = name;
    find('#key-facts').replaceChildren(facts);
    find('#key-value').replaceChildren(content);
  };
  return button;
}

/** @param {string} from a cursor; empty for the first page */
async function search(from) {
  const keyspace = keyspaces.value, current = ++searches;
  /** @type {Item[]} */
  const items = [];
  /** @type {?string} */
  let next = from;
  try {
    for (let i = 0; i < PAGE_REQUESTS && next !== null && items.length < PAGE_KEYS; i++) {
      const query = new URLSearchParams({prefix: prefix.value, values: 'false', cursor: next});
      /** @type {{items: Item[], cursor: ?string}} */
      const page = await api(`v1/kv/${keyspace}?${query}&limit=${PAGE_KEYS - items.length}`);
      items.push(...page.items);
      next = page.cursor;
    }
  } catch (error) {
    if (current === searches) find('#key-list').replaceChildren(html('p', 'error', messageOf(error)));
    return;
  }
  if (current !== searches) return;
  const rows = items.map((item) => [keyButton(keyspace, item), item.type ?? 'string', item.version]);
  find('#key-list').replaceChildren(table(['Key', 'Type', 'Version'], rows, next ? 'No match so far.' : 'No keys.'));
  find('#key-more').hidden = next === null;
  cursor = next ?? '';
}

find('#key-search').onsubmit = (event) => {
  event.preventDefault();
  search('');
};
keyspaces.onchange = () => search('');
find('#key-more').onclick = () => search(cursor);

/** @param {import('./common.js').Snapshot} snapshot */
export async function showKeys({cluster}) {
  apKeyspaces = new Set(cluster.keyspaces.filter(({mode}) => mode === 'ap').map(({name}) => name));
  const names = cluster.keyspaces.map(({name}) => name), chosen = keyspaces.value;
  if (names.join() === Array.from(keyspaces.options, ({value}) => value).join()) return;
  keyspaces.replaceChildren(...names.map((name) => new Option(name, name, false, name === chosen)));
  if (keyspaces.value !== chosen) await search('');
}
