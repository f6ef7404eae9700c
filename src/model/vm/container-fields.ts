/** The parts of the table in `vm-fields.ts` that say how a program runs. `vm-programs.ts` uses them too. */
import { describe, invalid } from "../names.ts";
import {
  type OptionParser,
  parseExtraHost,
  parseSecretMode,
  parseSysctl,
  parseTmpfs,
  parseUlimit,
} from "./container-options.ts";
import { signalNumberOf } from "./signals.ts";
import { parseVmFiles } from "./vm-files.ts";
import {
  choiceField,
  durationField,
  type FieldWords,
  sizeField,
  switchField,
  textField,
  type WordsField,
  wordsField,
} from "./vm-field-kinds.ts";

const MEBIBYTE = 1024 ** 2;
const TEBIBYTE = 1024 ** 4;

export const shellCommand = {
  placeholder: "COMMAND",
  maximumLength: 1024,
  isScript: true,
  isPrivate: true,
  expectation: "text without control characters, except line feeds and tabs",
} as const;

export const startFields = {
  entrypoint: wordsField({
    title: "Entrypoint",
    change: "next-start",
    summary: 'Program for a container image, in place of its entrypoint and its command. "" only removes these',
    placeholder: "PROGRAM",
    pattern: /^[^\0]*$/,
    expectation: "text without zero bytes",
  }),
  command: wordsField({
    title: "Command",
    change: "next-start",
    summary: "Command for a container image, in place of its own. It follows the image's entrypoint, if there is one",
    pattern: /^[^\0]*$/,
    expectation: "text without zero bytes",
  }),
  user: textField({
    title: "User",
    change: "next-start",
    summary: "User that runs the program of a container image: a name or a number, and maybe a group",
    otherwise: "the image's user",
    short: "u",
    placeholder: "USER[:GROUP]",
    maximumLength: 65,
    pattern: /^[A-Za-z0-9_][A-Za-z0-9_.-]*(?::[A-Za-z0-9_][A-Za-z0-9_.-]*)?$/,
    expectation: "USER or USER:GROUP",
  }),
  shmSizeBytes: sizeField({
    title: "Shared memory",
    change: "next-start",
    summary: "Size of /dev/shm in a container image. Its files use the VM's memory",
    otherwise: "half of the guest's memory",
    minimum: MEBIBYTE,
    maximum: 4 * TEBIBYTE,
    multipleOf: MEBIBYTE,
    isMemory: true,
    default: 0,
  }),
  restartPolicy: choiceField({
    title: "Restart",
    change: "next-start",
    summary: "When to restart the guest after it has ended",
    option: "restart",
    fileKey: "restart",
    placeholder: "POLICY",
    choices: ["never", "on-failure", "always"],
    default: "on-failure",
  }),
  readyCommand: textField({
    title: "Ready command",
    change: "next-start",
    summary: "Shell command of the guest that must succeed before the VM is running. Blixard's guest agent runs it",
    otherwise: "the HEALTHCHECK of a container image, or else the guest reports that it is ready",
    ...shellCommand,
  }),
  liveCommand: textField({
    title: "Live command",
    change: "next-start",
    summary: "Shell command of the guest that must succeed as its liveness check, instead of a port",
    ...shellCommand,
  }),
  liveTimeoutMs: durationField({
    title: "Live timeout",
    change: "next-start",
    summary: "Time for which the liveness check may fail. Until it has passed once, the boot timeout applies",
    otherwise: "30s",
    minimum: 3000,
    maximum: 3_600_000,
  }),
} as const;

function optionsField<const Words extends FieldWords>(
  words: Words,
  parseOption: OptionParser<unknown>,
): WordsField & Words {
  const field = wordsField({ ...words, mayBeSingle: true, pattern: /^/, expectation: "a text" });
  return {
    ...words,
    ...field,
    parse(value, path) {
      const texts = field.parse(value, path);
      for (const [index, text] of texts.entries()) parseOption(text, `${path}[${index}]`);
      return texts;
    },
  };
}

const stopSignal = textField({
  title: "Stop signal",
  change: "next-start",
  summary: "Signal that asks the program of a container image to end",
  otherwise: "the image's signal, or SIGTERM",
  placeholder: "SIGNAL",
  maximumLength: 16,
  expectation: "a signal such as SIGQUIT",
});

const checkTime = { change: "next-start", minimum: 100, maximum: 3_600_000 } as const;

/** These have the meaning of Docker's settings with the same names. `ready-schedule.ts` says where Blixard is earlier. */
export const readyTimeFields = {
  readyIntervalMs: durationField({
    title: "Ready interval",
    summary: "Pause between two runs of a container image's ready command or HEALTHCHECK. At most 30s take effect",
    otherwise: "that of the HEALTHCHECK, or 1s for a ready command",
    ...checkTime,
  }),
  readyStartPeriodMs: durationField({
    title: "Ready start period",
    summary: "Time after the start of a container image's program during which the ready start interval applies",
    otherwise: "that of the HEALTHCHECK",
    ...checkTime,
  }),
  readyStartIntervalMs: durationField({
    title: "Ready start interval",
    summary: "Pause between two runs of the ready command or HEALTHCHECK during the ready start period",
    otherwise: "that of the HEALTHCHECK, or 5s",
    ...checkTime,
  }),
} as const;

/** Images that Blixard 0.1 has imported do not know these. */
export const containerFields = {
  files: {
    kind: "files",
    title: "Files",
    change: "next-start",
    summary:
      "File or folder that a container image gets at a path, such as nginx.conf:/etc/nginx/nginx.conf. With :ro, it is read-only",
    option: "mount",
    parse: parseVmFiles,
  },
  init: switchField({
    title: "Init",
    change: "next-start",
    summary: "Run a small init as process 1 of a container image, which forwards signals and reaps orphans",
  }),
  workingDir: textField({
    title: "Working directory",
    change: "next-start",
    summary: "Working directory of a container image's program. It is created if it is missing",
    otherwise: "that of the image",
    option: "workdir",
    placeholder: "PATH",
    maximumLength: 1024,
    pattern: /^\//,
    expectation: "an absolute path",
  }),
  stopSignal: {
    ...stopSignal,
    parse(value: unknown, path: string): string {
      const text = stopSignal.parse(value, path);
      if (text === "" || signalNumberOf(text) !== undefined) return text;
      throw invalid(path, `${describe(text)} is not a signal`, "Use a name such as SIGQUIT, or its number.");
    },
  },
  readOnly: switchField({
    title: "Read-only root",
    change: "next-start",
    summary: "Let the program of a container image write only to volumes, tmpfs mounts, /run and /dev/shm",
  }),
  tmpfs: optionsField(
    {
      title: "Tmpfs",
      change: "next-start",
      summary: "Folder of a container image that is kept in memory, such as /tmp or /tmp:size=64m,exec",
      placeholder: "PATH[:OPTIONS]",
    },
    parseTmpfs,
  ),
  sysctls: optionsField(
    {
      title: "Sysctls",
      change: "next-start",
      summary: "Setting of the kernel of a container image, such as net.core.somaxconn=1024",
      option: "sysctl",
      placeholder: "NAME=VALUE",
    },
    parseSysctl,
  ),
  ulimits: optionsField(
    {
      title: "Ulimits",
      change: "next-start",
      summary: "Limit for the processes of a container image, such as nofile=1024:4096, or memlock=-1 for no limit",
      option: "ulimit",
      placeholder: "NAME=SOFT[:HARD]",
    },
    parseUlimit,
  ),
  startAfter: wordsField({
    title: "Start after",
    change: "next-start",
    summary: "Other program of the VM that must be ready first, or with :completed, must have ended successfully",
    placeholder: "PROGRAM[:completed]",
    mayBeSingle: true,
    pattern: /^[a-z][a-z0-9-]{0,31}(?::completed)?$/,
    expectation: "the name of a program, such as db or migrate:completed",
  }),
  readyPatienceMs: durationField({
    title: "Ready patience",
    change: "next-start",
    summary:
      "Time for which the ready command of a container image may fail before the VM runs without it. A version whose predecessor has passed must pass too",
    otherwise: "it must pass",
    minimum: 1000,
    maximum: 3_600_000,
  }),
  ...readyTimeFields,
  extraHosts: optionsField(
    {
      title: "Extra hosts",
      change: "next-start",
      summary: "Further line in /etc/hosts of a container image, such as db=10.0.0.5",
      option: "addHost",
      placeholder: "NAME=ADDRESS",
    },
    parseExtraHost,
  ),
  secretModes: optionsField(
    {
      title: "Secret modes",
      change: "next-start",
      summary: "Mode of the secret files of a container image, such as 0400, or of one, such as /run/secrets/key=0400",
      otherwise: "0444 if the program runs as root, otherwise 0600",
      option: "secretMode",
      placeholder: "[PATH=]MODE",
    },
    parseSecretMode,
  ),
} as const;

export const containerFieldNames = Object.keys(containerFields) as readonly (keyof typeof containerFields)[];
