/**
 * Writes a VM's settings as the shell script that the runtime of 0.2.0 sources. Today's runtime gets a plan instead.
 *
 * That runtime lives on in guests that 0.2.0 has booted, in their templates and suspensions, and in images with a kernel of
 * their own. Such a guest reads the script from QEMU again for each restart of a program and each login, with the size that
 * the script had at the boot. So the same settings must give the same bytes for ever: never add to this file.
 */
import { quoteForShell, quoteWordsForShell } from "#base/shell-words.ts";
import { TAR_BLOCK_BYTES } from "#base/tar-header.ts";
import { namesSecret } from "#model/secret/vm-secrets.ts";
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
import { liveTimeoutOf } from "#model/liveness/liveness.ts";
import { hasPatience } from "#model/vm/ready-patience.ts";
import { USUAL_GRACE_PERIOD_MS } from "#model/vm/guest-timeouts.ts";
import { MAIN_PROGRAM, programNamesOf, splitProgram, splitTarget } from "#model/program-names.ts";
import type { VmDisk } from "#model/vm/vm-disk.ts";
import {
  imagesOfPrograms,
  ownMountsOf,
  programDiskName,
  type ProgramSettings,
  type VmProgram,
} from "#model/vm/vm-programs.ts";
import { packedBytesOf } from "../seed/files-disk.ts";

/** What the main program and further ones have in common. */
interface Settings extends Omit<ProgramSettings, "image" | "volumes"> {
  readonly name: string;
  /** The disks that it mounts. */
  readonly disks: readonly Pick<VmDisk, "path">[];
}

/** A check of the user replaces that of the image. */
const WITHOUT_HEALTH_CHECK = "with_health_check() { :; }";

/** Undefined: the image decides everything. */
export function earlierContainerSettings(spec: VmSpec, mustPassCheck = false): string | undefined {
  const main = programLines(spec, { ...spec, name: MAIN_PROGRAM });
  const lines = [
    ...(spec.programs.length === 0 ? main : linesOfSeveral(spec, main)),
    ...hostLines(spec),
    ...modeLines(spec),
    // A guest that has moved reads the file of its new node with the old size, so both values have the same length.
    ...(hasPatience(spec) ? [`must_pass_check=${Number(mustPassCheck)}`] : []),
  ];
  return lines.length === 0 ? undefined : `${lines.join("\n")}\n`;
}

/** The node starts the only program of a VM again, together with its guest. With several, the guest does that. */
function linesOfSeveral(spec: VmSpec, main: readonly string[]): readonly string[] {
  return [
    `program_names=${quoteForShell(programNamesOf(spec).join(" "))}`,
    `stop_seconds=${((spec.stopTimeoutMs || USUAL_GRACE_PERIOD_MS) / 1000).toFixed(1)}`,
    "case $program in",
    ...[`${MAIN_PROGRAM})`, ...supervisionLines(spec), ...main],
    ...(spec.readyPort === 0 && spec.readyCommand === "" ? [] : [WITHOUT_HEALTH_CHECK]),
    ";;",
    ...spec.programs.flatMap((program) => [`${program.name})`, ...furtherLines(spec, program), ";;"]),
    "esac",
  ];
}

function supervisionLines(program: Pick<Settings, "restartPolicy" | "readyCommand" | "startAfter">): readonly string[] {
  return [
    `restart=${program.restartPolicy}`,
    `ready_command=${quoteForShell(program.readyCommand)}`,
    `start_after=${quoteForShell(program.startAfter.join(" "))}`,
  ];
}

function furtherLines(spec: VmSpec, program: VmProgram): readonly string[] {
  const { imageDigest, readyCommand, liveCommand, volumes } = program;
  const mounts = ownMountsOf(program, spec.disks);
  const paths = mounts.map(({ name, path = "" }) => `${name}) path=${quoteForShell(path)} ;;`);
  return [
    `image_disk=${programDiskName(imagesOfPrograms(spec).indexOf(imageDigest))}`,
    `image_id=${imageDigest.replace("sha256:", "") || "own"}`,
    ...supervisionLines(program),
    ...(readyCommand === "" ? [] : [WITHOUT_HEALTH_CHECK]),
    `live_command=${quoteForShell(liveCommand)}`,
    `live_seconds=${Math.ceil(liveTimeoutOf(program) / 1000)}`,
    ...(volumes.length === 0
      ? []
      : ["has_own_mounts=true", `find_mount_path() { case $1 in ${paths.join(" ")} *) path= ;; esac; }`]),
    ...programLines(spec, { ...program, disks: volumes.length === 0 ? spec.disks : mounts }),
  ];
}

function programLines(spec: VmSpec, program: Settings): readonly string[] {
  return [
    ...startLines(program, variablesOf(spec, program)),
    ...optionLines(program),
    ...tmpfsLines(program),
    ...fileLines(spec, program),
  ];
}

function variablesOf(spec: VmSpec, { name }: Settings): readonly string[] {
  const own = spec.environment.map((text) => splitProgram(spec, text)).filter(({ program }) => program === name);
  const variables = own.map(({ item }) => item);
  // The main program has the name of its VM or its group, unless it says another.
  const hasService = name === MAIN_PROGRAM || variables.some((text) => NAMES_SERVICE.test(text));
  // The agent receives the others together with the secrets.
  return [...(hasService ? [] : [`OTEL_SERVICE_NAME=${name}`]), ...variables.filter((text) => !namesSecret(text))];
}

const NAMES_SERVICE = /^OTEL_RESOURCE_ATTRIBUTES=(?:.*,)?\s*service\.name\s*=/;

function startLines(spec: Settings, environment: readonly string[]): readonly string[] {
  const { entrypoint, command, user, shmSizeBytes, workingDir, stopSignal, readyPatienceMs } = spec;
  const start = entrypoint.length === 0 ? "image_program" : "enter";
  return [
    user !== "" && `user=${quoteForShell(user)}`,
    shmSizeBytes !== 0 && `shm_bytes=${shmSizeBytes}`,
    workingDir !== "" && `directory=${quoteForShell(workingDir)}`,
    stopSignal !== "" && `stop_signal=${signalNumberOf(stopSignal)}`,
    readyPatienceMs !== 0 && `ready_patience=${Math.ceil(readyPatienceMs / 1000)}`,
    environment.length > 0 && `enter() { enter_image ${quoteWordsForShell(environment)} "$@"; }`,
    entrypoint.length + command.length > 0 && `program() { ${start} ${quoteWordsForShell(programOf(spec))}; }`,
  ].filter((line) => line !== false);
}

/** Without commands, the guest keeps its own definition, which does nothing. */
function define(name: string, commands: readonly string[]): readonly string[] {
  return commands.length === 0 ? [] : [`${name}() { ${commands.join(" && ")}; }`];
}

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

/** A guest starts with these even if its root disk is full, and their passwords never reach that disk. */
const LARGEST_MOUNT_IN_MEMORY_BYTES = 2 ** 20;

function fileLines({ files }: VmSpec, { name }: Settings): readonly string[] {
  let nextBlock = 0;
  const commands = files.flatMap((mount) => {
    const { program = MAIN_PROGRAM, target } = splitTarget(mount.path);
    const [block, bytes] = [nextBlock, packedBytesOf(mount)];
    nextBlock += Math.ceil(bytes / TAR_BLOCK_BYTES);
    const how = `${mount.readOnly ? "ro" : "rw"} ${bytes > LARGEST_MOUNT_IN_MEMORY_BYTES ? "disk" : "memory"}`;
    return program === name ? `mount_files ${block} ${quoteForShell(target)} ${how}` : [];
  });
  return define("add_files", commands);
}

function hostLines({ extraHosts }: VmSpec): readonly string[] {
  const hosts = extraHosts.map((text) => parseExtraHost(text));
  return define(
    "list_extra_hosts",
    hosts.map(({ name, address }) => `echo ${quoteWordsForShell([address, name])}`),
  );
}

function modeLines({ secretModes }: VmSpec): readonly string[] {
  const modes = secretModes.map((text) => parseSecretMode(text));
  const commands = [
    ...modes.flatMap(({ path, mode }) => (path === undefined ? `mode=${mode}` : [])),
    ...modes.flatMap(({ path, mode }) =>
      path === undefined ? [] : `case $1 in ${quoteForShell(path)}) mode=${mode} ;; esac`,
    ),
  ];
  return define("find_secret_mode", commands);
}
