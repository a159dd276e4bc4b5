// Live changes of a keyspace, from its feed.
import {absolute, bytesOf, find, html, keyOf, keyParameter, keyTitle, printable, replaceIfChanged, shortened, table}
  from './common.js';

/** @typedef {{type: string, key?: string, key_base64?: string, value?: string, value_base64?: string,
 *     time_ms: number}} Change */

const CHANGES_SHOWN = 20, SHOWN_CHARACTERS = 80, DRAW_MS = 250;
/** @type {?{url: string, source: EventSource, timer: number}} */
let watch = null;

/** @param {Change} change */
function rowOf(change) {
  const hasValue = change.value !== undefined || change.value_base64 !== undefined;
  const value = hasValue ? printable(bytesOf(change.value, change.value_base64)) : '';
  return [html('span', 'nowrap', new Date(change.time_ms).toLocaleTimeString()), change.type,
    html('span', 'data', change.type === 'flush' ? '' : keyTitle(keyOf(change), SHOWN_CHARACTERS)),
    html('span', 'data', shortened(value, SHOWN_CHARACTERS))];
}

/** @param {string} mood @param {string} text */
function say(mood, text) {
  find('#changes-state').className = mood;
  find('#changes-state').textContent = text;
}

export function hideChanges() {
  watch?.source.close();
  clearInterval(watch?.timer);
  watch = null;
  say('', '');
  find('#changes').replaceChildren();
}

/** @param {string} url @param {(changed: Set<?string>) => void} onChanged */
function follow(url, onChanged) {
  const source = new EventSource(absolute(url));
  /** @type {Change[]} newest first */
  let latest = [];
  /** @type {Set<?string>} since they were last drawn */
  let changed = new Set();
  const draw = () => replaceIfChanged(find('#changes'),
    table(['When', 'Change', 'Key', 'Value'], latest.map(rowOf), 'Nothing has changed yet.'));
  say('muted', 'connecting');
  source.addEventListener('cursor', () => {
    say('good', 'following');
    draw();
  });
  source.onmessage = ({data}) => {
    const change = JSON.parse(data);
    latest = [change, ...latest.slice(0, CHANGES_SHOWN - 1)];
    changed.add(change.type === 'flush' ? FLUSHED : keyOf(change));
  };
  source.onerror = (event) => { // the browser resumes from its cursor, unless the node refuses that
    const why = event instanceof MessageEvent ? `: ${JSON.parse(event.data).error.message}` : '';
    const hasEnded = source.readyState === EventSource.CLOSED;
    say('bad', hasEnded ? 'stopped; tick the box again to start anew' : `interrupted${why}`);
  };
  const timer = setInterval(() => {
    if (changed.size === 0) return;
    draw();
    onChanged(changed);
    changed = new Set();
  }, DRAW_MS);
  return {url, source, timer};
}

/** Stands for every key among those that have changed. */
export const FLUSHED = null;

/** @param {import('./common.js').Keyspace} keyspace @param {string} prefix @param {boolean} isWanted
 * @param {(changed: Set<?string>) => void} onChanged gets the keys */
export function showChanges({name, feed, mode}, prefix, isWanted, onChanged) {
  const url = feed && isWanted ? `v1/watch/${name}?prefix=${keyParameter(prefix)}` : '';
  find('#live-switch').hidden = !feed;
  if (url !== (watch?.url ?? '')) hideChanges();
  if (url && !watch) watch = follow(url, onChanged);
  if (url) return;
  const advice = mode === 'ap' ? ['An AP keyspace has no change feed.']
    : ['This keyspace has no change feed: ', html('code', '', `kvctl keyspace alter ${name} --feed 1h`)];
  replaceIfChanged(find('#changes'), ...(feed ? [] : [html('p', 'muted', ...advice)]));
}
