/** Compose projects in folders, applied with the commands to the real API. No node runs the VMs. */
import assert from "node:assert/strict";
import { connect } from "node:net";
import type { TestContext } from "node:test";
import { createClient } from "@connectrpc/connect";
import { createGrpcTransport, Http2SessionManager } from "@connectrpc/connect-node";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import type { Stack } from "#gen/api/blixard/v1/stack_pb.ts";
import { objectsIn } from "#control/stacks/stack-objects.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import { createApplyScene } from "./apply-scene.ts";
import { publishShell } from "./published-images.ts";
import { startRegistryDouble } from "./registry-double.ts";
import { waitFor } from "./wait-for.ts";

/** `$IMAGE` and `$OTHER_IMAGE` name two tags of an image. */
export async function createStackScene(context: TestContext) {
  const scene = await createApplyScene(context);
  const registry = await startRegistryDouble();
  context.after(() => registry[Symbol.asyncDispose]());
  scene.environment["IMAGE"] = await publishShell(registry, "1");
  scene.environment["OTHER_IMAGE"] = await publishShell(registry, "2");
  const sessionManager = new Http2SessionManager(
    "http://localhost",
    {},
    { createConnection: () => connect(scene.api.addresses.unix) },
  );
  context.after(() => sessionManager.abort());
  const applies = createClient(ApplyService, createGrpcTransport({ baseUrl: "http://localhost", sessionManager }));
  const view = () => scene.api.cache.snapshot();
  const settled = () =>
    waitFor("the end of all applies", () =>
      view()
        .applies.values()
        .every(({ value }) => hasEnded(value.apply)),
    );

  async function tryUp(folder: string, text: string, ...options: readonly string[]) {
    const result = await scene.run("apply", "-f", await scene.write(`${folder}/compose.yaml`, text), ...options);
    await settled();
    return result;
  }

  async function stacks(project = "default"): Promise<readonly Stack[]> {
    return (await applies.listStacks({ project })).stacks;
  }

  return {
    ...scene,
    applies,
    settled,
    stacks,
    tryUp,
    /** It must succeed. Resolves with its warnings and notes. */
    async up(folder: string, text: string, ...options: readonly string[]): Promise<string> {
      const { exitCode, output, errors } = await tryUp(folder, text, ...options);
      assert.equal(exitCode, 0, output + errors);
      return errors;
    },
    stack: async (name: string, project?: string): Promise<Stack> =>
      (await stacks(project)).find((stack) => stack.name === name) ?? assert.fail(`there is no stack ${name}`),
    /** Returns `KIND NAME` of all that applies have created, except images and VMs that are being deleted. */
    objects: (project = "default"): readonly string[] =>
      objectsIn(view(), project)
        .filter(
          ({ kind, appliedFrom, vm }) =>
            appliedFrom !== "" && kind !== "image" && vm?.intent.desiredState !== "deleted",
        )
        .map(({ kind, name }) => `${kind} ${name}`)
        .toSorted(),
  };
}
