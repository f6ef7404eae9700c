/**
 * `folder.json` identifies this folder by path and inode. The guardian's files about processes are only valid in the
 * folder where they were written. If the record describes another folder, this one was copied or moved.
 *
 * Guests of the original folder may still run and write to its disks. Starting here too would run every VM twice, and
 * this copy lacks what the guests have written since. So the start is refused.
 */
import { dirname, join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import { readDirectoryIdentity } from "#process/directory-identity.ts";
import { replaceVolatileFile } from "#process/durable-file.ts";
import { readOrEmpty } from "#process/read-file.ts";
import { matchObject } from "./json-object.ts";
import { findGuardians } from "./orphan-sweep.ts";

/**
 * Returns "foreign" if the files in this folder were written in another one.
 * @throws BlixardError DATA_DIRECTORY_COPIED if guests of that one still run
 */
export async function checkFolder(stateDir: string): Promise<"own" | "foreign"> {
  const origin = await readRecord(stateDir);
  const identity = readDirectoryIdentity(stateDir);
  if (origin === undefined || (origin.path === stateDir && origin.identity === identity)) return "own";
  const guardians = findGuardians(origin.identity);
  if (guardians.length === 0) return "foreign";
  const here = dirname(stateDir);
  const there = dirname(origin.path);
  const isMoved = identity === origin.identity;
  const giveUp = `kill ${guardians.join(" ")}`;
  throw new BlixardError("DATA_DIRECTORY_COPIED", describe({ here, there, isMoved }), {
    hint: isMoved
      ? `Move it back, stop its VMs and the node, and move it again. Or end its guests now: \`${giveUp}\`.`
      : `Start the node on the directory that its guests use, stop its VMs and the node, and copy it again. Or end these guests now with \`${giveUp}\`; this copy then lacks the data that they have written since it was made.`,
  });
}

/** Call this when nobody else can use the folder. It marks the files as this folder's own. */
export async function claimFolder(stateDir: string): Promise<void> {
  const path = join(stateDir, "folder.json");
  const record = { path: stateDir, identity: readDirectoryIdentity(stateDir) };
  await replaceVolatileFile(path, `${JSON.stringify(record)}\n`);
}

async function readRecord(stateDir: string) {
  const { path, identity } = matchObject(await readOrEmpty(join(stateDir, "folder.json"))) ?? {};
  return typeof path === "string" && typeof identity === "string" ? { path, identity } : undefined;
}

function describe({ here, there, isMoved }: { here: string; there: string; isMoved: boolean }): string {
  if (isMoved) return `${here} was moved from ${there} while its guests ran`;
  return here === there
    ? `guests still run on the disks of another directory, which was at ${here} before`
    : `${here} is a copy of ${there}, whose guests still run and write there`;
}
