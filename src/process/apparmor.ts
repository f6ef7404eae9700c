/**
 * Moves the children of root into Blixard's AppArmor profile. deploy/apparmor/blixard says why they need it.
 * It uses the kernel's interface directly, as aa_change_onexec(2) does, so a start needs no further program.
 */
import { writeFileSync } from "node:fs";
import { unlessThrown } from "#base/errors.ts";
import { readOrEmptySync } from "./read-file.ts";

export const OWN_PROFILE = "blixard";

/** A child inherits these from the thread that starts it. */
const ATTRIBUTES = "/proc/thread-self/attr/apparmor";

type ProfileOfChildren =
  /** AppArmor is off, or this process is not root's. */
  | { readonly state: "not_needed" }
  | { readonly state: "own" }
  /** The kernel does not have the profile. */
  | { readonly state: "not_loaded" }
  /** This process is confined, as in a container, and its profile decides about its children. */
  | { readonly state: "foreign"; readonly name: string };

/** Applies to the programs that this thread starts from now on. The process itself keeps its profile. */
export function chooseProfileOfChildren(): ProfileOfChildren {
  // Its form is `NAME (MODE)`, or only `unconfined`.
  const label = process.getuid?.() === 0 ? readOrEmptySync(`${ATTRIBUTES}/current`).trim() : "";
  if (label === "") return { state: "not_needed" };
  const name = label.replace(/ \(\w+\)$/, "");
  if (name === OWN_PROFILE) return { state: "own" };
  if (name !== "unconfined" && !label.endsWith("(unconfined)")) return { state: "foreign", name };
  const isChosen = unlessThrown(() => {
    writeFileSync(`${ATTRIBUTES}/exec`, `exec ${OWN_PROFILE}`, { flag: "r+" });
    return true;
  });
  return { state: isChosen === true ? "own" : "not_loaded" };
}
