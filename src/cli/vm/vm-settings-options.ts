/** The options for the settings of VMs in `create` and `update` of a kind that has them, such as a group. */
import type { VmSpec } from "#gen/api/blixard/v1/vm_pb.ts";
import type { Kind } from "#kinds/kind.ts";
import { readGivenVm } from "#kinds/vm-settings.ts";
import { describeField } from "#model/vm/vm-field-kinds.ts";
import { requestFieldName, vmFieldEntries, type VmFieldName } from "#model/vm/vm-fields.ts";
import { vmSpecToMessage } from "#wire/vm-spec-codec.ts";
import { anyText, optionName, type Options, repeated } from "../command.ts";
import type { CommandContext } from "../context.ts";
import { mergeNetworks, withoutAbsent } from "./vm-draft.ts";
import { optionsOfField, readVmDraft } from "./vm-options.ts";

type Given = Readonly<Record<string, unknown>>;

const removals = [
  ["removeEnv", "environment", repeated("NAME", "Environment variable to remove.", anyText)],
  ["removeSecret", "secrets", repeated("TARGET", "Variable or file of a secret to remove.", anyText)],
  ["removeProgram", "programs", repeated("NAME", "Further program to remove.", anyText)],
  ["removeMount", "files", repeated("PATH", "Mounted file or folder to remove.", anyText)],
  ["removeVolume", "volumes", repeated("NAME", "Volume to remove.", anyText, { complete: { kind: "volume" } })],
] as const;

export const removalOptions: Options = Object.fromEntries(removals.map(([name, , definition]) => [name, definition]));

function freeFieldsOf({ vm }: Kind): readonly VmFieldName[] {
  return vm === undefined ? [] : vmFieldEntries.flatMap(([name]) => (name in vm.fixed ? [] : name));
}

export function vmSettingsOptions(kind: Kind, describe = describeField): Options {
  return Object.fromEntries(freeFieldsOf(kind).flatMap((name) => optionsOfField(name, describe)));
}

/** Returns each word of `--reset`, with its entry in `reset_fields`. */
export function resettableVmFields(kind: Kind): readonly (readonly [string, string])[] {
  return freeFieldsOf(kind)
    .filter((name) => name !== "image")
    .map((name) => [resetWordOf(name), `vm.${requestFieldName(name)}`]);
}

/** `--reset` names a setting by its option. */
export function resetWordOf(name: VmFieldName): string {
  return optionName(optionsOfField(name)[0]?.[0] ?? name);
}

/** Returns the entries of `reset_fields` for `removalOptions`. */
export function removedVmItems(given: Given): readonly string[] {
  return removals.flatMap(([name, field]) => ((given[name] ?? []) as string[]).map((key) => `vm.${field}.${key}`));
}

/** @param readCurrent is called only if an option changes the network, because the API takes the whole network */
export async function vmFromOptions(
  given: Given,
  context: CommandContext,
  readCurrent?: () => Promise<VmSpec | undefined>,
): Promise<VmSpec> {
  const { network = {}, ...others } = await readVmDraft(given, context);
  const current = Object.keys(withoutAbsent(network)).length === 0 ? undefined : await readCurrent?.();
  const merged = mergeNetworks(network, readGivenVm(current).network ?? {});
  return vmSpecToMessage({ ...others, labels: undefined, network: merged });
}
