import { printable } from "../../format";

const CONTEXT_LINES = 3;
const EDITS_MAX = 1000;

interface Line {
  sign: " " | "-" | "+";
  text: string;
}

/** A way through both texts: the number of lines of `before` that it has passed, and its lines in reverse order. */
interface Way {
  at: number;
  line?: Line;
  previous?: Way;
}

/** Returns a shortest list of edits, by Myers' algorithm. Beyond EDITS_MAX, all lines count as replaced. */
function compare(before: string[], after: string[]): Line[] {
  const extend = (previous: Way, sign: Line["sign"], text = ""): Way => ({
    at: previous.at + (sign === "+" ? 0 : 1),
    line: { sign, text },
    previous,
  });
  const furthest = new Map<number, Way>(); // By the number of removed lines minus that of added ones.
  for (let edits = 0; edits <= EDITS_MAX; edits++) {
    for (let shift = -edits; shift <= edits; shift += 2) {
      const [removing, adding] = [furthest.get(shift - 1), furthest.get(shift + 1)];
      let way: Way = { at: 0 };
      if (adding && (!removing || removing.at < adding.at)) way = extend(adding, "+", after[adding.at - shift - 1]);
      else if (removing) way = extend(removing, "-", before[removing.at]);
      while (way.at < before.length && before[way.at] === after[way.at - shift]) way = extend(way, " ", before[way.at]);
      if (way.at >= before.length && way.at - shift >= after.length) return linesOf(way);
      furthest.set(shift, way);
    }
  }
  return [...before.map((text): Line => ({ sign: "-", text })), ...after.map((text): Line => ({ sign: "+", text }))];
}

function linesOf(last: Way): Line[] {
  const lines = [];
  for (let way: Way | undefined = last; way?.line; way = way.previous) lines.push(way.line);
  return lines.reverse();
}

export function Difference({ before, after }: { before: string; after: string }) {
  const lines = compare(before.split("\n"), after.split("\n"));
  const nearEdit = (index: number) =>
    lines.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some(({ sign }) => sign !== " ");
  const shown = lines.flatMap(({ sign, text }, index) => {
    if (nearEdit(index)) return `${sign} ${text}`;
    return nearEdit(index - 1) ? "  …" : [];
  });
  return <MarkedLines lines={shown} />;
}

/** Shows lines that begin with " ", "-" or "+". */
export function MarkedLines({ lines }: { lines: string[] }) {
  return (
    <pre class="difference" tabIndex={0}>
      {lines.map((line) => {
        const text = line.replace(/\r$/, "").replace(/[^\t]+/g, printable);
        if (line.startsWith("+")) return <ins class="good">{text}</ins>;
        return line.startsWith("-") ? <del class="bad">{text}</del> : <span>{text}</span>;
      })}
    </pre>
  );
}
