/** Bugs that lose data or requests, or let a VM run twice. Each can be put into the code as it is loaded, to prove that the simulator finds it. */
import { readFileSync } from "node:fs";
import { registerHooks } from "node:module";
import type { RunName } from "./mixes.ts";

interface Patch {
  /** This commit has fixed it. Absent: Blixard never had it. */
  readonly commit?: string;
  /** Its path is relative to `src/`. */
  readonly file: string;
  readonly right: string;
  readonly wrong: string;
}

/** Random runs find it. */
export interface SeededBug extends Patch {
  /** The test searches only in this mix, which finds it often. */
  readonly mix: RunName;
  /** This seed has found it. The test tries it first, and prints another one if it no longer does. */
  readonly seed: number;
}

/** It needs a race that random runs rarely meet. */
export interface ScenarioBug extends Patch {
  /** This story of `scenarios/planted-bugs.test.ts` finds it, whatever else changes. */
  readonly scenario: RegExp;
  /** A checker then reports this. */
  readonly violation: RegExp;
}

export type PlantedBug = SeededBug | ScenarioBug;

export const plantedBugs: Readonly<Record<string, PlantedBug>> = {
  "unproved-successor": {
    commit: "3b8411d5",
    file: "disks/rules/disk-set.ts",
    right: 'set.state === "older" && hasProvedGood',
    wrong: 'set.state === "older"',
    mix: "unattended",
    seed: 2,
  },
  "silent-guest": {
    commit: "133ba2b6",
    file: "disks/rules/vm-disk-sets.ts",
    right: "hasStarted && !isSilent",
    wrong: "hasStarted",
    mix: "unattended",
    seed: 31,
  },
  "single-file": {
    commit: "02f727d5",
    file: "disks/leader/plan-attachments.ts",
    right: ".length >= volume.spec.copies) return undefined",
    wrong: ".length > 0) return undefined",
    mix: "dense",
    seed: 3,
  },
  "early-detach": {
    commit: "1904a4a0",
    file: "disks/leader/plan-attachments.ts",
    right: " || olderDisksWith(view, user).length > 0",
    wrong: "",
    mix: "unattended",
    seed: 6,
  },
  "forgotten-disks": {
    commit: "4ec87894",
    file: "disks/rules/vm-disk-sets.ts",
    right: 'state: "found", reason, timeMs',
    wrong: 'state: "older", reason, timeMs',
    mix: "unattended",
    seed: 82,
  },
  "refusal-as-success": {
    file: "disks/protocol/relay-disk.ts",
    right: "if (refusal !== undefined) onRefused(epoch, refusal);",
    wrong: "for (const id of [...writes.keys()]) confirm(epoch, id);",
    mix: "copies",
    seed: 12,
  },
  "release-before-store": {
    file: "disks/node/vm-copies.ts",
    right: "failedEpoch = copy.epoch;",
    wrong: "failedEpoch = copy.epoch; await endJobs(target);",
    mix: "copies",
    seed: 3,
  },
  "unleased-guest": {
    file: "disks/node/lease-keeper.ts",
    right: 'isLeased ? FROM_RELAY : "node"',
    wrong: 'isLeased ? "none" : "node"',
    mix: "copies",
    seed: 31,
  },
  "thaw-after-move": {
    file: "disks/node/vm-copies.ts",
    right: "return !assignment.force;",
    wrong: "return true;",
    scenario: /stays frozen/,
    violation: /violation VM \w+ runs on node-\d and on node-\d/,
  },
  "ignored-log": {
    file: "disks/protocol/change-record.ts",
    right: "[...ranges, ...there.ranges]",
    wrong: "ranges",
    scenario: /only the lost node has got/,
    violation: /violation .*(the complete copy on node-\d lacks it|has erased the second copy)/,
  },
  "no-takeover": {
    file: "control/scheduler/plan-moves.ts",
    right: "damageOf(view, vmId, diskCopy) !== undefined",
    wrong: "true",
    scenario: /does not stay down/,
    violation: /violation VM \w+ stays down/,
  },
  "changed-at-rest": {
    file: "disks/protocol/sender-state.ts",
    right: "earlier.get(name) === present.get(name)",
    wrong: "true",
    mix: "copies",
    seed: 29,
  },
  "unrecorded-writes": {
    file: "disks/protocol/comparisons.ts",
    right: "await sendDifferences(disk, suspects);",
    wrong: "",
    mix: "copies",
    seed: 16,
  },
  "early-stop": {
    file: "control/group/plan-members.ts",
    right: "if (serving <= minimum && !isUnwanted(member)) return false;",
    wrong: "",
    mix: "releases",
    seed: 7,
  },
  "blamed-restart": {
    file: "model/vm/vm-exit.ts",
    right: "requested !== true && ",
    wrong: "",
    mix: "releases",
    seed: 8,
  },
  "unseen-folder": {
    file: "model/vm/program-data.ts",
    right: "[...before.mounts, ...after.mounts]",
    wrong: "[...before.mounts]",
    mix: "edits",
    seed: 70,
  },
  "unasked-swap": {
    file: "control/apply/plan-data.ts",
    right: "isRollback && !splitsData(planning.view, change)",
    wrong: "isRollback",
    mix: "edits",
    seed: 307,
  },
  "forgotten-rename": {
    file: "cli/compose/translate/volume-names.ts",
    right: "serviceOf(wish)?.exists === true",
    wrong: "true",
    mix: "edits",
    seed: 107,
  },
  "lasting-port": {
    file: "control/stacks/plan-stack.ts",
    right: 'DISPOSABLE_KINDS = ["service", ',
    wrong: "DISPOSABLE_KINDS = [",
    mix: "edits",
    seed: 128,
  },
};

/** Returns the file's code with the bug. @throws Error if the code has changed, so that the bug no longer fits */
export function codeWith({ file, right, wrong }: PlantedBug): string {
  const parts = readFileSync(urlOf(file), "utf8").split(right);
  if (parts.length !== 2) throw new Error(`src/${file} must contain this exactly once: ${right}`);
  return parts.join(wrong);
}

/** It affects the modules that this thread loads from now on. */
export function plantBug(name: string): void {
  const bug = plantedBugs[name];
  if (bug === undefined) throw new Error(`there is no bug ${name}; use one of ${Object.keys(plantedBugs).join(", ")}`);
  const source = codeWith(bug);
  registerHooks({
    load: (url, context, next) =>
      url === urlOf(bug.file).href ? { ...next(url, context), source } : next(url, context),
  });
}

function urlOf(file: string): URL {
  return new URL(`../../src/${file}`, import.meta.url);
}
