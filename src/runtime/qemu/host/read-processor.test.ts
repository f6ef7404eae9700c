/** With recorded answers of QEMU 7.2, without most models and without features that are off. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { describe, it } from "node:test";
import { findLack, planBootProcessor, planCommonCpu, type Processor } from "#model/cluster/processor.ts";
import { readProcessor } from "./read-processor.ts";

const recorded = readFileSync(join(import.meta.dirname, "../../../../test/support/recorded-processors.jsonl"), "utf8")
  .trim()
  .split("\n")
  .map((line) => JSON.parse(line) as { host: string; question: string; answer: unknown });

function read(host: string): Promise<Processor> {
  return readProcessor(async (_command, args) => {
    const question = (args?.["model"] as { name: string } | undefined)?.name ?? "definitions";
    return recorded.find((each) => each.host === host && each.question === question)?.answer;
  });
}

describe("what QEMU says about a processor", () => {
  it("gives the models with 64 bits, the best first, and what is missing for the others", async () => {
    const processor = await read("tcg");
    const usable = processor.models.flatMap(({ name, missing }) => (missing.length === 0 ? name : []));
    assert.deepEqual(usable, ["Westmere-v1", "Nehalem-v1", "qemu64-v1"]);
    assert.match(findLack(processor, { cpu: "Haswell" }) ?? "", /^lacks .*pcid, x2apic, .* for the processor Haswell$/);
  });

  it("adds to the best model the important features that it lacks, and no others", async () => {
    const words = planCommonCpu(await read("tcg"), [])?.split(",") ?? [];
    assert.equal(words[0], "Westmere-v1");
    assert.deepEqual(
      ["+avx2", "+sse4.2", "+avx512f", "+svm"].filter((word) => words.includes(word)),
      ["+avx2"],
    );
  });

  it("hides virtualization and its details from a guest that gets everything else", async () => {
    const { cpuFeatures = [] } = planBootProcessor(await read("tcg"), "host");
    assert.deepEqual(
      ["avx2", "svm", "npt", "vgif"].filter((name) => cpuFeatures.includes(name)),
      ["avx2"],
    );
  });

  it("may show that a nested host can run no model at all", async () => {
    const processor = await read("nested-kvm");
    assert.equal(planCommonCpu(processor, []), undefined);
    assert.ok(planBootProcessor(processor, "host").cpuFeatures?.includes("kvmclock"));
  });
});
