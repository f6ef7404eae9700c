/** Tests which connections the kernel allows to the user that guests with egress run as. */
import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { toBlixardError } from "#base/errors.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { readNetworkNamespace } from "#process/identity.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { openUserIds } from "#process/jail/user-ids.ts";
import { egressGroupOf } from "#network/egress-users.ts";
import { createEgressGuard, type EgressProgram } from "#network/egress/egress-guard.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { hasRoot } from "#test/support/capability.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import {
  addresses,
  ANSWER_PORT,
  createPrivateHost,
  isInPrivateHost,
  type PrivateHost,
  runInPrivateHost,
} from "#test/support/private-host.ts";
import { isRoot, testTools } from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

type Name = keyof typeof addresses;
/** By the step: the names of the addresses that accept a connection, or another result. */
type Findings = Record<string, unknown>;

const RESOLVER = "127.0.0.53";

async function findOut(): Promise<Findings> {
  await using network = await createPrivateHost();
  const directory = await mkdtemp(join(tmpdir(), "blixard-egress-"));
  await writeFile(join(directory, "resolv.conf"), `search example.org\nnameserver ${RESOLVER}\n`);
  await network.listen(53, RESOLVER);
  const { logger, metrics, tasks } = createMemoryTelemetry();
  const host = { tools: testTools, isRoot, runDir: directory, etcDir: directory };
  const options = { ...host, clock: createSystemClock(), logger, metrics, tasks, intervalMs: 50 };
  const users = openUserIds("guests", join(directory, "users"));
  const programOf = (owner: string, ranges: readonly string[]) =>
    ({ owner, groupId: egressGroupOf(users.userOf(owner)), ranges, networkNamespace: readNetworkNamespace() }) as const;
  const [plain, trusted] = [programOf("vm-1", []), programOf("vm-2", ["0.0.0.0/0"])];
  const reachedBy = (groupId: number) => reachableBy(network, (work) => asGroup(groupId, work));
  const until = (what: string, { groupId }: EgressProgram, name: Name, wanted: boolean) =>
    waitFor(what, async () => (await reachedBy(groupId)).includes(name) === wanted);
  const found: Findings = { before: await reachedBy(plain.groupId) };

  const guard = createEgressGuard(options);
  const cluster = { nodeAddresses: [], tunnelPorts: [], servedPorts: [] };
  found["elsewhere"] = await guard
    .close({ ...plain, networkNamespace: "net:[1]" })
    .catch((error: unknown) => toBlixardError(error).code);
  // The first guests wait until the node knows the others.
  const closed = Promise.all([guard.close(plain), guard.close(trusted)]);
  await guard.follow({ ...cluster, nodeAddresses: [addresses.otherNode] });
  await closed;
  found["plain"] = await reachedBy(plain.groupId);
  found["trusted"] = await reachedBy(trusted.groupId);
  found["others"] = await reachedBy(0);
  found["resolver"] = await asGroup(plain.groupId, () => network.isReachable(RESOLVER, 53));
  await asGroup(plain.groupId, () => network.listen(8080, addresses.loopback));
  found["publishedPort"] = await network.isReachable(addresses.loopback, 8080);

  await guard.follow({ ...cluster, nodeAddresses: [addresses.outside] });
  await until("a node that has joined is closed", plain, "outside", false);
  await until("a node that was removed is a machine like others", trusted, "otherNode", true);
  const withServices = (port: number) => ({
    ...cluster,
    nodeAddresses: [addresses.otherNode],
    // This host has the second one.
    servedPorts: [addresses.floating, addresses.otherOfHost].map(
      (address) => ({ address, protocol: "tcp", port }) as const,
    ),
  });
  await guard.follow(withServices(ANSWER_PORT));
  await until("a service answers at a floating address of the guest's own node", plain, "otherOfHost", true);
  found["services"] = [await reachedBy(plain.groupId), await reachedBy(trusted.groupId)];
  await guard.follow(withServices(ANSWER_PORT + 1));
  await until("other ports of a floating address are closed", trusted, "floating", false);
  const withRoutes = (port: number) => ({
    ...withServices(port),
    servedPorts: [{ address: addresses.otherNode, protocol: "tcp", port } as const],
  });
  await guard.follow(withRoutes(ANSWER_PORT));
  await until("routes answer at the address of a node", trusted, "otherNode", true);
  await guard.follow(withRoutes(ANSWER_PORT + 1));
  await until("its other ports stay closed", trusted, "otherNode", false);
  await guard.follow(withServices(ANSWER_PORT + 1));
  await until("the floating address is closed again", trusted, "floating", false);

  const nft = findTool("nft", testTools);
  const environment = toolEnvironment(nft, testTools);
  const runNft = (...args: readonly string[]): Promise<string> =>
    runCommandOrThrow({ command: nft, args, environment, timeoutMs: 10_000 });
  // Not the log: on a busy machine, the guard may have restored the rules before, too.
  const areInForce = async (): Promise<boolean> => (await runNft("list", "ruleset")).includes("goto refuse");
  await runNft("flush", "table", "inet", "blixard_egress");
  await waitFor("the rules are in force again", areInForce);
  found["afterFlush"] = [await reachedBy(plain.groupId), await reachedBy(trusted.groupId)];
  // The host's own rules must not see the mark with which the guard answers its kill switch.
  await runNft("table ip host { chain out { type filter hook output priority mangle; meta mark != 0 reject; }; }");
  found["withRulesForMarks"] = await reachedBy(plain.groupId);
  await guard.stop();

  // This one would look again only in an hour.
  const slow = createEgressGuard({ ...options, intervalMs: 3_600_000 });
  await slow.close(plain);
  await waitFor("its monitor", async () =>
    /^\S+ +12 +\d+ +0*[1-9a-f]/m.test(await readFile("/proc/net/netlink", "utf8")),
  );
  await runNft("flush", "ruleset");
  await waitFor("the rules are in force at once", areInForce);
  await slow.stop();

  await runNft("flush", "ruleset");
  found["withoutDaemon"] = {
    guests: [await sendableBy(plain.groupId), await sendableBy(trusted.groupId)],
    others: await sendableBy(0),
    publishedPort: await network.isReachable(addresses.loopback, 8080),
  };

  // The next daemon has no server, and nftables only works after some time.
  const isRepaired = join(directory, "repaired");
  const libraries = environment["LD_LIBRARY_PATH"] ?? "";
  const script = `#!/bin/sh\n[ -e ${isRepaired} ] && LD_LIBRARY_PATH=${libraries} exec ${nft} "$@"\n`;
  await writeFile(join(directory, "nft"), script, { mode: 0o755 });
  const later = createEgressGuard({ ...options, tools: { ...testTools, path: `${directory}:${testTools.path}` } });
  await assert.rejects(later.close({ ...trusted, isRunning: true }), /nftables refused/);
  await writeFile(isRepaired, "");
  await until("the guest has its ranges", trusted, "lan", true);
  found["afterRestart"] = await reachedBy(trusted.groupId);
  await later.close({ ...plain, groupId: trusted.groupId });
  found["sharedGroup"] = await reachedBy(trusted.groupId);
  later.release(plain.owner);
  await later.close(trusted);
  later.release(trusted.owner);
  await until("the group of a guest that has ended loses its ranges", trusted, "lan", false);
  await later.follow(cluster);
  await later.stop();
  found["tablesAtEnd"] = await runNft("list", "tables");
  await rm(directory, { recursive: true });
  return found;
}

/**
 * The kernel assigns a socket to the group that created it. Node.js creates it before the next turn of the event loop.
 */
async function asGroup<T>(gid: number, work: () => Promise<T>): Promise<T> {
  process.setegid?.(gid);
  const result = work();
  await new Promise((resolve) => setImmediate(resolve));
  process.setegid?.(0);
  return await result;
}

/** One after the other, because the user applies to the whole process. */
async function reachableBy(
  network: PrivateHost,
  as: (work: () => Promise<boolean>) => Promise<boolean>,
): Promise<readonly string[]> {
  const found: string[] = [];
  for (const [name, address] of Object.entries(addresses))
    if (await as(() => network.isReachable(address))) found.push(name);
  return found;
}

/** A connection whose packets are dropped would only hang. With UDP, the kernel says at once that it has dropped one. */
async function sendableBy(groupId: number): Promise<readonly string[]> {
  await using socket = createSocket("udp4");
  await asGroup(groupId, () => once(socket.bind(), "listening"));
  const found: string[] = [];
  for (const [name, address] of Object.entries(addresses)) {
    const error = await new Promise((resolve) => socket.send("hello", ANSWER_PORT, address, resolve));
    if (error === null) found.push(name);
  }
  return found;
}

if (isInPrivateHost) {
  process.stdout.write(JSON.stringify(await findOut()));
} else {
  test("guests with egress reach public addresses and their ranges, but no node and no metadata", async (context) => {
    if (!hasRoot(context)) return;
    assert.deepEqual(await runInPrivateHost<Findings>(import.meta.filename), {
      before: Object.keys(addresses),
      elsewhere: "EGRESS_UNPROTECTED",
      plain: ["outside"],
      trusted: ["outside", "lan", "floating"],
      others: Object.keys(addresses),
      resolver: true,
      publishedPort: true,
      services: [
        ["otherOfHost", "outside"],
        ["otherOfHost", "outside", "lan", "floating"],
      ],
      afterFlush: [["outside"], ["outside", "lan"]],
      withRulesForMarks: ["outside"],
      withoutDaemon: { guests: [[], []], others: Object.keys(addresses), publishedPort: true },
      afterRestart: ["outside", "lan"],
      sharedGroup: ["outside"],
      tablesAtEnd: "table inet blixard_egress\n",
    });
  });
}
