/** Changed secrets that meet other releases of a group. */
import assert from "node:assert/strict";
import { SecretService } from "#gen/api/blixard/v1/secret_pb.ts";
import { releaseStateName } from "#kinds/declared/group/group-texts.ts";
import { startWeb } from "./release-steps.ts";
import { type Scene, scenario } from "./scene.ts";

const ALONE = { nodes: 1 };
const name = "web";

async function startWithPassword(scene: Scene) {
  const secrets = scene.client(SecretService);
  await secrets.createSecret({ name: "password", spec: { value: "first" } });
  const web = await startWeb(scene, { count: 2, canary: { seconds: 10n } }, { secrets: { PASSWORD: "password" } });

  /** Describes the versions after the first, when everything has ended. */
  async function history(): Promise<readonly string[]> {
    await scene.pass(180_000);
    const all = web.assigned.versions.map(
      ({ cause, release, secretVersions }) =>
        `${cause} with ${secretVersions["password"] ?? "none"} ${releaseStateName(release?.state)}`,
    );
    return all.toReversed().slice(1);
  }

  const setPassword = (value: string) => secrets.updateSecret({ name: "password", spec: { value } });
  return { web, history, setPassword };
}

scenario("an undo that brings a changed secret back is one release", ALONE, async (scene) => {
  const { web, history, setPassword } = await startWithPassword(scene);
  await web.groups.updateGroup({ name, resetFields: ["vm.secrets.PASSWORD"] });
  await web.expectSuccess();
  await setPassword("second");
  await web.groups.undoGroup({ name });
  assert.deepEqual(await history(), ["update with none succeeded", "undo with 2 succeeded"]);
});

scenario("a value that has failed together with bad settings comes with the corrected ones", ALONE, async (scene) => {
  const { web, history, setPassword } = await startWithPassword(scene);
  await web.release("fails-check");
  await setPassword("second");
  assert.deepEqual(await history(), ["update with 1 cancelled", "secret with 2 failed"]);
  await web.update({ vm: { commandLine: "program=good" } });
  assert.equal((await history()).at(-1), "update with 2 succeeded");
});
