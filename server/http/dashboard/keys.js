// The key browser. It only reads.
import {api, find, html, messageOf, printable, size, table} from './common.js';

/** @typedef {{key?: string, key_base64?: string, type?: string, version: string, expire_ms?: number}} Item */

const PAGE_KEYS = 50, PAGE_REQUESTS = 20, SHOWN_BYTES = 65536, SHOWN_ELEMENTS = 100;
/** @type {Record<string, (string | number)[]>} A command that reads the first elements, without its key. */
const PREVIEWS = {
  hash: ['HSCAN', 0, 'COUNT', SHOWN_ELEMENTS],
  set: ['SSCAN', 0, 'COUNT', SHOWN_ELEMENTS],
  list: ['LRANGE', 0, SHOWN_ELEMENTS - 1],
  zset: ['ZRANGE', 0, SHOWN_ELEMENTS - 1, 'WITHSCORES'],
  stream: ['XRANGE', '-', '+', 'COUNT', SHOWN_ELEMENTS],
};
const keyspaces = /** @type {HTMLSelectElement} */ (find('#keyspace'));
const prefix = /** @type {HTMLInputElement} */ (find('#prefix'));
let cursor = '', searches = 0, selections = 0;

/** @param {string} [text] @param {string} [base64] */
const bytesOf = (text, base64) =>
  (base64 === undefined ? new TextEncoder().encode(text) : Uint8Array.from(atob(base64), (c) => c.charCodeAt(0)));

/** @param {string} keyspace @param {Item} item @returns {Promise<string[]>} a description, and the content */
async function readValue(keyspace, item) {
  if (item.type) {
    const [command, ...rest] = PREVIEWS[item.type], key = item.key ?? {base64: item.key_base64};
    const [result] = (await api('v1/txn', 'POST', {keyspace, commands: [[command, key, ...rest]]})).results;
    const elements = String(command).endsWith('SCAN') ? result[1] : result;
    return [`${item.type}, up to about ${SHOWN_ELEMENTS} elements`, JSON.stringify(elements, null, 1)];
  }
  const key = Array.from(bytesOf(item.key, item.key_base64), (byte) => `%${byte.toString(16).padStart(2, '0')}`);
  const read = await api(`v1/kv/${keyspace}/?format=json&key=${key.join('')}`);
  if (read.siblings) return [`${read.siblings.length} concurrent values`, JSON.stringify(read.siblings, null, 1)];
  const value = bytesOf(read.value, read.value_base64), text = printable(value);
  const expiry = read.expire_ms ? `, expires ${new Date(read.expire_ms).toLocaleString()}` : '';
  return [`${size(value.length)}, version ${read.version}, partition ${read.partition}${expiry}`,
    text.length > SHOWN_BYTES ? `${text.slice(0, SHOWN_BYTES)}…` : text];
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
    find('#key-facts').textContent = facts;
    find('#key-value').textContent = content;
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
  const names = cluster.keyspaces.map(({name}) => name), chosen = keyspaces.value;
  if (names.join() === Array.from(keyspaces.options, ({value}) => value).join()) return;
  keyspaces.replaceChildren(...names.map((name) => new Option(name, name, false, name === chosen)));
  if (keyspaces.value !== chosen) await search('');
}
