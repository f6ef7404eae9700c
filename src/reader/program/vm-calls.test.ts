import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { CallClaim } from "#model/calls/call-claim.ts";
import { followVm, OWN_ADDRESS, PROXY_ADDRESS } from "#test/support/read-vm.ts";
import { claimWaitMs, treeLimits, USUAL_CHILDREN } from "./kept-requests.ts";
import { RecentRoom } from "./recent-requests.ts";

const FAILED = { outcome: "failed", status: "500", errorType: "500" } as const;

function aClaim(values: Partial<CallClaim>): CallClaim {
  const ends = {
    networkId: "shop",
    clientAddress: PROXY_ADDRESS,
    clientPort: 0,
    serverAddress: OWN_ADDRESS,
    serverPort: 80,
  };
  const call = { protocol: "http", startTimeMs: 0, durationMs: 10, method: "GET", status: "" };
  return { traceId: "a".repeat(32), spanId: "b".repeat(16), ...ends, ...call, ...values };
}

const outlines = (vm: ReturnType<typeof followVm>): string[] =>
  vm
    .trees()
    .map(({ parent, root, children }) =>
      [parent?.spanId.charAt(0) ?? "-", root.text, ...children.map(({ text }) => text)].join(" > "),
    );

describe("the spans that a VM keeps", () => {
  test("are those of slow and failed requests, of requests with a failed call, and of such calls without a request", () => {
    const vm = followVm();
    const [proxy, database] = [vm.accept(), vm.connectDatabase()];
    vm.begin(proxy, "GET /fine", 0)(10);
    vm.begin(proxy, "GET /missing", 20)(30, { outcome: "rejected" });
    vm.begin(proxy, "GET /left", 40)(50, { outcome: "aborted" });
    vm.begin(proxy, "GET /failed", 60)(70, FAILED);
    const end = vm.begin(proxy, "GET /recovered", 80);
    vm.begin(database, "INSERT orders", 81)(82, FAILED);
    end(90);
    vm.begin(proxy, "GET /slow", 100)(1_100);
    vm.begin(proxy, "GET /events", 1_200, { isBlocking: true })(9_000);
    vm.begin(database, "VACUUM", 9_100)(11_000);
    vm.calls.advance(20_000);
    assert.deepEqual(outlines(vm), [
      "- > VACUUM",
      "- > GET /failed",
      "- > GET /recovered > INSERT orders",
      "- > GET /slow",
    ]);
  });

  test("join the trace of the caller that claims them, although the clocks differ and the requests are alike", () => {
    const vm = followVm();
    const [first, second] = [vm.accept(), vm.accept()];
    vm.begin(first, "GET /one", 1_000)(1_020, FAILED);
    vm.begin(second, "GET /two", 1_001)(1_021, FAILED);
    vm.begin(second, "GET /three", 1_030)(1_035, { status: "200" });
    const ofSecond = { clientPort: second.client.port, startTimeMs: 1_300 };
    vm.calls.claim(aClaim({ ...ofSecond, durationMs: 21, status: "500" }), 2_000);
    vm.calls.claim(aClaim({ ...ofSecond, durationMs: 6, status: "200", spanId: "c".repeat(16) }), 2_000);
    vm.calls.claim(aClaim({ clientAddress: "10.9.0.77", spanId: "d".repeat(16) }), 2_000);
    vm.calls.advance(2_500);
    assert.deepEqual(outlines(vm).toSorted(), ["b > GET /two", "c > GET /three"]);
    vm.calls.advance(1_020 + claimWaitMs.node);
    assert.deepEqual(outlines(vm).slice(2), ["- > GET /one"]);
  });

  test("include the query that still waits when the client gives up", () => {
    const vm = followVm();
    const end = vm.begin(vm.accept(), "GET /customers", 0);
    const endQuery = vm.begin(vm.connectDatabase(), "SELECT customers", 5);
    end(3_000, { outcome: "aborted" });
    vm.calls.advance(20_000);
    endQuery(21_000);
    vm.calls.advance(21_500);
    assert.deepEqual(outlines(vm), ["- > GET /customers > SELECT customers"]);
    assert.equal(vm.trees()[0]?.children[0]?.endTimeMs, 21_000);
  });

  test("include the slow call of a request with very many, and say how many are left out", () => {
    const vm = followVm();
    const [end, database] = [vm.begin(vm.accept(), "GET /list", 0), vm.connectDatabase()];
    for (let timeMs = 1; timeMs <= 500; timeMs++) vm.begin(database, "SELECT item", timeMs)(timeMs + 0.5);
    vm.begin(database, "SELECT total", 501)(2_000);
    end(2_001);
    vm.calls.advance(10_000);
    const [{ children, omitted } = assert.fail()] = vm.trees();
    assert.deepEqual(
      [children.length, children.at(-1)?.text, omitted],
      [USUAL_CHILDREN + 1, "SELECT total", 500 - USUAL_CHILDREN],
    );
  });

  test("are limited in a flood of failures, which leaves room for slow requests", () => {
    const vm = followVm();
    const [proxy, end] = [vm.accept(), vm.begin(vm.accept(), "GET /slow", 0)];
    for (let count = 0; count < 1_000; count++) vm.begin(proxy, "GET /failed", 1_000)(1_001, FAILED);
    end(1_002);
    vm.calls.advance(10_000);
    assert.deepEqual([vm.trees().length, outlines(vm).at(-1)], [treeLimits.failed.burst + 1, "- > GET /slow"]);
    assert.equal(vm.losses.length, 1_000 - treeLimits.failed.burst);
  });
});

test("health checks are not counted, but a VM that calls itself through the gateway is", () => {
  const vm = followVm();
  const [gateway, own] = [
    { address: "10.9.0.1", port: 40_000 },
    { address: OWN_ADDRESS, port: 80 },
  ];
  assert.equal(vm.calls.opened(gateway, own), undefined);
  vm.calls.opened({ address: OWN_ADDRESS, port: 40_000 }, { address: "10.9.255.1", port: 80 });
  assert.equal(vm.calls.opened(gateway, own)?.link.peer, OWN_ADDRESS);
  vm.begin(vm.accept(), "GET /health", 0, { isCheck: true })(2_000, FAILED);
  vm.calls.close(3_000);
  assert.deepEqual(vm.reports, []);
});

test("with more statements than there is room for, the totals stay right, and all memory is given back", () => {
  const vm = followVm(64 * 1024);
  const database = vm.connectDatabase();
  for (let number = 0; number < 2_000; number++) {
    const end = vm.begin(vm.accept(), `GET /page${number}`, 10 * number);
    vm.begin(database, `SELECT table${number}`, 10 * number + 1)(10 * number + 3);
    end(10 * number + 5, number % 100 === 0 ? FAILED : {});
  }
  vm.calls.close(20_000);
  const rows = vm.reports.flatMap((report) => (report.kind === "counts" ? report.rows : []));
  const sumOf = (figure: "calls" | "durationSumMs") => rows.reduce((sum, row) => sum + row[figure], 0);
  assert.deepEqual([sumOf("calls"), sumOf("durationSumMs"), vm.usedBytes()], [4_000, 2_000 * 7, 0]);
  assert.ok(rows.length < 100 && vm.losses.includes("series"));
});

test("a busy project does not cost a quiet one its recent requests", () => {
  const room = new RecentRoom(100);
  const [quiet, busy] = [room.open<number>("quiet"), [1, 2, 3, 4].map(() => room.open<number>("busy"))];
  for (let number = 0; number < 40; number++) quiet.add(number, 1);
  for (let number = 0; number < 1_000; number++) busy[number % busy.length]?.add(number, 1);
  assert.equal(quiet.items.length, 40);
  assert.ok(room.usedBytes <= 100 && busy.every(({ items }) => (items.at(-1) ?? 0) >= 996));
});
