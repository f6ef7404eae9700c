/** The limits of one VM, and of the settings that groups and jobs give theirs. */
import { linkSync, mkdirSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { MAXIMUM_SETTINGS_BYTES } from "#kinds/vm-settings.ts";
import { MAXIMUM_CREDENTIAL_MARKS } from "#model/secret/credential-marks.ts";
import { MAXIMUM_SECRET_BYTES } from "#model/secret/secret-value.ts";
import { MAXIMUM_VM_SECRET_BYTES, MAXIMUM_VM_SECRETS } from "#model/secret/vm-secrets.ts";
import { MAXIMUM_SSH_KEYS, MAXIMUM_UNPACKED_USER_DATA_BYTES, MAXIMUM_USER_DATA_BYTES } from "#model/vm/cloud-init.ts";
import { MAXIMUM_EGRESS_RANGES } from "#model/vm/egress-ranges.ts";
import { checkGuestCommand, MAXIMUM_COMMAND_BYTES } from "#model/vm/guest-command.ts";
import { diskSizeLimits, MAXIMUM_DISKS, MINIMUM_MOUNTED_BYTES } from "#model/vm/vm-disk.ts";
import { MAXIMUM_TERMS, MAXIMUM_VARIABLES, MAXIMUM_WORDS, MAXIMUM_WORDS_LENGTH } from "#model/vm/vm-field-kinds.ts";
import { vmFields } from "#model/vm/vm-fields.ts";
import { MAXIMUM_MOUNTED_BYTES, MAXIMUM_MOUNTED_FILES, MAXIMUM_MOUNTS } from "#model/vm/vm-files.ts";
import { MAXIMUM_PUBLISHED_PORTS } from "#model/vm/vm-network.ts";
import { MAXIMUM_PROGRAMS } from "#model/vm/vm-programs.ts";
import type { ApplyScene } from "../apply-scene.ts";
import { type Boundary, type Checks, pairsOf, times } from "./boundary.ts";
import { call, rule, type Settings, waysOfVm } from "./ways-in.ts";

const MEBIBYTE = 2 ** 20;
export const PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKKvQfcPD3QyNmDpTo5WX0lVrXbVvXnZmtO1Lk0vC5nT";
const GROUP = /group/i;
/** Only a client reads files, and sends their archive. */
const WITHOUT_FILES = [/^Create/, "console"];

/** A list that is the same in all ways. */
function listOf(option: string, key: string, field: string, items: readonly string[]): Settings {
  return { options: { [option]: items }, table: { [key]: items }, spec: { [field]: items } };
}

export function variablesOf(items: readonly string[]): Settings {
  return { ...listOf("env", "environment", "environment", items), service: { environment: items } };
}

function memoryOf(bytes: number): Settings {
  const memory = `${bytes / MEBIBYTE}MiB`;
  return { options: { memory: [memory] }, table: { memory }, spec: { memoryBytes: String(bytes) } };
}

function disksOf(count: number, bytes: number, path?: string): Settings {
  const disks = times(count, (number) => ({ name: `d${number}`, size: `${bytes}B`, ...(path && { path }) }));
  return {
    options: {
      disk: disks.map((disk) => new URLSearchParams(disk).toString().replaceAll("&", ",").replace("%2F", "/")),
    },
    table: { disks },
    spec: { disks: disks.map(({ name }) => ({ name, sizeBytes: String(bytes), path, ephemeral: {} })) },
  };
}

function secretsOf(secrets: Readonly<Record<string, string>>): Settings {
  const secret = Object.entries(secrets).map((pair) => pair.join("="));
  return { options: { secret }, table: { secrets }, spec: { secrets } };
}

/** Repeating it changes nothing. */
async function createSecret(scene: ApplyScene, name: string, bytes: number): Promise<string> {
  await call(scene, "SecretService/CreateSecret", { name, spec: { value: "x".repeat(bytes) } });
  return name;
}

/** Links are quicker to make than files. Returns its path, which is the same for the same count. */
export function writeFolder({ api }: ApplyScene, fileCount: number): string {
  const [folder, content] = [join(api.directory, `files-${fileCount}`), join(api.directory, "content")];
  if (mkdirSync(folder, { recursive: true }) === undefined) return folder;
  writeFileSync(content, "x");
  for (let number = 0; number < fileCount; number++) linkSync(content, join(folder, number.toString(36)));
  return folder;
}

export function mountsOf(sources: readonly string[]): Settings {
  const mounts = sources.map((source, index) => `${source}:/m${index}:ro`);
  return { options: { mount: mounts }, table: { files: mounts }, service: { volumes: mounts } };
}

/** Digits make it look like a huge number to the check of JSON. */
export function userDataOf(bytes: number): string {
  return "#!/bin/sh\n#".padEnd(bytes, "7");
}

async function withUserData(scene: ApplyScene, content: string | Buffer): Promise<Settings> {
  const path = await scene.write("user-data", content);
  const userData = typeof content === "string" ? content : content.toString("base64");
  const image = "v1";
  return {
    options: { image: [image], "user-data": [path] },
    table: { image, user_data: `\${file:${path}}` },
    spec: { image, userData },
    form: { image, userData },
  };
}

function termsOf(option: string, key: string, field: string): Boundary {
  const describe = (count: number): Settings =>
    listOf(
      option,
      key,
      field,
      times(count, (number) => `k${number}=v`),
    );
  return { what: key, limit: MAXIMUM_TERMS, ways: waysOfVm(describe) };
}

const { vcpus, memoryBytes } = vmFields;

export const checksOfVms: Checks = {
  vCPUs: [
    {
      what: "most",
      limit: vcpus.maximum,
      ways: waysOfVm((count) => ({
        options: { vcpus: [`${count}`] },
        table: { vcpus: count },
        spec: { vcpus: count },
      })),
    },
  ],
  memory: [
    { what: "least", limit: memoryBytes.minimum, step: -MEBIBYTE, named: /64 ?MiB/, ways: waysOfVm(memoryOf) },
    { what: "most", limit: memoryBytes.maximum, step: MEBIBYTE, named: /4 ?TiB/, ways: waysOfVm(memoryOf) },
  ],
  "disks and volumes, beside the root disk": [
    { what: "disks", limit: MAXIMUM_DISKS, ways: waysOfVm((count) => disksOf(count, MEBIBYTE)) },
  ],
  "mounts of volumes, for each program": [{ file: "src/model/vm/vm-disk", title: "or if there are too many" }],
  "size of each": [
    {
      what: "most",
      limit: diskSizeLimits.maximum,
      step: MEBIBYTE,
      named: /16 ?TiB/,
      ways: waysOfVm((bytes) => disksOf(1, bytes)),
    },
    {
      what: "least with a path",
      limit: MINIMUM_MOUNTED_BYTES,
      step: -MEBIBYTE,
      named: /64 ?MiB/,
      ways: waysOfVm((bytes) => disksOf(1, bytes, "/data")),
    },
  ],
  snapshots: [{ file: "src/disks/protocol/change-snapshots", title: "have names of their own, and a maximum number" }],
  "programs, beside the main one": [
    {
      what: "programs",
      limit: MAXIMUM_PROGRAMS,
      ways: waysOfVm((count) => {
        const names = times(count, (number) => `p${number}`);
        const programs = Object.fromEntries(names.map((name) => [name, {}]));
        return {
          options: { program: names },
          table: { programs },
          spec: { programs: names.map((name) => ({ name })) },
        };
      }, "Compose"),
    },
  ],
  "variables of all programs": [
    {
      what: "variables",
      limit: MAXIMUM_VARIABLES,
      ways: waysOfVm((count) => variablesOf(times(count, (number) => `V${number}=x`))),
    },
    {
      what: "characters",
      limit: MAXIMUM_WORDS_LENGTH,
      ways: waysOfVm((length) => variablesOf(["KEY=".padEnd(length, "7")])),
    },
  ],
  "words of a program's command, and of its entrypoint": [
    {
      what: "words",
      limit: MAXIMUM_WORDS,
      ways: waysOfVm((count) => {
        const command = times(count, String);
        const form = { command: command.join("\n") };
        return { options: {}, table: { command }, spec: { command }, service: { command }, form };
      }, / create$/),
    },
  ],
  secrets: [
    {
      what: "secrets",
      limit: MAXIMUM_VM_SECRETS,
      ways: waysOfVm(async (count, scene) => {
        const name = await createSecret(scene, "key", 20);
        // Any name that a variable can have will do.
        return secretsOf(
          pairsOf(count, (number) => [`${["db.password", "Mail:Key", "1-ä"][number % 3]}${number}`, name]),
        );
      }),
    },
    {
      what: "bytes",
      limit: MAXIMUM_VM_SECRET_BYTES,
      named: /512 ?KiB/,
      ways: waysOfVm(async (bytes, scene) => {
        const large = await createSecret(scene, "large", MAXIMUM_SECRET_BYTES);
        const secrets = pairsOf(Math.floor(bytes / MAXIMUM_SECRET_BYTES), (number) => [
          `/run/secrets/${number}`,
          large,
        ]);
        const rest = bytes % MAXIMUM_SECRET_BYTES;
        return secretsOf({ ...secrets, ...(rest > 0 && { REST: await createSecret(scene, "rest", rest) }) });
      }),
    },
  ],
  "marks of credentials": [
    {
      what: "marks",
      limit: MAXIMUM_CREDENTIAL_MARKS,
      ways: waysOfVm((count) => {
        const credentialMarks = times(count, (offset) => ({ text: "environment.KEY", offset, length: 1 }));
        return { options: {}, table: {}, spec: { environment: ["KEY=".padEnd(2 * count, "x")], credentialMarks } };
      }, /^(?!Create)/),
    },
  ],
  "mounted files and folders": [
    {
      what: "mounts",
      limit: MAXIMUM_MOUNTS,
      ways: waysOfVm(async (count, scene) => {
        const source = await scene.write("small", "x");
        const entries = [{ kind: "file", mode: 0o644, content: btoa("x") }];
        const files = times(count, (number) => ({ path: `/m${number}`, entries }));
        return { ...mountsOf(times(count, () => source)), spec: { files } };
      }, "console"),
    },
    {
      what: "files in twenty mounts",
      limit: MAXIMUM_MOUNTED_FILES,
      ways: waysOfVm(
        (count, scene) => {
          const each = MAXIMUM_MOUNTED_FILES / 20;
          const [folder, last] = [each, count - 19 * each].map((files) => writeFolder(scene, files));
          return mountsOf([...times(19, () => folder ?? ""), last ?? ""]);
        },
        ...WITHOUT_FILES,
        /create|\[vm|Compose/,
      ),
    },
    {
      what: "bytes in four mounts",
      limit: MAXIMUM_MOUNTED_BYTES,
      named: /256 ?MiB/,
      ways: waysOfVm(async (bytes, scene) => {
        const [quarter, rest] = [await scene.write("quarter", ""), await scene.write("rest", "")];
        truncateSync(quarter, MAXIMUM_MOUNTED_BYTES / 4);
        truncateSync(rest, bytes - (3 * MAXIMUM_MOUNTED_BYTES) / 4);
        return mountsOf([quarter, quarter, quarter, rest]);
      }, /^(?!vm create)/),
    },
  ],
  "published ports": [
    {
      what: "ports",
      limit: MAXIMUM_PUBLISHED_PORTS,
      ways: waysOfVm(
        (count) => {
          const ports = times(count, (number) => ({ hostPort: 20_000 + number, guestPort: number }));
          const publish = ports.map(({ hostPort, guestPort }) => `${hostPort}:${guestPort}`);
          return { options: { publish }, table: { publish }, spec: { network: { user: { ports } } } };
        },
        GROUP,
        "Compose",
      ),
    },
  ],
  "egress ranges": [
    {
      what: "ranges",
      limit: MAXIMUM_EGRESS_RANGES,
      ways: waysOfVm((count) => {
        const egressRanges = times(count, (number) => `10.${2 * number}.0.0/16`);
        const spec = { network: { user: { egress: true, egressRanges } } };
        return { ...listOf("egress-range", "egress_ranges", "", egressRanges), spec };
      }, "Compose"),
    },
  ],
  "constraints, affinities and anti-affinities": [
    termsOf("constraint", "constraints", "constraints"),
    termsOf("affinity", "affinity", "affinity"),
    termsOf("anti-affinity", "anti_affinity", "antiAffinity"),
  ],
  "SSH keys": [
    {
      what: "keys",
      limit: MAXIMUM_SSH_KEYS,
      ways: waysOfVm((count) => {
        const { options, table, spec } = listOf(
          "ssh-key",
          "ssh_keys",
          "sshKeys",
          times(count, (number) => `${PUBLIC_KEY} ${number}`),
        );
        const image = "v1";
        return { options: { ...options, image: [image] }, table: { ...table, image }, spec: { ...spec, image } };
      }, "Compose"),
    },
  ],
  "user data": [
    {
      what: "bytes",
      limit: MAXIMUM_USER_DATA_BYTES,
      named: /65536|64 ?KiB/,
      ways: waysOfVm((bytes, scene) => withUserData(scene, userDataOf(bytes)), "Compose"),
    },
    {
      what: "unpacked bytes",
      limit: MAXIMUM_UNPACKED_USER_DATA_BYTES,
      named: /262144|256 ?KiB/,
      ways: waysOfVm((bytes, scene) => withUserData(scene, gzipSync(userDataOf(bytes))), "Compose"),
    },
    { untested: "The number of tokens refuses nothing. Beyond it, only the guest checks the YAML." },
  ],
  "commands, file operations, and SSH or forwarded connections at a time": [
    { file: "test/e2e/guest-calls", title: "is one of 128 in a VM" },
  ],
  "words and variables of a command": [
    {
      what: "bytes",
      limit: MAXIMUM_COMMAND_BYTES,
      ways: rule((bytes) => checkGuestCommand(["x".repeat(bytes)], {})),
    },
  ],
  "settings of a group's or a job's VMs": [
    {
      what: "bytes, of which the other settings take less than the step",
      limit: MAXIMUM_SETTINGS_BYTES - 512,
      step: 512,
      named: /96 ?KiB/,
      ways: waysOfVm((bytes) => {
        const [variable, entrypoint] = ["KEY=".padEnd(bytes / 2, "x"), ["x".repeat(bytes / 2)]];
        const { options, table, spec } = variablesOf([variable]);
        return {
          options: { ...options, entrypoint },
          table: { ...table, entrypoint },
          spec: { ...spec, entrypoint },
          service: { environment: [variable], entrypoint },
        };
      }, /vm|console/i),
    },
  ],
};
