// The value of one key, whatever its type.
import {ApiError, age, api, counted, excerpt, find, html, isTransient, keyBytes, keyParameter, keyTitle, messageOf,
  replaceIfChanged, size, table, valueOf} from './common.js';

/** @typedef {import('./common.js').Keyspace} Keyspace */
/** @typedef {{facts: string, content?: HTMLElement, next?: string, expiresMs?: number, hasFailed?: boolean}} Shown
 *     next: where the next page begins; expiresMs: a Unix time, below 1 for none;
 *     hasFailed: another read may succeed */
/** @typedef {{keyspace: Keyspace, key: string, from: string, shown?: Shown, readAt?: number, isReading?: boolean,
 *     isOutdated?: boolean}} Open
 *     from: where the page begins, as TYPE:POSITION, or empty for the first page; isOutdated: the key may have changed
 *     since the running read began */
/** @typedef {{rows: any[][], count: number, next?: string | number}} Page  `count` is of elements, not of rows */

const SHOWN_BYTES = 65536, SHOWN_ELEMENTS = 100, SHOWN_CHARACTERS = 1000;
/** @type {Shown} */
const MISSING = {facts: 'There is no such key.'};
/** @type {?Open} */
let open = null;

/** @param {any[]} flat @returns {any[][]} */
const pairs = (flat) => flat.flatMap((first, i) => (i % 2 === 0 ? [[first, flat[i + 1]]] : []));
/** @param {any[][]} rows @param {string} cursor @returns {Page} */
const scanned = (rows, cursor) => ({rows, count: rows.length, next: String(cursor) === '0' ? undefined : cursor});
/** @param {any[][]} rows @param {string} from @param {number} length @returns {Page} */
function ranked(rows, from, length) {
  const end = Number(from) + rows.length;
  return {rows, count: rows.length, next: end < length ? end : undefined};
}
/** @param {string} from @param {number} n */
const ranks = (from, n) => [Number(from), Number(from) + n - 1];

/** For each type of collection: the commands, without their key, that count it and read `n` elements from a position,
 * and how that reply becomes a page. The first page has the empty position. A stream begins with its newest entry.
 * @type {Record<string, {count: string, read: (from: string, n: number) => (string | number)[], heads: string[],
 *     page: (reply: any, from: string, length: number, n: number) => Page}>} */
const COLLECTIONS = {
  hash: {count: 'HLEN', read: (from, n) => ['HSCAN', from || 0, 'COUNT', n], heads: ['Field', 'Value'],
    page: ([cursor, flat]) => scanned(pairs(flat), cursor)},
  set: {count: 'SCARD', read: (from, n) => ['SSCAN', from || 0, 'COUNT', n], heads: ['Member'],
    page: ([cursor, members]) => scanned(Array.from(members, (member) => [member]), cursor)},
  list: {count: 'LLEN', read: (from, n) => ['LRANGE', ...ranks(from, n)], heads: ['Index', 'Value'],
    page: (values, from, length) => ranked(Array.from(values, (value, i) => [Number(from) + i, value]), from, length)},
  zset: {count: 'ZCARD', read: (from, n) => ['ZRANGE', ...ranks(from, n), 'WITHSCORES'], heads: ['Member', 'Score'],
    page: (reply, from, length) => ranked(pairs(reply.flat()), from, length)},
  stream: {count: 'XLEN', read: (from, n) => ['XREVRANGE', from ? `(${from}` : '+', '-', 'COUNT', n],
    heads: ['Id', 'Field', 'Value'],
    page: (entries, from, length, n) => ({
      rows: [...entries].flatMap(([id, flat]) => pairs(flat).map((pair, i) => [i ? '' : id, ...pair])),
      count: entries.length, next: entries.length === n && (from || n < length) ? entries.at(-1)[0] : undefined})},
};

/** A position is of no use once the key has another type. @param {Open} opened @param {string} type */
const positionOf = ({from}, type) => (from.startsWith(`${type}:`) ? from.slice(type.length + 1) : '');

/** @param {string} type @param {number} length @param {string} from @param {Page} page @returns {Shown} */
function shownOf(type, length, from, {rows, count, next}) {
  const first = type === 'stream' ? `; the newest ${count}` : `; the first ${count}`;
  const later = type === 'stream' ? `; ${count} older` : `; ${count} more`;
  const part = from ? later : count < length ? first : '';
  return {facts: `${type}, ${counted(length, 'element')}${part}`,
    next: next === undefined ? undefined : `${type}:${next}`,
    content: table(COLLECTIONS[type].heads, rows.map((row) => row.map(elementCell)),
      length > 0 ? 'This page has no elements.' : 'It is empty.')};
}

/** @param {string | number | {base64: string}} element */
const elementCell = (element) => html('span', 'data', excerpt(element, SHOWN_CHARACTERS));

/** @param {number} ms a Unix time */
function deadline(ms) {
  const date = new Date(ms), when = Number.isNaN(date.getTime()) ? '' : ` ${date.toLocaleString()},`;
  return `, expires${when} in ${age(Math.max(0, ms - Date.now()))}`;
}

/** @param {Keyspace} keyspace @param {any[][]} commands @returns {Promise<any[]>} */
const transact = async ({name}, commands) => (await api('v1/txn', 'POST', {keyspace: name, commands})).results;

/** @param {Open} opened @param {object} key @param {string} type @param {number} elements
 * @returns {Promise<Shown>} */
async function readCollection(opened, key, type, elements) {
  const {count, read, page} = COLLECTIONS[type], from = positionOf(opened, type);
  const [command, ...rest] = read(from, elements);
  try {
    const [length, reply, expiresMs] =
      await transact(opened.keyspace, [[count, key], [command, key, ...rest], ['PEXPIRETIME', key]]);
    return {...shownOf(type, length, from, page(reply, from, length, elements)), expiresMs};
  } catch (error) {
    if (elements === 1 || !(error instanceof ApiError && error.code === 'TOO_BIG')) throw error;
    return readCollection(opened, key, type, Math.ceil(elements / 10));
  }
}

/** Reads only the beginning of a long string. Returns null for a string that can be shown whole.
 * @param {Keyspace} keyspace @param {object} key @returns {Promise<?Shown>} */
async function readLongString(keyspace, key) {
  const [length, start, expiresMs] =
    await transact(keyspace, [['STRLEN', key], ['GETRANGE', key, 0, SHOWN_BYTES - 1], ['PEXPIRETIME', key]]);
  if (length <= SHOWN_BYTES) return null;
  return {facts: `${size(length)}; only its beginning is shown`, expiresMs,
    content: html('pre', 'data', excerpt(start, SHOWN_BYTES, true))};
}

/** @param {Open} opened @returns {Promise<Shown>} */
async function read(opened) {
  const {keyspace, key: text} = opened;
  if (keyspace.mode !== 'ap') { // an AP keyspace has no transactions
    const key = {base64: btoa(Array.from(keyBytes(text), (byte) => String.fromCharCode(byte)).join(''))};
    const [type] = await transact(keyspace, [['TYPE', key]]);
    if (type === 'none') return MISSING;
    if (type !== 'string') return readCollection(opened, key, type, SHOWN_ELEMENTS);
    const long = await readLongString(keyspace, key);
    if (long) return long;
  }
  const found = await api(`v1/kv/${keyspace.name}/?format=json&key=${keyParameter(text)}`);
  const {members, siblings, expire_ms: expiresMs} = found;
  if (members) { // The node returns all members of an AP set at once.
    const from = positionOf(opened, 'set'), [first, last] = ranks(from, SHOWN_ELEMENTS);
    const rows = Array.from(members.slice(first, last + 1), (member) => [member]);
    return {...shownOf('set', members.length, from, ranked(rows, from, members.length)), expiresMs};
  }
  if (siblings) {
    const rows = Array.from(siblings.slice(0, SHOWN_ELEMENTS), (sibling) => [elementCell(sibling)]);
    return {facts: counted(siblings.length, 'concurrent value'), expiresMs, content: table(['Value'], rows, '')};
  }
  const length = found.value_base64 === undefined ? new Blob([found.value]).size : atob(found.value_base64).length;
  const facts = [size(length), found.version && `version ${found.version}`, `partition ${found.partition}`];
  return {facts: facts.filter(Boolean).join(', '), expiresMs,
    content: html('pre', 'data', excerpt(valueOf(found), SHOWN_BYTES))};
}

/** Draws what changes with time alone. @param {Shown} shown @param {number} [readAt] */
function drawTimes({facts, expiresMs = 0}, readAt) {
  replaceIfChanged(find('#key-facts'), new Text(facts + (expiresMs > 0 ? deadline(expiresMs) : '')));
  find('#key-read').textContent =
    readAt === undefined ? '' : `Read at ${new Date(readAt).toLocaleTimeString()}, ${age(Date.now() - readAt)} ago`;
}

/** @param {Shown} shown */
function draw(shown) {
  find('#key-name').textContent = open ? keyTitle(open.key, SHOWN_CHARACTERS) : 'Choose a key';
  drawTimes(shown, open?.readAt);
  replaceIfChanged(find('#key-value'), ...(shown.content ? [shown.content] : []));
  find('#key-controls').hidden = !open?.shown;
  find('#value-back').hidden = !open?.from;
  find('#value-more').hidden = shown.next === undefined;
}

export function clearValue() {
  open = null;
  draw({facts: ''});
}

/** @returns {string | undefined} where the page after the one on the screen begins */
export const nextPosition = () => open?.shown?.next;

/** Reads the open key again, which stays on the screen meanwhile. Only one read runs at a time, so a key that changes
 * faster than it can be read is still shown. */
export async function rereadValue() {
  const current = open;
  if (!current) return;
  current.isOutdated = true;
  if (current.isReading) return;
  current.isReading = true;
  while (current === open && current.isOutdated) {
    current.isOutdated = false;
    const begunAt = Date.now();
    current.shown = await read(current).catch((error) => (error instanceof ApiError && error.code === 'NOT_FOUND'
      ? MISSING : {facts: messageOf(error), hasFailed: isTransient(error)}));
    current.readAt = begunAt;
    if (current === open) draw(current.shown);
  }
  current.isReading = false;
}

/** @param {Keyspace} keyspace @param {string} key @param {string} from as in Open */
export function showValue(keyspace, key, from) {
  open = {keyspace, key, from};
  draw({facts: 'Reading…'});
  rereadValue();
}

/** Updates the times, and reads the key again once its deadline has passed or if the last read failed. */
export function tickValue() {
  if (!open?.shown) return;
  const {hasFailed, expiresMs = 0} = open.shown;
  drawTimes(open.shown, open.readAt);
  if (!open.isReading && (hasFailed || (expiresMs > 0 && expiresMs <= Date.now()))) rereadValue();
}
