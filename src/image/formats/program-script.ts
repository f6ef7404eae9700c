/**
 * `/.blixard/program`, the shell script in which Blixard 0.1.0 and 0.2.0 kept the configuration of a container image. Their
 * runtimes run it. This release only reads it, and writes it for images that bring such a runtime along. Pure.
 */
import { quoteForShell, quoteWordsForShell, splitShellWords } from "#base/shell-words.ts";
import type { ImageConfig } from "#model/image/image-config.ts";
import type { OciConfig } from "#model/image/oci-image.ts";

const NO_COMMAND = "{ echo 'The image has no ENTRYPOINT or CMD. Give the VM a command.'; exit 125; }";

export function formatProgramScript(config: ImageConfig): string {
  const { user, stopSignal, workingDirectory, volumes, environment, entrypoint, command, healthCheck } = config;
  const withoutCommand = entrypoint.length + command.length > 0 ? `set -- ${quoteWordsForShell(command)}` : NO_COMMAND;
  const check = healthCheck && [String(Math.ceil(healthCheck.timeoutMs / 1000)), ...healthCheck.command];
  return [
    `user=${quoteForShell(user)} stop_signal=${stopSignal}`,
    `make_folders() { chroot "\${root:-/container}" /run/blixard/busybox mkdir -p ${quoteWordsForShell([workingDirectory, ...volumes])}; }`,
    `enter_image() { enter_container ${quoteWordsForShell([workingDirectory, ...environment])} "$@"; }`,
    `image_program() { [ $# -gt 0 ] || ${withoutCommand}; enter ${quoteWordsForShell(entrypoint)} "$@"; }`,
    ...(volumes.length === 0 ? [] : [`with_volumes() { "$@" ${quoteWordsForShell(volumes)}; }`]),
    ...(check === undefined ? [] : [`with_health_check() { "$@" ${quoteWordsForShell(check)}; }`]),
    "",
  ].join("\n");
}

/** Matches what `quoteWordsForShell` writes. Each character can continue it in only one way, so matching takes linear time. */
const words = (name: string): string => String.raw`(?<${name}>(?:[\w@%+=:,./ -]|'[^']*'|\\')*)`;

const SCRIPT = new RegExp(
  [
    String.raw`^user=${words("user")} stop_signal=(?<signal>\d+)\n`,
    String.raw`make_folders\(\) \{ chroot \S+ /run/blixard/busybox mkdir -p ${words("folders")}; \}\n`,
    String.raw`enter_image\(\) \{ enter_container ${words("environment")} "\$@"; \}\n`,
    String.raw`image_program\(\) \{ \[ \$# -gt 0 \] \|\| (?:set -- ${words("command")}|${RegExp.escape(NO_COMMAND)})`,
    String.raw`; enter ${words("entrypoint")} "\$@"; \}\n`,
    // The folders above include these. Blixard 0.1.0 wrote neither this line nor the next.
    String.raw`(?:with_volumes\(\) \{ "\$@" ${words("volumes")}; \}\n)?`,
    String.raw`(?:with_health_check\(\) \{ "\$@" (?<timeout>\d+) ${words("check")}; \}\n)?$`,
  ].join(""),
);

/** Returns the configuration from which the script was made, as far as it says. Undefined: no release has written this. */
export function parseProgramScript(script: string): OciConfig | undefined {
  const parts = SCRIPT.exec(script)?.groups;
  if (parts === undefined) return undefined;
  const wordsOf = (name: string): string[] => [...(splitShellWords(parts[name] ?? "") ?? [])];
  const [WorkingDir, ...volumes] = wordsOf("folders");
  const config = {
    User: wordsOf("user")[0],
    StopSignal: parts["signal"],
    WorkingDir,
    Volumes: Object.fromEntries(volumes.map((path) => [path, {}])),
    Env: wordsOf("environment").slice(1),
    Entrypoint: wordsOf("entrypoint"),
    Cmd: wordsOf("command"),
    Healthcheck: { Test: ["CMD", ...wordsOf("check")], Timeout: Number(parts["timeout"] ?? 0) * 1e9 },
  };
  return { config };
}
