// The key browser. It only reads. The address holds all that it shows, so a control only changes the address:
// #keys?keyspace=NAME&prefix=TEXT&cursor=TEXT&key=TEXT&from=TEXT&live=1. Keys and prefixes are as from keyText().
// `cursor` names a page of the list of keys, and `from` a page of the open collection.
import {EVERY_KEY, hideChanges, showChanges} from './changes.js';
import {address, api, find, html, isTransient, keyBytes, keyOf, keyParameter, keyText, keyTitle, messageOf,
  replaceIfChanged, table} from './common.js';
import {failureOf} from './partitions.js';
import {clearValue, nextPosition, rereadValue, showValue, tickValue} from './value.js';

/** @typedef {import('./common.js').Keyspace} Keyspace */
/** @typedef {{key?: string, key_base64?: string, type?: string, version?: string}} Item */

const PAGE_KEYS = 50, PAGE_REQUESTS = 20, SHOWN_CHARACTERS = 200;
const keyspaces = /** @type {HTMLSelectElement} */ (find('#keyspace'));
const prefix = /** @type {HTMLInputElement} */ (find('#prefix'));
const live = /** @type {HTMLInputElement} */ (find('#live'));
/** @type {import('./common.js').Snapshot} */
let snapshot;
const shown = {list: '', value: '', search: '', next: ''}; // what is on the screen; the cursor of the next page

/** @param {Record<string, string | undefined>} changes to the address; undefined removes a parameter
 * @param {{cursor?: string[], from?: string[]}} [earlier] the values of these parameters on the pages before */
function go(changes, earlier = {}) {
  const {query} = address();
  query.set('keyspace', keyspaces.value);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) query.delete(name);
    else query.set(name, value);
  }
  history.pushState({...history.state, ...earlier}, '', `#keys?${query}`);
  render();
}

/** @param {string} key */
const choose = (key) => {
  shown.value = '';
  go({key, from: undefined}, {from: []});
  find('#key-name').scrollIntoView({block: 'nearest'});
};

/** @param {Item} item */
function rowOf(item) {
  const key = keyOf(item), button = html('button', 'data', keyTitle(key, SHOWN_CHARACTERS));
  button.dataset.key = key;
  return [button, item.type ?? 'string', item.version ?? ''];
}

function chosenKey() {
  const typed = address().query.get('key');
  return typed === null ? null : keyText(keyBytes(typed));
}

/** @param {HTMLElement} list */
function markChosen(list) {
  const key = chosenKey();
  for (const button of list.querySelectorAll('button')) {
    button.closest('tr')?.classList.toggle('chosen', button.dataset.key === key);
  }
}

/** @param {Keyspace} keyspace @param {string} start of the keys @param {string} from a cursor; empty at first */
async function readPage(keyspace, start, from) {
  /** @type {Item[]} */
  const items = [];
  /** @type {?string} */
  let cursor = from;
  for (let i = 0; i < PAGE_REQUESTS && cursor !== null && items.length < PAGE_KEYS; i++) {
    const query = `prefix=${keyParameter(start)}&${new URLSearchParams({values: 'false', cursor})}`;
    /** @type {{items: Item[], cursor: ?string}} */
    const page = await api(`v1/kv/${keyspace.name}?${query}&limit=${PAGE_KEYS - items.length}`);
    items.push(...page.items);
    cursor = page.cursor;
  }
  return {items, cursor};
}

/** @param {HTMLElement} content @param {boolean} hasPrevious @param {?string} next */
function drawList(content, hasPrevious = false, next = null) {
  markChosen(content);
  replaceIfChanged(find('#key-list'), content);
  find('#key-back').hidden = !hasPrevious;
  find('#key-more').hidden = next === null;
  shown.next = next ?? '';
}

let searches = 0, isSearching = false, isListOutdated = false;
/** @param {Keyspace} keyspace @param {string} start @param {string} from
 * @param {boolean} isShown This page is on the screen already, and stays there while it is read again. */
async function showList(keyspace, start, from, isShown) {
  const current = ++searches;
  isSearching = true;
  isListOutdated = false;
  if (!isShown) drawList(html('p', 'muted', 'Searching…'));
  try {
    const {items, cursor} = await readPage(keyspace, start, from);
    const none = cursor ? 'No match so far.' : from ? 'No more keys.' : 'No keys.';
    if (current === searches) drawList(table(['Key', 'Type', 'Version'], items.map(rowOf), none), from !== '', cursor);
  } catch (error) {
    if (current !== searches) return;
    drawList(html('p', 'error', messageOf(error)), from !== '');
    isListOutdated = isTransient(error);
  }
  if (current === searches) isSearching = false;
}

/** Forgets the list and the value, so that both are read again when the page is next shown. */
export function hideKeys() {
  searches++;
  shown.list = shown.value = '';
  drawList(html('p', ''));
  clearValue();
  hideChanges();
}

/** @param {string} text why there is no keyspace to show */
function showNothing(text) {
  hideKeys();
  drawList(html('p', 'error', text));
}

/** @param {Set<?string>} keys */
function onChanged(keys) {
  isListOutdated = true; // The next poll reads the list again.
  if (keys.has(EVERY_KEY) || keys.has(chosenKey())) rereadValue();
}

function render() {
  const {cluster} = snapshot, {query} = address(), names = cluster.keyspaces.map(({name}) => name);
  const wanted = query.get('keyspace') ?? (names.includes(cluster.user.start) ? cluster.user.start : names[0]);
  const keyspace = cluster.keyspaces.find(({name}) => name === wanted);
  const start = query.get('prefix') ?? '', cursor = query.get('cursor') ?? '', key = chosenKey();
  if (names.join() !== Array.from(keyspaces.options, ({value}) => value).join()) {
    keyspaces.replaceChildren(...names.map((option) => new Option(option)));
    shown.search = '';
  }
  if (shown.search !== `${wanted} ${start}`) [keyspaces.value, prefix.value] = [wanted, start];
  shown.search = `${wanted} ${start}`;
  live.checked = query.has('live');
  if (!keyspace) return showNothing(wanted ? `This user can read no keyspace ${wanted}.` : 'No keyspace is readable.');

  const from = query.get('from') ?? '';
  const list = JSON.stringify([keyspace.id, start, cursor]), value = JSON.stringify([keyspace.id, key, from]);
  if (list !== shown.list || (isListOutdated && !isSearching)) showList(keyspace, start, cursor, list === shown.list);
  if (value === shown.value) tickValue();
  else if (key === null) clearValue();
  else showValue(keyspace, key, from);
  Object.assign(shown, {list, value});
  markChosen(find('#key-list'));
  const isHeldUp = cluster.partitions.some((each) => each.keyspace === keyspace.id && failureOf(each, snapshot));
  showChanges(keyspace, {prefix: start, key, isWanted: live.checked, isHeldUp, isReadOnly: cluster.read_only},
    onChanged);
}

function search() {
  shown.list = '';
  go({prefix: prefix.value || undefined, cursor: undefined, key: undefined, from: undefined}, {cursor: [], from: []});
}

find('#key-search').onsubmit = (event) => {
  event.preventDefault();
  search();
};
find('#key-list').onclick = ({target}) => {
  if (target instanceof HTMLButtonElement) choose(target.dataset.key ?? '');
};
keyspaces.onchange = search;
live.onchange = () => go({live: live.checked ? '1' : undefined});
find('#key-lookup').onclick = () => choose(prefix.value);
find('#key-refresh').onclick = () => {
  onChanged(new Set([EVERY_KEY]));
  render();
};

/** @param {'cursor' | 'from'} name of the parameter that names the page @param {string | undefined} next its value */
const turnForward = (name, next) =>
  go({[name]: next}, {[name]: [...history.state?.[name] ?? [], address().query.get(name) ?? '']});
/** @param {'cursor' | 'from'} name */
function turnBack(name) {
  /** @type {string[]} a pasted address has none, and leads back to the first page */
  const earlier = history.state?.[name] ?? [];
  go({[name]: earlier.at(-1) || undefined}, {[name]: earlier.slice(0, -1)});
}
/** A cursor belongs to the prefix that it was made for. @param {() => void} turn */
const pager = (turn) => () => (prefix.value === (address().query.get('prefix') ?? '') ? turn() : search());
find('#key-more').onclick = pager(() => turnForward('cursor', shown.next));
find('#key-back').onclick = pager(() => turnBack('cursor'));
find('#value-more').onclick = () => turnForward('from', nextPosition());
find('#value-back').onclick = () => turnBack('from');

/** @param {import('./common.js').Snapshot} latest */
export async function showKeys(latest) {
  snapshot = latest;
  render();
}
