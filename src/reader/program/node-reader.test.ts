import assert from "node:assert/strict";
import { test } from "node:test";
import { resp } from "#test/support/calls/messages.ts";
import { Line } from "#test/support/calls/tap.ts";
import type { NetworkSettings, Report } from "../messages.ts";
import { createNodeReader } from "./node-reader.ts";
import { cpuShare, createCpuShares } from "./pace.ts";

/** The frames of a `Line` have these addresses. */
const [CLIENT, SERVER] = ["10.0.0.1", "10.0.0.2"];

/** In each project, the tap 1 belongs to the client, and the tap 2 to another VM. */
function startReader(...projects: readonly string[]) {
  const reports: Report[] = [];
  const reader = createNodeReader({
    report: (report) => void reports.push(report),
    onError: (error) => assert.ifError(error),
  });
  const networkOf = (project: string): NetworkSettings => ({
    ...{ id: project, project, range: "10.0.0.128/25", pipePath: undefined },
    taps: [
      { index: 1, vmId: `${project}-client`, address: CLIENT },
      { index: 2, vmId: `${project}-other`, address: "10.0.0.3" },
    ],
  });
  reader.apply(projects.map(networkOf), 0);
  return {
    reader,
    /** @param isToGuest says which way each frame passes the tap. Default: as at the client's own */
    call(project: string, index: number, clientPort: number, isToGuest = (isAnswer: boolean) => isAnswer): void {
      const line = new Line({ clientPort });
      const frames = [...line.handshake(), line.frame("client", resp("GET", "key")), line.frame("server", "+OK\r\n")];
      for (const [number, frame] of frames.entries())
        reader.networkOf(project)?.packet(index, isToGuest(number % 2 === 1), frame, 0, frame.length, number);
    },
    /** Returns the answered calls of each VM, and the projects with losses. */
    take() {
      reader.reportCounts(10);
      const all = reports.splice(0);
      const answered = all.flatMap((report) =>
        report.kind === "counts"
          ? report.rows
              .filter(({ outcome }) => outcome === "answered")
              .map(({ peer, calls }) => [report.vmId, peer, calls])
          : [],
      );
      return {
        answered,
        losing: all.flatMap((report) => (report.kind === "losses" ? report.losses.map(({ project }) => project) : [])),
      };
    },
  };
}

test("a guest that sends packets with the addresses of others adds no call to them, in its project or another", () => {
  const { call, take } = startReader("shop", "blog");
  call("blog", 2, 40_001, () => false);
  call("blog", 2, 40_002);
  call("blog", 9, 40_003);
  // It has its own address in the request, and makes up the answer too.
  call("blog", 1, 40_004, () => false);
  assert.deepEqual(take().answered, []);
  call("blog", 1, 40_005);
  assert.deepEqual(take().answered, [["blog-client", SERVER, 1]]);
});

test("projects that open ever more connections leave memory for another one", () => {
  const { call, take } = startReader("first", "second", "shop");
  for (const project of ["first", "second"]) for (let port = 1_024; port < 8_000; port++) call(project, 1, port);
  take();
  for (let port = 40_000; port < 40_100; port++) call("shop", 1, port);
  call("first", 1, 40_000);
  assert.deepEqual(take(), { answered: [["shop-client", SERVER, 100]], losing: ["first"] });
});

test("the last calls of a VM are reported when its tap is gone", () => {
  const { reader, call, take } = startReader("shop");
  call("shop", 1, 40_000);
  reader.apply([], 5);
  assert.deepEqual(take().answered, [["shop-client", SERVER, 1]]);
});

test("a project whose traffic needs the whole processor gets its share, and others do not wait", () => {
  let [nowMs, cpuMs] = [0, 0];
  const shares = createCpuShares(
    () => nowMs,
    () => cpuMs,
  );
  while (nowMs < 100_000) {
    shares.charge("busy", () => ([nowMs, cpuMs] = [nowMs + 10, cpuMs + 10]));
    nowMs += shares.waitMs("busy");
  }
  assert.ok(Math.abs(cpuMs - (100 * cpuShare.msPerSecond + cpuShare.burstMs)) <= 20, `it has used ${cpuMs} ms`);
  assert.equal(shares.waitMs("quiet"), 0);
});
