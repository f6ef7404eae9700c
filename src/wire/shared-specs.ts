import type { VmSpec } from "#model/vm/vm.ts";
import { decodeVmSpec, type DecodeVmSpec } from "./vm-spec-codec.ts";

const MAXIMUM_SHARED_SPECS = 10_000;
/** Longer ones contain data of a single VM. */
const MAXIMUM_SHARED_BYTES = 2048;

/** Returns the same value for the same spec, because many VMs are alike. Saves memory and time in large clusters. */
export function createSharingSpecDecoder(): DecodeVmSpec {
  const specs = new Map<string, VmSpec>();
  return (bytes) => {
    if (bytes.length > MAXIMUM_SHARED_BYTES) return decodeVmSpec(bytes);
    if (specs.size >= MAXIMUM_SHARED_SPECS) specs.clear();
    const key = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
    return specs.getOrInsertComputed(key, () => decodeVmSpec(bytes));
  };
}
