import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { readdirSync } from "node:fs";
import { test } from "node:test";
import { hasRoot } from "#test/support/capability.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { takeOverJails } from "./jail-leftovers.ts";
import { jailProgram } from "./jail/jail.ts";
import { fixedUser } from "./jail/user-ids.ts";
import { readOrEmptySync } from "./read-file.ts";

test("the next daemon ends the jail whose start a killed one has left unfinished, and another node does not", async (context) => {
  if (!hasRoot(context)) return;
  const owner = randomUUID();
  const program = jailProgram("/bin/true", { user: fixedUser("probes") }, { path: process.env["PATH"] ?? "" });
  const source = `import { takeOverJails } from ${JSON.stringify(import.meta.resolve("./jail-leftovers.ts"))};
    import { spawnProcess } from ${JSON.stringify(import.meta.resolve("./spawn.ts"))};
    takeOverJails("${owner}");
    // The delay lets this process die before bubblewrap reports to it.
    const program = ${JSON.stringify(program)};
    program.jail.wrapper.unshift("/bin/sh", "-c", 'while kill -0 $0 2>/dev/null; do :; done; exec "$@"', String(process.pid));
    void spawnProcess({ ...program, args: [] });
    process.kill(process.pid, "SIGKILL");`;
  spawnSync(process.execPath, ["--input-type=module"], { input: source });
  const isWaiting = (pid: string): boolean =>
    readOrEmptySync(`/proc/${pid}/cmdline`).includes(owner) &&
    /^NSpid:.*\t1$/m.test(readOrEmptySync(`/proc/${pid}/status`));
  const hasLeftover = (): boolean => readdirSync("/proc").some(isWaiting);

  await waitFor("the child of bubblewrap", hasLeftover);
  takeOverJails(randomUUID());
  assert.ok(hasLeftover());
  takeOverJails(owner);
  await waitFor("its end", () => !hasLeftover());
});
