/** Checks and limits every field of a request to the guardian. */
import { MAXIMUM_WORDS_BYTES } from "#model/secret/word-search.ts";
import { BlixardError } from "#base/errors.ts";
import type { GuestLease, NodeLease, WitnessedNode } from "#model/cluster/guest-lease.ts";
import type { Jail } from "#process/spawn.ts";
import { isObject, type JsonObject, matchObject } from "./json-object.ts";
import {
  exitReasons,
  type GroupLimits,
  type GuardianRequest,
  type GuestCommand,
  type PowerOff,
  type Diversion,
  type OutputRules,
} from "./protocol.ts";

const ID = /^[A-Za-z0-9][A-Za-z0-9_-]{0,63}$/;
const CHANNEL_NAME = /^[a-z][a-z0-9.-]{0,63}$/;
const MAXIMUM_ARGUMENTS = 512;
const LEAST_LOG_BYTES = 1024;
const MAXIMUM_DIVERSIONS = 32;
const MAXIMUM_CHANNELS = 8;
const MAXIMUM_RECORDS = 8_192;
const MAXIMUM_FILES = 16;
const MAXIMUM_WITNESSES = 64;
const MAXIMUM_METADATA_BYTES = 32 * 1024;

/** Parses a request and its ID. @throws BlixardError INVALID_ARGUMENT, UNIMPLEMENTED */
export function parseRequest(line: string): { readonly id: number; readonly request: GuardianRequest } {
  const value = asObject(matchObject(line), "a request");
  const id = value["id"];
  if (typeof id !== "number" || !Number.isSafeInteger(id)) throw invalid("a request has no id");
  return { id, request: parseOperation(value) };
}

/** Reads only the ID, to reply to a request that is otherwise invalid. */
export function parseRequestId(line: string): number {
  const id = matchObject(line)?.["id"];
  return typeof id === "number" && Number.isSafeInteger(id) ? id : 0;
}

function parseOperation(value: JsonObject): GuardianRequest {
  switch (value["op"]) {
    case "hello":
      return { op: "hello", protocol: asNumber(value["protocol"], "protocol") };
    case "list":
    case "end-fenced":
    case "take-lost-bytes":
      return { op: value["op"] };
    case "spawn":
      return { op: "spawn", guest: parseGuestCommand(asObject(value["guest"], "guest")) };
    case "kill":
      return {
        op: "kill",
        instanceId: asId(value["instanceId"], "instanceId"),
        graceMs: asNumber(value["graceMs"], "graceMs"),
        // A guest must also end for a reason that only a newer daemon knows.
        reason: exitReasons.find((reason) => reason === value["reason"]) ?? "forced",
      };
    case "limit":
      return { op: "limit", instanceId: asId(value["instanceId"], "instanceId"), limits: parseLimits(value["limits"]) };
    case "acknowledge":
      return { op: "acknowledge", instanceId: asId(value["instanceId"], "instanceId") };
    case "open-renewals":
    case "read-secrets":
      return { op: value["op"], instanceId: asId(value["instanceId"], "instanceId") };
    case "set-output":
      return {
        op: "set-output",
        instanceId: asId(value["instanceId"], "instanceId"),
        ...parseHidden(value),
        diversions: asList(value["diversions"], "diversions", MAXIMUM_DIVERSIONS).map((item) => {
          const diversion = asObject(item, "diversions");
          return { ...parseLog(diversion), program: asId(diversion["program"], "program") };
        }),
      };
    case "set-node-lease":
      return { op: "set-node-lease", lease: parseNodeLease(asObject(value["lease"], "lease")) };
    case "set-lease":
      return {
        op: "set-lease",
        instanceId: asId(value["instanceId"], "instanceId"),
        lease: parseLease(value["lease"]),
      };
    case "thaw":
      return {
        op: "thaw",
        instanceId: asId(value["instanceId"], "instanceId"),
        askedUptimeMs: asNumber(value["askedUptimeMs"], "askedUptimeMs"),
      };
    case "read-silence":
      return { op: "read-silence", nodeId: asText(value["nodeId"], "nodeId"), refuses: value["refuses"] === true };
    case "write-records":
      return {
        op: "write-records",
        vmId: asId(value["vmId"], "vmId"),
        logDir: asAbsolutePath(value["logDir"], "logDir"),
        records: asList(value["records"], "records", MAXIMUM_RECORDS).map((record) => asText(record, "records")),
      };
    case "open-channel":
      return {
        op: "open-channel",
        instanceId: asId(value["instanceId"], "instanceId"),
        channel: asText(value["channel"], "channel"),
      };
    case "open-serial":
      return {
        op: "open-serial",
        vmId: asId(value["vmId"], "vmId"),
        logDir: asAbsolutePath(value["logDir"], "logDir"),
        instanceId: value["instanceId"] === undefined ? undefined : asId(value["instanceId"], "instanceId"),
      };
    case "shutdown":
      return { op: "shutdown", force: value["force"] === true };
    default:
      throw new BlixardError("UNIMPLEMENTED", `this guardian does not support ${JSON.stringify(value["op"])}`);
  }
}

function parseGuestCommand(value: JsonObject): GuestCommand {
  const metadata = value["metadata"] ?? null;
  if (JSON.stringify(metadata).length > MAXIMUM_METADATA_BYTES) throw invalid("metadata is too large");
  const channels = asList(value["channels"], "channels", MAXIMUM_CHANNELS).map((name) => asText(name, "channels"));
  if (!channels.every((name) => CHANNEL_NAME.test(name))) throw invalid("channels have plain names");
  return {
    ...parseLog(value),
    instanceId: asId(value["instanceId"], "instanceId"),
    argv: asCommand(value["argv"], "argv"),
    workingDir: asAbsolutePath(value["workingDir"], "workingDir"),
    jail: value["jail"] === undefined ? undefined : parseJail(asObject(value["jail"], "jail")),
    channels,
    powerOff: value["powerOff"] === undefined ? undefined : parsePowerOff(asObject(value["powerOff"], "powerOff")),
    files: asList(value["files"], "files", MAXIMUM_FILES).map((path) => asAbsolutePath(path, "files")),
    fenced: value["fenced"] === true,
    ...(value["lease"] !== undefined && { lease: parseLease(value["lease"]) }),
    limits: value["limits"] === undefined ? undefined : parseLimits(value["limits"]),
    ...parseHidden(value),
    metadata,
  };
}

function parseLog(value: JsonObject): Omit<Diversion, "program"> {
  return {
    vmId: asId(value["vmId"], "vmId"),
    logDir: asAbsolutePath(value["logDir"], "logDir"),
    ...(value["logBytes"] !== undefined && {
      logBytes: Math.max(LEAST_LOG_BYTES, asNumber(value["logBytes"], "logBytes")),
    }),
  };
}

function parseHidden(value: JsonObject): Omit<OutputRules, "diversions"> {
  return {
    ...(value["secrets"] !== undefined && { secrets: asTexts(asObject(value["secrets"], "secrets"), "secrets") }),
    ...(value["hiddenWords"] !== undefined && {
      hiddenWords: asList(value["hiddenWords"], "hiddenWords", MAXIMUM_WORDS_BYTES).map((word) =>
        asText(word, "hiddenWords"),
      ),
    }),
  };
}

function parseLease(lease: unknown): GuestLease {
  if (lease === "none" || lease === "node") return lease;
  return { deadlineMs: asNumber(asObject(lease, "lease")["deadlineMs"], "lease.deadlineMs") };
}

function parseNodeLease(value: JsonObject): NodeLease {
  const bind = value["bind"] === undefined ? undefined : asObject(value["bind"], "bind");
  const keys = value["witnessKeys"] === undefined ? undefined : asObject(value["witnessKeys"], "witnessKeys");
  const nodes = value["witnessedNodes"];
  return {
    nodeId: asText(value["nodeId"], "nodeId"),
    deadlineMs: value["deadlineMs"] === undefined ? undefined : asNumber(value["deadlineMs"], "deadlineMs"),
    witnesses: asList(value["witnesses"], "witnesses", MAXIMUM_WITNESSES).map((each) => asText(each, "witnesses")),
    bind: bind && { host: asText(bind["host"], "bind.host"), port: asNumber(bind["port"], "bind.port") },
    witnessKeys: keys && asTexts(keys, "witnessKeys"),
    // The length of a line limits them.
    witnessedNodes: nodes === undefined ? undefined : asList(nodes, "witnessedNodes", Infinity).map(parseWitnessedNode),
  };
}

function parseWitnessedNode(node: unknown): WitnessedNode {
  const { id, key, isUnsigned } = asObject(node, "witnessedNodes");
  return {
    id: asText(id, "witnessedNodes.id"),
    key: key === undefined ? undefined : asText(key, "witnessedNodes.key"),
    isUnsigned: isUnsigned === true,
  };
}

function parseJail(value: JsonObject): Jail {
  const wrapper = asCommand(value["wrapper"], "jail.wrapper");
  if (value["sandbox"] === undefined) return { wrapper };
  const { args, filter } = asObject(value["sandbox"], "jail.sandbox");
  const words = asList(args, "jail.sandbox.args", MAXIMUM_ARGUMENTS).map((word) => asText(word, "jail.sandbox.args"));
  return { wrapper, sandbox: { args: words, filter: filter === undefined ? undefined : asText(filter, "filter") } };
}

function parseLimits(limits: unknown): GroupLimits {
  const value = asObject(limits, "limits");
  return {
    memoryBytes: asNumber(value["memoryBytes"], "memoryBytes"),
    cpuWeight: asNumber(value["cpuWeight"], "cpuWeight"),
    cpuLimit: value["cpuLimit"] === undefined ? undefined : asNumber(value["cpuLimit"], "cpuLimit"),
    reservedMemoryBytes: asNumber(value["reservedMemoryBytes"], "reservedMemoryBytes"),
  };
}

function parsePowerOff(value: JsonObject): PowerOff {
  return {
    channel: asText(value["channel"], "powerOff.channel"),
    line: asText(value["line"], "powerOff.line"),
    ...(value["timeoutMs"] !== undefined && { timeoutMs: asNumber(value["timeoutMs"], "powerOff.timeoutMs") }),
  };
}

function invalid(message: string): BlixardError {
  return new BlixardError("INVALID_ARGUMENT", message);
}

function asObject(value: unknown, field: string): JsonObject {
  if (!isObject(value)) throw invalid(`${field} is not an object`);
  return value;
}

function asList(value: unknown, field: string, maximum: number): readonly unknown[] {
  if (!Array.isArray(value) || value.length > maximum) throw invalid(`${field} is not a list of at most ${maximum}`);
  return value;
}

function asNumber(value: unknown, field: string): number {
  if (typeof value !== "number" || !Number.isFinite(value) || value < 0) throw invalid(`${field} is not a number`);
  return value;
}

function asText(value: unknown, field: string): string {
  if (typeof value !== "string" || value.includes("\0")) throw invalid(`${field} is not a string`);
  return value;
}

function asTexts(value: JsonObject, field: string): Record<string, string> {
  return Object.fromEntries(Object.entries(value).map(([name, text]) => [name, asText(text, field)]));
}

function asId(value: unknown, field: string): string {
  const text = asText(value, field);
  if (!ID.test(text)) throw invalid(`${field} is not an id`);
  return text;
}

function asAbsolutePath(value: unknown, field: string): string {
  const text = asText(value, field);
  if (!text.startsWith("/")) throw invalid(`${field} is not an absolute path`);
  return text;
}

function asCommand(value: unknown, field: string): readonly string[] {
  const argv = asList(value, field, MAXIMUM_ARGUMENTS).map((argument) => asText(argument, field));
  asAbsolutePath(argv[0], field);
  return argv;
}
