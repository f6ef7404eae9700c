// Where the nodes of the demo run. With root, each has a network namespace, and they share a LAN that the real machine
// does not see. Without root, each has a loopback address, and there are no private networks.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { createMachineNetwork, type MachineNetwork } from "#test/cluster/support/machine-network.ts";
import { ANSWER_LIMIT_MS } from "./limits.ts";
import { findNodeAddresses, type NodeAddress } from "./loopback.ts";

export interface DemoMachine extends NodeAddress {
  /** Of commands that run on it. */
  readonly prefix: readonly string[];
  /** Its kernel is the real machine's, and would go on to refuse connections. That of a dead machine is silent. */
  unplug(): Promise<void>;
}

export interface DemoMachines extends AsyncDisposable {
  readonly machines: readonly DemoMachine[];
  /** A free address of the LAN. Undefined: there is no LAN. */
  readonly freeAddress: string | undefined;
  /** The URL at which this machine reaches a port of the demo. */
  urlOf(host: string, port: number): Promise<string>;
}

const NODE_COUNT = 3;
const CLIENT = NODE_COUNT + 1;

export async function createDemoMachines(): Promise<DemoMachines> {
  const lan = await createLan();
  if (lan === undefined) {
    return {
      machines: (await findNodeAddresses()).map((address) => ({
        ...address,
        prefix: [],
        unplug: async () => undefined,
      })),
      freeAddress: undefined,
      urlOf: async (host, port) => `http://${host}:${port}`,
      [Symbol.asyncDispose]: async () => undefined,
    };
  }
  const [program, ...words] = [...lan.prefix(CLIENT), process.execPath, join(import.meta.dirname, "relay.ts")];
  const relay = spawn(program, words, { detached: true, stdio: ["ignore", "ignore", "inherit", "ipc"] });
  return {
    machines: Array.from({ length: NODE_COUNT }, (_, index) => ({
      host: lan.address(index + 1),
      apiPort: 7001,
      metricsPort: 9090,
      prefix: lan.prefix(index + 1),
      unplug: () => lan.unplug(index + 1),
    })),
    freeAddress: lan.address(1).replace(/\d+$/, "100"),
    async urlOf(host, port) {
      const server = createServer().listen(0, "127.0.0.1");
      await once(server, "listening");
      const url = `http://localhost:${(server.address() as AddressInfo).port}`;
      relay.send({ host, port }, server);
      await once(relay, "message", { signal: AbortSignal.timeout(ANSWER_LIMIT_MS) });
      server.close();
      return url;
    },
    async [Symbol.asyncDispose]() {
      relay.kill("SIGKILL");
      await lan[Symbol.asyncDispose]();
    },
  };
}

/** Says why if this machine cannot have one. */
async function createLan(): Promise<MachineNetwork | undefined> {
  try {
    if (process.getuid?.() === 0) return await createMachineNetwork(CLIENT);
    console.log("Without root, the VMs have no private network and no service.");
  } catch (error) {
    const reason = error instanceof Error ? error.message.trim() : String(error);
    console.log(`The VMs have no private network and no service, because the demo cannot make a LAN: ${reason}`);
  }
  return undefined;
}
