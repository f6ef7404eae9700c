import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, createRouterTransport } from "@connectrpc/connect";
import { MachineService } from "#gen/api/blixard/node/v1/machine_pb.ts";
import { createNodeClient } from "#wire/rpc-error.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { createRemoteMachines } from "./remote-machines.ts";

test("a console on another node gets its input in order, and its output reports a failure", async ({ signal }) => {
  const transport = createRouterTransport(({ rpc }) =>
    rpc(MachineService.method.openConsole, async function* (requests) {
      for await (const { message } of requests) {
        const output = Buffer.from(message.value ?? "");
        if (String(output) === "last") throw new ConnectError("the connection is broken", Code.Unavailable);
        yield { output };
      }
    }),
  );
  const client: PeerConnections["client"] = (service) => createNodeClient(service, transport);
  const machines = createRemoteMachines({ client, transferClient: client }, "node-2:7001");
  await using console = await machines.openConsole("vm-1", signal);
  const echoed: string[] = [];
  const reading = Array.fromAsync(console.output, (data) => echoed.push(String(Buffer.from(data))));
  const failed = assert.rejects(reading, { code: "NODE_UNREACHABLE" });
  for (const word of ["one", "two", "three", "last"]) await console.write(Buffer.from(word));
  await failed;
  assert.deepEqual(echoed, ["vm-1", "one", "two", "three"]);
});
