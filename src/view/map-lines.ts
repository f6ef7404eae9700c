/** Turns a map into coordinates, and gives each label a place where it covers no other one. Pure. */
import type { MapLink, MapPlace } from "./map-layout.ts";

export const BOX = { width: 136, height: 42 };
export const STEP = { x: 290, y: 80 };
export const MARGIN = 12;
/** The gap between lines that connect the same two ends. */
const LINE_GAP = 16;
/** The style sheet gives labels a font in which every character has at most this size. */
const CHARACTER = { width: 7, height: 15 };
/** A label keeps this distance from the boxes, for the arrow. */
const LABEL_MARGIN = 8;
/** A label tries these places, from 0 at the left end of a curve to 1 at its right end. */
const SHARES = [0.5, 0.42, 0.58, 0.34, 0.66, 0.26, 0.74, 0.18, 0.82];

interface Curve {
  readonly x1: number;
  readonly y1: number;
  readonly x2: number;
  readonly y2: number;
}

/** The coordinates are those of its centre. */
interface Label {
  readonly text: string;
  readonly x: number;
  readonly y: number;
}

export interface MapLine extends Omit<MapLink, "label"> {
  /** There is a curve between two columns, and a straight line through a column. */
  readonly curves: readonly Curve[];
  /** Undefined if the line has no label, or no room for it. */
  readonly label: Label | undefined;
}

export const leftOf = ({ column }: MapPlace): number => MARGIN + column * STEP.x;
export const middleOf = ({ row }: MapPlace): number => MARGIN + row * STEP.y + BOX.height / 2;

export function planLines(links: readonly MapLink[]): readonly MapLine[] {
  const pairOf = ({ source, target }: MapLink): string => [source, target].toSorted().join(" ");
  const pairs = Map.groupBy(links, pairOf);
  const lines = links.map((link) => {
    const parallel = pairs.get(pairOf(link)) ?? [];
    const offset = (parallel.indexOf(link) - (parallel.length - 1) / 2) * LINE_GAP;
    const curves = link.way.slice(1).map((to, index) => {
      const from = link.way[index] ?? to;
      return { x1: leftOf(from) + BOX.width, y1: middleOf(from) + offset, x2: leftOf(to), y2: middleOf(to) + offset };
    });
    return { ...link, curves };
  });
  const byColumn = Map.groupBy(
    lines.flatMap(({ curves }) => curves),
    ({ x1 }) => x1,
  );
  const labels: Label[] = [];
  // A flat line has the fewest places for its label, so it chooses first.
  return lines
    .toSorted((one, other) => riseOf(one) - riseOf(other))
    .map((line) => {
      if (line.label === "") return { ...line, label: undefined };
      const label = line.curves
        .flatMap((curve) => placesOn(curve, line.label, byColumn.get(curve.x1) ?? []))
        .toSorted((one, other) => other.clearance - one.clearance)
        .find((place) => !labels.some((other) => overlap(place, other)));
      if (label !== undefined) labels.push(label);
      return { ...line, label };
    });
}

function riseOf({ curves }: Pick<MapLine, "curves">): number {
  return curves.reduce((sum, { y1, y2 }) => sum + Math.abs(y2 - y1), 0);
}

/** `clearance` is the distance to the next line. Where lines cross, a label would seem to belong to both. */
function placesOn(curve: Curve, text: string, neighbours: readonly Curve[]) {
  const room = (text.length * CHARACTER.width) / 2 + LABEL_MARGIN;
  return SHARES.map((share) => {
    const { x, y } = pointOn(curve, share);
    const distances = neighbours
      .filter((other) => other !== curve)
      .map((other) => Math.abs(pointOn(other, share).y - y));
    return { text, x, y, clearance: Math.min(CHARACTER.height, ...distances) };
  }).filter(({ x }) => x - curve.x1 >= room && curve.x2 - x >= room);
}

/** The curve is a cubic Bézier curve whose control points are halfway between the columns. */
function pointOn({ x1, y1, x2, y2 }: Curve, share: number) {
  return {
    x: x1 + (x2 - x1) * (1.5 * share * (1 - share) + share ** 3),
    y: y1 + (y2 - y1) * share ** 2 * (3 - 2 * share),
  };
}

function overlap(one: Label, other: Label): boolean {
  const width = ((one.text.length + other.text.length) / 2 + 1) * CHARACTER.width;
  return Math.abs(one.x - other.x) < width && Math.abs(one.y - other.y) < CHARACTER.height;
}
