/** Shows what an apply changes, and what each change costs. Pure. */
import type { ApplyPlan, FieldChange, PlannedChange } from "#gen/api/blixard/v1/apply_pb.ts";
import { qualifiedName } from "#model/project.ts";
import { someNames } from "#view/counts.ts";
import { writeValues } from "../../file/file-format.ts";
import type { Style } from "../../output/style.ts";
import { printable } from "../../output/text.ts";

const marks: Readonly<Record<string, readonly [string, "green" | "yellow" | "red"]>> = {
  create: ["+", "green"],
  delete: ["-", "red"],
};
const costTexts: Readonly<Record<string, string>> = {
  "at-once": "at once",
  resume: "when the VM is resumed",
  "next-start": "at the next start",
  "new-root-disk": "new root disk at the next start",
};

export function subjectOf({ kind, project, name }: Pick<PlannedChange, "kind" | "project" | "name">): string {
  return `${kind} ${kind === "project" ? name : qualifiedName({ project, name })}`;
}

export function changeLines(change: PlannedChange, style: Style): readonly string[] {
  const [mark, colour] = marks[change.action] ?? ["~", "yellow"];
  const lost = change.lostDisks.length === 0 ? "" : ` (loses the data on: ${change.lostDisks.join(", ")})`;
  return [
    style(colour, printable(`${mark} ${subjectOf(change)}${lost}`)),
    ...change.fields.flatMap((field) =>
      fieldTexts(change, field).map(
        (text) => `    ${printable(text)} ${style("dim", `(${costTexts[field.cost] ?? field.cost})`)}`,
      ),
    ),
  ];
}

/** A field of the request may have several keys in the file. */
function fieldTexts(change: PlannedChange, { name, secret, variables }: FieldChange): readonly string[] {
  const before = writeValues(change.before);
  const after = writeValues(change.after);
  const keys = after?.format.keys.filter(({ field }) => field === name).map((key) => key.name) ?? [];
  if (secret) return [`${keys[0] ?? name}: ${[...variables, "changed"].join(" ")}, not shown`];
  const texts = keys.flatMap((key) => {
    const old = before?.texts.get(key) ?? "not set";
    const next = after?.texts.get(key) ?? "not set";
    return old === next ? [] : `${key}: ${old} → ${next}`;
  });
  return texts.length === 0 ? [`${name}: changed`] : texts;
}

/** `2 to create, 1 to update, 0 to delete, 7 unchanged` */
export function summaryLine(changes: readonly PlannedChange[], unchanged: number, tense: "planned" | "done"): string {
  const counts = ["create", "update", "delete"].map((action) => {
    const { length } = changes.filter((change) => change.action === action);
    return tense === "done" ? `${length} ${action}d` : `${length} to ${action}`;
  });
  return [...counts, `${unchanged} unchanged`].join(", ");
}

const NAMED_VMS = 10;

export function pendingLines({ unsettledVms }: ApplyPlan): readonly string[] {
  const names = unsettledVms.filter(({ pending }) => pending !== undefined).map(({ name }) => name);
  if (names.length === 0) return [];
  const list = someNames(names, NAMED_VMS);
  return [
    printable(
      `Changes are pending until the next start of ${list}. \`blixard apply --restart\` restarts running VMs one at a time.`,
    ),
  ];
}
