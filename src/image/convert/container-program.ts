/** Turns the config of a container image into the script `/.blixard/program`, which starts it in the guest. Pure. */
import { join } from "node:path";
import { BlixardError } from "#base/errors.ts";
import type { OciConfig } from "#model/image/oci-image.ts";
import { healthCheckOf, volumesOfImage } from "#model/image/container-traits.ts";
import { signalNumberOf } from "#model/vm/signals.ts";
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";

/**
 * The functions that guest/boot/enter-container describes.
 * @throws BlixardError IMAGE_INVALID
 */
export function planProgram(image: OciConfig): string {
  const { config = {} } = image;
  const { Entrypoint = [], Cmd: command = [], Env = [], User = "", WorkingDir = "" } = config;
  // As in Docker, `ENTRYPOINT [""]` only removes that of the base image.
  const entrypoint = Entrypoint.length === 1 && Entrypoint[0] === "" ? [] : Entrypoint;
  const user = User === "" || User.startsWith(":") ? `0${User}` : User;
  const cwd = join("/", WorkingDir);
  // A base image may have no program. Its VMs then need a command.
  const withoutCommand =
    entrypoint.length + command.length > 0
      ? `set -- ${quoteWordsForShell(command)}`
      : "{ echo 'The image has no ENTRYPOINT or CMD. Give the VM a command.'; exit 125; }";
  const volumes = volumesOfImage(image);
  const check = healthCheckOf(image);
  return [
    `user=${quoteForShell(user)} stop_signal=${parseStopSignal(config.StopSignal)}`,
    `make_folders() { chroot "\${root:-/container}" /run/blixard/busybox mkdir -p ${quoteWordsForShell([cwd, ...volumes])}; }`,
    `enter_image() { enter_container ${quoteWordsForShell([cwd, ...Env])} "$@"; }`,
    `image_program() { [ $# -gt 0 ] || ${withoutCommand}; enter ${quoteWordsForShell(entrypoint)} "$@"; }`,
    ...(volumes.length === 0 ? [] : [`with_volumes() { "$@" ${quoteWordsForShell(volumes)}; }`]),
    ...(check === undefined
      ? []
      : [`with_health_check() { "$@" ${check.timeoutSeconds} ${quoteWordsForShell(check.command)}; }`]),
    "",
  ].join("\n");
}

/** Accepts what Docker accepts. @returns the number, because the guest's `kill` does not know all names */
function parseStopSignal(value = ""): number {
  const signal = signalNumberOf(value || "TERM");
  if (signal !== undefined) return signal;
  throw new BlixardError("IMAGE_INVALID", `the container image has the unknown stop signal "${value.slice(0, 40)}"`, {
    hint: "Use a name such as SIGTERM.",
  });
}
