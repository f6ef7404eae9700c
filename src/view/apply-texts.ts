/** Describes applies, for the command line and the console. Pure. */
import { type Apply, ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { secondText } from "./time.ts";

const stateNames: Readonly<Record<ApplyState, string>> = {
  [ApplyState.UNSPECIFIED]: "unknown",
  [ApplyState.WRITING]: "writing",
  [ApplyState.RELEASING]: "releasing",
  [ApplyState.COPYING]: "copying",
  [ApplyState.PRUNING]: "pruning",
  [ApplyState.SUCCEEDED]: "succeeded",
  [ApplyState.GOING_BACK]: "going back",
  [ApplyState.WENT_BACK]: "went back",
  [ApplyState.FAILED]: "failed",
  [ApplyState.REPLACED]: "replaced",
};

export function applyStateName({ state }: Apply): string {
  return stateNames[state] ?? "unknown";
}

/** Names the stack, because the files of all Compose projects are called alike. */
export function applySubject({ stack, file }: Pick<Apply, "stack" | "file">): string {
  return stack === "" || stack === file ? file : `stack ${stack}`;
}

export function applyTitle({ stack, file, undoes }: Apply): string {
  return undoes === "" ? stack || file : `${stack || file} (undo of ${undoes})`;
}

/** Says why it has failed, or what it waits for. */
export function applyReason({ failure, progress }: Apply): string {
  return failure?.message ?? progress;
}

export function jobRunsText({ jobRuns }: Apply): string {
  return jobRuns.length === 0 ? "No job has run." : `These jobs have run: ${jobRuns.join("; ")}.`;
}

export function applyProperties(apply: Apply): readonly (readonly [string, string])[] {
  const { projects, created, endTime, failure, progress, jobRuns, notes, isOnProbation } = apply;
  const titled = (title: string, texts: readonly string[]) =>
    texts.map((text, index) => [index === 0 ? title : "", text] as const);
  return [
    ["Stack", applyTitle(apply)] as const,
    ["File", apply.file] as const,
    ["Projects", projects.join(", ")] as const,
    ["Author", created?.caller ?? ""] as const,
    ["Began", secondText(created?.time)] as const,
    ["Ended", endTime === undefined ? "" : secondText(endTime)] as const,
    ["Result", `${applyStateName(apply)}${isOnProbation ? ", but a crash loop still takes it back" : ""}`] as const,
    ["Because", failure?.message ?? ""] as const,
    ["Progress", progress] as const,
    ...titled("Jobs", jobRuns),
    ...titled("Notes", notes),
  ].filter(([, text]) => text !== "");
}
