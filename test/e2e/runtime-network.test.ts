/** Real guests try to reach allowed and forbidden addresses. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, describe, it } from "node:test";
import { findTool } from "#process/find-tool.ts";
import { runCommand } from "#process/run.ts";
import { tapNameOf } from "#network/guest-interface.ts";
import type { Machine, Runtime } from "#runtime/runtime.ts";
import {
  launchRequest,
  never,
  nextEvent,
  runInGuest,
  saveTemplate,
  testTools,
  useQemuScenes,
} from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { hasRoot } from "#test/support/capability.ts";

describe("a guest's network", () => {
  const bench = useQemuScenes();
  let server: Server;
  let serverPort: number;

  beforeEach(async () => {
    server = createServer((_, answer) => answer.end("the host's secret\n"));
    await new Promise<void>((resolve) => server.listen(0, resolve));
    serverPort = (server.address() as AddressInfo).port;
  });
  afterEach(() => {
    server.closeAllConnections();
    server.close();
  });

  async function launchPublished(): Promise<{ runtime: Runtime; machine: Machine }> {
    const { runtime } = await bench.scene.startRuntime();
    const ports = [{ hostAddress: "127.0.0.1", hostPort: 0, guestPort: 80, protocol: "tcp" as const }];
    const network = { kind: "user" as const, ports, egress: false };
    const machine = await runtime.launch(launchRequest(bench.image, { network }), never);
    assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
    await waitFor("an answer at the published port", () =>
      answers(`http://127.0.0.1:${machine.publishedPorts[0]?.hostPort}/`),
    );
    return { runtime, machine };
  }

  const get = (address: string): string =>
    `printf 'GET / HTTP/1.0\\r\\n\\r\\n' | timeout 5 nc -w 3 ${address} ${serverPort}`;

  it("publishes ports without egress, not even to the host's loopback", async () => {
    const { runtime, machine } = await launchPublished();
    for (const address of ["10.0.2.2", ownAddress() ?? "10.0.2.2"]) {
      assert.doesNotMatch(await runInGuest(runtime, machine, get(address)), /secret/);
    }
  });

  it("shares a published UDP port with no other program", async (test) => {
    if (!hasRoot(test)) return;
    const { runtime } = await bench.scene.startRuntime();
    const ports = [{ hostAddress: "127.0.0.1", hostPort: 0, guestPort: 7, protocol: "udp" as const }];
    const network = { kind: "user" as const, ports, egress: false };
    const [port = assert.fail()] = (await runtime.launch(launchRequest(bench.image, { network }), never))
      .publishedPorts;
    await using rival = createSocket({ type: "udp4", reuseAddr: true });
    await assert.rejects(once(rival.bind(port.hostPort, port.hostAddress), "listening"), { code: "EADDRINUSE" });
  });

  it("has its own address on a bridge of the host, also if it continues from another guest, and returns to a new bridge", async (test) => {
    if (!hasRoot(test)) return;
    const ip = (...args: string[]): ReturnType<typeof runCommand> =>
      runCommand({ command: findTool("ip", testTools), args, timeoutMs: 10_000 });
    const bridge = `blxtest${process.pid % 10_000}`;
    const makeBridge = async (): Promise<void> => {
      const made = await ip("link", "add", bridge, "up", "type", "bridge");
      assert.equal(made.code, 0, made.stderr);
    };
    await makeBridge();
    test.after(() => ip("link", "delete", bridge));
    // In place of a network card. Without guests, the bridge has its address.
    const [card, cardAddress] = [`${bridge}c`, "f8:00:00:00:00:01"];
    assert.equal((await ip("tuntap", "add", "dev", card, "mode", "tap")).code, 0);
    test.after(() => ip("link", "delete", card));
    assert.equal((await ip("link", "set", "dev", card, "address", cardAddress, "master", bridge)).code, 0);
    const readAddress = async () => /link\/ether (\S+)/.exec((await ip("-o", "link", "show", bridge)).stdout)?.[1];
    // A DHCP server with two addresses.
    assert.equal((await ip("addr", "add", "198.51.100.1/24", "dev", bridge)).code, 0);
    const [config, leases] = ["udhcpd.conf", "leases"].map((name) => join(bench.scene.root, name)) as [string, string];
    const settings = ["start 198.51.100.2", "end 198.51.100.3", "option subnet 255.255.255.0", `interface ${bridge}`];
    await writeFile(config, [...settings, `lease_file ${leases}`, `pidfile ${leases}.pid`, ""].join("\n"));
    const dhcp = spawn(findTool("busybox", testTools), ["udhcpd", "-f", config], { stdio: "ignore" });
    test.after(() => dhcp.kill());
    const { runtime } = await bench.scene.startRuntime();
    const network = { kind: "bridge" as const, bridge, macAddress: undefined };
    // With several vCPUs, its tap has several queues.
    const request = launchRequest(bench.image, { network, vcpus: 2 });
    const machine = await runtime.launch(request, never);
    assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
    const attached = async (): Promise<boolean> =>
      /blx[0-9a-f]{12}:/.test((await ip("-o", "link", "show", "master", bridge)).stdout);
    assert.ok(await attached());
    assert.equal(await readAddress(), cardAddress);
    const countAnswers = async (): Promise<number> => {
      const all = await Promise.all([2, 3].map((address) => answers(`http://198.51.100.${address}/`)));
      return all.filter((isAnswer) => isAnswer).length;
    };
    await waitFor("an answer at the guest's own address", async () => (await countAnswers()) === 1);
    const template = await saveTemplate(bench.scene, runtime, request.vmId, { image: bench.image, spec: request.spec });
    const clone = await runtime.launch(launchRequest(template, request.spec), never);
    await waitFor("an answer of the guest that continues from it", async () => (await countAnswers()) === 2);
    await clone.shutdown({ timeoutMs: 0, force: true });
    await ip("link", "delete", bridge);
    await makeBridge();
    await waitFor("the guest at the new bridge", attached);
    await machine.shutdown({ timeoutMs: 0, force: true });
    await runtime.remove(request.vmId);
    const abandoned = randomUUID();
    await ip("tuntap", "add", "dev", tapNameOf(abandoned), "mode", "tap");
    await ip("link", "set", "dev", tapNameOf(abandoned), "master", bridge);
    assert.ok(await attached(), "as after a crash before the guest started");
    await runtime.remove(abandoned);
    assert.equal((await ip("-o", "link", "show", "master", bridge)).stdout, "");
  });
});

function answers(url: string): Promise<boolean> {
  return fetch(url, { signal: AbortSignal.timeout(2_000) }).then(
    (answer) => answer.status < 500,
    () => false,
  );
}

/** An address of this host that is not its loopback. */
function ownAddress(): string | undefined {
  const all = Object.values(networkInterfaces()).flatMap((addresses) => addresses ?? []);
  return all.find((address) => address.family === "IPv4" && !address.internal)?.address;
}
