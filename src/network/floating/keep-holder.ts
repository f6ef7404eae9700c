/** Keeps the node's holder of floating addresses (`holder.ts`) for as long as a service or a route has one. */
import { dirname } from "node:path";
import { createWakeSignal } from "#base/wake-signal.ts";
import { networkFloatingAddressHeld, networkProgramUp } from "#gen/telemetry/metrics.ts";
import type { AddressDrain, NetworkPeer, PrivateNetwork } from "#model/network/network.ts";
import { ANY_ADDRESS } from "#model/vm/vm-network.ts";
import { findTool } from "#process/find-tool.ts";
import type { Observer } from "#telemetry/port.ts";
import type { NetworkReport } from "../network-plane.ts";
import { openOwnProgram, ownProgramDirOf, type OwnProgramHost } from "../programs/own-program.ts";
import type { Listener } from "../proxy/proxy-names.ts";
import { makeProxyStatusDir, proxyStatusDirOf } from "../proxy/proxy-status.ts";
import { type HolderSettings, type HolderStatus, holderStatusSchema } from "./holder-protocol.ts";
import { isHealthyNode } from "./plan-floating-address.ts";
import { type AddressUse, planWantedAddresses } from "./plan-wanted-addresses.ts";

export interface KeptHolder {
  /** Until the first call, the holder keeps what an earlier daemon has told it. */
  update(read: () => { readonly uses: readonly AddressUse[]; readonly peers: ReadonlyMap<string, NetworkPeer> }): void;
  report(networkId: string): Promise<Pick<NetworkReport, "problems" | "floatingAddresses">>;
  readDrains(): Promise<readonly AddressDrain[]>;
  /** The holder goes on. */
  stop(): Promise<void>;
}

export interface KeepHolderOptions extends OwnProgramHost {
  readonly nodeId: string;
  listenerState(listener: Listener, protocol: AddressUse["protocol"]): "open" | { problem: string } | undefined;
  /** An address has moved to another node, and this one still has connections at it. */
  onLeft(): void;
}

const CAPABILITIES = ["net_admin", "net_raw", "net_bind_service"];
/** A port that was taken may be open by then. */
const CHECK_INTERVAL_MS = 1_000;

export function keepHolder(options: KeepHolderOptions): KeptHolder {
  const { nodeId, runDir, tools, clock } = options;
  const program = openOwnProgram<HolderSettings>("floating", "the holder of floating addresses", options);
  const [proxyStatusDir, relayDir] = [proxyStatusDirOf(runDir), ownProgramDirOf(runDir, "udp")];
  const wake = createWakeSignal(clock);
  let uses: readonly AddressUse[] = [];
  let leftAddresses = new Set<string>();
  let readWanted: Parameters<KeptHolder["update"]>[0] | undefined;
  const readStatus = async (): Promise<HolderStatus> => (await program.readStatus(holderStatusSchema)) ?? {};

  function isRefused({ address, protocol, port: hostPort }: AddressUse): boolean {
    const stateAt = (hostAddress: string) => options.listenerState({ hostAddress, hostPort }, protocol);
    return typeof (stateAt(address) ?? stateAt(ANY_ADDRESS)) === "object";
  }

  function plan(): HolderSettings | undefined {
    const wanted = readWanted?.();
    if (wanted === undefined) return program.readSettings();
    uses = wanted.uses;
    const peers = Array.from(wanted.peers.values(), ({ id, address, isHealthy, isLost = false }) => ({
      id,
      address,
      isHealthy,
      isLost,
    }));
    return { nodeId, addresses: planWantedAddresses(uses, isRefused), peers, proxyStatusDir, relayDir, tools };
  }

  async function pass(): Promise<number> {
    const settings = plan();
    if (settings === undefined || settings.addresses.length === 0) {
      await program.remove();
      return Infinity;
    }
    program.writeSettings(settings);
    program.run("", (start) => {
      makeProxyStatusDir(runDir);
      const starts = ["ip", "arping", "nft"].map((name) => findTool(name, tools));
      // The relay's own directory comes and goes.
      return start({
        network: "host",
        capabilities: CAPABILITIES,
        usesNftables: true,
        starts,
        reads: [proxyStatusDir, dirname(relayDir)],
      });
    });
    if (!isHealthyNode(settings) || leftAddresses.size > 0) await noticeMoves();
    return CHECK_INTERVAL_MS;
  }

  async function noticeMoves(): Promise<void> {
    const left = Object.entries(await readStatus()).filter(([, { connectionsLeft = 0 }]) => connectionsLeft > 0);
    if (left.some(([address]) => !leftAddresses.has(address))) options.onLeft();
    leftAddresses = new Set(left.map(([address]) => address));
  }

  async function collect(observer: Observer): Promise<void> {
    const status = await readStatus();
    for (const network of new Set(uses.map((use) => use.network))) {
      const attributes = { ...attributesOf(network), "blixard.network.program": "floating" } as const;
      observer.observe(networkProgramUp, Number(program.problem() === undefined), attributes);
    }
    const distinct = new Map(uses.map((use) => [`${use.address} ${use.service.id}`, use]));
    for (const { address, network, service } of distinct.values()) {
      observer.observe(networkFloatingAddressHeld, Number(status[address]?.isHeld === true), {
        ...attributesOf(network),
        "blixard.service.name": service.name,
        "blixard.network.floating.address": address,
      });
    }
  }

  const metrics = [networkProgramUp, networkFloatingAddressHeld];
  const signals = options.metrics.observeGroup({
    name: "floating_addresses",
    metrics,
    intervalMs: 5_000,
    timeoutMs: 10_000,
    collect,
  });
  const warning = "cannot update the floating addresses; trying again";
  const loop = options.tasks.repeat({ name: "floating_address", warning, clock, wake }, pass);
  loop.start();

  return {
    update(read) {
      readWanted = read;
      wake.wake();
    },
    async report(networkId) {
      const own = uses.filter(({ network }) => network.id === networkId);
      const status = own.length === 0 ? {} : await readStatus();
      const problems = own.flatMap(({ address }) => program.problem() ?? status[address]?.problem ?? []);
      const held = own.map(({ address }) => address).filter((address) => status[address]?.isHeld === true);
      return { problems: [...new Set(problems)], floatingAddresses: [...new Set(held)] };
    },
    async readDrains() {
      const status = await readStatus();
      // A holder that does not answer, or a new daemon that has not asked it yet, may still have its addresses.
      return (program.readSettings()?.addresses ?? []).flatMap(({ address }) => {
        const { isHeld, isFinishing, connectionsLeft } = status[address] ?? { isHeld: true };
        const hasMoved = !isHeld && connectionsLeft !== undefined;
        return isHeld || isFinishing ? { address, hasMoved, connectionCount: connectionsLeft ?? 0 } : [];
      });
    },
    async stop() {
      signals[Symbol.dispose]();
      await loop.stop();
      await program.release();
    },
  };
}

function attributesOf({ project, name }: PrivateNetwork) {
  return { "blixard.project.name": project, "blixard.network.name": name };
}
