/** One VM as the reader follows it, with calls in place of packets. */
import assert from "node:assert/strict";
import type { CallShape, Connection, Endpoint, Protocol } from "#calls/call.ts";
import { MemoryBudget } from "#calls/memory-budget.ts";
import type { LossReason, Report } from "#reader/messages.ts";
import type { GuestCall, Owner } from "#reader/program/connections.ts";
import { RecentRoom } from "#reader/program/recent-requests.ts";
import { VmCalls } from "#reader/program/vm-calls.ts";

export const OWN_ADDRESS = "10.9.0.11";
export const PROXY_ADDRESS = "169.254.16.1";

export function followVm(budgetBytes = 2 ** 21) {
  const reports: Report[] = [];
  const losses: LossReason[] = [];
  const budgets = {
    counts: new MemoryBudget(budgetBytes),
    steps: new MemoryBudget(budgetBytes),
    requests: new MemoryBudget(budgetBytes),
  };
  const room = new RecentRoom(budgetBytes);
  const calls = new VmCalls({
    ...{ vmId: "web", address: OWN_ADDRESS, range: "10.9.0.0/16", budgets, recent: room.open("shop") },
    report: (report) => void reports.push(report),
    countLoss: (reason) => void losses.push(reason),
  });
  const shapes = new Map<string, CallShape>();
  let lastPort = 32_768;

  function connect(client: Endpoint, server: Endpoint, system?: Connection["system"]): Connection<Owner> {
    const owner = calls.opened(client, server) ?? assert.fail("the connection is read");
    return {
      client,
      server,
      owner,
      system,
      database: undefined,
      sessionId: undefined,
      serverName: undefined,
      protocolVersion: undefined,
    };
  }

  return {
    ...{ calls, reports, losses },
    usedBytes: () => Object.values(budgets).reduce((sum, { usedBytes }) => sum + usedBytes, room.usedBytes),
    trees: () => reports.filter((report) => report.kind === "tree"),
    accept: (from = PROXY_ADDRESS) => connect({ address: from, port: ++lastPort }, { address: OWN_ADDRESS, port: 80 }),
    connectDatabase: () =>
      connect({ address: OWN_ADDRESS, port: ++lastPort }, { address: "10.9.0.12", port: 5432 }, "postgresql"),
    /** Returns the function that ends the call. */
    begin(connection: Connection<Owner>, text: string, startMs: number, values: Partial<GuestCall> = {}) {
      const protocol: Protocol = connection.system === undefined ? "http" : "postgresql";
      const shape = shapes.getOrInsert(text, {
        protocol,
        operation: text.split(" ")[0] ?? "",
        text,
        summary: text,
        target: undefined,
      });
      const unknown = {
        status: undefined,
        errorType: undefined,
        path: undefined,
        trace: undefined,
        returnedRows: undefined,
        note: undefined,
      };
      const call: GuestCall = {
        connection,
        shape,
        startMs,
        endMs: startMs,
        outcome: "open",
        isCheck: false,
        isBlocking: false,
        ...unknown,
        ...values,
      };
      calls.began(call);
      return (endMs: number, result: Partial<GuestCall> = {}): void =>
        calls.ended(Object.assign(call, { endMs, outcome: "answered" }, result));
    },
  };
}
