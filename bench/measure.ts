/** The process of one benchmark. It installs what that needs, and sends the rows to `run.ts`. */
import assert from "node:assert/strict";
import type { Need } from "../scripts/test/needs/need.ts";
import { provide } from "../scripts/test/needs/provide.ts";
import { BENCHMARKS } from "./benchmarks.ts";

/** The peers with which benchmarks compare Blixard, and the programs that they run on it. */
const NEEDS: Readonly<Record<string, readonly Need[]>> = {
  backups: ["restic"],
  commands: ["browser", "docker-compose"],
  suspend: ["libvirt"],
  failover: ["postgres-image"],
  "bad-release": ["shop-image"],
  "group-growth": ["shop-image"],
};

const name = process.argv[2] ?? "";
const benchmark = BENCHMARKS[name];
assert.ok(benchmark !== undefined && process.send !== undefined, "Run a benchmark with `npm run bench -- NAME`.");
await using provided = new AsyncDisposableStack();
for (const need of NEEDS[name] ?? []) {
  const { programsDir } = await provide(need, provided);
  if (programsDir !== undefined) process.env["PATH"] = `${programsDir}:${process.env["PATH"]}`;
}
process.send(await benchmark());
