import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { create, type DescMessage, type MessageInitShape } from "@bufbuild/protobuf";
import {
  type CallOptions,
  Code,
  ConnectError,
  createClient,
  createRouterTransport,
  type Transport,
} from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { createRepeatingTransport, type Reconnectable } from "./repeating-transport.ts";

const interrupted = (): ConnectError => new ConnectError("http/2 stream closed with error code CANCEL", Code.Canceled);

function refusal(code: string): ConnectError {
  const value: MessageInitShape<typeof ErrorDetailSchema> = { code };
  return new ConnectError(code, Code.Unavailable, undefined, [{ desc: ErrorDetailSchema as DescMessage, value }]);
}

const options = { defaultTimeoutMs: 30_000, closed: new AbortController().signal };

/** Each connection fails with the next error. After the last one, the node answers. */
function nodeThatFails(errors: readonly ConnectError[], isBack = true) {
  const operationIds: string[] = [];
  const transport = (failure: ConnectError | undefined): Transport =>
    createRouterTransport(({ service }) =>
      service(VmService, {
        stopVm(request) {
          operationIds.push(request.operationId);
          if (failure !== undefined) throw failure;
          return create(VmService.method.stopVm.output, {});
        },
      }),
    );
  const connection = (index: number): Reconnectable => ({
    transport: transport(errors[index]),
    reconnect: async () => (isBack ? connection(index + 1) : undefined),
  });
  return { client: createClient(VmService, createRepeatingTransport(connection(0), options)), operationIds };
}

test("a restart of the node does not affect a command, and its change happens once", async () => {
  const { client, operationIds } = nodeThatFails([interrupted(), refusal("SHUTTING_DOWN")]);
  await client.stopVm({ vm: "web" });
  assert.equal(operationIds.length, 3);
  assert.notEqual(operationIds[0], "");
  assert.equal(new Set(operationIds).size, 1, "the node recognises the repeated request");
});

test("the user's own operation ID is kept", async () => {
  const { client, operationIds } = nodeThatFails([]);
  await client.stopVm({ vm: "web", operationId: "mine" });
  assert.deepEqual(operationIds, ["mine"]);
});

test("responses of the node are not requested twice", async () => {
  const { client, operationIds } = nodeThatFails([refusal("NODE_UNREACHABLE")]);
  await assert.rejects(client.stopVm({ vm: "web" }), /NODE_UNREACHABLE/);
  assert.equal(operationIds.length, 1);
});

test("a node that is gone permanently is reported immediately", async () => {
  const { client, operationIds } = nodeThatFails([interrupted()], false);
  await assert.rejects(client.stopVm({ vm: "web" }), /CANCEL/);
  assert.equal(operationIds.length, 1);
});

test("a command does not wait longer than it wants for a node that starts again", async () => {
  const transport = createRouterTransport(({ service }) =>
    service(VmService, {
      stopVm: () => {
        throw interrupted();
      },
    }),
  );
  const stopVm = (call: CallOptions, closed: AbortSignal, whileWaiting = () => {}): Promise<unknown> => {
    const reconnect = async (signal: AbortSignal): Promise<undefined> => {
      whileWaiting();
      if (!signal.aborted) await once(signal, "abort");
    };
    const repeating = createRepeatingTransport({ transport, reconnect }, { ...options, closed });
    return createClient(VmService, repeating).stopVm({ vm: "web" }, call);
  };
  const ctrlC = new AbortController();
  await assert.rejects(stopVm({ timeoutMs: 1 }, options.closed), /CANCEL/, "its time is over");
  await assert.rejects(
    stopVm({ signal: ctrlC.signal }, options.closed, () => ctrlC.abort()),
    /CANCEL/,
    "Ctrl-C",
  );
  await assert.rejects(stopVm({}, ctrlC.signal), /CANCEL/, "the connection was closed");
});

test("after a server was lost in the middle of a stream, the next call goes to another one", async () => {
  const asked: string[] = [];
  const server = (name: string, next?: Reconnectable): Reconnectable => ({
    transport: createRouterTransport(({ service }) =>
      service(VmService, {
        async *watchVms() {
          asked.push(name);
          yield { event: { case: "deleted", value: name } };
          if (next !== undefined) throw interrupted();
        },
      }),
    ),
    reconnect: async () => next,
  });
  const client = createClient(VmService, createRepeatingTransport(server("first", server("second")), options));
  await assert.rejects(Array.fromAsync(client.watchVms({})), /CANCEL/);
  assert.equal((await Array.fromAsync(client.watchVms({}))).length, 1);
  assert.deepEqual(asked, ["first", "second"]);
});

test("a stream that is refused before its caller reads it fails that read, and not the process", async (context) => {
  const refuse = () => Promise.reject(new ConnectError("not for you", Code.PermissionDenied));
  const refusing = { transport: { unary: refuse, stream: refuse }, reconnect: () => Promise.resolve(undefined) };
  const transport = createRepeatingTransport(refusing, { defaultTimeoutMs: 1_000, closed: context.signal });
  const events = createClient(VmService, transport).watchVms({});
  await nextTurn();
  await assert.rejects(Array.fromAsync(events), /not for you/);
});
