// What the nodes find wrong, and their recent events. The nodes decide; this only lists each once.
import {age, find, html, isBeyondFault, replaceIfChanged, table} from './common.js';

/** @typedef {import('./common.js').Snapshot} Snapshot */
/** @typedef {import('./common.js').Finding} Finding */

const EVENTS_SHOWN = 12, SAME_EVENT_MS = 5000;
/** @type {Record<string, string>} */
const MOODS = {critical: 'bad', warning: 'warn', info: ''};

/** @param {Snapshot} snapshot @returns {Finding[]} critical ones first */
export function findingsOf({cluster, reports}) {
  /** @type {Map<string, Finding>} */
  const all = new Map();
  for (const finding of [...reports.values()].flatMap((report) => report.findings)) { // as kvctl doctor chooses
    const key = `${finding.check} ${finding.subject}`, known = all.get(key);
    if (!known || (finding.partitions?.length ?? 0) > (known.partitions?.length ?? 0)) all.set(key, finding);
  }
  for (const {id} of cluster.user.may_read_all ? cluster.nodes : []) {
    const isHidden = Boolean(cluster.user.name) && isBeyondFault(cluster, id); // it may run, and find more
    if (reports.has(id) || (all.has(`node_unreachable node ${id}`) && !isHidden)) continue;
    const why = isHidden ? 'A login does not reach beyond the injected fault' : 'It did not answer';
    all.set(`node ${id}`, {check: 'not_examined', severity: 'warning', subject: `node ${id}`, command: 'kvctl doctor',
      text: `node ${id} was not examined`, advice: `${why}. Ask it directly`});
  }
  return [...all.values()].sort((a, b) => Number(b.severity === 'critical') - Number(a.severity === 'critical'));
}

/** Nodes on the two sides of a cut see different things. @param {Finding} finding @param {Snapshot} snapshot */
function witnessesOf({check, subject, partitions}, {reports}) {
  const nodes = [...reports].filter(([, {findings}]) =>
    findings.some((other) => other.check === check && other.subject === subject));
  const dependsOnView = partitions !== undefined || check === 'node_unreachable';
  return dependsOnView && nodes.length < reports.size ? `; seen by node ${nodes.map(([id]) => id).join(', ')}` : '';
}

/** Only the safe command has a button that copies it. @param {Finding} finding */
function commandsOf({advice, command, risky_advice, risky_command}) {
  const safe = html('div', '', html('span', 'muted', `${advice}: `), html('code', '', command), ' ',
    html('button', 'copy', 'Copy'));
  if (!risky_command) return [safe];
  return [safe, html('div', '', html('span', 'muted', `${risky_advice}: `), html('code', 'risky', risky_command))];
}

/** @param {Snapshot} snapshot */
export function drawFindings(snapshot) {
  const rows = findingsOf(snapshot).flatMap((finding) => [
    html('span', `badge ${MOODS[finding.severity]}`, finding.severity),
    html('div', '', html('b', '', finding.text), witnessesOf(finding, snapshot), ...commandsOf(finding))]);
  if (rows.length === 0) rows.push(html('p', 'good', 'Nothing is wrong.'));
  replaceIfChanged(find('#findings'), ...rows);
}

find('#findings').onclick = ({target}) => {
  const command = target instanceof HTMLButtonElement && target.previousElementSibling;
  if (!command) return;
  getSelection()?.selectAllChildren(command);
  document.execCommand('copy'); // navigator.clipboard exists only with TLS or on localhost
};

/** @param {Snapshot} snapshot */
export function drawEvents({reports}) {
  const all = [...reports].flatMap(([node, report]) => report.events.map((event) => ({...event, nodes: [node]})));
  /** @type {typeof all} */
  const shown = [];
  for (const event of all.sort((a, b) => a.age_ms - b.age_ms)) {
    const same = shown.find((other) => (other.topic || other.text) === (event.topic || event.text) &&
      other.severity === event.severity && event.age_ms - other.age_ms < SAME_EVENT_MS &&
      !other.nodes.includes(event.nodes[0]));
    if (same) same.nodes.push(...event.nodes);
    else if (shown.length < EVENTS_SHOWN) shown.push(event);
  }
  /** @param {number[]} nodes */
  const seenBy = (nodes) => (nodes.length > 5 ? `${nodes.length} nodes` : nodes.sort((a, b) => a - b).join(', '));
  const rows = shown.map(({age_ms, severity, text, nodes}) => [html('span', 'nowrap', `${age(age_ms)} ago`),
    html('span', MOODS[severity], text), html('span', 'nowrap', seenBy(nodes))]);
  replaceIfChanged(find('#events'), table(['When', 'Event', 'Seen by'], rows, 'Unknown.'));
}
