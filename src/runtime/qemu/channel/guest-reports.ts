/** Reads what the agent reports about its guest. Values that cannot be true are limited or refused. Pure. */
import { parseBaggage } from "#trace/baggage.ts";
import { parseTraceparent } from "#trace/w3c-trace-context.ts";
import type { GuestFigures, GuestFileSystem } from "../../guest-channel.ts";
import type { GuestBoot } from "../../runtime.ts";
import { unavailable } from "./channel-errors.ts";
import type { DiskUse } from "#disks/rules/volume-growth.ts";

export type GuestReady = Pick<GuestBoot, "bootId" | "uptimeSeconds" | "marks" | "traceparent" | "baggage">;

const MAXIMUM_MARKS = 16;
const MARK = /^([a-z][a-z0-9_]{0,31})=(\d{1,9}(?:\.\d{1,9})?)$/;
const MAXIMUM_BAGGAGE_LENGTH = 1024;
const MAXIMUM_LOAD = 1e6;
const MAXIMUM_FILE_SYSTEMS = 16;
const WORDS_OF_FILE_SYSTEM = 6;
const WORDS_OF_DISK = 3;
const MAXIMUM_NAME_LENGTH = 256;

/** @throws BlixardError GUEST_CHANNEL_UNAVAILABLE, as all functions here */
export function parseStatus([bootId, timeMs, telemetry]: readonly string[]) {
  return { bootId: parseBootId(bootId), timeMs: parseCount(timeMs), hasSentTelemetry: telemetry === "telemetry" };
}

/** A guest with malformed marks or trace context is still ready. @param ageSeconds the highest possible uptime */
export function parseReady(words: readonly string[], ageSeconds: number): GuestReady {
  const [bootId, uptimeMs, markList = "", traceparent = "", baggage = ""] = words;
  const uptimeSeconds = Math.min(parseCount(uptimeMs) / 1000, ageSeconds);
  const marks = markList.split(" ", MAXIMUM_MARKS).flatMap((mark) => {
    const [, name, seconds] = MARK.exec(mark) ?? [];
    return name === undefined ? [] : [[name, Math.min(Number(seconds), uptimeSeconds)] as const];
  });
  const hasBaggage = baggage.length <= MAXIMUM_BAGGAGE_LENGTH && parseBaggage(baggage).members.length > 0;
  return {
    bootId: parseBootId(bootId),
    uptimeSeconds,
    marks: Object.fromEntries(marks),
    traceparent: parseTraceparent(traceparent) === undefined ? undefined : traceparent,
    ...(hasBaggage ? { baggage } : {}),
  };
}

/** @param memoryBytes of the machine; a higher figure would falsify sums over all guests */
export function parseFigures(
  [timeMs, loadavg = "", meminfo = "", interfaces = "", ...rest]: readonly string[],
  memoryBytes: number,
): { readonly timeMs: number; readonly figures: GuestFigures } {
  const averages = loadavg.split(" ", 3);
  const load = (index: number): number => Math.min(Math.max(Number(averages[index]) || 0, 0), MAXIMUM_LOAD);
  const totalBytes = Math.min(parseCount(/^MemTotal: *(\d+)/m.exec(meminfo)?.[1]) * 1024, memoryBytes);
  const availableBytes = Math.min(parseCount(/^MemAvailable: *(\d+)/m.exec(meminfo)?.[1]) * 1024, totalBytes);
  const count = Math.min(Math.floor(rest.length / WORDS_OF_FILE_SYSTEM), MAXIMUM_FILE_SYSTEMS);
  // An image keeps the agent that it was imported with, and an older one does not send this last word.
  const inodes = rest.length % WORDS_OF_FILE_SYSTEM === 1 ? (rest.at(-1) ?? "").split(" ", count) : [];
  const all = Array.from({ length: count }, (_, index) => ({
    ...parseFileSystem(rest.slice(index * WORDS_OF_FILE_SYSTEM)),
    ...parseInodes(inodes[index]),
  }));
  // A later mount hides an earlier one in the same place.
  const fileSystems = [...new Map(all.map((each) => [each.mountPoint, each])).values()];
  return {
    timeMs: parseCount(timeMs),
    figures: {
      load: [load(0), load(1), load(2)],
      memory: { totalBytes, availableBytes },
      fileSystems,
      network: parseNetwork(interfaces),
    },
  };
}

export function parseDiskUse(words: readonly string[]): readonly DiskUse[] {
  const length = Math.min(Math.floor(words.length / WORDS_OF_DISK), MAXIMUM_FILE_SYSTEMS);
  return Array.from({ length }, (_, index) => {
    const [name, bytes, inodes] = words.slice(index * WORDS_OF_DISK);
    return { name: parseName(name), usedBytes: parseCount(bytes), usedInodes: parseCount(inodes) };
  });
}

/** Only network cards, because a guest's own bridges and tunnels would count packets again. */
function parseNetwork(interfaces: string): GuestFigures["network"] {
  const cards = [...interfaces.matchAll(/^ *(?:eth|en)\w*: *(\d+)(?: +\d+){7} +(\d+) /gm)];
  const sum = (column: number): number =>
    Math.min(
      cards.reduce((total, card) => total + parseCount(card[column]), 0),
      Number.MAX_SAFE_INTEGER,
    );
  return cards.length === 0 ? undefined : { receivedBytes: sum(1), sentBytes: sum(2) };
}

function parseFileSystem([device, path, type, total, free, available]: readonly string[]): GuestFileSystem {
  const totalBytes = parseCount(total);
  return {
    mountPoint: parseName(path),
    device: parseName(device),
    type: parseName(type),
    totalBytes,
    usedBytes: Math.max(0, totalBytes - parseCount(free)),
    availableBytes: Math.min(parseCount(available), totalBytes),
  };
}

/** Some file systems, such as Btrfs, have no fixed number of them, and report 0. */
function parseInodes(text = "0/0"): Pick<GuestFileSystem, "inodes" | "freeInodes"> {
  const [total, free] = text.split("/");
  const inodes = parseCount(total);
  return inodes === 0 ? {} : { inodes, freeInodes: Math.min(parseCount(free), inodes) };
}

function parseName(text = ""): string {
  return text.replace(/\p{C}/gu, "?").slice(0, MAXIMUM_NAME_LENGTH).toWellFormed();
}

function parseCount(text = ""): number {
  if (!/^\d{1,20}$/.test(text)) throw unavailable("the guest's agent has sent an invalid number");
  return Math.min(Number(text), Number.MAX_SAFE_INTEGER);
}

function parseBootId(text = ""): string {
  if (!/^[0-9a-f-]{1,64}$/.test(text)) throw unavailable("the guest's agent has sent an invalid boot ID");
  return text;
}
