/** Defines the record that objects keep of the `blixard apply` that wrote them. Pure. */
import { hasControlCharacter, invalid } from "./names.ts";

const MAXIMUM_LENGTH = 300;
const MAXIMUM_REFERENCES = 512;

/** Says where an apply has got the settings of VMs that may be secrets. */
export interface ValueSources {
  /** This caller applied the file. Only their exports repeat the references. */
  readonly author: string;
  /** See `Declaration.secretReferences`. */
  readonly references: Readonly<Record<string, string>>;
  /** Digests of the variables that the file had without a reference. */
  readonly plainVariables: readonly string[];
  /** Digests of the texts in commands that a file had with a reference. */
  readonly hiddenTexts: readonly string[];
  /** See `Declaration.after`. */
  readonly after: Readonly<Record<string, string>>;
}

/** Text that looks like a reference gets a second `$`, so that a file has it literally. */
export function escapeReferences(text: string): string {
  return text.replaceAll(/\$\{(?:env|file):[^}]*\}/g, (reference) => `$${reference}`);
}

export function hasReference(text: string): boolean {
  return /(?<!\$)\$\{(?:env|file):[^}]*\}/.test(text);
}

/** Returns whether the whole text stands for a variable or a file. It then contains no secret. */
export function isSecretReference(text: string): boolean {
  return text.length <= MAXIMUM_LENGTH && /^\$\{(?:env|file):[^}\p{Cc}]+\}$/u.test(text);
}

/** @throws BlixardError INVALID_ARGUMENT */
export function parseSecretReferences(references: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  const pairs = Object.entries(references);
  const areValid = pairs.every(([key, reference]) => key.length <= MAXIMUM_LENGTH && isSecretReference(reference));
  if (areValid && pairs.length <= MAXIMUM_REFERENCES) return references;
  throw invalid(
    "secretReferences",
    "these are not references",
    "Write ${env:NAME} or ${file:PATH}, once for each secret.",
  );
}

/** Names a caller for the history of an object: `user ada (shop.toml)`. */
export function callerWithFile(caller: string, file: string): string {
  return file === "" ? caller : `${caller} (${file})`;
}

/** The name of a file or of a set of objects. It may be empty. @throws BlixardError INVALID_ARGUMENT */
export function parseOrigin(text: string, field: string, maximumLength = MAXIMUM_LENGTH): string {
  if (text.length <= maximumLength && !hasControlCharacter(text)) return text;
  throw invalid(field, "this text cannot be used", `Use at most ${maximumLength} characters on one line.`);
}

/** Each request of an apply has such an operation ID, which no caller can choose. Records thus show which apply wrote them. */
export function stepIdOfApply(applyId: string, step: string): string {
  return `apply+${applyId}+${step}`;
}

/** Returns undefined if the request was not made by an apply. */
export function applyIdOf(operationId: string | undefined): string | undefined {
  return operationId?.startsWith("apply+") === true ? operationId.split("+", 2)[1] : undefined;
}

/** The ID of an apply has this suffix in the requests of its rollback. */
export const ROLLBACK_SUFFIX = ".back";
/** More applies than these cannot be undone. */
const MAXIMUM_RESTORED_APPLIES = 8;

/** The request that has last changed the settings of an object or a VM. */
export interface LastWriter {
  readonly operationId: string;
  readonly caller: string;
  /** The request belongs to a rollback or an undo, and has brought back the settings of these applies. */
  readonly restoredApplyIds: readonly string[];
}

export function writerOf(
  request: Pick<LastWriter, "operationId" | "caller"> | undefined,
  restoredApplyIds: readonly string[] = [],
) {
  const { operationId = "", caller = "" } = request ?? {};
  return { operationId, caller, restoredApplyIds: restoredApplyIds.slice(0, MAXIMUM_RESTORED_APPLIES) };
}

/** Returns the IDs of the applies whose settings the request has written. That of its own apply comes first. */
export function applyIdsOf(writer: Partial<LastWriter> | undefined): readonly string[] {
  const own = applyIdOf(writer?.operationId)?.replace(ROLLBACK_SUFFIX, "");
  return own === undefined ? [] : [own, ...(writer?.restoredApplyIds ?? [])];
}

/**
 * An export names this variable in place of a value that it must not show, such as `SECRET_SHOP_vm_DB_env_PASSWORD`. Users
 * choose only the parts in upper case and the end, so no choice of names gives the variable of another object, or one
 * such as `AWS_SECRET_ACCESS_KEY`.
 */
export function exportVariableOf(
  { project, kind, name }: { readonly project: string; readonly kind: string; readonly name: string },
  field: string,
): string {
  return ["SECRET", project.toUpperCase(), kind, name.toUpperCase(), field].join("_").replaceAll(/\W/g, "_");
}

/** Returns the VM's own variable or field from a name of `exportVariableOf`, and any other name as it is. */
export function withoutExportPrefix(variable: string): string {
  return variable.replace(/^SECRET_[A-Z\d_]+_[a-z][a-z_]*_[A-Z\d_]+_(?:env_|(?=[a-z]))/, "");
}
