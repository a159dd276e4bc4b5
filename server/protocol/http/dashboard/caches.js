// The keyspaces that have a budget: how full they are, and how well they serve as caches.
import {UNKNOWN, find, html, replaceIfChanged, short, size, sum, table} from './common.js';

/** @typedef {import('./common.js').Budget} Budget */
/** @typedef {import('./common.js').Snapshot} Snapshot */

/** Returns what each node says of a keyspace's budget, beginning with the node that served the page. Every node knows
 * the use of the whole keyspace, but counts only its own lookups and evictions.
 * @param {Snapshot} snapshot @param {number} id of the keyspace @returns {Budget[]} empty if it has no budget */
export const budgetsOf = ({cluster, statuses}, id) => [...statuses]
  .sort(([a], [b]) => Number(b === cluster.node) - Number(a === cluster.node))
  .flatMap(([, {budgets = []}]) => budgets.filter(({keyspace}) => keyspace === id));

/** @param {Budget} budget */
function useOf({used_bytes, max_bytes}) {
  const bar = html('progress', '');
  bar.setAttribute('value', String(used_bytes / max_bytes));
  return html('span', '', bar, `${size(used_bytes)} (${Math.round((100 * used_bytes) / max_bytes)}%)`);
}

/** @param {string} name @param {Budget[]} budgets */
function rowOf(name, budgets) {
  const [{eviction = UNKNOWN, max_bytes}] = budgets;
  const hits = sum(budgets.map((budget) => budget.hits)), lookups = hits + sum(budgets.map(({misses}) => misses));
  return [name, eviction === 'none' ? 'none: refuses growth' : eviction, size(max_bytes), useOf(budgets[0]),
    lookups > 0 ? `${((100 * hits) / lookups).toFixed(1)}% of ${short(lookups)}` : 'no lookups',
    short(sum(budgets.map(({evicted_keys}) => evicted_keys)))];
}

/** @param {Snapshot} snapshot */
export function drawCaches(snapshot) {
  const {cluster, statuses} = snapshot;
  const rows = cluster.keyspaces.flatMap(({id, name}) => {
    const budgets = budgetsOf(snapshot, id);
    return budgets.length > 0 ? [rowOf(name, budgets)] : [];
  });
  const nodes = statuses.size < cluster.nodes.length ? 'each node in reach' : 'each node';
  find('#caches-section').hidden = rows.length === 0;
  find('#caches-scope').textContent = `hits and evictions since the start of ${nodes}`;
  replaceIfChanged(find('#caches'),
    table(['Keyspace', 'Policy', 'Budget', 'Use', 'Hit ratio', 'Evicted keys'], rows, ''));
}
