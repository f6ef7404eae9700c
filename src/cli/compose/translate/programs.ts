/** The keys that each program of a VM has by itself. */
import { formatDuration, formatSize } from "#base/quantity.ts";
import { quoteForShell } from "#base/shell-words.ts";
import { DOCKER_CHECK } from "#model/image/image-config.ts";
import { MAXIMUM_OPEN_FILES } from "#model/vm/container-options.ts";
import { readyTimeFields, shellCommand } from "#model/vm/container-fields.ts";
import { mountText } from "../../vm/mount-text.ts";
import { joinTexts, literal, plain, type Text } from "../read/text.ts";
import { entriesOf, flagOf, itemsOf, numberOf, textOf, textsOf, type Value, valueAt } from "../read/value.ts";
import type { Mount } from "./mounts.ts";
import type { Service } from "./services.ts";
import type { Table } from "./tables.ts";
import type { Translation } from "./translation.ts";

const MEBIBYTE = 1024 ** 2;

export function wholeMebibytes(bytes: number): string {
  return formatSize(Math.ceil(bytes / MEBIBYTE) * MEBIBYTE);
}

/** Leaves out the volumes, which depend on the VM. */
export function addProgram(translation: Translation, { value }: Service, mounts: readonly Mount[], table: Table): void {
  const { report } = translation;
  for (const key of ["entrypoint", "command"]) {
    const origin = valueAt(value, key);
    const words = origin?.items?.map((word) => translation.hidden(word.text ?? literal(""), word));
    table.set(key, key === "entrypoint" && words?.length === 0 ? [""] : words, origin);
  }
  const set = (key: string, item: Parameters<Table["set"]>[1]): void => table.set(key, item, valueAt(value, key));
  // A variable that is not set leaves one half of `${UID}:${GID}` empty.
  set("user", textOf(value, "user").replace(/:$/, "").replace(/^:/, "0:"));
  for (const key of ["working_dir", "stop_signal"]) set(key, textOf(value, key));
  for (const key of ["init", "read_only"]) set(key, flagOf(value, key) || undefined);
  const shmBytes = numberOf(value, "shm_size");
  set("shm_size", shmBytes ? wholeMebibytes(shmBytes) : undefined);
  set(
    "sysctls",
    entriesOf(value, "sysctls").map(([name, setting]) => `${name}=${textOf(setting)}`),
  );
  set(
    "ulimits",
    entriesOf(value, "ulimits").map(([name, limits]) => ulimitOf(name, limits)),
  );
  const inMemory = mounts.flatMap((mount) =>
    mount.kind === "tmpfs" ? [mount.path, mount.options.join()].filter(Boolean).join(":") : [],
  );
  set("tmpfs", [...textsOf(value, "tmpfs"), ...inMemory]);
  const files = mounts.flatMap((mount) =>
    mount.kind === "files" ? mountText(mount.source, mount.path, mount.isReadOnly) : [],
  );
  table.set("files", files, valueAt(value, "volumes"));

  const [pid, platform, mode] = [valueAt(value, "pid"), valueAt(value, "platform"), valueAt(value, "deploy", "mode")];
  if (pid && !["", "private"].includes(textOf(pid)))
    report.refuse(
      pid,
      "a program sees only its own processes, not those of the host or of others. Remove the key, or keep this service on Docker.",
    );
  if (platform && !/^(?:linux(?:\/(?:amd64|x86.64)(?:\/.*)?)?)?$/.test(textOf(platform)))
    report.note(platform, "it is ignored. Guests are linux/amd64.");
  if (mode && textOf(mode).startsWith("global"))
    report.note(mode, "the service does not run on every node. Give it `deploy.replicas`.");
}

function ulimitOf(name: string, limits: Value): string {
  const values = [textOf(limits, "soft"), textOf(limits, "hard")].map((limit) =>
    name === "nofile" && (limit === "-1" || Number(limit) > MAXIMUM_OPEN_FILES) ? MAXIMUM_OPEN_FILES : limit,
  );
  return `${name}=${values.join(":")}`;
}

/** Docker sends traffic to a program that is still starting, so few files give it enough time. */
const SHORTEST_PATIENCE_MS = 60_000;
const LONGEST_PATIENCE_MS = 1_800_000;

const TIME_KEYS = ["interval", "start_period", "start_interval"] as const;

/** Returns for how long the check may fail, or 0 without one. @param image the name of the service's `[[image]]` */
export function addCheck(translation: Translation, service: Service, table: Table, image = ""): number {
  const origin = valueAt(service.value, "healthcheck");
  const [form] = itemsOf(origin, "test");
  // Without a ready command, the check of the image would apply.
  if (flagOf(origin, "disable") === true || textOf(form) === "NONE") table.set("ready_command", "true", origin);
  if (table.has("ready_command")) return 0;
  const hasOwn = origin !== undefined && form !== undefined && addTest(translation, origin, table);
  const inherits = !hasOwn && translation.options.checkedImages?.has(image) === true;
  const { minimum, maximum } = readyTimeFields.readyIntervalMs;
  const times = TIME_KEYS.map((key) => [key, numberOf(origin, key) ?? 0] as const).filter(([, timeMs]) => timeMs > 0);
  // A ready command without any of these times would run every second.
  if (hasOwn && times.length === 0) times.push(["interval", DOCKER_CHECK.intervalMs]);
  for (const [key, timeMs] of translation.options.refusesCheckTimes === true ? [] : times)
    table.set(`ready_${key}`, formatDuration(Math.round(Math.min(Math.max(timeMs, minimum), maximum))), origin);
  if (!hasOwn && !inherits) return 0;
  const allowedMs =
    (numberOf(origin, "start_period") ?? 0) +
    (numberOf(origin, "retries") || DOCKER_CHECK.retries) * (numberOf(origin, "interval") || DOCKER_CHECK.intervalMs);
  const patienceMs = Math.min(Math.max(allowedMs, SHORTEST_PATIENCE_MS), LONGEST_PATIENCE_MS);
  // In Compose, a wrong check does no harm unless a service waits for it. A worker often inherits that of a web server.
  if (!service.mustBeHealthy) table.set("ready_patience", formatDuration(patienceMs), origin ?? service.value);
  return patienceMs;
}

/** Returns whether the test has become the ready command. */
function addTest(translation: Translation, origin: Value, table: Table): boolean {
  const { report } = translation;
  const [form, ...rest] = itemsOf(origin, "test");
  const words = rest.map(({ text }) => text ?? literal(""));
  const [first] = words;
  if (first === undefined || !["CMD", "CMD-SHELL"].includes(textOf(form))) {
    report.refuse(origin, 'expected a test such as ["CMD", "pg_isready"], or one with CMD-SHELL or NONE');
    return false;
  }
  const check =
    textOf(form) === "CMD"
      ? joinTexts(...words.flatMap((word, index) => [index === 0 ? "" : " ", quoted(word)]))
      : first;
  const { maximumLength } = shellCommand;
  if (plain(check).trim() === "" || plain(check).length > maximumLength) {
    report.note(
      origin,
      `it is ignored. A check needs 1 to ${maximumLength} characters, so put a longer one into a script.`,
    );
    return false;
  }
  table.set("ready_command", translation.hidden(check, origin), origin);
  return true;
}

/** A variable stays whole inside the quotes, so that a reference can stand for it. */
function quoted(word: Text): Text {
  if (word.parts.every(({ variable }) => variable === undefined)) return literal(quoteForShell(plain(word)));
  return joinTexts(
    "'",
    { parts: word.parts.map((part) => ({ ...part, text: part.text.replaceAll("'", String.raw`'\''`) })) },
    "'",
  );
}
