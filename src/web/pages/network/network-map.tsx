/** Draws who talks to whom in a network. The table of flows says the same in words. */
import { useState } from "preact/hooks";
import { serviceKind } from "#kinds/service.ts";
import type { MapEnd, MapLink, MapPlace, NetworkMap } from "#view/network-map.ts";
import { objectPath, vmPath } from "#view/paths.ts";
import { Link } from "../parts/link.tsx";

const BOX = { width: 136, height: 42 };
const STEP = { x: 290, y: 64 };
const MARGIN = 12;
const LONGEST_NAME = 15;
/** The gap between lines that connect the same two ends. */
const LINE_GAP = 16;
const kindNames = { vm: "VM", service: "service", outside: "clients", address: "address" };

const leftOf = ({ column }: MapPlace): number => MARGIN + column * STEP.x;
const middleOf = ({ row }: MapPlace): number => MARGIN + row * STEP.y + BOX.height / 2;

export function MapPicture({ map }: { readonly map: NetworkMap }) {
  const [pointedAt, setPointedAt] = useState<string>();
  const width = 2 * MARGIN + (map.columnCount - 1) * STEP.x + BOX.width;
  const height = 2 * MARGIN + (map.rowCount - 1) * STEP.y + BOX.height;
  const pairOf = ({ source, target }: MapLink): string => [source, target].toSorted().join(" ");
  const pairs = Map.groupBy(map.links, pairOf);
  const neighboursOf = (name: string): number =>
    pairs
      .keys()
      .filter((pair) => pair.split(" ").includes(name))
      .toArray().length;
  // Labels would cover each other near the end at which more lines meet.
  const labelPlaceOf = ({ source, target, isBackwards }: MapLink): number =>
    0.5 + 0.25 * Math.sign(neighboursOf(source) - neighboursOf(target)) * (isBackwards ? -1 : 1);
  return (
    <div class="map scrolls" role="group" aria-label="Map of the network" tabIndex={0}>
      {/* It shrinks a little before it scrolls. */}
      <svg viewBox={`0 0 ${width} ${height}`} style={{ maxWidth: `${width}px`, minWidth: `${width * 0.7}px` }}>
        {map.links.map((link) => {
          const parallel = pairs.get(pairOf(link)) ?? [];
          const offset = (parallel.indexOf(link) - (parallel.length - 1) / 2) * LINE_GAP;
          const isFaint = pointedAt !== undefined && pointedAt !== link.source && pointedAt !== link.target;
          return (
            <Line
              key={`${link.source} ${link.target} ${link.kind}`}
              link={link}
              offset={offset}
              labelAt={labelPlaceOf(link)}
              isFaint={isFaint}
            />
          );
        })}
        {map.ends.map((end) => (
          <Box key={end.name} end={end} onPoint={(isOn) => setPointedAt(isOn ? end.name : undefined)} />
        ))}
      </svg>
    </div>
  );
}

interface LineProps {
  readonly link: MapLink;
  readonly offset: number;
  /** Positions the label, from 0 at the left end of the line's first curve to 1 at its right end. */
  readonly labelAt: number;
  readonly isFaint: boolean;
}

function Line({ link, offset, labelAt, isFaint }: LineProps) {
  const { way, kind, ports, bytes, isBackwards } = link;
  // Between two columns it is a curve, and through a column a straight line.
  const curves = way.slice(1).map((to, index) => {
    const from = way[index] ?? to;
    return { x1: leftOf(from) + BOX.width, y1: middleOf(from) + offset, x2: leftOf(to), y2: middleOf(to) + offset };
  });
  const first = curves[0];
  const last = curves.at(-1);
  if (first === undefined || last === undefined) return null;
  const path = curves.map(({ x1, y1, x2, y2 }, index) => {
    const middle = (x1 + x2) / 2;
    return `${index === 0 ? "M" : "L"}${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`;
  });
  const arrow = isBackwards ? `M${first.x1} ${first.y1}l8 -4v8z` : `M${last.x2} ${last.y2}l-8 -4v8z`;
  const label = `${kind === "refused" ? "✗ " : ""}${ports[0] ?? ""}${ports.length > 1 ? ` +${ports.length - 1}` : ""}`;
  return (
    <g class="line" data-kind={kind} data-faint={isFaint} aria-hidden="true">
      <path d={path.join("")} stroke-width={1.25 + Math.max(0, Math.log10(bytes + 1) - 4) / 2} />
      <path class="arrow" d={arrow} />
      <text
        x={first.x1 + (first.x2 - first.x1) * labelAt}
        y={first.y1 + (first.y2 - first.y1) * labelAt ** 2 * (3 - 2 * labelAt)}
      >
        {label}
      </text>
    </g>
  );
}

function Box({ end, onPoint }: { readonly end: MapEnd; readonly onPoint: (isOn: boolean) => void }) {
  const { name, kind } = end;
  const on = () => onPoint(true);
  const off = () => onPoint(false);
  const picture = (
    <g
      class="end"
      data-kind={kind}
      transform={`translate(${leftOf(end)} ${middleOf(end) - BOX.height / 2})`}
      onPointerEnter={on}
      onPointerLeave={off}
    >
      {name.length > LONGEST_NAME ? <title>{name}</title> : null}
      <rect {...BOX} rx={kind === "service" ? BOX.height / 2 : 8} />
      <text x={BOX.width / 2} y={18}>
        {name.length > LONGEST_NAME ? `${name.slice(0, 7)}…${name.slice(-7)}` : name}{" "}
      </text>
      <text class="kind" x={BOX.width / 2} y={33}>
        {kindNames[kind]}
      </text>
    </g>
  );
  if (kind !== "vm" && kind !== "service") return picture;
  return (
    <Link href={kind === "vm" ? vmPath(name) : objectPath(serviceKind, name)} onFocus={on} onBlur={off}>
      {picture}
    </Link>
  );
}
