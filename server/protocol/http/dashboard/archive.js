// The cluster's role, and the state of its archive. The nodes know the archive only by its archiver's reports.
import {age, find, html, replaceIfChanged, table} from './common.js';

/** @typedef {import('./common.js').Archive} Archive */
/** @typedef {import('./common.js').Snapshot} Snapshot */

/** Returns the role as the node that served the page knows it, or else as another does.
 * @param {Snapshot} snapshot @returns {string | undefined} */
export function roleOf({cluster, reports}) {
  const report = reports.get(cluster.node) ?? [...reports.values()][0];
  return report?.role;
}

/** @param {Snapshot} snapshot @returns {Archive | undefined} the newest report of the archiver that any node has */
const archiveOf = ({reports}) => [...reports.values()].flatMap((report) => report.archive ?? [])
  .sort((a, b) => (a.report_age_ms ?? Infinity) - (b.report_age_ms ?? Infinity))[0];

/** @param {Snapshot} snapshot @param {string} subject */
const isBehind = ({reports}, subject) => [...reports.values()].some(({findings}) =>
  findings.some((finding) => finding.check === 'archive_behind' && finding.subject === subject));

/** Returns a paragraph on each thing that keeps moments from being restored. @param {Archive} archive */
function troublesOf({refusal, damaged_chunk, newest_damaged, gap}) {
  const lines = [];
  if (refusal) lines.push(html('p', 'bad', `The archiver was refused: ${refusal}.`));
  if (damaged_chunk) {
    lines.push(html('p', newest_damaged ? 'bad' : 'warn', `Chunk ${damaged_chunk} is missing or damaged. `,
      newest_damaged ? 'The newest moments cannot be restored until the archiver has taken a new base.'
        : 'Some older moments cannot be restored.'));
  }
  const start = age(gap?.start_age_ms ?? 0);
  if (!gap) return lines.length > 0 ? lines : [html('p', 'muted', 'No gap and no damage is known.')];
  if (gap.end_age_ms === null) lines.push(html('p', 'bad', `A gap began ${start} ago, and has not ended.`));
  else lines.push(html('p', 'warn', `The newest gap lasted from ${start} ago until ${age(gap.end_age_ms)} ago.`));
  return lines;
}

/** @param {Snapshot} snapshot @param {Archive} archive @param {Archive['keyspaces'][number]} entry
 * @param {boolean} isAp @returns {[string, string]} the mood and the text of a keyspace's state */
function stateOf(snapshot, {refusal, damaged_chunk, newest_damaged, gap}, {keyspace, age_ms, lags}, isAp) {
  if (refusal) return ['bad', 'no longer archived'];
  if (newest_damaged && !isAp) return ['bad', 'cannot be restored'];
  if (damaged_chunk && isAp) return ['warn', 'may be damaged too; only kvctl backup verify checks AP backups'];
  if (age_ms === null) return ['warn', lags ? 'left out, because it was unavailable' : 'not archived yet'];
  if (gap?.end_age_ms === null && !isAp) return ['bad', 'in a gap'];
  if (lags) return ['warn', 'lags, because it is unavailable'];
  const subjects = ['cluster', isAp ? 'AP keyspaces' : `keyspace ${keyspace}`];
  if (subjects.some((subject) => isBehind(snapshot, subject))) return ['warn', 'behind'];
  return ['', isAp ? 'saved whole at intervals' : 'archived continuously'];
}

/** @param {Snapshot} snapshot */
export function drawArchive(snapshot) {
  const {cluster, reports} = snapshot, archive = archiveOf(snapshot);
  const ages = [...reports.values()].flatMap((report) => report.backup_age_ms ?? []);
  const backup = ages.length > 0 ? `${age(Math.min(...ages))} ago` : 'none recorded';
  find('#backup').textContent = reports.size > 0 ? `role: ${roleOf(snapshot)}; last backup: ${backup}` : '';
  find('#archive-section').hidden = !archive;
  if (!archive) return;
  const rows = archive.keyspaces.flatMap((entry) => {
    const keyspace = cluster.keyspaces.find(({id}) => id === entry.keyspace);
    if (!keyspace) return [];
    return [[keyspace.name, entry.age_ms === null ? 'none' : `${age(entry.age_ms)} ago`,
      html('span', ...stateOf(snapshot, archive, entry, keyspace.mode === 'ap'))]];
  });
  const reported = archive.report_age_ms === null ? '' : `as the archiver reported ${age(archive.report_age_ms)} ago`;
  find('#archive-source').textContent =
    [archive.timeline && `timeline ${archive.timeline}`, reported].filter(Boolean).join(', ');
  replaceIfChanged(find('#archive'), ...troublesOf(archive), table(['Keyspace', 'Newest moment', 'State'], rows, ''));
}
