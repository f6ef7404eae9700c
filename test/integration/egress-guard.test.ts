/** Tests which connections the kernel allows to the user that guests with egress run as. */
import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { toBlixardError } from "#base/errors.ts";
import { findTool, toolEnvironment } from "#process/find-tool.ts";
import { readNetworkNamespace } from "#process/identity.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import { egressUserOf } from "#network/egress-users.ts";
import { createEgressGuard } from "#network/egress/egress-guard.ts";
import { createSystemClock } from "#telemetry/system-clock.ts";
import { hasRoot } from "#test/support/capability.ts";
import { createMemoryTelemetry } from "#test/support/memory-telemetry.ts";
import {
  addresses,
  createPrivateHost,
  isInPrivateHost,
  type PrivateHost,
  runInPrivateHost,
} from "#test/support/private-host.ts";
import { isRoot, testTools } from "#test/support/qemu-scene.ts";
import { waitFor } from "#test/support/wait-for.ts";

type Reachable = Readonly<Record<keyof typeof addresses, boolean>>;

interface Findings {
  readonly before: Reachable;
  /** Result for guests in another network namespace, where the rules do not apply. */
  readonly elsewhere: unknown;
  readonly guest: Reachable;
  readonly others: Reachable;
  readonly resolver: boolean;
  readonly publishedPort: boolean;
  readonly afterFlush: Reachable;
  /** A guest is already running, and nftables only works after some time. */
  readonly afterTrouble: Reachable;
}

const RESOLVER = "127.0.0.53";

async function findOut(): Promise<Findings> {
  await using network = await createPrivateHost();
  const directory = await mkdtemp(join(tmpdir(), "blixard-egress-"));
  const resolverPath = join(directory, "resolv.conf");
  await writeFile(resolverPath, `search example.org\nnameserver ${RESOLVER}\n`);
  await network.listen(53, RESOLVER);
  const { logger, tasks } = createMemoryTelemetry();
  const options = { tools: testTools, isRoot, clock: createSystemClock(), logger, tasks, resolverPath, intervalMs: 50 };
  const guard = createEgressGuard(options);
  const user = egressUserOf("vm-1");
  const asGuest = <T>(work: () => Promise<T>): Promise<T> => asGroup(user.gid, work);
  const before = await reachableBy(network, asGuest);
  const elsewhere = await guard.close("net:[1]").catch((error: unknown) => toBlixardError(error).code);
  await guard.close(readNetworkNamespace());
  await guard.close(readNetworkNamespace());
  const guest = await reachableBy(network, asGuest);
  const others = await reachableBy(network, (work) => work());
  const resolver = await asGuest(() => network.isReachable(RESOLVER, 53));
  await asGuest(() => network.listen(8080, addresses.loopback));
  const publishedPort = await network.isReachable(addresses.loopback, 8080);
  const nft = findTool("nft", testTools);
  const environment = toolEnvironment(nft, testTools);
  const runNft = (...args: readonly string[]): Promise<string> =>
    runCommandOrThrow({ command: nft, args, environment, timeoutMs: 10_000 });
  // Not the log: on a busy machine, the guard may have restored the rules before, too.
  const areInForce = async (): Promise<boolean> => (await runNft("list", "ruleset")).includes("reject");
  await runNft("flush", "table", "inet", "blixard_egress");
  await waitFor("the rules are in force again", areInForce);
  const afterFlush = await reachableBy(network, asGuest);
  guard.stop();
  await runNft("flush", "ruleset");
  const isRepaired = join(directory, "repaired");
  const libraries = environment["LD_LIBRARY_PATH"] ?? "";
  const script = `#!/bin/sh\n[ -e ${isRepaired} ] && LD_LIBRARY_PATH=${libraries} exec ${nft} "$@"\n`;
  await writeFile(join(directory, "nft"), script, { mode: 0o755 });
  const later = createEgressGuard({ ...options, tools: { ...testTools, path: `${directory}:${testTools.path}` } });
  await assert.rejects(later.close(readNetworkNamespace(), true), /nftables refused/);
  await writeFile(isRepaired, "");
  await waitFor("the rules are in force", areInForce);
  const afterTrouble = await reachableBy(network, asGuest);
  later.stop();
  await rm(directory, { recursive: true });
  return { before, elsewhere, guest, others, resolver, publishedPort, afterFlush, afterTrouble };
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
): Promise<Reachable> {
  const found: Record<string, boolean> = {};
  for (const [name, address] of Object.entries(addresses)) found[name] = await as(() => network.isReachable(address));
  return found as Reachable;
}

if (isInPrivateHost) {
  process.stdout.write(JSON.stringify(await findOut()));
} else {
  test("guests with egress reach other machines, but neither this host nor its cloud's metadata", async (context) => {
    if (!hasRoot(context)) return;
    const findings = await runInPrivateHost<Findings>(import.meta.filename);
    const everything = { loopback: true, host: true, otherOfHost: true, metadata: true, outside: true };
    const outsideOnly = { loopback: false, host: false, otherOfHost: false, metadata: false, outside: true };
    assert.deepEqual(findings.before, everything, "without the rules everything answers");
    assert.equal(findings.elsewhere, "EGRESS_UNPROTECTED", "no guest starts where the rules do not apply");
    assert.deepEqual(findings.guest, outsideOnly);
    assert.deepEqual(findings.others, everything, "other programs notice nothing");
    assert.equal(findings.resolver, true, "guests may ask the host's resolver for names");
    assert.equal(findings.publishedPort, true, "a published port answers callers on this host");
    assert.deepEqual(findings.afterFlush, outsideOnly, "rules that somebody removed come back");
    assert.deepEqual(findings.afterTrouble, outsideOnly, "rules for guests that run are tried until they are in force");
  });
}
