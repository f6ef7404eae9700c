/** Draws who talks to whom in a network. The table of flows says the same in words. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import { serviceKind } from "#kinds/declared/network/service.ts";
import { BOX, leftOf, type MapLine, MARGIN, middleOf, planLines, STEP } from "#view/map-lines.ts";
import type { EndState, MapEnd, NetworkMap } from "#view/network-map.ts";
import { objectPath, vmPath } from "#view/paths.ts";
import { Link } from "../parts/link.tsx";

const LONGEST_NAME = 15;
const kindNames = { vm: "VM", service: "service", outside: "clients", address: "address", deleted: "deleted" };

interface MapProps {
  readonly map: NetworkMap;
  readonly stateOf: (end: MapEnd) => EndState | undefined;
}

export function MapPicture({ map, stateOf }: MapProps) {
  const [pointedAt, setPointedAt] = useState<string>();
  const width = 2 * MARGIN + (map.columnCount - 1) * STEP.x + BOX.width;
  const height = 2 * MARGIN + (map.rowCount - 1) * STEP.y + BOX.height;
  const lines = useMemo(() => planLines(map.links), [map]);
  const layerOf = (draw: (line: MapLine) => ComponentChildren) =>
    lines.map((line) => {
      const { source, target, kind } = line;
      const isFaint = pointedAt !== undefined && pointedAt !== source && pointedAt !== target;
      return (
        <g key={`${source} ${target} ${kind}`} class="line" data-kind={kind} data-faint={isFaint} aria-hidden="true">
          {draw(line)}
        </g>
      );
    });
  return (
    <div class="map scrolls" role="group" aria-label="Map of the network" tabIndex={0}>
      {/* It shrinks a little before it scrolls. */}
      <svg viewBox={`0 0 ${width} ${height}`} style={{ maxWidth: `${width}px`, minWidth: `${width * 0.7}px` }}>
        {layerOf(drawLine)}
        {/* The labels come after all lines, so that no line crosses one out. */}
        {layerOf(drawLabel)}
        {map.ends.map((end) => (
          <Box
            key={end.id}
            end={end}
            state={stateOf(end)}
            onPoint={(isOn) => setPointedAt(isOn ? end.id : undefined)}
          />
        ))}
      </svg>
    </div>
  );
}

function drawLabel({ label }: MapLine) {
  return (
    label && (
      <text x={label.x} y={label.y}>
        {label.text}
      </text>
    )
  );
}

function drawLine({ curves, bytes, isBackwards }: MapLine) {
  const first = curves[0];
  const last = curves.at(-1);
  if (first === undefined || last === undefined) return null;
  const path = curves.map(({ x1, y1, x2, y2 }, index) => {
    const middle = (x1 + x2) / 2;
    return `${index === 0 ? "M" : "L"}${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`;
  });
  const arrow = isBackwards ? `M${first.x1} ${first.y1}l8 -4v8z` : `M${last.x2} ${last.y2}l-8 -4v8z`;
  return (
    <>
      <path d={path.join("")} stroke-width={1.25 + Math.max(0, Math.log10(bytes + 1) - 4) / 2} />
      <path class="arrow" d={arrow} />
    </>
  );
}

interface BoxProps {
  readonly end: MapEnd;
  readonly state: EndState | undefined;
  readonly onPoint: (isOn: boolean) => void;
}

function Box({ end, state, onPoint }: BoxProps) {
  const { name, kind } = end;
  const on = () => onPoint(true);
  const off = () => onPoint(false);
  const picture = (
    <g
      class="end"
      data-kind={kind}
      data-state={state?.like}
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
        {state && `, ${state.text}`}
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
