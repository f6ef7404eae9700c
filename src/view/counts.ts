/** Numbers of things, for humans. */

/** `1 VM`, `100,000 VMs` */
export function countText(count: number, one: string, many = `${one}s`): string {
  return `${count.toLocaleString("en")} ${count === 1 ? one : many}`;
}

/** `a, b, c and 2 more` */
export function someNames(names: readonly string[], shown: number): string {
  const others = names.length > shown ? ` and ${(names.length - shown).toLocaleString("en")} more` : "";
  return `${names.slice(0, shown).join(", ")}${others}`;
}
