// Live changes of a keyspace, from its feed.
import {absolute, excerpt, find, html, keyOf, keyParameter, keyTitle, replaceIfChanged, table, valueOf}
  from './common.js';

/** @typedef {{type: string, key?: string, key_base64?: string, value?: string, value_base64?: string,
 *     time_ms: number}} Change */

/** @typedef {{url: string, source: EventSource, mood: 'good' | 'muted' | 'bad', state: string}} Stream */
/** @typedef {{id: string, search?: Stream, key?: Stream, latest: Change[], changed: Set<?string>, timer: number,
 *     isHeldUp: boolean}} Watch
 *     `search` follows the prefix, and `key` the open key if that lacks the prefix. `latest` begins with the newest
 *     change. `changed` has the keys that have changed since the last drawing. */

const CHANGES_SHOWN = 20, SHOWN_CHARACTERS = 80, DRAW_MS = 250;
/** Stands for every key among those that have changed. */
export const EVERY_KEY = null;
/** @type {?Watch} */
let watch = null;

/** @param {Change} change */
function rowOf(change) {
  return [html('span', 'nowrap', new Date(change.time_ms).toLocaleTimeString()), change.type,
    html('span', 'data', change.type === 'flush' ? '' : keyTitle(keyOf(change), SHOWN_CHARACTERS)),
    html('span', 'data', excerpt(valueOf(change), SHOWN_CHARACTERS))];
}

/** @param {string} mood @param {string} text */
function say(mood, text) {
  find('#changes-state').className = mood;
  find('#changes-state').textContent = text;
}

export function hideChanges() {
  watch?.search?.source.close();
  watch?.key?.source.close();
  clearInterval(watch?.timer);
  watch = null;
  say('', '');
  find('#changes').replaceChildren();
}

/** @param {Watch} into @param {string} url @param {?string} only the one key to report, or null for all
 * @returns {Stream} */
function follow(into, url, only) {
  const source = new EventSource(absolute(url));
  /** @type {Stream} */
  const stream = {url, source, mood: 'muted', state: 'connecting'};
  source.onopen = () => { // The feed reports only what changes from now on, so earlier reads are repeated.
    Object.assign(stream, {mood: 'good', state: 'following'});
    into.changed.add(only ?? EVERY_KEY);
  };
  source.onmessage = ({data}) => {
    const change = JSON.parse(data), key = change.type === 'flush' ? EVERY_KEY : keyOf(change);
    if (only !== null && key !== only) return;
    into.latest = [change, ...into.latest.slice(0, CHANGES_SHOWN - 1)];
    into.changed.add(key);
  };
  source.onerror = (event) => { // the browser resumes from its cursor, unless the node refuses that
    const why = event instanceof MessageEvent ? `: ${JSON.parse(event.data).error.message}` : '';
    const hasEnded = source.readyState === EventSource.CLOSED;
    stream.mood = 'bad';
    stream.state = hasEnded ? 'stopped; tick the box again to start anew' : `interrupted${why}`;
  };
  return stream;
}

/** @param {Watch} watched */
function drawState({search, key, isHeldUp}) {
  const troubled = [search, key].find((stream) => stream && stream.mood !== 'good');
  if (troubled) say(troubled.mood, troubled.state);
  else if (isHeldUp) say('warn', 'waiting for partitions that are out of service');
  else say('good', 'following');
}

/** @param {string} id @param {(changed: Set<?string>) => void} onChanged */
function begin(id, onChanged) {
  /** @type {Watch} */
  const begun = {id, latest: [], changed: new Set(), isHeldUp: false, timer: setInterval(() => {
    if (begun.changed.size > 0) {
      replaceIfChanged(find('#changes'),
        table(['When', 'Change', 'Key', 'Value'], begun.latest.map(rowOf), 'Nothing has changed yet.'));
      onChanged(begun.changed);
      begun.changed = new Set();
    }
    drawState(begun);
  }, DRAW_MS)};
  return begun;
}

/** Says why the keyspace has no feed, or how to give it one.
 * @param {import('./common.js').Keyspace} keyspace @param {boolean} isReadOnly */
function feedAdvice({name, mode}, isReadOnly) {
  if (mode === 'ap') return ['An AP keyspace has no change feed.'];
  if (isReadOnly) return ['Change feeds begin to run when this cluster takes writes.'];
  return ['This keyspace has no change feed: ', html('code', '', `kvctl keyspace alter ${name} --feed 1h`)];
}

/** @param {import('./common.js').Keyspace} keyspace
 * @param {{prefix: string, key: ?string, isWanted: boolean, isHeldUp: boolean, isReadOnly: boolean}} options
 *     isHeldUp: some partition of the keyspace does not serve, so its changes may be missing
 * @param {(changed: Set<?string>) => void} onChanged gets the keys */
export function showChanges(keyspace, {prefix, key, isWanted, isHeldUp, isReadOnly}, onChanged) {
  const {id, name, feed} = keyspace;
  /** @param {string} start */
  const urlOf = (start) => `v1/watch/${name}?prefix=${keyParameter(start)}`;
  const wanted = feed && isWanted ? `${id} ${prefix}` : '';
  find('#live-switch').hidden = !feed;
  if (wanted !== (watch?.id ?? '')) hideChanges();
  if (!wanted) {
    replaceIfChanged(find('#changes'), ...(feed ? [] : [html('p', 'muted', ...feedAdvice(keyspace, isReadOnly))]));
    return;
  }
  watch ??= begin(wanted, onChanged);
  watch.search ??= follow(watch, urlOf(prefix), null);
  watch.isHeldUp = isHeldUp;
  const keyUrl = key === null || urlOf(key).startsWith(urlOf(prefix)) ? undefined : urlOf(key);
  if (keyUrl !== watch.key?.url) {
    watch.key?.source.close();
    watch.key = keyUrl === undefined ? undefined : follow(watch, keyUrl, key);
  }
  if (watch.changed.size === 0) drawState(watch);
}
