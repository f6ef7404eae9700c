import assert from "node:assert/strict";
import { test } from "node:test";
import { agentBuildSum, agentCompiler, agentProgram } from "#runtime/qemu/seed/agent-program.ts";
import { compileAgent, describeCompiler, sumOfBuild } from "./build.ts";

const shipped = Buffer.from(agentProgram, "base64");
const REBUILD = "run `node_modules/.bin/node images/agent/build.ts`";

test("the agent that guests get was built after the last change of its sources", () => {
  assert.equal(sumOfBuild(shipped), agentBuildSum, REBUILD);
});

test("its compiler makes exactly these bytes of the sources", async (context) => {
  const compiler = await describeCompiler().catch(() => "no compiler");
  if (compiler !== agentCompiler) return context.skip(`needs ${agentCompiler}; found ${compiler}`);
  assert.ok(shipped.equals(await compileAgent()), REBUILD);
});
