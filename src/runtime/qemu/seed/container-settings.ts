/**
 * Settings of a VM for the program of its container image, as a shell script. `images/demo/enter-container` runs it
 * after the functions that the import has written (`src/image/convert/convert-oci.ts`), and describes them.
 */
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";
import type { VmSpec } from "#model/vm/vm.ts";

/** Undefined: the image decides everything. */
export function containerSettings({
  environment,
  command,
  user,
}: Pick<VmSpec, "environment" | "command" | "user">): string | undefined {
  const lines = [
    ...(user === "" ? [] : [`user=${quoteForShell(user)}`]),
    ...(environment.length === 0 ? [] : [`enter() { enter_image ${quoteWordsForShell(environment)} "$@"; }`]),
    ...(command.length === 0 ? [] : [`program() { image_program ${quoteWordsForShell(command)}; }`]),
  ];
  return lines.length === 0 ? undefined : `${lines.join("\n")}\n`;
}
