/** Two guardians with real keys exchange the packets of leases, and a test plays the network between them. */
import assert from "node:assert/strict";
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { mkdtemp, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";
import { WITNESS_SILENCE_MS, type WitnessedNode } from "#model/cluster/guest-lease.ts";
import { createLeaseKey, type LeaseKey, loadLeaseKey } from "./lease-key.ts";
import { createWitnessAnswers } from "./witness-answers.ts";
import { createWitnessQuestions } from "./witness-questions.ts";
import { createWitnessRecord } from "./witness-record.ts";

const WITNESS = "server:7001";
const newKey = (): LeaseKey => createLeaseKey(generateKeyPairSync("x25519").privateKey);
const [witnessKey, nodeKey, otherKey] = [newKey(), newKey(), newKey()];
const node: WitnessedNode = { id: "node", key: nodeKey.publicKey, isUnsigned: false };
const other: WitnessedNode = { id: "other", key: otherKey.publicKey, isUnsigned: false };
const old: WitnessedNode = { id: "old", key: undefined, isUnsigned: true };

function setUp() {
  const time = { nowMs: 1000 };
  const readUptimeMs = (): number => time.nowMs;

  function startWitness(key = witnessKey) {
    const answers = createWitnessAnswers({ key, witnessId: randomUUID(), readUptimeMs });
    const record = createWitnessRecord(readUptimeMs);
    const list = (...witnessedNodes: WitnessedNode[]): void => answers.follow({ witnessKeys: {}, witnessedNodes });
    list(node, other);
    return {
      ...answers,
      list,
      answer: (packet: string): string | undefined => answers.answer(packet, record),
      silenceMsOf: (nodeId: string): number => record.silenceMsOf(nodeId, false),
    };
  }

  function startCaller(
    nodeId = "node",
    key = nodeKey,
    witnessKeys: Record<string, string> = { [WITNESS]: witnessKey.publicKey },
  ) {
    const sent: string[] = [];
    const confirmed: number[] = [];
    const fence = { confirm: (_: string, askedMs: number) => void confirmed.push(askedMs), hasEnded: () => false };
    const send = (_: string, packet: string): void => void sent.push(packet);
    const questions = createWitnessQuestions({
      key,
      readUptimeMs,
      fence,
      isWanted: () => true,
      newNonce: randomUUID,
      send,
    });
    questions.follow({ nodeId, witnesses: [WITNESS], witnessKeys });
    return {
      ...questions,
      confirmed,
      question: (): string => (questions.ask(), sent.pop() ?? assert.fail("it has not asked")),
      /** Delivers all packets, and returns whether the lease was renewed. */
      renew(witness: ReturnType<typeof startWitness>): boolean {
        const before = confirmed.length;
        questions.ask();
        for (let packet; (packet = sent.pop()) !== undefined;) questions.receive(witness.answer(packet) ?? "");
        return confirmed.length > before;
      },
    };
  }

  return { time, startWitness, startCaller, witness: startWitness(), caller: startCaller() };
}

/** Returns each packet that differs from this one in one character, or that ends earlier. */
function changesOf(packet: string): readonly string[] {
  return Array.from(packet).flatMap((character, at) => [
    packet.slice(0, at) + (character === "1" ? "2" : "1") + packet.slice(at + 1),
    packet.slice(0, at),
  ]);
}

describe("a witness", () => {
  test("renews a lease at once after either guardian has started again, and after a long pause", () => {
    const { time, witness, caller, startWitness, startCaller } = setUp();
    assert.ok(caller.renew(witness) && caller.renew(witness));
    assert.ok(caller.renew(startWitness()));
    time.nowMs += 1000;
    assert.ok(startCaller().renew(witness));
    time.nowMs += 60_000;
    assert.ok(caller.renew(witness));
    assert.deepEqual([caller.confirmed.at(-1), witness.silenceMsOf("node")], [time.nowMs, 0]);
  });

  test("counts no question that was changed, or whose signature was cut off", () => {
    const { time, witness, caller } = setUp();
    caller.renew(witness);
    time.nowMs += 1000;
    const question = caller.question();
    for (const packet of changesOf(question)) assert.equal(witness.answer(packet), undefined, packet);
    assert.equal(witness.silenceMsOf("node"), 1000);
    assert.match(witness.answer(question) ?? "", /^lease! /);
  });

  test("counts no question twice, also after its restart, and none that was held back for a whole lease", () => {
    const { time, witness, caller, startWitness } = setUp();
    caller.renew(witness);
    const [first, second, heldBack] = [caller.question(), caller.question(), caller.question()];
    for (const packet of [first, second]) witness.answer(packet);
    const restarted = startWitness();
    for (let silenceMs = 1000; silenceMs <= 2 * WITNESS_SILENCE_MS; silenceMs += 1000) {
      time.nowMs += 1000;
      const replayed = silenceMs > WITNESS_SILENCE_MS ? [first, second, heldBack] : [first, second];
      for (const each of [witness, restarted]) {
        for (const packet of replayed) assert.doesNotMatch(each.answer(packet) ?? "", /^lease!/);
        assert.equal(each.silenceMsOf("node"), silenceMs);
      }
    }
  });

  test("lets no node speak for another, also while it has no store", () => {
    const { time, witness, startCaller } = setUp();
    assert.ok(startCaller("other", otherKey).renew(witness));
    for (const passedMs of [1000, 60_000]) {
      time.nowMs += passedMs;
      for (const key of [otherKey, { ...otherKey, publicKey: nodeKey.publicKey }])
        assert.equal(startCaller("node", key).renew(witness), false);
    }
    assert.equal(witness.silenceMsOf("node"), 61_000);
  });

  test("answers no removed node, and after its replacement only the new key", () => {
    const { time, witness, caller, startCaller } = setUp();
    caller.renew(witness);
    witness.list(other);
    assert.equal(caller.renew(witness), false);
    time.nowMs += 60_000;
    assert.equal(caller.renew(witness), false, "although its list is old");
    const successorKey = newKey();
    witness.list(other, { ...node, key: successorKey.publicKey });
    assert.deepEqual([caller.renew(witness), startCaller("node", successorKey).renew(witness)], [false, true]);
  });

  test("answers a node that it has never heard of only while its list is old", () => {
    const { time, witness, startCaller } = setUp();
    const joined = startCaller("joined", newKey());
    assert.equal(joined.renew(witness), false);
    time.nowMs += 6000;
    assert.equal(joined.renew(witness), true);
    const strangers = Array.from({ length: 100 }, (_, index) => startCaller(`stranger-${index}`).renew(witness));
    assert.deepEqual([strangers.at(-1), startCaller().renew(witness)], [false, true]);
    witness.list(node, other);
    assert.equal(joined.renew(witness), false);
  });
});

describe("a guardian that asks", () => {
  test("takes no answer that was changed, replayed, or made by somebody else, and none of its own questions", () => {
    const { time, witness, caller, startWitness } = setUp();
    caller.renew(witness);
    const earlier = witness.answer(caller.question()) ?? assert.fail();
    caller.receive(earlier);
    time.nowMs += 1000;
    const question = caller.question();
    const answer = witness.answer(question) ?? assert.fail();
    const text = answer.slice(0, answer.lastIndexOf(" "));
    const forged = [witnessKey, nodeKey].map(
      ({ publicKey }) => `${text} ${otherKey.signerWith(publicKey)?.sign(text)}`,
    );
    const again = startWitness().answer(question) ?? assert.fail();
    const reflected = [question, question.replace("?", "!"), again, again.replace("again", "lease")];
    for (const packet of [...changesOf(answer), earlier, ...forged, ...reflected]) caller.receive(packet);
    assert.deepEqual(caller.confirmed, [1000, 1000]);
    caller.receive(answer);
    assert.deepEqual(caller.confirmed, [1000, 1000, 2000]);
  });

  test("gets no lease from one witness for a question that was meant for another", () => {
    const { caller, startWitness } = setUp();
    assert.equal(caller.renew(startWitness(otherKey)), false);
  });

  test("goes on after answers that have overtaken each other", () => {
    const { time, witness, caller } = setUp();
    caller.renew(witness);
    const late = witness.answer(caller.question()) ?? assert.fail();
    time.nowMs += 1000;
    assert.ok(caller.renew(witness) && caller.renew(witness));
    caller.receive(late);
    assert.ok(caller.renew(witness));
  });

  test("does not fall back to unsigned packets if the key of its witness is not valid", () => {
    const { witness, startCaller } = setUp();
    witness.list({ ...node, isUnsigned: true });
    for (const key of ["short", "A".repeat(43)])
      assert.equal(startCaller("node", nodeKey, { [WITNESS]: key }).renew(witness), false);
  });
});

describe("beside release 0.2.0", () => {
  const nonce = randomUUID();

  test("a witness answers unsigned questions only for a node that needs that, and only for as long", () => {
    const { time, witness } = setUp();
    const answered = () => ["node", "old", "nobody"].filter((id) => witness.answer(`lease? ${id} ${nonce}`));
    witness.list(node, old);
    assert.deepEqual([answered(), witness.answer(`lease? old ${nonce}`)], [["old"], `lease! ${nonce}`]);
    witness.list(node, { ...old, key: otherKey.publicKey, isUnsigned: false });
    assert.deepEqual(answered(), []);
    time.nowMs += 60_000;
    assert.deepEqual(answered(), []);
  });

  test("a witness whose daemon has gone back to that release answers all unsigned questions", () => {
    const { witness } = setUp();
    witness.follow({});
    assert.equal(witness.answer(`lease? node ${nonce}`), `lease! ${nonce}`);
  });

  test("a guardian asks a witness without a key as that expects it", () => {
    const caller = setUp().startCaller("node", nodeKey, {});
    const [, asked] = /^lease\? node ([\w-]{36})$/.exec(caller.question()) ?? assert.fail();
    caller.receive(`lease! ${asked}`);
    assert.deepEqual(caller.confirmed, [1000]);
  });
});

test("a guardian finds the key of the one before it, and replaces a damaged one", async (context) => {
  const stateDir = await mkdtemp(join(tmpdir(), "blixard-key-"));
  context.after(() => rm(stateDir, { recursive: true }));
  const load = async (): Promise<string> => (await loadLeaseKey(stateDir, assert.fail)).publicKey;
  const [first, second] = [await load(), await load()];
  const path = join(stateDir, "lease-key.pem");
  assert.deepEqual([second, (await stat(path)).mode & 0o777], [first, 0o600]);
  await writeFile(path, "damaged");
  assert.notEqual(await load(), first);
});
