/** Shortens the output of a guest's check for the VM's status. Pure. */

const MAXIMUM_LENGTH = 200;

/** Hide secrets first: a part of one would not be recognized any more. */
export function lastLineOf(output: string): string {
  const line = output.split(/[\r\n]/).findLast((each) => each.trim() !== "") ?? "";
  return line.replaceAll(/\p{C}/gu, " ").trim().slice(0, MAXIMUM_LENGTH).toWellFormed();
}
