/** Turns the map of a network into coordinates, and gives each label a place where it covers no other one. Pure. */
import type { MapLink, MapPlace } from "./network-map.ts";

export const BOX = { width: 136, height: 42 };
export const STEP = { x: 290, y: 64 };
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

export interface MapLine extends MapLink {
  /** There is a curve between two columns, and a straight line through a column. */
  readonly curves: readonly Curve[];
  /** Undefined if the line has no ports, or no room for them. */
  readonly label: Label | undefined;
}

export const leftOf = ({ column }: MapPlace): number => MARGIN + column * STEP.x;
export const middleOf = ({ row }: MapPlace): number => MARGIN + row * STEP.y + BOX.height / 2;

/** Earlier links choose the place of their label first. */
export function planLines(links: readonly MapLink[]): readonly MapLine[] {
  const pairOf = ({ source, target }: MapLink): string => [source, target].toSorted().join(" ");
  const pairs = Map.groupBy(links, pairOf);
  const labels: Label[] = [];
  return links.map((link) => {
    const parallel = pairs.get(pairOf(link)) ?? [];
    const offset = (parallel.indexOf(link) - (parallel.length - 1) / 2) * LINE_GAP;
    const curves = link.way.slice(1).map((to, index) => {
      const from = link.way[index] ?? to;
      return { x1: leftOf(from) + BOX.width, y1: middleOf(from) + offset, x2: leftOf(to), y2: middleOf(to) + offset };
    });
    const places = link.ports.length === 0 ? [] : curves.flatMap((curve) => placesOn(curve, labelText(link)));
    const label = places.find((place) => !labels.some((other) => overlap(place, other)));
    if (label !== undefined) labels.push(label);
    return { ...link, curves, label };
  });
}

function labelText({ kind, ports }: MapLink): string {
  return `${kind === "refused" ? "✗ " : ""}${ports[0]}${ports.length > 1 ? ` +${ports.length - 1}` : ""}`;
}

/** The curve is a cubic Bézier curve whose control points are halfway between the columns. */
function placesOn({ x1, y1, x2, y2 }: Curve, text: string): readonly Label[] {
  const room = (text.length * CHARACTER.width) / 2 + LABEL_MARGIN;
  return SHARES.map((share) => ({
    text,
    x: x1 + (x2 - x1) * (1.5 * share * (1 - share) + share ** 3),
    y: y1 + (y2 - y1) * share ** 2 * (3 - 2 * share),
  })).filter(({ x }) => x - x1 >= room && x2 - x >= room);
}

function overlap(one: Label, other: Label): boolean {
  const width = ((one.text.length + other.text.length) / 2 + 1) * CHARACTER.width;
  return Math.abs(one.x - other.x) < width && Math.abs(one.y - other.y) < CHARACTER.height;
}
