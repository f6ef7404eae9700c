/** The real proxy repeats a safe request whose VM has gone without an answer, and still blames that VM. */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { once } from "node:events";
import * as http from "node:http";
import * as http2 from "node:http2";
import type { Socket } from "node:net";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { addCount } from "#base/maps.ts";
import type { NetworkRoute } from "#model/network/network.ts";
import type { EdgeSpan, MemberCounts } from "#telemetry/guest-port.ts";
import { skipWithoutRoot } from "#test/support/capability.ts";
import { createProxyScene, type ProxyScene } from "#test/support/proxy-scene.ts";
import { get, HTTP_PORT, openHttp2, PORTS, startSteadyClients } from "#test/support/proxy-traffic.ts";
import { waitFor } from "#test/support/wait-for.ts";

type Protocol = NetworkRoute["protocol"];
type Handler = (response: http.ServerResponse | http2.Http2ServerResponse, socket: Socket) => unknown;

const VM_PORT = 3004;
const PROTOCOLS = ["http1", "http2"] as const;
const resources = new AsyncDisposableStack();
const spans: EdgeSpan[] = [];
/** The judge of releases gets these, by the ID of the VM. */
const judgedFailures = new Map<string, number>();
const memberCounts: Pick<MemberCounts, "counterOf"> = {
  counterOf: (vmId) => ({
    add: (_requests, failures) => addCount(judgedFailures, vmId, failures),
    ...{ wantsExample: () => false, keepExample() {}, setWaiting() {}, addExport() {} },
  }),
};
let scene: ProxyScene;

const reset: Handler = (_, socket) => socket.resetAndDestroy();
const close: Handler = (_, socket) => socket.destroy();

/** Adds a service with the route NAME.test. Its VMs answer, unless `faults` has something else for the next attempt. */
async function serve(name: string, protocol: Protocol, vmCount: number, route: Partial<NetworkRoute> = {}) {
  const service = { faults: [] as Handler[], attempts: [] as string[] };
  scene.setService(name);
  scene.setRoute(name, name, { targetPort: VM_PORT, protocol, ...route });
  for (let number = 1; number <= vmCount; number++) {
    const { address, name: vm } = await scene.addVm(`${name}-${number}`, name);
    const sockets = new Map<number | undefined, Socket>();
    function answer(
      { socket }: http.IncomingMessage | http2.Http2ServerRequest,
      response: Parameters<Handler>[0],
    ): void {
      service.attempts.push(vm);
      const fault = service.faults.shift();
      if (fault === undefined) response.end(vm);
      else fault(response, sockets.get(socket.remotePort) ?? assert.fail());
    }
    const server = protocol === "http1" ? http.createServer(answer) : http2.createServer(answer);
    server.on("connection", (socket: Socket) => {
      sockets.set(socket.remotePort, socket);
      resources.defer(() => void socket.destroy());
    });
    await once(server.listen(VM_PORT, address), "listening");
    resources.defer(() => void server.close());
  }
  await scene.apply();
  assert.equal(await scene.problems(), "");
  return service;
}

/** Returns a client that keeps its connection, and never repeats a request. It returns the status. */
function connect(name: string, protocol: Protocol, onInterim = () => {}): (method: string) => Promise<string> {
  const host = `${name}.test`;
  if (protocol === "http1") {
    const agent = new http.Agent({ keepAlive: true, maxSockets: 1 });
    resources.defer(() => agent.destroy());
    return async (method) => {
      const request = http.request({ host: "127.0.0.1", port: HTTP_PORT, agent, method, headers: { host } });
      const [response] = (await once(request.on("information", onInterim).end(), "response")) as [http.IncomingMessage];
      return text(response).then(
        () => String(response.statusCode),
        () => "cut off",
      );
    };
  }
  const session = http2.connect(`http://127.0.0.1:${HTTP_PORT}`);
  resources.defer(() => session.destroy());
  return async (method) => {
    let status = "no status";
    const stream = session.request({ ":authority": host, ":method": method }, { endStream: true });
    await text(stream.on("headers", onInterim).on("response", (headers) => (status = String(headers[":status"]))));
    return status;
  };
}

const skip = skipWithoutRoot();
before(async () => {
  const signals = {
    memberCounts: memberCounts as MemberCounts,
    recordSpans: (_vm: unknown, batch: readonly EdgeSpan[]) => spans.push(...batch) > 0,
  };
  // If two threads write at once, HAProxy rarely drops a record.
  if (!skip) scene = resources.use(await createProxyScene({ threadCount: 1 }, {}, signals));
});
after(() => resources.disposeAsync());

for (const ofVm of PROTOCOLS) {
  describe(`a request whose VM with ${ofVm} goes without an answer`, { skip }, () => {
    test("goes to another VM if it is safe, and otherwise gets the status 502, also on connections that were used before", async () => {
      const name = `safe-${ofVm}`;
      const { faults, attempts } = await serve(name, ofVm, 2);
      for (const ofClient of PROTOCOLS) {
        const send = connect(name, ofClient);
        for (const fault of [reset, close]) {
          for (const method of ["GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE", "PROPFIND"]) {
            assert.deepEqual([await send("GET"), await send("GET")], ["200", "200"]);
            attempts.length = 0;
            faults.push(fault);
            const expected = ["GET", "HEAD", "OPTIONS"].includes(method) ? ["200", 2, 2] : ["502", 1, 1];
            const seen = [await send(method), attempts.length, new Set(attempts).size];
            assert.deepEqual(seen, expected, `${method} with ${ofClient} after a ${fault.name}`);
          }
        }
      }
    });

    test("does not fail when the VM dies under load", async (context) => {
      const name = `dying-${ofVm}`;
      scene.setService(name);
      scene.setRoute(name, name, { targetPort: PORTS[ofVm], protocol: ofVm });
      const [dying, other] = [await scene.addVm(`${name}-1`, name), await scene.addVm(`${name}-2`, name)];
      await scene.apply();
      const agent = new http.Agent({ keepAlive: true });
      context.after(() => agent.destroy());
      using session = openHttp2(`http://${name}.test`);
      const requests = { http1: (path: string) => get(`http://${name}.test${path}`, { agent }), http2: session.get };
      const held = PROTOCOLS.flatMap((ofClient) => Array.from({ length: 4 }, () => requests[ofClient]("/hold")));
      await waitFor("the requests", () => dying.held.length + other.held.length === held.length);
      // The answer to HEAD is one piece, so the VM cannot die in the middle of it.
      const [first, second] = [connect(name, "http1"), connect(name, "http2")];
      using clients = startSteadyClients({ http1: () => first("HEAD"), http2: () => second("HEAD") }, /^200$/);
      await waitFor("some load", () => dying.requestCount > 20);
      dying.kill();
      await waitFor("the repeats", () => other.held.length === held.length);
      other.finish();
      assert.deepEqual(new Set(await Promise.all(held)), new Set([other.name]));
      assert.deepEqual((await clients.stop()).failures, []);
    });

    test("reaches at most three VMs, and counts against each that has failed it", async () => {
      const name = `poison-${ofVm}`;
      const { faults, attempts } = await serve(name, ofVm, 5);
      for (const ofClient of PROTOCOLS) {
        const send = connect(name, ofClient);
        assert.equal(await send("GET"), "200");
        faults.push(reset, close);
        assert.equal(await send("GET"), "200");
        faults.push(close, reset, close);
        assert.equal(await send("GET"), "502");
      }
      assert.equal(attempts.length, 14);
      const expected = new Map<string, number>();
      for (const [index, vm] of attempts.entries()) addCount(expected, vm, Number(![0, 3].includes(index % 7)));
      const judged = () => [...expected.keys()].map((vm) => judgedFailures.get(vm) ?? 0);
      await waitFor("the records", () => judged().reduce((sum, count) => sum + count) >= 10);
      assert.deepEqual(judged(), [...expected.values()]);
      assert.partialDeepStrictEqual((await scene.traffic.readTraffic(name, 0))?.recent, { answered: 4, broken: 2 });
    });

    test("counts only against that VM after an interim answer, and does not wait for its timeout", async () => {
      const name = `hints-${ofVm}`;
      const { faults, attempts } = await serve(name, ofVm, 2);
      for (const ofClient of PROTOCOLS) {
        attempts.length = 0;
        let end = () => {};
        faults.push((response, socket) => {
          response.writeEarlyHints({ link: "</a.css>; rel=preload; as=style" });
          end = () => void socket.destroy();
        });
        // Only newer versions of HAProxy can still repeat it.
        assert.match(await connect(name, ofClient, () => end())("GET"), /^(200|500|502)$/);
        const vm = attempts[0] ?? "";
        await waitFor("the record", () => judgedFailures.get(vm));
        assert.deepEqual(
          [...judgedFailures].filter(([id, count]) => id.startsWith(name) && count > 0),
          [[vm, 1]],
        );
        judgedFailures.clear();
      }
    });
  });
}

describe("a safe request", { skip }, () => {
  test("is repeated after half a header, but not after a status, a part of its body or a timeout", async () => {
    const { faults, attempts } = await serve("partial", "http1", 2, { timeoutMs: 500 });
    const cases: readonly (readonly [Handler, answer: string, attemptCount: number])[] = [
      [(_, socket) => socket.end("HTTP/1.1 200 OK\r\n"), "200", 2],
      [(response) => Object.assign(response, { statusCode: 503 }).end(), "503", 1],
      [(_, socket) => socket.end("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf"), "cut off", 1],
      [() => {}, "504", 1],
    ];
    for (const [fault, ...expected] of cases) {
      attempts.length = 0;
      faults.push(fault);
      assert.deepEqual([await connect("partial", "http1")("GET"), attempts.length], expected);
    }
  });

  test("leaves the VM of its session, and shows in its retries and in a span of its own", async () => {
    const { faults, attempts } = await serve("sticky", "http1", 2, { isSticky: true });
    const cookie = `blixard-${hash("sha256", "sticky").slice(0, 8)}=sticky-1`;
    faults.push(reset);
    assert.equal(await get("http://sticky.test/cart?token=secret", { headers: { cookie } }), "sticky-2");
    assert.deepEqual(attempts, ["sticky-1", "sticky-2"]);
    const span = await waitFor("the span", () =>
      spans.find(({ attributes }) => attributes["blixard.vm.id"] === "sticky-1"),
    );
    assert.match(span.failure ?? "", /repeated/);
    assert.equal(span.attributes["url.path"], "/cart");
    const readMembers = async () => (await scene.traffic.readTraffic("sticky", 0))?.members ?? [];
    await waitFor("the counters", async () => (await readMembers()).length === 2);
    const figures = (await readMembers()).map(({ vmName, recent }) => `${vmName} ${recent.retries} ${recent.answered}`);
    assert.deepEqual(figures, ["sticky-1 1 0", "sticky-2 0 1"]);
  });
});
