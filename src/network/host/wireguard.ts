/**
 * Carries the encrypted networks of a node. Their VXLAN sockets are in a namespace whose only way out is a WireGuard
 * device. So whatever happens to that device, none of their packets leaves the machine in plain.
 */
import { join } from "node:path";
import { BlixardError, messageWithHint } from "#base/errors.ts";
import type { Neighbors } from "../plan/neighbors.ts";
import { planTunnelGuard } from "../plan/plan-tunnels.ts";
import {
  planConfigurationFile,
  planDevice,
  planDeviceLink,
  WIREGUARD,
  type WireGuardSettings,
} from "../plan/plan-wireguard.ts";
import { ensureNamespace, findNamespace, type KeptNamespace } from "./kept-namespace.ts";
import { hasLink } from "./network-tools.ts";
import { requireSelf, type TunnelsOptions } from "./tunnel-options.ts";
import { openWireGuardGo } from "./wireguard-go.ts";

export interface WireGuard {
  /** Also resolves if the device does not work. @throws BlixardError NETWORK_UNAVAILABLE, TOOL_FAILED */
  ensure(): Promise<KeptNamespace>;
  /** Repairs the device. @throws BlixardError NETWORK_UNAVAILABLE or TOOL_FAILED if it does not work */
  check(): Promise<void>;
  /** Says why no packet reaches another node, with a fix. */
  problem(): string | undefined;
  remove(): Promise<void>;
  letGo(): Promise<void>;
}

export function createWireGuard(options: TunnelsOptions): WireGuard {
  const { nodeId, neighbors, wireGuard, directory, host } = options;
  const place = { ...options, recordPath: join(directory, "wireguard.namespace") };
  const program = openWireGuardGo(options);
  let namespace: KeptNamespace | undefined;
  let installed: Neighbors | undefined;
  let failure: unknown;

  async function removeDevice(): Promise<void> {
    await program.remove();
    if (namespace !== undefined && (await hasLink(namespace, WIREGUARD)))
      await namespace.ip([`link delete dev ${WIREGUARD}`]);
  }

  async function configureKernel(inside: KeptNamespace, settings: WireGuardSettings): Promise<void> {
    if (!(await hasLink(inside, WIREGUARD, "wireguard"))) {
      // An earlier daemon may have used the program.
      await removeDevice();
      // The device keeps its socket in the namespace in which it was created.
      await host.ip([`link add ${WIREGUARD} netns ${inside.path} type wireguard`]);
    }
    await inside.load("wg", ["syncconf", WIREGUARD], planConfigurationFile(settings));
    await inside.ip(planDeviceLink(settings));
  }

  async function configure(inside: KeptNamespace, wanted: Neighbors): Promise<void> {
    // A node that is alone sends nothing, so it needs no device, no port and no program.
    if (wanted.size === 1) return removeDevice();
    if (wireGuard === undefined) {
      throw new BlixardError("NETWORK_UNAVAILABLE", "the network is encrypted, and this node has no WireGuard", {
        hint: "Install the Debian package wireguard-go, and restart the node.",
      });
    }
    const settings = planDevice(wanted, requireSelf(wanted, nodeId), wireGuard.privateKey);
    return wireGuard.kind === "kernel" ? configureKernel(inside, settings) : program.configure(inside, settings);
  }

  async function ensure(): Promise<KeptNamespace> {
    const wanted = neighbors();
    if (namespace !== undefined && installed === wanted) return namespace;
    const self = requireSelf(wanted, nodeId);
    namespace ??= await ensureNamespace(place);
    await namespace.nft(planTunnelGuard(wanted, self, { isEncrypted: true }));
    // Routers must still follow their rules, and give up a plain tunnel that they may have.
    failure = await configure(namespace, wanted).catch((error: unknown) => error);
    installed = wanted;
    return namespace;
  }

  async function isIntact(): Promise<boolean> {
    if (failure !== undefined || namespace === undefined) return false;
    // The route is gone if the device is down or gone.
    return neighbors().size === 1 || (await namespace.run("ip", ["route", "show"])).includes(WIREGUARD);
  }

  return {
    ensure,
    async check() {
      if (!(await isIntact())) installed = undefined;
      await (await ensure()).keep();
      if (failure !== undefined) throw failure;
    },
    problem: () => (failure === undefined ? undefined : messageWithHint(failure)),
    async remove() {
      namespace ??= await findNamespace(place);
      await removeDevice();
      await namespace?.remove();
      namespace = undefined;
      installed = undefined;
      failure = undefined;
    },
    async letGo() {
      await program.release();
      await namespace?.letGo();
    },
  };
}
