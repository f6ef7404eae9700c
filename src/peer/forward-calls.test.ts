import assert from "node:assert/strict";
import { test } from "node:test";
import { Code, ConnectError, createClient, createRouterTransport, type Transport } from "@connectrpc/connect";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { forwardCalls } from "./forward-calls.ts";
import type { PeerConnections } from "./peer-connections.ts";
import { ServerList } from "./server-list.ts";

/** An agent's API. Each server answers with its error, or with its own name. */
function agentBefore(servers: Readonly<Record<string, ConnectError | undefined>>) {
  const calls: { readonly server: string; readonly operationId: string }[] = [];
  const serve = (server: string): Transport =>
    createRouterTransport(({ service }) =>
      service(VmService, {
        stopVm({ operationId }) {
          calls.push({ server, operationId });
          const failure = servers[server];
          if (failure !== undefined) throw failure;
          return { vm: { name: server } };
        },
      }),
    );
  const peers: Pick<PeerConnections, "transport"> = { transport: serve };
  const list = new ServerList(Object.keys(servers));
  const options = { peers: peers as PeerConnections, servers: list, headersOf: () => ({}) };
  const api = createRouterTransport(({ service }) => service(VmService, forwardCalls(VmService, options)));
  return { client: createClient(VmService, api), calls };
}

const aborted = (): ConnectError => new ConnectError("connection aborted", Code.Canceled);

test("a call whose server fails is sent to the next server, as the same operation", async () => {
  const { client, calls } = agentBefore({ "a:1": aborted(), "b:1": undefined });
  const { vm } = await client.stopVm({ vm: "web" });
  assert.equal(vm?.name, "b:1");
  assert.deepEqual(
    calls.map(({ server }) => server),
    ["a:1", "b:1"],
  );
  assert.equal(new Set(calls.map(({ operationId }) => operationId)).size, 1);
});

test("if no server responds, each was called once", async () => {
  const { client, calls } = agentBefore({ "a:1": aborted(), "b:1": aborted(), "c:1": aborted() });
  await assert.rejects(client.stopVm({ vm: "web" }));
  assert.equal(calls.length, 3);
});

test("a refused call is not repeated", async () => {
  const { client, calls } = agentBefore({ "a:1": new ConnectError("no such VM", Code.NotFound), "b:1": undefined });
  await assert.rejects(client.stopVm({ vm: "web" }));
  assert.equal(calls.length, 1);
});
