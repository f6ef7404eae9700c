import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdtempDisposable, readFile, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { agentCompiler, agentProgram } from "#runtime/qemu/seed/agent-program.ts";
import { isWaived, WAIVED } from "#test/support/capability.ts";
import { greetAgent, startNativeAgent } from "#test/support/native-agent.ts";
import { compileAgent, describeCompiler } from "./build.ts";

const shipped = Buffer.from(agentProgram, "base64");
const REBUILD = "run `node_modules/.bin/node guest/agent/build.ts`";
const directory = await mkdtempDisposable(join(tmpdir(), "blixard-agent-"));
after(() => directory.remove());

async function store(content: string | Buffer, name = "program"): Promise<string> {
  await writeFile(join(directory.path, name), content, { mode: 0o755 });
  return join(directory.path, name);
}

test("the agent's compiler makes exactly the shipped bytes of the sources", async (context) => {
  if (isWaived("agent-compiler")) return context.skip(`${WAIVED}agent-compiler`);
  const advice = "Another compiler makes other bytes. BLIXARD_TEST_WAIVE=agent-compiler skips this test.";
  assert.equal(await describeCompiler(), agentCompiler, advice);
  assert.ok(shipped.equals(await compileAgent()), REBUILD);
});

test("it runs at random addresses, with read-only relocations, and no memory is both writable and executable", async () => {
  const headers = String(spawnSync("readelf", ["--wide", "--segments", await store(shipped)]).stdout);
  assert.match(headers, /file type is DYN/);
  assert.doesNotMatch(headers, /INTERP/);
  const relocated = BigInt(/GNU_RELRO +\w+ (\w+)/.exec(headers)?.[1] ?? assert.fail(headers));
  const starts = new Set<bigint>();
  for (let run = 0; run < 2; run++) {
    await using agent = await startNativeAgent();
    await greetAgent(agent.stream);
    const maps = await readFile(`/proc/${agent.pid}/maps`, "utf8");
    const areas = [...maps.matchAll(/^(\w+)-(\w+) (...)(.*)$/gm)].map(([, first, end, access, name = ""]) => ({
      first: BigInt(`0x${first}`),
      end: BigInt(`0x${end}`),
      access,
      name,
    }));
    const start = areas.find(({ name }) => name.endsWith("/agent"))?.first ?? assert.fail(maps);
    starts.add(start);
    assert.equal(areas.find(({ first, end }) => first <= start + relocated && start + relocated < end)?.access, "r--");
    assert.equal(areas.find(({ name }) => name.endsWith("[stack]"))?.access, "rw-");
    assert.doesNotMatch(maps, /^\S+ .wx/m);
  }
  assert.equal(starts.size, 2);
});

test("it touches each page of a large stack frame, so that the stack cannot jump into other memory", async () => {
  const code = String(spawnSync("objdump", ["--disassemble", await store(shipped)], { maxBuffer: 2 ** 24 }).stdout);
  assert.match(code, /sub +\$0x1000,%rsp\n.*orq +\$0x0,\(%rsp\)/);
});

/** Replaces the agent's `dispatch`, and makes the mistake that its argument names. */
const PROBE = `#include "${import.meta.dirname}/agent.h"
extern uintptr_t __stack_chk_guard;
static volatile size_t size = 24;
__attribute__((noipa)) static void fill(volatile char *target, size_t bytes) { while (bytes > 0) target[--bytes] = 1; }
__attribute__((noipa)) static void overflow(void) { char text[16]; fill(text, size); }
__attribute__((noipa)) static void soil(void) { char text[64]; fill(text, sizeof text); }
__attribute__((noipa)) static void show(void) { char text[64]; write_fully(1, text, sizeof text); }
int __wrap_dispatch(long count, char **arguments, char **environment) {
  static volatile char list[16];
  static char target[16];
  if (equal(arguments[1], "stack")) overflow();
  if (equal(arguments[1], "index")) list[size] = 1;
  if (equal(arguments[1], "copy")) copy(target, arguments[0], size);
  if (equal(arguments[1], "variable")) soil(), show();
  if (equal(arguments[1], "canary")) write_fully(1, &__stack_chk_guard, sizeof __stack_chk_guard);
  return list[0];
}`;

test("built like it, a program ends when it writes beyond a variable, and reveals no old bytes", async () => {
  assert.ok(shipped.includes("its stack was overwritten"));
  const source = await store(PROBE, "probe.c");
  const probe = await store(await compileAgent(["-Wl,--wrap=dispatch", "-w", source]));
  const run = (mistake: string) => spawnSync("prlimit", ["--core=0", probe, mistake]);
  assert.equal(run("none").status, 0);
  assert.match(String(run("stack").stderr), /its stack was overwritten/);
  for (const mistake of ["stack", "index", "copy"]) assert.equal(run(mistake).signal, "SIGILL", mistake);
  assert.deepEqual(run("variable").stdout, Buffer.alloc(64));
  assert.notDeepEqual(run("canary").stdout, run("canary").stdout);
});
