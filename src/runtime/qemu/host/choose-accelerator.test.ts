import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { Logger } from "#telemetry/port.ts";
import { createManualClock } from "#test/support/manual-clock.ts";
import type { KvmVerdict } from "./accelerator-probe.ts";
import { type AcceleratorOptions, chooseAccelerator, retryKvm } from "./choose-accelerator.ts";

const works: KvmVerdict = { usable: true, reason: "it ran" };
const failure = (problem: NonNullable<KvmVerdict["problem"]>): KvmVerdict => ({
  usable: false,
  reason: problem,
  problem,
});

/** The last verdict is repeated. */
function createHost(verdicts: readonly KvmVerdict[], more: Partial<AcceleratorOptions> = {}) {
  const clock = createManualClock();
  const warnings: string[] = [];
  let probes = 0;
  const options: AcceleratorOptions = {
    configured: "auto",
    probe: async () => verdicts[Math.min(probes++, verdicts.length - 1)] ?? works,
    hasVirtualization: true,
    isHostBooting: false,
    clock,
    logger: { warn: (message: string) => warnings.push(message), info: () => undefined } as unknown as Logger,
    ...more,
  };
  async function start() {
    const choice = chooseAccelerator(options);
    await Promise.allSettled([choice, clock.advance(30_000)]);
    return choice;
  }
  return { options, clock, warnings, start, probes: () => probes };
}

describe("a node that starts", () => {
  it("uses KVM if it works, and does not test it if it is disabled", async () => {
    assert.equal((await createHost([works]).start()).accelerator, "kvm");
    const disabled = createHost([works], { configured: "tcg" });
    assert.equal((await disabled.start()).kvmUsable, undefined);
    assert.equal(disabled.probes(), 0);
  });

  it("waits for KVM while its host boots, so that its VMs do not start without it", async () => {
    const late = [failure("missing"), failure("refused"), failure("no_answer"), works];
    const { start, warnings } = createHost(late, { isHostBooting: true });
    assert.equal((await start()).accelerator, "kvm");
    assert.deepEqual(warnings, []);
  });

  it("gives the test more time on a host that is busy while it boots", async () => {
    const probe = async (timeoutMs: number) => (timeoutMs > 10_000 ? works : failure("no_answer"));
    assert.equal((await createHost([], { probe, isHostBooting: true }).start()).accelerator, "kvm");
  });

  it("does not wait forever, and warns if its host could have KVM", async () => {
    const { start, warnings } = createHost([failure("refused")], { isHostBooting: true });
    const { accelerator, lacksKvm } = await start();
    assert.deepEqual([accelerator, lacksKvm], ["tcg", true]);
    assert.match(warnings.join(), /could have KVM/);
  });

  it("neither waits nor warns on a host that cannot have KVM", async () => {
    const { start, warnings, probes } = createHost([failure("missing")], {
      isHostBooting: true,
      hasVirtualization: false,
    });
    assert.equal((await start()).lacksKvm, false);
    assert.deepEqual([warnings, probes()], [[], 1]);
  });

  it("fails if KVM is required and does not work, but not because of one timeout", async () => {
    const required = { configured: "kvm" } as const;
    await assert.rejects(createHost([failure("broken")], required).start(), { code: "CONFIG_INVALID", hint: /"auto"/ });
    assert.equal((await createHost([failure("no_answer"), works], required).start()).accelerator, "kvm");
  });
});

describe("a node without KVM", () => {
  it("tests it again until it works, and warns only of new reasons", async () => {
    const verdicts = [failure("no_answer"), failure("no_answer"), failure("refused"), failure("refused"), works];
    const { options, clock, start, warnings, probes } = createHost(verdicts);
    const changes = Array.fromAsync(retryKvm(options, await start(), new AbortController().signal));
    await clock.advance(3_600_000);
    assert.deepEqual(
      (await changes).map(({ accelerator, acceleratorReason }) => `${accelerator}: ${acceleratorReason}`),
      ["tcg: refused", "kvm: it ran"],
    );
    assert.deepEqual([warnings.length, probes()], [2, verdicts.length]);
  });
});
