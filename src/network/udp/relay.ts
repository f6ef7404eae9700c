/**
 * Carries the datagrams of all published UDP ports. It runs in the edge namespace, with sockets of the host.
 * Each client has a flow: a socket towards one VM, which it keeps until it is idle or the VM leaves the service.
 *
 * Node.js can pass a socket only to its own child, so a new port needs a new process. That one continues the flows of the
 * old one from the same source ports. Both share their ports through SO_REUSEPORT, which Linux allows only among the
 * sockets of one user. When the new process asks for the flows, the old one diverts the clients to it.
 *
 * The relay is ours, because HAProxy has no UDP, and socat needs a process for each client. nginx cannot open a new
 * port in another namespace, and its reload gives clients new flows.
 */
import { randomInt } from "node:crypto";
import { createSocket, type RemoteInfo, Socket } from "node:dgram";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { withDeadline } from "#base/waiting.ts";
import { askProgram, SERVING_NAME } from "../programs/questions.ts";
import type { Role, RoleHost } from "../programs/role.ts";
import { Diversion } from "./diversion.ts";
import { FlowTable } from "./flow-table.ts";
import { keyOf } from "./plan-udp-ports.ts";
import {
  NO_MORE_PORTS,
  type RelayedPort,
  type RelayStatus,
  relayStatusSchema,
  type UdpResult,
} from "./relay-protocol.ts";

/** A port, for as long as it belongs to the same service. */
interface Entrance {
  settings: RelayedPort;
  members: ReadonlySet<string>;
  turn: number;
  readonly listener: Socket;
  readonly status: RelayStatus[string];
}

const flowSchema = z.object({
  client: z.object({ address: z.string(), port: z.int() }),
  sourcePort: z.int(),
  member: z.string(),
  idleMs: z.number(),
});
const handOverSchema = z.object({ status: relayStatusSchema, flows: z.array(z.tuple([z.string(), flowSchema])) });
type FlowState = z.output<typeof flowSchema>;
type HandOver = z.output<typeof handOverSchema>;

interface Flow extends FlowState {
  readonly project: string;
  readonly key: string;
  readonly entrance: Entrance;
  readonly socket: Socket;
  /** It has left the service, and may still answer what it got before. */
  formerMember?: string;
}

/** Each port keeps so much until the flows have arrived. A datagram counts as at least 1 KiB. */
const MAXIMUM_EARLY_BYTES = 2 ** 20;
export const MAXIMUM_FLOWS = 16_384;
const MAXIMUM_QUEUED_DATAGRAMS = 64;
const IDLE_MS = 60_000;
const SWEEP_INTERVAL_MS = 5_000;
const HAND_OVER_TIMEOUT_MS = 5_000;

export async function startRelay(
  ports: readonly RelayedPort[],
  { clock, tasks }: RoleHost,
): Promise<Role<readonly RelayedPort[]>> {
  const relay = new Relay(clock);
  await receiveSockets((key, socket) => relay.addListener(key, socket));
  const ask = (signal: AbortSignal) => askProgram(SERVING_NAME, "flows", handOverSchema, signal);
  const earlier = await withDeadline(clock, HAND_OVER_TIMEOUT_MS, undefined, ask).catch(() => undefined);
  relay.apply(ports);
  if (earlier !== undefined) relay.takeOver(earlier);
  relay.begin();
  const sweeps = tasks.repeat({ name: "udp_relay", clock }, async () => {
    relay.endIdleFlows(SWEEP_INTERVAL_MS);
    relay.resumeIfNotReplaced();
    return SWEEP_INTERVAL_MS;
  });
  sweeps.start(SWEEP_INTERVAL_MS);
  return relay;
}

/** The other end of `listenOnHost`. */
async function receiveSockets(onSocket: (key: string, socket: Socket) => void): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    process.once("disconnect", () => reject(new Error("the daemon has ended during the start")));
    process.on("message", (key, socket) => {
      if (key === NO_MORE_PORTS) return resolve();
      if (typeof key === "string" && socket instanceof Socket) onSocket(key, socket);
      process.send?.("next");
    });
    process.send?.("next");
  });
  if (process.connected) process.disconnect?.();
}

class Relay implements Role<readonly RelayedPort[]> {
  readonly #clock: Clock;
  readonly #listeners = new Map<string, Socket>();
  readonly #flows = new FlowTable<Flow>(MAXIMUM_FLOWS);
  readonly #sourcePorts = new Set<number>();
  #entrances = new Map<string, Entrance>();
  readonly #diversion = new Diversion();
  #divertedMs: number | undefined;
  readonly #beginnings: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Its datagrams wait for `begin`. */
  addListener(key: string, listener: Socket): void {
    const early: [Buffer, RemoteInfo][] = [];
    let [earlyBytes, dropped] = [0, 0];
    function keep(message: Buffer, client: RemoteInfo): void {
      earlyBytes += Math.max(1_024, message.length);
      if (earlyBytes > MAXIMUM_EARLY_BYTES) dropped += 1;
      else early.push([message, client]);
    }
    this.#listeners.set(key, listener.on("message", keep));
    this.#beginnings.push(() => {
      listener.off("message", keep).on("message", (message, client) => this.#forward(key, message, client));
      for (const [message, client] of early.splice(0)) this.#forward(key, message, client);
      const entrance = this.#entrances.get(key);
      if (entrance !== undefined) count(entrance, "limited", dropped);
    });
  }

  begin(): void {
    for (const begin of this.#beginnings.splice(0)) begin();
  }

  apply(ports: readonly RelayedPort[]): void {
    const before = this.#entrances;
    this.#entrances = new Map();
    for (const settings of ports) {
      const { serviceId, source } = settings;
      const key = keyOf(settings);
      const [listener, known] = [this.#listeners.get(key), before.get(key)];
      if (listener === undefined) continue;
      const isSame = known?.settings.serviceId === serviceId && known.settings.source === source;
      const status = { serviceId, startTimeMs: this.#clock.now(), counts: {} };
      const entrance = isSame ? known : { listener, turn: 0, status };
      this.#entrances.set(key, Object.assign(entrance, { settings, members: new Set(settings.members) }));
    }
    const current = new Set(this.#entrances.values());
    for (const flow of this.#flows.list()) if (!current.has(flow.entrance)) this.#end(flow);
  }

  answer(question: string): RelayStatus | HandOver | undefined {
    if (question === "ping") return undefined;
    const status = Object.fromEntries(this.#entrances.entries().map(([key, entrance]) => [key, entrance.status]));
    if (question === "status") return status;
    this.#divertedMs = this.#clock.monotonicMs();
    for (const listener of this.#listeners.values()) this.#diversion.add(listener);
    const describe = ({ entrance, client, sourcePort, member, idleMs }: Flow): [string, FlowState] => [
      keyOf(entrance.settings),
      { client, sourcePort, member, idleMs },
    ];
    return { status, flows: this.#flows.list().map(describe) };
  }

  async finish(): Promise<void> {
    for (const socket of [...this.#listeners.values(), ...this.#flows.list().map((flow) => flow.socket)])
      this.#diversion.add(socket);
    await this.#diversion.whenQuiet();
  }

  /** The process that has asked for the flows may have failed. */
  resumeIfNotReplaced(): void {
    if (this.#clock.monotonicMs() - (this.#divertedMs ?? Infinity) < HAND_OVER_TIMEOUT_MS) return;
    this.#divertedMs = undefined;
    for (const listener of this.#listeners.values()) this.#diversion.delete(listener);
  }

  takeOver({ status, flows }: HandOver): void {
    const same = new Map(
      this.#entrances.entries().filter(([key, { settings }]) => status[key]?.serviceId === settings.serviceId),
    );
    for (const [key, entrance] of same) Object.assign(entrance.status, status[key]);
    for (const [key, state] of flows) {
      const entrance = same.get(key);
      if (entrance !== undefined) this.#open(entrance, state);
    }
  }

  endIdleFlows(passedMs: number): void {
    for (const flow of this.#flows.list()) {
      flow.idleMs += passedMs;
      if (flow.idleMs > IDLE_MS) this.#end(flow);
    }
  }

  #forward(key: string, message: Buffer, { address, port }: RemoteInfo): void {
    const entrance = this.#entrances.get(key);
    // Nobody can be answered at port 0.
    if (entrance === undefined || port === 0) return;
    const { members, targetPort } = entrance.settings;
    const client = { address, port };
    let flow = this.#flows.use(identify(entrance, client));
    if (flow === undefined || !entrance.members.has(flow.member)) {
      const member = members[entrance.turn++ % members.length];
      if (member === undefined) return count(entrance, "no_member");
      count(entrance, "connected");
      flow ??= this.#open(entrance, { client, sourcePort: this.#chooseSourcePort(), member, idleMs: 0 });
      flow.formerMember = flow.member;
      flow.member = member;
    }
    this.#send(flow, flow.socket, message, targetPort, flow.member);
  }

  /** With SO_REUSEPORT, the kernel would give two flows the same port. */
  #chooseSourcePort(): number {
    for (;;) {
      const port = randomInt(1_024, 65_536);
      if (!this.#sourcePorts.has(port)) return port;
    }
  }

  #open(entrance: Entrance, state: FlowState): Flow {
    const { client, sourcePort } = state;
    const socket = createSocket({ type: "udp4", reusePort: true }, (message, { address }) => {
      if (address !== flow.member && address !== flow.formerMember) return;
      this.#flows.use(flow);
      this.#send(flow, entrance.listener, message, client.port, client.address);
    });
    const flow: Flow = { ...state, ...identify(entrance, client), entrance, socket };
    socket.on("error", () => this.#end(flow, "unreachable")).bind(sourcePort, entrance.settings.source);
    this.#sourcePorts.add(sourcePort);
    const displaced = this.#flows.add(flow);
    if (displaced !== undefined) this.#end(displaced, "limited");
    return flow;
  }

  #end(flow: Flow, result?: UdpResult): void {
    if (!this.#flows.delete(flow)) return;
    if (result !== undefined) count(flow.entrance, result);
    this.#sourcePorts.delete(flow.sourcePort);
    this.#diversion.delete(flow.socket);
    flow.socket.close();
  }

  #send(flow: Flow, socket: Socket, message: Buffer, port: number, address: string): void {
    flow.idleMs = 0;
    if (socket.getSendQueueCount() >= MAXIMUM_QUEUED_DATAGRAMS) count(flow.entrance, "limited");
    else this.#diversion.send(socket, message, port, address, () => count(flow.entrance, "unreachable"));
  }
}

function identify({ settings }: Entrance, client: Flow["client"]): Pick<Flow, "project" | "key"> {
  return { project: settings.project, key: `${keyOf(settings)} ${keyOf(client)}` };
}

function count({ status: { counts } }: Entrance, result: UdpResult, times = 1): void {
  counts[result] = (counts[result] ?? 0) + times;
}
