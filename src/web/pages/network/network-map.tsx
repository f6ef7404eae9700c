/** Draws who talks to whom. A table on the same page says the same in words. */
import type { ComponentChildren } from "preact";
import { useMemo, useState } from "preact/hooks";
import type { LaidOutMap, MapPlace } from "#view/map-layout.ts";
import { BOX, leftOf, type MapLine, MARGIN, middleOf, planLines, STEP } from "#view/map-lines.ts";
import { Link } from "../parts/link.tsx";

const LONGEST_NAME = 15;

interface NamedPlace extends MapPlace {
  readonly id: string;
  readonly name: string;
  /** It decides the shape of the box. */
  readonly kind: string;
}

interface EndLook {
  /** It stands below the name. */
  readonly text: string;
  /** The box has the colour of this state of a VM. */
  readonly like: string | undefined;
  /** Empty: the box is no link. */
  readonly path: string;
}

interface MapProps<End extends NamedPlace> {
  readonly label: string;
  readonly map: LaidOutMap<End>;
  readonly describe: (end: End) => EndLook;
}

export function MapPicture<End extends NamedPlace>({ label, map, describe }: MapProps<End>) {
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
    <div class="map scrolls" role="group" aria-label={label} tabIndex={0}>
      {/* It shrinks a little before it scrolls. */}
      <svg viewBox={`0 0 ${width} ${height}`} style={{ maxWidth: `${width}px`, minWidth: `${width * 0.7}px` }}>
        {layerOf(drawLine)}
        {/* The labels come after all lines, so that no line crosses one out. */}
        {layerOf(drawLabel)}
        {map.ends.map((end) => (
          <Box
            key={end.id}
            end={end}
            look={describe(end)}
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

function drawLine({ curves, width, isBackwards }: MapLine) {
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
      <path d={path.join("")} stroke-width={width} />
      <path class="arrow" d={arrow} />
    </>
  );
}

interface BoxProps {
  readonly end: NamedPlace;
  readonly look: EndLook;
  readonly onPoint: (isOn: boolean) => void;
}

function Box({ end, look, onPoint }: BoxProps) {
  const { name, kind } = end;
  const on = () => onPoint(true);
  const off = () => onPoint(false);
  const picture = (
    <g
      class="end"
      data-kind={kind}
      data-state={look.like}
      transform={`translate(${leftOf(end)} ${middleOf(end) - BOX.height / 2})`}
      onPointerEnter={on}
      onPointerLeave={off}
    >
      {name.length > LONGEST_NAME ? <title>{name}</title> : null}
      <rect {...BOX} rx={kind === "service" ? BOX.height / 2 : 8} />
      <text x={BOX.width / 2} y={look.text === "" ? 25 : 18}>
        {name.length > LONGEST_NAME ? `${name.slice(0, 7)}…${name.slice(-7)}` : name}{" "}
      </text>
      <text class="kind" x={BOX.width / 2} y={33}>
        {look.text}
      </text>
    </g>
  );
  if (look.path === "") return picture;
  return (
    <Link href={look.path} onFocus={on} onBlur={off}>
      {picture}
    </Link>
  );
}
