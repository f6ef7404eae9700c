/** Keeps the rules of `plan-packet-rules.ts` in the host's kernel. */
import { createQueue } from "#base/slots.ts";
import { succeeds } from "#base/waiting.ts";
import { runCommandOrThrow } from "#process/tool-failure.ts";
import type { HolderSettings } from "./holder-protocol.ts";
import { commandOf } from "./lan.ts";
import { type AddressRules, planPacketRules } from "./plan-packet-rules.ts";

/** Resolves with whether the kernel has the rules. An address works without them, but its moves end connections. */
export type SetPacketRules = (address: string, rules: AddressRules | undefined) => Promise<boolean>;

export function createPacketRules({ nodeId, tools }: HolderSettings): SetPacketRules {
  const wanted = new Map<string, AddressRules>();
  const inOrder = createQueue();
  let applied: string | undefined;

  async function apply(): Promise<void> {
    const input = planPacketRules(nodeId, wanted);
    if (input !== applied) await runCommandOrThrow({ ...commandOf(["nft", "-f", "-"], tools), input });
    applied = input;
  }

  return (address, rules) => {
    if (rules === undefined) wanted.delete(address);
    else wanted.set(address, rules);
    return succeeds(inOrder(apply));
  };
}
