/** Asks QEMU what this host's processor offers to guests. Source: QEMU's QMP reference, "Machines". */
import * as z from "zod/mini";
import { BlixardError } from "#base/errors.ts";
import { parseValue } from "#base/json.ts";
import { importantFeatures, MAXIMUM_NAMED_FEATURES, type Processor } from "#model/cluster/processor.ts";

/** Sends a command to the monitor of a QEMU without a guest. */
export type Ask = (command: string, args?: Readonly<Record<string, unknown>>) => Promise<unknown>;

const definitionsSchema = z.array(
  z.object({
    name: z.string(),
    "alias-of": z.optional(z.string()),
    "unavailable-features": z.array(z.string()),
    deprecated: z.optional(z.boolean()),
  }),
);
const expansionSchema = z.object({ model: z.object({ props: z.record(z.string(), z.unknown()) }) });
const cpusSchema = z.tuple([z.object({ "qom-path": z.string() })]);

/** The monitor is descriptor 3. */
const QUERY_OPTIONS = "-nodefaults -no-user-config -display none -chardev socket,id=qmp,fd=3 -qmp chardev:qmp";

export function processorQueryArguments(accelerator: "kvm" | "tcg"): readonly string[] {
  return `-machine none -accel ${accelerator} ${QUERY_OPTIONS}`.split(" ");
}

/** Only the processor of a machine has a width. This machine never runs. */
export const addressQueryArguments: readonly string[] =
  `-machine microvm,firmware=qboot.rom -accel kvm -cpu host -m 16M -S ${QUERY_OPTIONS}`.split(" ");

/**
 * Returns the width of the physical addresses that guests get with KVM. /proc/cpuinfo has another one if the host
 * encrypts its memory. @throws BlixardError HYPERVISOR_FAILED; errors of `ask`
 */
export async function readAddressBits(ask: Ask): Promise<number> {
  const [{ "qom-path": path }] = parseValue(cpusSchema, await ask("query-cpus-fast"), unreadable);
  return parseValue(z.int().check(z.positive()), await ask("qom-get", { path, property: "phys-bits" }), unreadable);
}

/** @throws BlixardError HYPERVISOR_FAILED; errors of `ask` */
export async function readProcessor(ask: Ask): Promise<Processor> {
  async function expand(name: string) {
    const reply = await ask("query-cpu-model-expansion", { type: "static", model: { name } });
    const { props } = parseValue(expansionSchema, reply, unreadable).model;
    return { vendor: String(props["vendor"]), features: Object.keys(props).filter((key) => props[key] === true) };
  }

  const definitions = parseValue(definitionsSchema, await ask("query-cpu-definitions"), unreadable);
  // With KVM, `max` is the same as `host`.
  const host = await expand("max");
  const important = importantFeatures.filter((feature) => host.features.includes(feature));
  const models = [];
  for (const { name, "unavailable-features": missing, deprecated } of definitions) {
    if (!/-v\d+$/.test(name) || deprecated === true) continue;
    const features = missing.length === 0 ? (await expand(name)).features : undefined;
    // Guests have 64 bits.
    if (features?.includes("lm") === false) continue;
    const aliases = definitions.flatMap((each) => (each["alias-of"] === name ? each.name : []));
    const extras = important.filter((feature) => features?.includes(feature) === false);
    const model = { name, aliases, missing: missing.slice(0, MAXIMUM_NAMED_FEATURES), extras };
    models.push({ model, featureCount: features?.length ?? 0 });
  }
  // Of equal models, the later version has QEMU's corrections.
  models.sort((a, b) => b.featureCount - a.featureCount || b.model.name.localeCompare(a.model.name, "en"));
  return { vendor: host.vendor, features: host.features.toSorted(), models: models.map(({ model }) => model) };
}

function unreadable(problem: string): BlixardError {
  return new BlixardError("HYPERVISOR_FAILED", `QEMU's description of the processor cannot be read: ${problem}`, {
    hint: "Check that Blixard supports this version of QEMU.",
  });
}
