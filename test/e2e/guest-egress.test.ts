/** A real guest with egress tries to reach forbidden addresses, in a private network. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import {
  addresses,
  ANSWER_PORT,
  createPrivateHost,
  isInPrivateHost,
  neighbors,
  runInPrivateHost,
} from "#test/support/private-host.ts";
import { createQemuScene, launchRequest, never, nextEvent, runInGuest, testImage } from "#test/support/qemu-scene.ts";

/** QEMU's user network leads the gateway's address to the host. */
const tried = { ...addresses, ...neighbors, gateway: "10.0.2.2" };

type Answers = Readonly<Record<keyof typeof tried, string>>;

async function askFromGuest(): Promise<Answers> {
  await using host = await createPrivateHost();
  const scene = await createQemuScene();
  try {
    const { runtime } = await scene.startRuntime();
    const network = {
      kind: "user",
      ports: [{ protocol: "tcp", hostAddress: "127.0.0.1", hostPort: 80, guestPort: 80 }],
      egress: true,
      egressRanges: ["192.168.77.2/31", "10.0.2.0/27", "10.0.2.40/32", "10.0.2.128/25"],
    } as const;
    const machine = await runtime.launch(launchRequest(await testImage(), { network }), never);
    assert.equal((await nextEvent(machine.events[Symbol.asyncIterator]())).kind, "ready");
    const answers: Record<string, string> = {};
    for (const [name, address] of Object.entries(tried)) {
      answers[name] = await runInGuest(runtime, machine, `timeout 5 nc -w 3 ${address} ${ANSWER_PORT} </dev/null 2>&1`);
    }
    assert.ok(await host.isReachable(addresses.loopback, 80), "it may publish a port below 1024");
    await machine.shutdown({ timeoutMs: 0, force: true });
    return answers as Answers;
  } finally {
    await scene.end();
  }
}

if (isInPrivateHost) {
  process.stdout.write(JSON.stringify(await askFromGuest()));
} else {
  test("a guest with egress reaches public addresses and its ranges, but no node and no metadata", async (context) => {
    if (!hasRoot(context)) return;
    const { outside, lan, neighbor, otherNeighbor, ...closed } = await runInPrivateHost<Answers>(import.meta.filename);
    for (const answer of [outside, lan, neighbor]) assert.match(answer, /from outside/);
    assert.doesNotMatch(otherNeighbor, /from outside/);
    for (const [name, answer] of Object.entries(closed)) assert.match(answer, /refused|unreachable/, name);
  });
}
