// The two kinds of drawing: a line chart over time, and the nodes with their links.
import {FAILURES, UNKNOWN, age, colour, html, isLinked, labelled, short, svg} from './common.js';

const WIDTH = 400, HEIGHT = 170, LEFT = 58, TOP = 8, BOTTOM = 18;
const GAP_SECONDS = 30; // points further apart are not joined

/** @typedef {{time: number, values: (number | null)[], isPartial?: boolean}} Point
 *     The time is in seconds. Each series has one value, or null if that is unknown. A partial point is dashed. */

/** The next of 1, 2, 4, 10, 20 and so on. @param {number} value */
function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * ([1, 2, 4].find((step) => value <= step * power) ?? 10);
}

export class Chart {
  /** @param {HTMLElement} element @param {string[]} names of the series
   * @param {{width?: number, mayCoincide?: boolean, format?: (value: number) => string, base?: number}} [options]
   *     mayCoincide: earlier lines are drawn wider; base: the factor between the units of `format` */
  constructor(element, names, {width = WIDTH, mayCoincide = false, format = short, base = 1000} = {}) {
    this.mayCoincide = mayCoincide;
    this.element = element;
    this.names = names;
    this.colours = names.map((name, series) => (name === 'failed' ? FAILURES : series));
    this.width = width;
    this.format = format;
    this.base = base;
    this.seconds = 60;
    /** @type {Point[]} */
    this.points = [];
    this.draw();
  }

  /** One series for each node, in its colour. @param {number[]} ids */
  setNodes(ids) {
    this.names = ids.map((id) => `${id}:`);
    this.colours = ids.map((id) => id - 1);
  }

  /** @param {Point[]} points oldest first @param {number} seconds how far back from the last one */
  show(points, seconds) {
    const now = points.at(-1)?.time ?? 0;
    this.seconds = seconds;
    this.points = points.filter((point) => point.time > now - seconds);
    this.draw();
  }

  /** @param {Point['values']} values */
  add(values) {
    this.show([...this.points, {time: performance.now() / 1000, values}], this.seconds);
  }

  draw() {
    const last = this.points.at(-1), now = last?.time ?? 0;
    const peak = Math.max(0, ...this.points.map((point) => Math.max(0, ...point.values.map((value) => value ?? 0))));
    const unit = this.base ** Math.floor(Math.log(Math.max(1, peak)) / Math.log(this.base));
    const max = unit * roundUp(peak / unit || 1);
    const covered = now - (this.points[0]?.time ?? 0), step = covered > 120 ? 60 : 5;
    const span = Math.min(this.seconds, Math.max(10, Math.ceil(covered / step) * step));
    /** @param {number} time */
    const x = (time) => this.width - 2 - ((now - time) / span) * (this.width - 2 - LEFT);
    /** @param {number} value */
    const y = (value) => TOP + (1 - value / max) * (HEIGHT - TOP - BOTTOM);
    const grid = [0, max / 2, max].flatMap((value) => [
      svg('line', {class: 'axis', x1: LEFT, x2: this.width, y1: y(value), y2: y(value)}),
      svg('text', {x: LEFT - 6, y: y(value) + 4, 'text-anchor': 'end'},
        this.points.length > 0 ? this.format(value).replace('.0 ', ' ') : ''),
    ]);
    /** @param {number} series @param {boolean} isDashed */
    const lineOf = (series, isDashed) => {
      let drawnTo = -1;
      const steps = this.points.map(({time, values, isPartial}, i) => {
        const value = values[series], before = this.points[i - 1], earlier = before?.values[series];
        if (value === null || typeof earlier !== 'number' || time - before.time >= GAP_SECONDS) return '';
        if (Boolean(isPartial || before.isPartial) !== isDashed) return '';
        const start = drawnTo === i - 1 ? '' : `M${x(before.time).toFixed(1)},${y(earlier).toFixed(1)}`;
        drawnTo = i;
        return `${start}L${x(time).toFixed(1)},${y(value).toFixed(1)}`;
      });
      const width = this.mayCoincide ? 3 * (this.names.length - series) - 1.5 : 2;
      return svg('path', {class: isDashed ? 'series partial' : 'series', stroke: colour(this.colours[series]),
        'stroke-width': width, d: steps.join('')});
    };
    const lines = this.names.flatMap((_, series) => [lineOf(series, false), lineOf(series, true)]);
    const legend = this.names.map((name, series) => {
      const value = last?.values[series];
      return labelled(this.colours[series], `${name} ${typeof value === 'number' ? this.format(value) : UNKNOWN}`);
    });
    this.element.replaceChildren(
      svg('svg', {viewBox: `0 0 ${this.width} ${HEIGHT}`, 'aria-hidden': 'true'}, ...grid, ...lines,
        svg('text', {x: LEFT, y: HEIGHT - 3}, `${age(1000 * span)} ago`),
        svg('text', {x: this.width, y: HEIGHT - 3, 'text-anchor': 'end'}, 'now')),
      html('div', 'legend', ...legend));
  }
}

/** A link is down if either end says so, and unknown if neither end answers.
 * @param {Element} element
 * @param {Pick<import('./common.js').Snapshot, 'cluster' | 'statuses'>} snapshot */
export function drawTopology(element, snapshot) {
  const {cluster: {nodes}, statuses} = snapshot;
  const radius = Math.min(18, 230 / nodes.length), height = 196;
  const places = nodes.map((_, i) => {
    const angle = (2 * Math.PI * i) / nodes.length, reach = nodes.length === 1 ? 0 : 1;
    return {x: WIDTH / 2 + reach * 115 * Math.sin(angle), y: height / 2 - reach * 76 * Math.cos(angle)};
  });
  /** @param {number} from @param {number} to */
  const isUp = (from, to) => statuses.get(from)?.links?.find((link) => link.node === to)?.up;
  const links = nodes.flatMap((a, i) => nodes.slice(0, i).map((b, k) => {
    const views = [isUp(a.id, b.id), isUp(b.id, a.id)];
    const state = views.includes(false) ? 'down' : views.includes(true) ? 'up' : 'unknown';
    return svg('line', {class: `link ${state}`, x1: places[i].x, y1: places[i].y, x2: places[k].x, y2: places[k].y},
      svg('title', {}, `link ${b.id}–${a.id}: ${state}`));
  }));
  /** A user without the right sees no status at all. @param {number} id */
  const isDown = (id) => statuses.size > 0 && !statuses.has(id) && !isLinked(snapshot, id);
  const circles = nodes.map((node, i) => svg('g', {class: isDown(node.id) ? 'node down' : 'node'},
    svg('circle', {cx: places[i].x, cy: places[i].y, r: radius, fill: colour(node.id - 1)}),
    svg('text', places[i], String(node.id)),
    svg('title', {}, `node ${node.id} at ${node.host}${isDown(node.id) ? ', out of reach' : ''}`)));
  element.setAttribute('viewBox', `0 0 ${WIDTH} ${height}`);
  element.replaceChildren(...links, ...circles);
}
