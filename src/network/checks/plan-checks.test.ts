import assert from "node:assert/strict";
import { test } from "node:test";
import { type CheckRun, judgeRun } from "./plan-checks.ts";

const run: CheckRun = {
  id: "run",
  check: { networkId: "shop", serviceId: "web", backend: "http", request: [], target: "10.9.0.2:443" },
  phase: "steady",
  startTimeMs: 0,
};

const reasonFor = (result: string, detail: string): string | undefined =>
  judgeRun(run, { pxname: "http", status: "DOWN", check_status: result, last_chk: detail }, 0).verdict?.message;

test("a failed check has its own reason, also if HAProxy adds the error of another check", () => {
  for (const added of ["", " (Connection refused)", " (Connection reset by peer)"]) {
    assert.equal(reasonFor("L6RSP", `SSL handshake failure${added}`), "the TLS handshake has failed");
  }
  assert.equal(reasonFor("L4CON", "Connection refused"), "connection refused");
  assert.equal(reasonFor("SOCKERR", "Connection reset by peer"), "connection closed without an answer");
});
