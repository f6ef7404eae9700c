import assert from "node:assert/strict";
import { test } from "node:test";
import type { Connection } from "#calls/call.ts";
import { followVm } from "#test/support/read-vm.ts";
import type { Owner } from "./connections.ts";
import { MAXIMUM_HOLDERS } from "./lock-holders.ts";

function followDatabase() {
  const vm = followVm();
  const accept = (): Connection<Owner> => ({ ...vm.accept("10.9.0.20"), system: "mariadb" });
  let timeMs = 0;
  return {
    ...vm,
    run(connection: Connection<Owner>, ...statements: readonly string[]): Connection<Owner> {
      for (const text of statements) vm.begin(connection, text, timeMs)(timeMs);
      return connection;
    },
    accept,
    /** Lets a query wait, and returns the locks that the notice has for this connection. */
    locksOf({ client }: Connection<Owner>): readonly string[] {
      const end = vm.begin(accept(), "SELECT 1", timeMs);
      vm.calls.advance((timeMs += 1000));
      end(timeMs);
      const { sessions = [] } = vm.reports.findLast((report) => report.kind === "database") ?? assert.fail();
      return sessions.find(({ port }) => port === client.port)?.locks.map(({ text }) => text) ?? [];
    },
  };
}

test("a notice about a waiting call has the locks of open transactions", () => {
  const { run, accept, locksOf } = followDatabase();
  const worker = run(accept(), "BEGIN", "UPDATE orders SET paid = ?", "SELECT ?", "SELECT * FROM stock FOR UPDATE");
  assert.deepEqual(locksOf(worker), ["UPDATE orders SET paid = ?", "SELECT * FROM stock FOR UPDATE"]);
  assert.equal(locksOf(run(worker, "ROLLBACK TO SAVEPOINT ?")).length, 2);
  assert.deepEqual(locksOf(run(worker, "COMMIT")), []);
  assert.deepEqual(locksOf(run(worker, "LOCK TABLES orders WRITE", "COMMIT")), ["LOCK TABLES orders WRITE"]);
  assert.deepEqual(locksOf(run(worker, "UNLOCK TABLES")), []);
});

test("a message that has locked a table and still runs counts too", () => {
  const { begin, accept, locksOf } = followDatabase();
  const [worker, text] = [accept(), "LOCK TABLES orders WRITE; DO SLEEP(?); UNLOCK TABLES"];
  begin(worker, text, 0);
  assert.deepEqual(locksOf(worker), [text]);
});

test("short connections do not displace the holder of a table, and all memory is given back", () => {
  const { run, accept, locksOf, calls, usedBytes } = followDatabase();
  const backup = run(accept(), "LOCK TABLES orders READ");
  for (let count = 0; count < 2 * MAXIMUM_HOLDERS; count++) run(accept(), "INSERT INTO visits VALUES (?)");
  assert.deepEqual(locksOf(backup), ["LOCK TABLES orders READ"]);
  calls.close(10_000);
  assert.equal(usedBytes(), 0);
});
