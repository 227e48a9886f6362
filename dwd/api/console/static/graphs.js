// Draws each <figure data-graph> with uPlot. dwd/console/graph.py writes the data. Times are UTC.
"use strict";
{
  const plots = new Map();
  const resized = new ResizeObserver((entries) => entries.forEach(({ target }) => plots.get(target)?.setSize(sizeOf(target))));
  const short = (value, digits = 3) => Number(value.toPrecision(digits)).toLocaleString("en", { maximumFractionDigits: 6 });

  function scaled(value, base, units) {
    const power = Math.max(0, Math.min(units.length - 1, Math.floor(Math.log(Math.abs(value) || 1) / Math.log(base))));
    return short(value / base ** power) + units[power];
  }
  const bytes = (value) => scaled(value, 1024, [" B", " KiB", " MiB", " GiB", " TiB", " PiB"]);
  const plain = (value) => scaled(value, 1000, ["", "k", "M", "G"]);
  function seconds(value) {
    const [size, unit] = [[3600, "h"], [60, "min"], [1, "s"]].find(([step]) => value >= step) ?? [0.001, "ms"];
    return value ? `${short(value / size)} ${unit}` : "0";
  }
  const FORMATS = {
    "": plain,
    "/s": (value) => `${plain(value)}/s`,
    B: bytes,
    "B/s": (value) => `${bytes(value)}/s`,
    s: seconds,
    "%": (value) => `${short(value * 100, 5)} %`,
  };
  const BINARY_STEPS = Array.from({ length: 60 }, (_, power) => 2 ** power);

  const rem = () => parseFloat(getComputedStyle(document.documentElement).fontSize);
  const sizeOf = (figure) => ({ width: figure.clientWidth, height: 10.5 * rem() });

  const widthOf = (_plot, labels) => (1 + 0.45 * Math.max(...(labels ?? [""]).map((label) => label.length))) * rem();

  // The theme's colours are light-dark() pairs, which only an element can resolve.
  function colour(figure, name) {
    figure.style.outlineColor = `var(--${name})`;
    return getComputedStyle(figure).outlineColor;
  }

  function stamp(seconds, step) {
    const text = new Date(seconds * 1000).toISOString();
    return step >= 86_400 ? text.slice(5, 10) : text.slice(11, step >= 60 ? 16 : 19);
  }

  // A value between two gaps has no line, so it gets a dot.
  function lonely(plot, index) {
    const values = plot.data[index];
    return values.flatMap((value, at) => (value !== null && values[at - 1] == null && values[at + 1] == null ? [at] : []));
  }

  function draw(figure) {
    const { times, lines, unit, dots } = JSON.parse(figure.dataset.graph);
    const format = FORMATS[unit];
    const axis = {
      stroke: colour(figure, "muted"),
      font: `${0.72 * rem()}px ${getComputedStyle(figure).fontFamily}`,
      grid: { stroke: colour(figure, "line"), width: 1 },
      ticks: { show: false },
    };
    const series = lines.map((line, at) => {
      const stroke = colour(figure, line.tone || `series-${(at % 6) + 1}`);
      const latest = line.values.slice(-2).findLast((value) => value !== null); // the last step may not be recorded yet
      return {
        label: line.label,
        stroke,
        width: rem() / 10,
        dash: line.dashed ? [5, 4] : [],
        fill: at === 0 && !dots ? stroke.replace("rgb(", "rgba(").replace(")", ", 0.08)") : undefined,
        points: { show: true, size: rem() / 3, fill: stroke, filter: dots && !line.dashed ? null : lonely },
        value: (_plot, value, _series, index) => ((index === null ? latest : value) == null ? "–" : format(index === null ? latest : value)),
      };
    });
    const time = { label: "UTC", value: (_plot, value) => (value == null ? "latest" : new Date(value * 1000).toISOString().slice(5, 19).replace("T", " ")) };
    const options = {
      ...sizeOf(figure),
      padding: [8, 16, 0, 0],
      tzDate: (seconds) => uPlot.tzDate(new Date(seconds * 1000), "Etc/UTC"),
      cursor: { y: false, drag: { x: false } },
      scales: { y: { range: (_plot, low, high) => [Math.min(0, low), high > 0 ? high * 1.08 : 1] } },
      series: [time, ...series],
      axes: [
        { ...axis, size: 1.7 * rem(), gap: 0.55 * rem(), space: 3.5 * rem(), grid: { show: false }, values: (_plot, splits, _axis, _space, step) => splits.map((one) => stamp(one, step)) },
        { ...axis, size: widthOf, space: 2 * rem(), incrs: unit.startsWith("B") ? BINARY_STEPS : undefined, values: (_plot, splits) => splits.map(format) },
      ],
    };
    plots.set(figure, new uPlot(options, [times, ...lines.map((line) => line.values)], figure));
    resized.observe(figure);
  }

  function update(anew) {
    for (const [figure, plot] of plots) {
      if (figure.isConnected && !anew) continue;
      plot.destroy();
      plots.delete(figure);
      resized.unobserve(figure);
    }
    for (const figure of document.querySelectorAll("[data-graph]")) if (!plots.has(figure)) draw(figure);
  }

  document.addEventListener("dwd:swapped", () => update(false));
  document.addEventListener("dwd:theme", () => update(true));
  matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => update(true));
  update(false);
}
