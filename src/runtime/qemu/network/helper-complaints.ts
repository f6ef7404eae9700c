/** Turns what the helper of a guest's network writes to stderr into warnings for users. Pure. */

const MAXIMUM_COMPLAINT_LENGTH = 200;

/** A guest may influence the text. */
export function findComplaints(output: string): readonly string[] {
  return output
    .split("\n")
    .map((line) => line.replace(/[^\x20-\x7e]/g, "").trim())
    .filter((line) => line !== "" && !line.endsWith(" to syslog"))
    .map((line) => `The helper of the guest's network reports: ${line.slice(0, MAXIMUM_COMPLAINT_LENGTH)}`);
}
