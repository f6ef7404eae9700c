/** Sends single SYN packets, which Node.js can do only by beginning to connect. `plan-resets.ts` says what for. */
import type { connect } from "node:net";
import type { Knock } from "../plan/plan-resets.ts";
import type { NetworkTools } from "./network-tools.ts";

/** The knocks of one process take about ten seconds. */
const KNOCKS_PER_PROCESS = 8_192;

/** Its text also runs in another process, so it uses nothing from outside. */
export async function knock(open: typeof connect, knocks: readonly Knock[]): Promise<void> {
  for (const options of knocks) {
    const socket = open(options).on("error", () => undefined);
    // Before version 6, Linux answers only a thousand such packets in a second.
    await new Promise((resolve) => setTimeout(resolve, 1));
    socket.destroy();
  }
}

/** Node.js cannot enter a namespace, so a child knocks. @throws BlixardError TOOL_FAILED */
export async function knockIn(tools: NetworkTools, knocks: readonly Knock[]): Promise<void> {
  const script = `(${String(knock)})(require("node:net").connect, JSON.parse(require("node:fs").readFileSync(0, "utf8")))`;
  for (let start = 0; start < knocks.length; start += KNOCKS_PER_PROCESS)
    await tools.runNode(script, JSON.stringify(knocks.slice(start, start + KNOCKS_PER_PROCESS)));
}
