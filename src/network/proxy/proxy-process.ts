/**
 * One running process of the proxy: what it was started with, what it has now, and the commands that change that.
 *
 * A VM that joins gets a new process only after many requests with HTTP/2. HAProxy 2.6 cannot share such connections to
 * an added server. Any route may get gRPC, so a process for each join would disturb all clients, mostly for nothing.
 * Spare servers would take memory for every service, and their records and counters would not name the VM.
 */
import { hash } from "node:crypto";
import { join } from "node:path";
import * as z from "zod/mini";
import { matchJson } from "#base/json.ts";
import { replaceVolatileFileSync } from "#process/durable-file.ts";
import { type ProcessIdentity, readUptimeSeconds } from "#process/identity.ts";
import type { ProgramProcess } from "#process/keeper/kept-program.ts";
import { readOrEmptySync } from "#process/read-file.ts";
import { runtimeSocketOf } from "../haproxy/haproxy-program.ts";
import { askHaproxy, readInformation, readStatistics, type StatisticsRow } from "../haproxy/runtime-socket.ts";
import type { MemberUses } from "../network-plane.ts";
import { planCommands, type ProcessState, type ServerState } from "./plan-commands.ts";
import { SUCCESSOR_PORT } from "./plan-configuration.ts";
import type { Part, ProxyPlan } from "./plan-proxy.ts";
import type { ReplacedProcess } from "./plan-replacement.ts";
import { CERTIFICATE_LIST, HELD_MAP, OWNERS_MAP, parseBackendName, ROUTES_MAP } from "./proxy-names.ts";

const partsSchema = z.record(
  z.string(),
  z.object({ digest: z.string(), project: z.optional(z.string()), networkIds: z.array(z.string()) }),
);
const recordSchema = z.object({
  head: z.string(),
  frontends: partsSchema,
  backends: partsSchema,
  /** The names of the servers in the configuration, for each backend with HTTP/2. */
  http2Servers: z.record(z.string(), z.array(z.string())),
  replaced: z.optional(z.object({ payer: z.optional(z.string()), uptimeSeconds: z.number() })),
});

const RECORD_NAME = "parts.json";
/** How the kernel lists the socket that all processes share in the edge namespace. 0A means that it listens. */
const SUCCESSOR_SOCKET = `:${SUCCESSOR_PORT.toString(16).toUpperCase()} 00000000:0000 0A`;
/** The arguments of `show stat`. */
const ROWS = { frontends: "-1 1 -1", backends: "-1 2 -1" };
/** A command must fit into one of HAProxy's buffers, which have at least 16 KiB. */
const MAXIMUM_COMMAND_BYTES = 15_000;
/** Only a new process frees the memory of servers that have left, about 9 KiB each. */
const MAXIMUM_LEFT_SERVERS = 2_000;
/** So many needless connections cost about as much as a new process. */
export const MAXIMUM_SINGLE_USES = 1_000;

const digestOf = (text: string): string => hash("sha256", text, "base64url");

/** A command with a payload stays alone. */
function joinCommands(commands: readonly string[]): readonly string[] {
  const lines: string[] = [];
  for (const command of commands) {
    const joined = `${lines.at(-1)};${command}`;
    if (lines.length === 0 || joined.length > MAXIMUM_COMMAND_BYTES || joined.includes("\n")) lines.push(command);
    else lines[lines.length - 1] = joined;
  }
  return lines;
}

/** Records what a process is about to be started with, also for the next daemon. */
export function recordStart(dir: string, { head, frontends, backends }: ProxyPlan): void {
  const summarize = (parts: readonly Part[]) =>
    Object.fromEntries(
      parts.map(({ name, text, project, networkIds }) => [name, { digest: digestOf(text), project, networkIds }]),
    );
  const http2Servers = Object.fromEntries(
    backends
      .filter(({ name }) => parseBackendName(name)?.protocol === "http2")
      .map(({ name, servers }) => [name, servers.map((server) => server.name)]),
  );
  const record = { head: digestOf(head), frontends: summarize(frontends), backends: summarize(backends), http2Servers };
  replaceVolatileFileSync(join(dir, RECORD_NAME), JSON.stringify(record));
}

/** The methods that ask the process throw BlixardError TOOL_FAILED if it does not answer. */
export class ProxyProcess {
  /** Differs from that of every other process since the host's boot. */
  readonly id: string;
  readonly dir: string;
  readonly socketPath: string;
  readonly identity: ProcessIdentity;
  readonly #record: z.output<typeof recordSchema>;
  #followed: ({ readonly plan: ProxyPlan; readonly isReplaced: boolean } & Pick<ProcessState, "backends">) | undefined;
  #isWornOut = false;
  #isRetired = false;

  constructor({ dir, identity }: ProgramProcess) {
    this.id = `${identity.pid}-${identity.startTicks}`;
    this.dir = dir;
    this.socketPath = runtimeSocketOf({ dir });
    this.identity = identity;
    this.#record = matchJson(recordSchema, readOrEmptySync(join(dir, RECORD_NAME))) ?? {
      head: "",
      frontends: {},
      backends: {},
      http2Servers: {},
    };
  }

  /** The names of the frontends whose sockets it may hold, even if it no longer accepts their clients. */
  get boundFrontends(): readonly string[] {
    return Object.keys(this.#record.frontends);
  }

  /** A replaced HAProxy 2.6 closes its listening sockets, and 3.0 does not. Ask this only while no process serves. */
  keepsSockets(): boolean {
    return readOrEmptySync(`/proc/${this.identity.pid}/net/tcp`).includes(SUCCESSOR_SOCKET);
  }

  async readOpenFrontends(): Promise<readonly string[]> {
    const rows = await readStatistics(this.socketPath, ROWS.frontends);
    return rows.flatMap((row) => (row["status"] === "OPEN" || row["status"] === "FULL" ? (row["pxname"] ?? []) : []));
  }

  /** Returns the parts of the plan that only a new process can have. */
  async findMissing({ head, frontends, backends }: ProxyPlan): Promise<readonly Part[]> {
    const record = this.#record;
    const open = new Set(await this.readOpenFrontends());
    const whole = {
      name: "global",
      text: head,
      project: undefined,
      networkIds: backends.flatMap(({ networkIds }) => networkIds),
    };
    return [
      ...(this.#isWornOut || this.#isRetired || record.head !== digestOf(head) ? [whole] : []),
      ...frontends.filter(({ name, text }) => !open.has(name) || record.frontends[name]?.digest !== digestOf(text)),
      ...backends.filter(({ name, text }) => record.backends[name]?.digest !== digestOf(text)),
    ];
  }

  /**
   * Returns the backends that a new process would serve much faster. HAProxy 2.6 uses a connection with HTTP/2 only once
   * if its server was added later, and refuses `max-reuse` in `add server`.
   */
  async findWasteful({ backends }: ProxyPlan): Promise<readonly Part[]> {
    const isBusy = (row: StatisticsRow): boolean => Number(row["connect"]) >= MAXIMUM_SINGLE_USES;
    const totals = await readStatistics(this.socketPath, ROWS.backends);
    const busy = new Set(totals.filter(isBusy).map((row) => row["pxname"]));
    const wasteful: Part[] = [];
    for (const backend of backends) {
      const configured = this.#record.http2Servers[backend.name];
      if (configured === undefined || !busy.has(backend.name)) continue;
      const added = new Set(backend.servers.map(({ name }) => name)).difference(new Set(configured));
      const rows = await readStatistics(this.socketPath, `${backend.name} 4 -1`);
      if (rows.some((row) => added.has(row["svname"] ?? "") && isBusy(row) && row["reuse"] === "0"))
        wasteful.push(backend);
    }
    return wasteful;
  }

  /** Changes all that can change while it runs. What it refuses makes `findMissing` ask for a new process. */
  async follow(plan: ProxyPlan, isReplaced: boolean): Promise<void> {
    if (this.#followed?.plan === plan && this.#followed.isReplaced === isReplaced) return;
    this.#followed = undefined;
    let state = await this.#readState();
    const commands = planCommands(state, plan, isReplaced);
    const fits = commands.every(({ length }) => length <= MAXIMUM_COMMAND_BYTES);
    // A certificate must stay if its successor is too long for a command.
    const possible = fits ? commands : planCommands({ ...state, certificateFiles: undefined }, plan, isReplaced);
    for (const line of joinCommands(possible)) await askHaproxy(this.socketPath, line);
    // The texts of the answers differ between versions, so the result is read back.
    if (possible.length > 0) state = await this.#readState();
    const left = [...state.backends.values().flatMap((servers) => servers.values())].filter(
      ({ isEnabled }) => !isEnabled,
    );
    this.#isWornOut = planCommands(state, plan, isReplaced).length > 0 || left.length > MAXIMUM_LEFT_SERVERS;
    this.#followed = { plan, isReplaced, backends: state.backends };
  }

  /** From now on, `findMissing` asks for a new process. */
  retire(): void {
    this.#isRetired = true;
  }

  chargeTo(payer: string | undefined): void {
    this.#record.replaced = { payer, uptimeSeconds: readUptimeSeconds() };
    replaceVolatileFileSync(join(this.dir, RECORD_NAME), JSON.stringify(this.#record));
  }

  async readUsage(): Promise<ReplacedProcess> {
    const { replaced, backends } = this.#record;
    const busy = (await readStatistics(this.socketPath, ROWS.backends)).filter((row) => row["scur"] !== "0");
    return {
      payer: replaced?.payer,
      ageMs: (readUptimeSeconds() - (replaced?.uptimeSeconds ?? 0)) * 1000,
      // What it passes on to its successor may be any project's.
      projects: busy.map((row) => backends[row["pxname"] ?? ""]?.project ?? ""),
    };
  }

  async hasClients(): Promise<boolean> {
    return (await readInformation(this.socketPath)).get("CurrConns") !== "0";
  }

  async usesOf(networkId: string, vmAddress: string): Promise<readonly MemberUses[]> {
    const uses: MemberUses[] = [];
    for (const [name, servers] of (this.#followed ?? (await this.#readState())).backends) {
      const isOfNetwork = this.#record.backends[name]?.networkIds.includes(networkId);
      if (!isOfNetwork || !servers.values().some(({ address }) => address === vmAddress)) continue;
      for (const row of await readStatistics(this.socketPath, `${name} 4 -1`)) {
        if (row["addr"]?.startsWith(`${vmAddress}:`))
          uses.push({ isMember: row["status"] !== "MAINT", inProgress: Number(row["scur"]) });
      }
    }
    return uses;
  }

  async #readState(): Promise<ProcessState> {
    const read = async (command: string): Promise<readonly string[][]> =>
      (await askHaproxy(this.socketPath, command))
        .split("\n")
        .flatMap((line) => (/^(#|$)/.test(line) ? [] : [line.split(" ")]));
    const has = (prefix: string, names = this.boundFrontends): boolean => names.some((name) => name.startsWith(prefix));
    const readMap = async (name: string) => {
      // A process of an earlier release may lack the map, and says so in a sentence.
      const entries = (await read(`show map ${name}`)).filter(([address = ""]) => address.startsWith("0x"));
      return [name, new Map(entries.map(([, key = "", value = ""]) => [key, value]))] as const;
    };
    const [open, servers, list, ...maps] = await Promise.all([
      this.readOpenFrontends(),
      read("show servers state"),
      has("https:") ? read(`show ssl crt-list ${CERTIFICATE_LIST}`) : [],
      ...[...(has("https:") ? [OWNERS_MAP] : []), ...(has("http") ? [ROUTES_MAP] : [])].map(readMap),
      ...(Object.keys(this.#record.backends).length > 0 ? [readMap(HELD_MAP)] : []),
    ]);
    const backends = new Map(Object.keys(this.#record.backends).map((name) => [name, new Map<string, ServerState>()]));
    for (const [, backend = "", , name = "", address = "", , adminState] of servers) {
      backends.get(backend)?.set(name, { address, isEnabled: adminState === "0" });
    }
    const certificateFiles = has("https:", open) ? list.map(([file = ""]) => file) : undefined;
    const frontends = open.map((name) => ({ name, project: this.#record.frontends[name]?.project }));
    return { frontends, backends, maps: new Map(maps), certificateFiles };
  }
}
