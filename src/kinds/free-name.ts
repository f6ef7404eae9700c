/** Chooses the name of a restored object, which must not take the place of another one. Pure. */
import type { Kind, KindView, ObjectName } from "./kind.ts";

/** With a suffix, the name of a volume still fits the serial number of a disk. */
const STEM_LENGTHS = { volume: 15, other: 58 };

/** Returns the name itself if it is free, and otherwise one such as `data-2`. */
export function chooseName(
  view: Pick<KindView, "object">,
  kind: Kind,
  { project, name }: Omit<ObjectName, "kind">,
  isReserved: (name: string) => boolean,
): string {
  const stem = name.slice(0, kind.name === "volume" ? STEM_LENGTHS.volume : STEM_LENGTHS.other).replace(/-+$/, "");
  let chosen = name;
  for (let number = 2; isReserved(chosen) || view.object(kind, project, chosen); number++) chosen = `${stem}-${number}`;
  return chosen;
}
