/** The programs that serve the guests of one network: its name server, and its way out. Only a node with such a VM has them. */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { messageWithHint } from "#base/errors.ts";
import { pause, untilNextIntervalMs } from "#base/waiting.ts";
import { createWakeSignal } from "#base/wake-signal.ts";
import { networkProgramRestarts } from "#gen/telemetry/metrics.ts";
import type { NetworkMember, PrivateNetwork } from "#model/network/network.ts";
import type { UserIds } from "#process/jail/user-ids.ts";
import { makeProgramDirectory } from "#process/keeper/program-directory.ts";
import { type Egress, type EgressOptions, keepEgress } from "../egress/egress-link.ts";
import { keepNameServer, type NameServer } from "../names/name-server.ts";
import { type Host, planNames } from "../names/plan-name-server.ts";

export const gatewayRoles = ["names", "egress"] as const;
type Role = (typeof gatewayRoles)[number];

export interface Gateway {
  /** The result of `wanted` has changed. */
  wake(): void;
  /** Has the programs that should run, each with its problem. */
  problems(): ReadonlyMap<Role, string | undefined>;
  /** The programs go on. */
  release(): Promise<void>;
  remove(): Promise<void>;
}

/** What the cluster wants of a network. */
export interface GatewayState {
  readonly network: PrivateNetwork;
  readonly members: ReadonlyMap<string, NetworkMember>;
  readonly services: ReadonlyMap<string, Host>;
}

interface GatewayOptions extends Omit<EgressOptions, "user" | "onRestart"> {
  readonly nodeId: string;
  /** The network as its router has it, which may come from the record of an earlier daemon. */
  readonly network: PrivateNetwork;
  readonly users: UserIds;
  /** Undefined: the cluster has not answered yet, so the programs keep what an earlier daemon has told them. */
  wanted(): GatewayState | undefined;
}

const FOLLOW_INTERVAL_MS = 5_000;
const RETRY_MS = 1_000;
/** Each change makes dnsmasq read all names again, so a large network collects its changes for a moment. */
const PAUSE_PER_NAME_MS = 0.1;

export function keepGateway(options: GatewayOptions): Gateway {
  const { nodeId, clock } = options;
  const changed = createWakeSignal(clock);
  let names: NameServer | undefined;
  let egress: Egress | undefined;
  /** Undefined after a change. Stopped VMs count, so that their start waits for no program. */
  let guests: readonly NetworkMember[] | undefined;
  let problem: string | undefined;

  function placeOf(role: Role): EgressOptions {
    const dir = join(options.dir, role);
    const user = options.users.userOf(dir);
    makeProgramDirectory(dir, user.gid);
    const restarts = options.metrics.bind(networkProgramRestarts, { "blixard.network.program": role });
    return { ...options, dir, user, onRestart: () => restarts.add(1) };
  }

  function adopt(): void {
    if (existsSync(join(options.dir, "names"))) names = keepNameServer(options.network, placeOf("names"));
    if (existsSync(join(options.dir, "egress"))) egress = keepEgress(options.network, placeOf("egress"));
  }

  async function apply({ network, members, services }: GatewayState, signal: AbortSignal): Promise<void> {
    guests = [...members.values()].filter((member) => member.nodeId === nodeId || member.nextNodeId === nodeId);
    const local = guests;
    // This comes first, so that no other failure keeps the way out open.
    if (local.length === 0 || !network.egress) {
      await egress?.remove();
      egress = undefined;
    } else (egress ??= keepEgress(network, placeOf("egress"))).follow(network);
    if (local.length === 0) {
      await names?.remove();
      names = undefined;
    } else {
      names ??= keepNameServer(network, placeOf("names"));
      names.follow(network, local, planNames(network, members.values(), services.values()));
    }
    await pause(clock, members.size * PAUSE_PER_NAME_MS, signal);
  }

  async function pass(signal: AbortSignal): Promise<number> {
    const state = options.wanted();
    if (state === undefined) return Infinity;
    try {
      if (guests === undefined) await apply(state, signal);
      else names?.follow(state.network, guests);
    } catch (error) {
      guests = undefined;
      problem = `names and egress are not up to date: ${messageWithHint(error)}`;
      throw error;
    }
    problem = undefined;
    return names === undefined ? Infinity : untilNextIntervalMs(clock, 0, FOLLOW_INTERVAL_MS);
  }

  adopt();
  const warning = "cannot update the programs of a network";
  const task = { name: "network_programs", subject: `network ${options.network.name}`, warning, clock } as const;
  const loop = options.tasks.repeat({ ...task, isUrgent: true, backoff: RETRY_MS, wake: changed }, pass);
  loop.start();
  return {
    wake() {
      guests = undefined;
      changed.wake();
    },
    problems() {
      const problems = new Map<Role, string | undefined>();
      if (names !== undefined || problem !== undefined) problems.set("names", problem ?? names?.problem());
      if (egress !== undefined) problems.set("egress", egress.problem());
      return problems;
    },
    async release() {
      await loop.stop();
      await Promise.all([names?.release(), egress?.release()]);
    },
    async remove() {
      await loop.stop();
      await Promise.all([names?.remove(), egress?.remove()]);
    },
  };
}
