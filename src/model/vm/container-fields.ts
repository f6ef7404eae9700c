/** The part of the table in `vm-fields.ts` that images of Blixard 0.1 do not know: how the program of a container runs. */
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
import { type FieldWords, switchField, textField, type WordsField, wordsField } from "./vm-field-kinds.ts";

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

export const containerFields = {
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
