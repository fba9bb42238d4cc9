// Draws the elements with data-chart; see the type chart in chart.go.
const keepSeconds = 15 * 60;
const plots = new Map();

const compact = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });
const clock = (t, timeStyle) => new Date(t * 1000).toLocaleTimeString("en-GB", { timeStyle });

// color resolves a variable of the style sheet, which a canvas cannot do.
const color = (el, name, alpha = 1) => () => {
  el.style.outlineColor = `rgb(from var(--${name}) r g b / ${alpha})`;
  return getComputedStyle(el).outlineColor;
};

// collect adds a sample to the earlier ones of this tab, and returns all of them.
function collect(id, [sample]) {
  const key = `${location.pathname}#${id}`;
  const earlier = JSON.parse(sessionStorage.getItem(key) ?? "[]");
  const points = [...earlier.filter(([t]) => t > sample[0] - keepSeconds && t < sample[0]), sample];
  sessionStorage.setItem(key, JSON.stringify(points));
  return points;
}

function create(el, { labels, step }) {
  const size = () => ({ width: el.clientWidth, height: 150 });
  const axis = { stroke: color(el, "muted"), font: `11px ${getComputedStyle(el).fontFamily}`, ticks: { show: false } };
  const series = labels.map((label, i) => ({
    label,
    stroke: color(el, ["brand", "info"][i]),
    fill: color(el, ["brand", "info"][i], step ? 0.8 : 0.1),
    width: step ? 0 : 2,
    paths: step ? uPlot.paths.bars({ size: [0.75], align: 1, radius: 0.12 }) : undefined,
    points: { show: (u) => u.data[0].length === 1, size: 8 },
    value: (u, v, s) => (v ?? u.data[s]?.at(-1))?.toLocaleString("en", { maximumFractionDigits: 1 }) ?? "",
  }));
  const plot = new uPlot({
    ...size(),
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    scales: {
      x: { range: ({ data: [t] }) => [t[0], Math.max(t.at(-1) + step, t[0] + 60)] },
      y: { range: (u, min, max) => [0, Math.max(4, max * 1.1)] },
    },
    axes: [
      { ...axis, size: 26, space: 80, grid: { show: false }, values: (u, ts) => ts.map((t) => clock(t, step ? "short" : "medium")) },
      { ...axis, size: 44, space: 22, grid: { stroke: color(el, "line"), width: 1 }, values: (u, vs) => vs.map(compact.format) },
    ],
    series: [{ value: (u, t) => clock(t ?? u.data[0].at(-1), "medium") }, ...series],
  }, [[]], el);
  new ResizeObserver(() => plot.setSize(size())).observe(el);
  return plot;
}

// drawCharts shows the data of a page, which is this one or a newer copy.
export function drawCharts(page) {
  for (const { id, dataset } of page.querySelectorAll("[data-chart]")) {
    const el = document.getElementById(id);
    if (!el) continue;
    const chart = JSON.parse(dataset.chart);
    const points = chart.step ? chart.points : collect(id, chart.points);
    if (!plots.has(id)) plots.set(id, create(el, chart));
    plots.get(id).setData(points[0].map((_, column) => points.map((p) => p[column])));
  }
}

export function redrawCharts() {
  for (const plot of plots.values()) plot.redraw();
}
