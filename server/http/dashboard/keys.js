// The key browser. It only reads. The address holds all that it shows, so a control only changes the address:
// #keys?keyspace=NAME&prefix=TEXT&cursor=TEXT&key=TEXT&live=1, with key_base64 for a key that is not UTF-8.
import {FLUSHED, hideChanges, showChanges} from './changes.js';
import {address, api, find, html, messageOf, table} from './common.js';
import {clearValue, showValue, titleOf} from './value.js';

/** @typedef {import('./common.js').Keyspace} Keyspace */
/** @typedef {import('./value.js').Name} Name */
/** @typedef {Name & {type?: string, version?: string}} Item */

const PAGE_KEYS = 50, PAGE_REQUESTS = 20;
const BASE64 = /^([a-z\d+/]{4})*([a-z\d+/]{2}==|[a-z\d+/]{3}=)?$/i;
const keyspaces = /** @type {HTMLSelectElement} */ (find('#keyspace'));
const prefix = /** @type {HTMLInputElement} */ (find('#prefix'));
const live = /** @type {HTMLInputElement} */ (find('#live'));
/** @type {import('./common.js').Cluster} */
let cluster;
const shown = {list: '', value: '', search: '', next: ''}; // what is on the screen; the cursor of the next page

/** @param {Record<string, string | undefined>} changes to the address; undefined removes a parameter
 * @param {string[]} [earlier] the cursors of the pages before this one */
function go(changes, earlier = history.state?.earlier ?? []) {
  const {query} = address();
  query.set('keyspace', keyspaces.value);
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined) query.delete(name);
    else query.set(name, value);
  }
  history.pushState({earlier}, '', `${location.href.split('#')[0]}#keys?${query}`);
  render();
}

/** @param {Name} name */
const choose = ({key, key_base64}) => {
  shown.value = '';
  go({key, key_base64});
  find('#key-name').scrollIntoView({block: 'nearest'});
};

/** @param {Item} item */
function rowOf(item) {
  const button = html('button', 'data', titleOf(item));
  button.onclick = () => choose(item);
  return [button, item.type ?? 'string', item.version ?? ''];
}

/** @returns {?Name} */
function chosenKey() {
  const {query} = address(), key = query.get('key'), base64 = query.get('key_base64');
  if (key !== null) return {key};
  return base64 !== null && BASE64.test(base64) ? {key_base64: base64} : null;
}

function markChosen() {
  const name = chosenKey();
  for (const button of find('#key-list').querySelectorAll('button')) {
    button.closest('tr')?.classList.toggle('chosen', name !== null && button.textContent === titleOf(name));
  }
}

/** @param {Keyspace} keyspace @param {string} start of the keys @param {string} from a cursor; empty at first */
async function readPage(keyspace, start, from) {
  /** @type {Item[]} */
  const items = [];
  /** @type {?string} */
  let cursor = from;
  for (let i = 0; i < PAGE_REQUESTS && cursor !== null && items.length < PAGE_KEYS; i++) {
    const query = new URLSearchParams({prefix: start, values: 'false', cursor});
    /** @type {{items: Item[], cursor: ?string}} */
    const page = await api(`v1/kv/${keyspace.name}?${query}&limit=${PAGE_KEYS - items.length}`);
    items.push(...page.items);
    cursor = page.cursor;
  }
  return {items, cursor};
}

/** @param {HTMLElement} content @param {boolean} hasPrevious @param {?string} next */
function drawList(content, hasPrevious = false, next = null) {
  find('#key-list').replaceChildren(content);
  find('#key-back').hidden = !hasPrevious;
  find('#key-more').hidden = next === null;
  shown.next = next ?? '';
  markChosen();
}

let searches = 0;
/** @param {Keyspace} keyspace @param {string} start @param {string} from */
async function showList(keyspace, start, from) {
  const current = ++searches;
  drawList(html('p', 'muted', 'Searching…'));
  try {
    const {items, cursor} = await readPage(keyspace, start, from);
    const none = cursor ? 'No match so far.' : from ? 'No more keys.' : 'No keys.';
    if (current === searches) drawList(table(['Key', 'Type', 'Version'], items.map(rowOf), none), from !== '', cursor);
  } catch (error) {
    if (current === searches) drawList(html('p', 'error', messageOf(error)), from !== '');
  }
}

/** @param {string} text why there is no keyspace to show */
function showNothing(text) {
  searches++;
  shown.list = shown.value = '';
  drawList(html('p', 'error', text));
  clearValue();
  hideChanges();
}

function render() {
  const {query} = address(), names = cluster.keyspaces.map(({name}) => name);
  const wanted = query.get('keyspace') ?? (names.includes(cluster.user.start) ? cluster.user.start : names[0]);
  const keyspace = cluster.keyspaces.find(({name}) => name === wanted);
  const start = query.get('prefix') ?? '', cursor = query.get('cursor') ?? '', name = chosenKey();
  if (names.join() !== Array.from(keyspaces.options, ({value}) => value).join()) {
    keyspaces.replaceChildren(...names.map((option) => new Option(option)));
    shown.search = '';
  }
  if (shown.search !== `${wanted} ${start}`) [keyspaces.value, prefix.value] = [wanted, start];
  shown.search = `${wanted} ${start}`;
  live.checked = query.has('live');
  if (!keyspace) return showNothing(wanted ? `This user can read no keyspace ${wanted}.` : 'No keyspace is readable.');

  const list = JSON.stringify([keyspace.id, start, cursor]), value = JSON.stringify([keyspace.id, name]);
  if (list !== shown.list) showList(keyspace, start, cursor);
  if (value !== shown.value && name) showValue(keyspace, name, false);
  if (value !== shown.value && !name) clearValue();
  Object.assign(shown, {list, value});
  markChosen();
  showChanges(keyspace, start, live.checked, (changed) => {
    const open = chosenKey();
    if (open && (changed.has(FLUSHED) || changed.has(titleOf(open)))) showValue(keyspace, open, true);
  });
}

function search() {
  shown.list = '';
  go({prefix: prefix.value || undefined, cursor: undefined, key: undefined, key_base64: undefined}, []);
}

find('#key-search').onsubmit = (event) => {
  event.preventDefault();
  search();
};
keyspaces.onchange = search;
live.onchange = () => go({live: live.checked ? '1' : undefined});
find('#key-lookup').onclick = () => choose({key: prefix.value});
/** A cursor belongs to the prefix that it was made for. @param {() => void} turn */
const pager = (turn) => () => (prefix.value === (address().query.get('prefix') ?? '') ? turn() : search());
find('#key-more').onclick = pager(() =>
  go({cursor: shown.next}, [...history.state?.earlier ?? [], address().query.get('cursor') ?? '']));
find('#key-back').onclick = pager(() => {
  /** @type {string[]} a pasted address has none, and leads back to the first page */
  const earlier = history.state?.earlier ?? [];
  go({cursor: earlier.at(-1) || undefined}, earlier.slice(0, -1));
});

/** @param {import('./common.js').Snapshot} snapshot */
export async function showKeys(snapshot) {
  cluster = snapshot.cluster;
  render();
}
