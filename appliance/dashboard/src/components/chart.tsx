import uPlot from "uplot";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { formatBytes, formatClock, formatCompact, formatMinute, formatNumber, NONE } from "../format";
import { themeStore } from "../state/preferences";
import { useStore } from "../state/store";
import { t } from "../texts";
import { Fact } from "./values";
import "uplot/dist/uPlot.min.css";

const HEIGHT = 150;
const MINUTE_TICKS = [1, 2, 5, 10, 15, 30, 60, 120, 180, 240, 360, 720].map((minutes) => 60 * minutes);
const BYTE_TICKS = Array.from({ length: 60 }, (_, power) => 2 ** power);

interface ChartProps {
  label: string;
  /** Unix times in seconds. */
  times: number[];
  spanSecondsMin: number;
  unit?: "bytes";
  /** One or two series; null leaves a gap. The legend has the value under the pointer, or else `present`. */
  series: { label: string; values: (number | null)[]; present: number }[];
  /** Further facts beside the legend. */
  children?: ComponentChildren;
}

const isByMinute = ({ spanSecondsMin }: ChartProps) => spanSecondsMin > 60;
const timeText = (chart: ChartProps, time: number) => (isByMinute(chart) ? formatMinute : formatClock)(1000 * time);

function timeSpan(times: number[], secondsMin: number): [number, number] {
  const last = times.at(-1) ?? 0;
  return [Math.min(times[0] ?? 0, last - secondsMin), last];
}

/** Returns the indexes of the values between two gaps, which no line shows. */
function lonePoints({ data }: uPlot, series: number): number[] {
  const known = Array.from(data[series] ?? [], (value) => typeof value === "number");
  return known.flatMap((is, index) => (is && !known[index - 1] && !known[index + 1] ? index : []));
}

function plotOptions(chart: ChartProps, box: HTMLElement, point: (index?: number) => void): uPlot.Options {
  const { series, spanSecondsMin } = chart;
  const bytes = chart.unit === "bytes";
  const style = getComputedStyle(box);
  const color = (name: string) => style.getPropertyValue(`--${name}`);
  const axis = { stroke: color("muted"), font: `11px ${style.fontFamily}`, ticks: { show: false } };
  return {
    width: box.clientWidth,
    height: HEIGHT,
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    hooks: { setCursor: [({ cursor }) => point(cursor.idx ?? undefined)] },
    scales: {
      x: { range: ({ data }) => timeSpan(Array.from(data[0] ?? []), spanSecondsMin) },
      y: { range: (_plot, _min, max) => [0, Math.max(bytes ? 1024 : 0, max * 1.15) || 1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: isByMinute(chart) ? 55 : 90,
        ...(isByMinute(chart) && { incrs: MINUTE_TICKS }),
        grid: { show: false },
        values: (_, ticks) => ticks.map((tick) => timeText(chart, tick)),
      },
      {
        ...axis,
        size: 56,
        ...(bytes && { incrs: BYTE_TICKS }),
        grid: { stroke: color("line"), width: 1 },
        values: (_, ticks) => ticks.map(bytes ? formatBytes : formatCompact),
      },
    ],
    series: [
      {},
      ...series.map((_, index) => ({
        stroke: color(`series-${index}`),
        fill: `${color(`series-${index}`)}14`,
        width: 2,
        points: { show: false, filter: lonePoints, size: 7, fill: color(`series-${index}`) },
      })),
    ],
  };
}

export function Chart(chart: ChartProps) {
  const { label, times, series, unit, children } = chart;
  const [pointed, setPointed] = useState<number>();
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>(undefined);
  const theme = useStore(themeStore);

  useEffect(() => {
    const box = element.current;
    if (!box) return;
    const made = (plot.current = new uPlot(plotOptions(chart, box, setPointed), [], box));
    const observer = new ResizeObserver(() => made.setSize({ width: box.clientWidth, height: HEIGHT }));
    observer.observe(box);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [theme, series.length]);
  useEffect(() => plot.current?.setData([times, ...series.map(({ values }) => values)]));

  const time = pointed === undefined ? undefined : times[pointed];
  const format = unit === "bytes" ? formatBytes : formatNumber;
  return (
    <div class="chart padded">
      <dl class="figures">
        {series.map((one, index) => {
          const value = pointed === undefined ? one.present : one.values[pointed];
          return (
            <div>
              <dt class={`series series-${index}`}>{one.label}</dt>
              <dd>{typeof value === "number" ? format(value) : NONE}</dd>
            </div>
          );
        })}
        {time === undefined ? children : <Fact label={t.time}>{timeText(chart, time)}</Fact>}
      </dl>
      <div ref={element} role="img" aria-label={label} style={{ height: `${HEIGHT}px` }} />
    </div>
  );
}
