/** Shows what an apply changes, and what each change costs. Pure. */
import type { ApplyPlan, FieldChange, PlannedChange, VariableValue } from "#gen/api/blixard/v1/apply_pb.ts";
import { qualifiedName } from "#model/project.ts";
import { someNames } from "#view/counts.ts";
import { releaseText } from "#view/vm-texts.ts";
import { writeValues } from "../../file/file-format.ts";
import type { Style } from "../../output/style.ts";
import { printable } from "../../output/text.ts";

const marks: Readonly<Record<string, readonly [string, "green" | "yellow" | "red"]>> = {
  create: ["+", "green"],
  delete: ["-", "red"],
};
const earlyTexts: Readonly<Record<string, string>> = {
  delete: "goes first",
  stop: "is stopped first",
  release: "first gives up what changes",
};
/** These actions change no setting. */
const plainTexts: Readonly<Record<string, readonly [planned: string, done: string]>> = {
  restart: ["has pending changes", "restarts"],
  stop: ["stops", "stops"],
  run: ["runs", "runs"],
  restored: ["returns from the trash", "returns from the trash"],
};
const costTexts: Readonly<Record<string, string>> = {
  "at-once": "at once",
  resume: "when the VM is resumed",
  "next-start": "at the next start",
  "new-root-disk": "new root disk at the next start",
  "program-restart": "when its program restarts",
  release: "with a release",
  "next-run": "at the next run",
};

export function subjectOf({ kind, project, name }: Pick<PlannedChange, "kind" | "project" | "name">): string {
  return `${kind} ${kind === "project" ? name : qualifiedName({ project, name })}`;
}

/** Only the command can import such an image, or save such a template. */
export function isMissingImage({ action, kind, isImported }: PlannedChange): boolean {
  return action !== "delete" && (kind === "image" || kind === "template") && !isImported;
}

export function changeLines(change: PlannedChange, style: Style): readonly string[] {
  const [mark, colour] = marks[change.action] ?? ["~", "yellow"];
  const lost = change.lostDisks.length === 0 ? "" : ` (loses the data on: ${change.lostDisks.join(", ")})`;
  const plain = plainTexts[change.action]?.[Number(change.done)];
  const because = ` ${earlyTexts[change.action] ?? change.action}, because ${change.reason}`;
  const early = change.reason === "" ? (plain === undefined ? "" : ` ${plain}`) : because;
  return [
    style(colour, printable(`${mark} ${subjectOf(change)}${lost}${early}`)),
    ...change.fields.flatMap((field) =>
      fieldTexts(change, field).map(
        (text) => `    ${printable(text)} ${style("dim", `(${costTexts[field.cost] ?? field.cost})`)}`,
      ),
    ),
    ...change.notes.map((note) => `    ${printable(note)}`),
  ];
}

/** A field of the request may have several keys in the file. */
function fieldTexts(change: PlannedChange, fieldChange: FieldChange): readonly string[] {
  const { name, secret } = fieldChange;
  if (name === "appliedFrom") return ["another file has created it, and its --prune no longer deletes it"];
  if (name === "credentialMarks")
    return ["a value from a variable counts as a credential, and later starts hide it in logs"];
  const before = writeValues(change.before);
  const after = writeValues(change.after);
  const keys = after?.format.keys.filter(({ field }) => field === name).map((key) => key.name) ?? [];
  if (secret) return secretTexts(fieldChange).map((text) => `${keys[0] ?? name}: ${text}`);
  const texts = keys.flatMap((key) => {
    const old = before?.texts.get(key) ?? "not set";
    const next = after?.texts.get(key) ?? "not set";
    if (old === next) return [];
    return `${old}${next}`.includes("-----BEGIN ") ? `${key}: changed` : `${key}: ${old} → ${next}`;
  });
  return texts.length === 0 ? [`${keys.length === 1 ? keys[0] : name}: changed`] : texts;
}

function secretTexts({ variables, fileChanges }: FieldChange): readonly string[] {
  if (fileChanges.length > 0) return fileChanges;
  if (variables.length === 0) return ["changed, not shown"];
  const show = (value: VariableValue | undefined): string =>
    value === undefined ? "not set" : value.hidden ? "not shown" : JSON.stringify(value.text);
  return variables.map(({ name, before, after }) =>
    before?.hidden && after?.hidden ? `${name} changed, not shown` : `${name}: ${show(before)} → ${show(after)}`,
  );
}

/** An object may take several changes to get its declared state. Returns the first that is not only a preparation. */
export function onePerObject(changes: readonly PlannedChange[]): readonly PlannedChange[] {
  const own = changes.filter(({ action }) => ["create", "update", "delete"].includes(action));
  return [...Map.groupBy(own, subjectOf).values()].flatMap((all) => all.slice(0, 1));
}

export function warningLines(change: PlannedChange, warnings: readonly string[] = change.warnings): readonly string[] {
  return warnings.map((warning) => printable(`${subjectOf(change)}: ${warning}`));
}

/** `2 to create, 1 to update, 0 to delete, 7 unchanged` */
export function summaryLine(changes: readonly PlannedChange[], unchanged: number, tense: "planned" | "done"): string {
  const counts = ["create", "update", "delete"].map((action) => {
    const { length } = onePerObject(changes).filter((change) => change.action === action);
    return tense === "done" ? `${length} ${action}d` : `${length} to ${action}`;
  });
  return [...counts, `${unchanged} unchanged`].join(", ");
}

const NAMED_VMS = 10;

export function pendingLines({ unsettledVms }: ApplyPlan): readonly string[] {
  const names = unsettledVms.filter(({ pending }) => pending !== undefined).map(({ name }) => name);
  if (names.length === 0) return [];
  const list = someNames(names, NAMED_VMS);
  const undone = unsettledVms.filter(({ release }) => release?.state === "undone").slice(0, NAMED_VMS);
  return [
    ...undone.map((vm) => printable(`vm ${vm.name}: ${releaseText(vm)}`)),
    printable(
      `Changes are pending until the next start of ${list}. \`blixard apply --restart\` restarts them one at a time.`,
    ),
  ];
}

/** A diff plans as if the user had accepted all costs. These lines name the options that accept them. */
export function neededOptionLines({ changes, restartReason }: ApplyPlan): readonly string[] {
  const { deleted = [], replaced = [] } = Object.groupBy(
    changes.filter(({ lostDisks }) => lostDisks.length > 0),
    ({ action }) => (action === "delete" ? "deleted" : "replaced"),
  );
  const { volumes = [], vms = [] } = Object.groupBy(deleted, ({ kind }) => (kind === "vm" ? "vms" : "volumes"));
  const deleting = (some: readonly PlannedChange[]): string =>
    `--delete-disks, or ${some.map(({ name }) => `--delete-data ${name}`).join(" ")}`;
  return [
    ...(replaced.length === 0 ? [] : ["The apply needs --replace-root-disk, because it loses data."]),
    ...(vms.length === 0 ? [] : [printable(`The apply needs ${deleting(vms)}, because it loses data.`)]),
    ...(volumes.length === 0 ? [] : [printable(`Volumes with data stay, unless the apply has ${deleting(volumes)}.`)]),
    ...leftDataLines(changes, "apply"),
    ...(restartReason === "" ? [] : [printable(`The apply needs --restart: ${restartReason}.`)]),
  ];
}

export function leftDataLines(changes: readonly PlannedChange[], command: "apply" | "undo"): readonly string[] {
  return changes
    .filter(({ swapsVolume }) => swapsVolume)
    .map((change) => {
      const named = change.leftData.map((name) => ` --leave-data ${name}`).join("");
      const options = `--swap-volumes${named && `, or${named}`}`;
      return printable(`The ${command} needs ${options}, because ${subjectOf(change)} gets other data.`);
    });
}
