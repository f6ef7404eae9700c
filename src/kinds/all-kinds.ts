/** The table of kinds. `kind.ts` says what follows from it. */
import type { DerivedKind, Kind } from "./kind.ts";
import { projectKind } from "./project.ts";

/** Each kind comes after those that it uses. */
export const allKinds: readonly Kind[] = [projectKind];

export const derivedKinds: readonly DerivedKind[] = [];

export function kindNamed(name: string): Kind | undefined {
  return allKinds.find((kind) => kind.name === name);
}
