import uPlot from "uplot";
import { useEffect, useRef } from "preact/hooks";
import { formatClock, formatCompact, formatNumber } from "../format";
import { themeStore } from "../state/preferences";
import { useStore } from "../state/store";
import { Fact } from "./values";
import "uplot/dist/uPlot.min.css";

const HEIGHT = 150;
const SPAN_SECONDS_MIN = 20;

interface ChartProps {
  label: string;
  /** Unix times in seconds. */
  times: number[];
  /** One or two series; null leaves a gap. */
  series: { label: string; values: (number | null)[] }[];
}

function timeSpan(times: number[]): [number, number] {
  const last = times.at(-1) ?? 0;
  return [Math.min(times[0] ?? 0, last - SPAN_SECONDS_MIN), last];
}

function plotOptions({ series }: ChartProps, box: HTMLElement): uPlot.Options {
  const style = getComputedStyle(box);
  const color = (name: string) => style.getPropertyValue(`--${name}`);
  const axis = { stroke: color("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  return {
    width: box.clientWidth,
    height: HEIGHT,
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: { range: ({ data }) => timeSpan(Array.from(data[0] ?? [])) },
      y: { range: (_plot, _min, max) => [0, Math.max(4, max * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 90,
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => formatClock(1000 * tick)),
      },
      { ...axis, size: 36, grid: { stroke: color("line"), width: 1 }, values: (_, ticks) => ticks.map(formatCompact) },
    ],
    series: [
      {},
      ...series.map((_, index) => ({
        stroke: color(`series-${index}`),
        fill: `${color(`series-${index}`)}14`,
        width: 2,
        points: { show: false },
      })),
    ],
  };
}

export function Chart(chart: ChartProps) {
  const { label, times, series } = chart;
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>();
  const theme = useStore(themeStore);

  useEffect(() => {
    const box = element.current;
    if (!box) return;
    const made = (plot.current = new uPlot(plotOptions(chart, box), [], box));
    const observer = new ResizeObserver(() => made.setSize({ width: box.clientWidth, height: HEIGHT }));
    observer.observe(box);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [theme]);
  useEffect(() => plot.current?.setData([times, ...series.map(({ values }) => values)]));

  return (
    <div class="chart padded">
      <dl class="figures">
        {series.map((one) => (
          <Fact label={one.label}>{formatNumber(one.values.at(-1) ?? 0)}</Fact>
        ))}
      </dl>
      <div ref={element} role="img" aria-label={label} style={{ height: `${HEIGHT}px` }} />
    </div>
  );
}
