/**
 * Settings of a VM for the program of its container image, as a shell script. `images/demo/enter-container` runs it
 * after the functions that the import has written (`src/image/convert/convert-oci.ts`), and describes them.
 */
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";
import { namesSecret } from "#model/secret/vm-secrets.ts";
import type { containerFields } from "#model/vm/container-fields.ts";
import {
  parseExtraHost,
  parseSecretMode,
  parseSysctl,
  parseTmpfs,
  parseUlimit,
  type Tmpfs,
} from "#model/vm/container-options.ts";
import { signalNumberOf } from "#model/vm/signals.ts";
import type { VmSpec } from "#model/vm/vm.ts";
import { programOf } from "#model/vm/vm-spec.ts";

type Settings = Pick<
  VmSpec,
  "environment" | "entrypoint" | "command" | "user" | "shmSizeBytes" | "disks" | keyof typeof containerFields
>;

/** Undefined: the image decides everything. */
export function containerSettings(spec: Settings): string | undefined {
  const lines = [
    ...startLines(spec),
    ...optionLines(spec),
    ...tmpfsLines(spec),
    ...hostLines(spec),
    ...modeLines(spec),
  ];
  return lines.length === 0 ? undefined : `${lines.join("\n")}\n`;
}

function startLines(spec: Settings): readonly string[] {
  // The agent receives the others together with the secrets.
  const environment = spec.environment.filter((variable) => !namesSecret(variable));
  const { entrypoint, command, user, shmSizeBytes, workingDir, stopSignal } = spec;
  const start = entrypoint.length === 0 ? "image_program" : "enter";
  return [
    user !== "" && `user=${quoteForShell(user)}`,
    shmSizeBytes !== 0 && `shm_bytes=${shmSizeBytes}`,
    workingDir !== "" && `directory=${quoteForShell(workingDir)}`,
    stopSignal !== "" && `stop_signal=${signalNumberOf(stopSignal)}`,
    environment.length > 0 && `enter() { enter_image ${quoteWordsForShell(environment)} "$@"; }`,
    entrypoint.length + command.length > 0 && `program() { ${start} ${quoteWordsForShell(programOf(spec))}; }`,
  ].filter((line) => line !== false);
}

/** Without commands, the guest keeps its own definition, which does nothing. */
function define(name: string, commands: readonly string[]): readonly string[] {
  return commands.length === 0 ? [] : [`${name}() { ${commands.join(" && ")}; }`];
}

/** `images/agent/namespaces.c` reads them. */
function optionLines({ init, readOnly, sysctls, ulimits }: Settings): readonly string[] {
  const options = [
    ...(init === true ? ["init"] : []),
    ...(readOnly === true ? ["read-only"] : []),
    ...sysctls.map((text) => parseSysctl(text)).map(({ name, value }) => `sysctl ${name}=${value}`),
    ...ulimits
      .map((text) => parseUlimit(text))
      .map((one) => `limit ${one.name} ${one.resource} ${one.soft} ${one.hard}`),
  ];
  return define(
    "list_options",
    options.map((option) => `printf '%s\\000' ${quoteForShell(option)}`),
  );
}

/** An outer mount must come before an inner one, or it would hide it. */
function tmpfsLines({ tmpfs, disks }: Settings): readonly string[] {
  const mounts = tmpfs.map((text) => parseTmpfs(text)).toSorted((left, right) => left.path.length - right.path.length);
  const isOnDisk = (mount: Tmpfs): boolean => disks.some(({ path }) => path && mount.path.startsWith(`${path}/`));
  const commandOf = ({ path, options }: Tmpfs): string => `add_tmpfs ${quoteWordsForShell([path, options])}`;
  return [
    ...define("add_tmpfs_before_disks", mounts.filter((mount) => !isOnDisk(mount)).map(commandOf)),
    ...define("add_tmpfs_on_disks", mounts.filter(isOnDisk).map(commandOf)),
  ];
}

function hostLines({ extraHosts }: Settings): readonly string[] {
  const hosts = extraHosts.map((text) => parseExtraHost(text));
  return define(
    "list_extra_hosts",
    hosts.map(({ name, address }) => `echo ${quoteWordsForShell([address, name])}`),
  );
}

function modeLines({ secretModes }: Settings): readonly string[] {
  const modes = secretModes.map((text) => parseSecretMode(text));
  const commands = [
    ...modes.flatMap(({ path, mode }) => (path === undefined ? `mode=${mode}` : [])),
    ...modes.flatMap(({ path, mode }) =>
      path === undefined ? [] : `case $1 in ${quoteForShell(path)}) mode=${mode} ;; esac`,
    ),
  ];
  return define("find_secret_mode", commands);
}
