/**
 * Decides where an image with a `pull_policy` comes from. The rules are those of the Compose specification, in which the
 * cluster is a part of the "platform cache". Pure.
 *
 * Compose prefers any image of this machine. Here, one that its registry also has does not count: it is only what somebody
 * pulled once, and each colleague's apply would take the cluster back to another old version.
 */
import type { PullPolicy } from "../../file/file-build.ts";

/** `unknown`: the registry has not said whether it has the builder's image. */
export type LocalImage = "none" | "own" | "copy" | "unknown";
export type RegistryAnswer = "found" | "absent" | "failed";
export type SourceChoice = "registry" | "cluster" | "local" | "build";

export interface PullQuestion {
  readonly policy: PullPolicy;
  readonly canBuild: boolean;
  /** Tag or digest. */
  readonly reference: string;
  /** Where the cluster's version has come from. `builder`: it was built or found locally, under this name. */
  readonly stored: "this tag" | "this repository" | "builder" | "elsewhere";
  /** These two take time, so they are called only if their answers matter. */
  readonly findLocal: () => Promise<LocalImage>;
  readonly askRegistry: () => Promise<RegistryAnswer>;
}

export async function chooseSource(question: PullQuestion): Promise<SourceChoice> {
  const { policy, canBuild, reference, stored } = question;
  const own = canBuild ? "build" : "local";
  if (policy === "never" || policy === "build") return own;
  if (policy === "missing" && stored === "this tag" && reference !== "latest") return "cluster";
  if (policy !== "always" && stored === "builder" && canBuild) return "build";
  // An outage or an expired login must not replace what was pulled with something else.
  const wasPulled = stored === "this tag" || stored === "this repository";
  const local = policy === "always" || reference.startsWith("sha256:") ? "none" : await question.findLocal();
  if (local === "own" || (local === "unknown" && !wasPulled)) return own;
  if (local === "none" && !canBuild) return "registry";
  const answer = await question.askRegistry();
  return answer === "found" || (answer === "failed" && wasPulled) ? "registry" : own;
}
