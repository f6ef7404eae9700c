/** The process of one benchmark. It installs what that needs, and sends the rows to `run.ts`. */
import assert from "node:assert/strict";
import type { Need } from "../scripts/test/needs/need.ts";
import { provide } from "../scripts/test/needs/provide.ts";
import { BENCHMARKS } from "./benchmarks.ts";

/** The peers with which benchmarks compare Blixard, and the programs that they run on it. */
const NEEDS: Readonly<Record<string, Need>> = {
  backups: "restic",
  suspend: "libvirt",
  failover: "postgres-image",
  "bad-release": "shop-image",
  "group-growth": "shop-image",
};

const name = process.argv[2] ?? "";
const [benchmark, need] = [BENCHMARKS[name], NEEDS[name]];
assert.ok(benchmark !== undefined && process.send !== undefined, "Run a benchmark with `npm run bench -- NAME`.");
await using provided = new AsyncDisposableStack();
if (need !== undefined) await provide(need, provided);
process.send(await benchmark());
