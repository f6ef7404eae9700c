/**
 * Settings of a VM for the program of its container image, as a shell script. `images/demo/enter-container` runs it
 * after the functions that the import has written (`src/image/convert/convert-oci.ts`), and describes them.
 */
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";
import { namesSecret } from "#model/secret/vm-secrets.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { programOf } from "#model/vm/vm-spec.ts";

/** Undefined: the image decides everything. */
export function containerSettings(
  spec: Pick<VmSpec, "environment" | "entrypoint" | "command" | "user" | "shmSizeBytes">,
): string | undefined {
  // The agent receives the others together with the secrets.
  const environment = spec.environment.filter((variable) => !namesSecret(variable));
  const { entrypoint, command, user, shmSizeBytes } = spec;
  const start = entrypoint.length === 0 ? "image_program" : "enter";
  const lines = [
    ...(user === "" ? [] : [`user=${quoteForShell(user)}`]),
    ...(shmSizeBytes === 0 ? [] : [`shm_bytes=${shmSizeBytes}`]),
    ...(environment.length === 0 ? [] : [`enter() { enter_image ${quoteWordsForShell(environment)} "$@"; }`]),
    ...(entrypoint.length + command.length === 0
      ? []
      : [`program() { ${start} ${quoteWordsForShell(programOf(spec))}; }`]),
  ];
  return lines.length === 0 ? undefined : `${lines.join("\n")}\n`;
}
