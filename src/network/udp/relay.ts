/**
 * Carries the datagrams of all published UDP ports. It runs in the edge namespace, and inherits the sockets of the host.
 * Each client has a flow: a socket towards one VM, which it keeps until it is idle or the VM leaves the service.
 *
 * A running process cannot be given another socket, so a new port needs a new process. That one continues the flows of
 * the old one from the same source ports. Of two sockets with SO_REUSEADDR, Linux gives all datagrams to the newer one.
 * So those of clients wait in the kernel during the start, and the old process begins no more flows.
 */
import { randomInt } from "node:crypto";
import { createSocket, type RemoteInfo, type Socket } from "node:dgram";
import * as z from "zod/mini";
import type { Clock } from "#base/clock.ts";
import { withDeadline } from "#base/waiting.ts";
import { askProgram, SERVING_NAME } from "../programs/questions.ts";
import type { Role, RoleHost } from "../programs/role.ts";
import { FlowTable } from "./flow-table.ts";
import { keyOf } from "./plan-udp-ports.ts";
import { type RelayedPort, type RelayStatus, relayStatusSchema, type UdpResult } from "./relay-protocol.ts";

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

const FIRST_LISTENER_DESCRIPTOR = 4;
const MAXIMUM_FLOWS = 16_384;
const MAXIMUM_QUEUED_DATAGRAMS = 64;
const IDLE_MS = 60_000;
const SWEEP_INTERVAL_MS = 5_000;
const HAND_OVER_TIMEOUT_MS = 5_000;

/** @param host its arguments are the keys of the ports whose sockets the process has */
export async function startRelay(
  ports: readonly RelayedPort[],
  { args, clock, tasks }: RoleHost,
): Promise<Role<readonly RelayedPort[]>> {
  const ask = (signal: AbortSignal) => askProgram(SERVING_NAME, "flows", handOverSchema, signal);
  const earlier = await withDeadline(clock, HAND_OVER_TIMEOUT_MS, undefined, ask).catch(() => undefined);
  const relay = new Relay(args, clock);
  relay.apply(ports);
  if (earlier !== undefined) relay.takeOver(earlier);
  const sweeps = tasks.repeat({ name: "udp_relay", clock }, async () => {
    relay.endIdleFlows(SWEEP_INTERVAL_MS);
    return SWEEP_INTERVAL_MS;
  });
  sweeps.start(SWEEP_INTERVAL_MS);
  return relay;
}

class Relay implements Role<readonly RelayedPort[]> {
  readonly #clock: Clock;
  readonly #listeners = new Map<string, Socket>();
  readonly #flows = new FlowTable<Flow>(MAXIMUM_FLOWS);
  readonly #sourcePorts = new Set<number>();
  #entrances = new Map<string, Entrance>();

  constructor(keys: readonly string[], clock: Clock) {
    this.#clock = clock;
    for (const [index, key] of keys.entries()) {
      const listener = createSocket("udp4", (message, client) => this.#forward(key, message, client));
      this.#listeners.set(key, listener.bind({ fd: FIRST_LISTENER_DESCRIPTOR + index }));
    }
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
    const describe = ({ entrance, client, sourcePort, member, idleMs }: Flow): [string, FlowState] => [
      keyOf(entrance.settings),
      { client, sourcePort, member, idleMs },
    ];
    return { status, flows: this.#flows.list().map(describe) };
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
    send(flow, flow.socket, message, targetPort, flow.member);
  }

  /** With SO_REUSEADDR, the kernel would give two flows the same port. */
  #chooseSourcePort(): number {
    for (;;) {
      const port = randomInt(1_024, 65_536);
      if (!this.#sourcePorts.has(port)) return port;
    }
  }

  #open(entrance: Entrance, state: FlowState): Flow {
    const { client, sourcePort } = state;
    const socket = createSocket({ type: "udp4", reuseAddr: true }, (message, { address }) => {
      if (address !== flow.member && address !== flow.formerMember) return;
      this.#flows.use(flow);
      send(flow, entrance.listener, message, client.port, client.address);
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
    flow.socket.close();
  }
}

function identify({ settings }: Entrance, client: Flow["client"]): Pick<Flow, "project" | "key"> {
  return { project: settings.project, key: `${keyOf(settings)} ${keyOf(client)}` };
}

function send(flow: Flow, socket: Socket, message: Buffer, port: number, address: string): void {
  flow.idleMs = 0;
  if (socket.getSendQueueCount() >= MAXIMUM_QUEUED_DATAGRAMS) count(flow.entrance, "limited");
  else socket.send(message, port, address, (error) => error && count(flow.entrance, "unreachable"));
}

function count({ status: { counts } }: Entrance, result: UdpResult): void {
  counts[result] = (counts[result] ?? 0) + 1;
}
