/** Numbers of things, for humans. */
import { formatCount } from "#base/quantity.ts";

/** `1 VM`, `100,000 VMs` */
export function countText(count: number, one: string, many = `${one}s`): string {
  return `${formatCount(count)} ${count === 1 ? one : many}`;
}

/** `a, b, c and 2 more` */
export function someNames(names: readonly string[], shown: number): string {
  const others = names.length > shown ? ` and ${formatCount(names.length - shown)} more` : "";
  return `${names.slice(0, shown).join(", ")}${others}`;
}
