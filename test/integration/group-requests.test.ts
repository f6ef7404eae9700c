/** What requests make of a group. The server has no leader, so each test decides how releases end. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { create } from "@bufbuild/protobuf";
import {
  EvidenceSchema,
  type GroupAssigned,
  GroupService,
  GroupVersionSchema,
  ReleaseState,
} from "#gen/api/blixard/v1/group_pb.ts";
import { ChangeSchema } from "#gen/api/blixard/v1/object_pb.ts";
import { groupKind } from "#kinds/declared/group/group.ts";
import { canaryMsOf } from "#kinds/declared/group/group-spec.ts";
import { releaseReason, releaseStateName } from "#kinds/declared/group/group-texts.ts";
import { assignedOf, followSecrets, targetOf, withState } from "#kinds/declared/group/versions.ts";
import { CONTAINER_WORKLOAD } from "#model/image/image.ts";
import { planObjectWrite } from "#store/repositories/object-repository.ts";
import { startProjects } from "#test/support/project-scene.ts";
import { aSavedMachine, aSpec } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";

const { SUCCEEDED, FAILED } = ReleaseState;
const TRACE_ID = "6b2fbf5816224f5d75a0be00e27fa11d";

async function start(context: TestContext) {
  const scene = await startProjects(context);
  const { api, owner } = scene;
  for (const name of ["one", "two", "three"])
    await scene.addImage("default", name, { commandLine: CONTAINER_WORKLOAD });
  const view = () => api.cache.snapshot();
  const web = () => view().object(groupKind, "default", "web") ?? assert.fail("there is no group");

  async function assign(assigned: GroupAssigned | undefined): Promise<void> {
    assert.ok(assigned);
    const write = planObjectWrite(view(), groupKind, { before: web(), after: { ...web(), assigned } });
    await api.cache.waitForRevision((await api.store.transact(write)).revision);
  }

  function end(state: ReleaseState): Promise<void> {
    const assigned = assignedOf(web());
    const [newest = assert.fail("no version"), ...older] = assigned.versions;
    const release = withState(newest.release, state, newest.created?.time);
    if (state === FAILED)
      release.evidence = create(EvidenceSchema, { message: "it is worse", failedTraceId: TRACE_ID });
    const goodVersion = state === SUCCEEDED ? newest.number : assigned.goodVersion;
    return assign({ ...assigned, goodVersion, versions: [{ ...newest, release }, ...older] });
  }

  return {
    ...scene,
    web,
    assign,
    end,
    run: (command: string) => owner.run(command),
    refuse: async (command: string, reason: RegExp) => assert.match(await owner.fail(command), reason),
    release: (command: string, state: ReleaseState = SUCCEEDED) => owner.run(`group ${command}`).then(() => end(state)),
    followSecrets: () => followSecrets(web(), view(), create(ChangeSchema), () => false),
    history: () =>
      assignedOf(web()).versions.map(
        ({ number, vm, release }) => `${number} ${vm?.image} ${releaseStateName(release?.state)}`,
      ),
  };
}

test("only a change that needs a restart makes a version, and a second release replaces the first", async (context) => {
  const { run, release, web, history } = await start(context);
  await release("create web --image one -e A=1 -e B=2 --cpu-limit 2 --canary 0s");
  await run("group update web --vcpus 1 --image one --surge 0 --cpu-limit none");
  assert.deepEqual(
    [history(), canaryMsOf(web().spec), targetOf(web())?.vm?.cpuLimit],
    [["1 one succeeded"], 0, undefined],
  );

  assert.match(await run("group update web --image two"), /releases version 2/);
  await run("group update web --image three -e C=3 --remove-env A");
  await run("group update web --label tier=front");
  assert.deepEqual(history(), ["3 three preparing", "2 two cancelled", "1 one succeeded"]);
  assert.deepEqual(targetOf(web())?.vm?.environment, ["B=2", "C=3"]);
  assert.deepEqual(
    assignedOf(web()).versions.map(({ vm }) => vm?.labels["tier"]),
    ["front", undefined, "front"],
  );
  assert.match(
    await run("group history web"),
    /^version 3, .* by owner\n {2}Image: one → three\n {2}Environment: A, C\n/,
  );

  await run("group update web --image one --reset env -e B=2 -e A=1");
  assert.equal(history()[0], "3 three cancelled", "these are the good settings, in any order");
});

test("a failed release ends the wait with its reason, and is tried again only on request", async (context) => {
  const { api, owner, run, release, end, history } = await start(context);
  await release("create web --image one");
  const waiting = owner.fail("group update web --image two --wait");
  await waitFor("the request", () => history().length === 2);
  await end(FAILED);
  assert.match(
    await waiting,
    new RegExp(`release 2 of group web has failed: it is worse.*returns to version 1.*--id ${TRACE_ID}`, "s"),
  );
  const traced = api.telemetry.spans.flatMap(({ name }) => /GroupService\/(\w+)/.exec(name)?.[1] ?? []);
  assert.deepEqual(traced, ["CreateGroup", "UpdateGroup"], "the wait does not fill the trace of the release");

  await run("group update web --count 3 --label a=b --cpu-limit 1");
  assert.match(await run("group scale web 0 --wait"), /runs version 1/);
  assert.deepEqual(history(), ["2 two failed", "1 one succeeded"]);
  assert.match(await run("group get web"), /Warning +The release of version 2 has failed: it is worse/);
  await release("update web --image two", FAILED);
  assert.equal(history()[0], "3 two failed");
  await run("group update web --image one");
  assert.doesNotMatch(await run("group get web"), /Warning/);
});

test("an undo ends a release or repeats an earlier version, but never goes back twice by accident", async (context) => {
  const { run, refuse, release, end, history, web, addImage } = await start(context);
  await run("group create web --image one");
  await refuse("group undo web", /no good version/);
  await end(SUCCEEDED);
  await release("update web --image two --label tier=front");
  await release("restart web");
  assert.match(await run("group undo web --operation-id once"), /returns to version 1, as version 4/);
  await run("group undo web --operation-id once");
  await refuse("group undo web --to 2 --operation-id once", /already used/);
  assert.deepEqual([history()[0], targetOf(web())?.vm?.labels], ["4 one preparing", { group: "web", tier: "front" }]);
  await end(SUCCEEDED);
  await refuse("group promote web", /no release in progress/);
  await run("image delete two");
  await run("group update web --count 2");
  assert.match(await run("group get web"), /differs from its settings in "Image"/);

  await run("group update web --image three");
  await refuse("group restart web", /has a release in progress/);
  await run("group promote web");
  assert.equal(targetOf(web())?.release?.promoted?.caller, "owner");
  await run("group undo web");
  await refuse("group undo web", /has already returned from version 5 to version 4/);
  await refuse("group undo web --to 5", /no version 5 whose release has succeeded/);
  await refuse("group undo web --to 2", /version 2 needs image two, which has been deleted/);
  await addImage("default", "two", { operationId: "again", digest: `sha256:${"f".repeat(64)}` });
  await refuse("group undo web --to 2", /has other content now/);
});

test("the history is bounded, and keeps the good version with all that it uses", async (context) => {
  const { run, refuse, release, end, history } = await start(context);
  await run("network create old");
  await run("secret create key --generate");
  await release("create web --image one --network old --secret KEY=key");
  await run("group update web --image two --reset network --remove-secret KEY");
  for (let vcpus = 2; vcpus < 13; vcpus++) await run(`group update web --vcpus ${vcpus}`);
  assert.deepEqual(history().slice(9), ["4 two cancelled", "1 one succeeded"]);
  const deletions = ["image delete one", "network delete old", "secret delete key"];
  for (const command of [...deletions, "image delete two"]) await refuse(command, /is used by group web/);
  await end(SUCCEEDED);
  for (const command of deletions) await run(command);
});

test("each new value of a secret is released once, with the settings that run", async (context) => {
  const { run, refuse, release, end, history, web, assign, followSecrets } = await start(context);
  await run("secret create key --generate");
  await release("create web --image one --secret KEY=key");
  await release("update web --image two", FAILED);
  assert.equal(followSecrets(), undefined);
  await run("secret update key --generate");
  await assign(followSecrets());
  assert.deepEqual([history()[0], targetOf(web())?.secretVersions], ["3 one preparing", { key: 2 }]);
  assert.match(await run("group history web 3"), /Changes +new value of secret key/);
  await end(FAILED);
  await release("restart web");
  assert.deepEqual([followSecrets(), targetOf(web())?.secretVersions], [undefined, { key: 1 }]);
  await run("secret update key --generate");
  await assign(followSecrets());
  await end(SUCCEEDED);
  await refuse("group undo web", /only in the value of a secret.*--to/s);
});

test("a promoted release no longer repeats the counts of its comparison", () => {
  const release = { state: ReleaseState.ROLLING, message: "it rolls", evidence: { message: "none failed" } };
  const reasons = [{}, { promoted: {} }].map((more) =>
    releaseReason(create(GroupVersionSchema, { release: { ...release, ...more } })),
  );
  assert.deepEqual(reasons, ["it rolls; none failed", "it rolls"]);
});

test("an update keeps the count of a group that scales itself, within its limits", async (context) => {
  const { run, refuse, web } = await start(context);
  const countAfter = (command: string) => run(`group ${command}`).then(() => assignedOf(web()).count);
  assert.equal(await countAfter("create web --image one --min 2 --max 9 --cpu-target 70"), 2);
  assert.equal(await countAfter("scale web 7"), 7);
  assert.equal(await countAfter("update web --count 3 --image two"), 7);
  assert.equal(await countAfter("update web --max 5"), 5);
  await refuse("group scale web 6", /scales itself from 2 to 5/);
  assert.match(await run("explain group web"), /scaled from 7 to 5\n +owner changed the limits/);
});

test("what cannot work for several VMs is refused", async (context) => {
  const { run, refuse } = await start(context);
  await run("network create shop");
  await run("volume create data --size 64MiB");
  for (const [options, reason] of [
    ["--publish 8080:80", /host port 8080 can belong to one VM only/],
    ["--network shop --address 10.9.0.5", /a fixed address/],
    ["--disk name=a,size=64MiB,persistent", /cannot be persistent/],
    ["--volume data --count 2", /only one member/],
    ["--volume nothing", /there is no volume nothing/],
    ["--secret A=nothing", /there is no secret nothing/],
    ["--label group=other", /get the label group=web/],
    ["--max 3", /no target/],
    ["--shm-size 1GiB", /spec\.vm\.shmSizeBytes/],
    ["--template two", /both an image and a template/],
  ] as const)
    await refuse(`group create web --image one ${options}`, reason);
  await run("group create web --image one --volume data");
  await refuse("group scale web 2", /only one member/);
});

test("a caller needs the rights for what members get, also from a template or by an undo", async (context) => {
  const { logIn, addImage, release, end } = await start(context);
  const spec = aSpec({ network: { kind: "bridge", bridge: "br0", macAddress: undefined } });
  await addImage("default", "bridged", { guest: { machine: aSavedMachine(), bootMs: 1, spec, fromImage: false } });
  const ada = await logIn("ada", "--role operator --project default");
  assert.match(await ada.fail("group create web --template bridged"), /host-bridges/);
  await release("create web --image one --publish 80");
  await ada.run("group update web --image two");
  for (const more of ["scale web 2", "update web --max 2 --cpu-target 70"])
    assert.match(await ada.fail(`group ${more}`), /host-ports/);
  assert.match(await ada.fail("group update web --publish 80 --publish 81"), /host-ports/);
  await ada.run("group update web --network none");
  await end(SUCCEEDED);
  assert.match(await ada.fail("group undo web"), /host-ports/);
});

test("a viewer sees no commands or variables in any version, and nobody sees user data", async (context) => {
  const { logIn, run } = await start(context);
  const ada = await logIn("ada", "--role operator --project default");
  const vm = {
    image: "one",
    command: ["hidden-command"],
    environment: ["A=hidden"],
    userData: "#!/bin/sh\n# hidden-data",
  };
  await ada.client(GroupService).createGroup({ name: "web", spec: { vm } });
  const all = await ada.run("group list --all-projects -o json");
  assert.equal(all.match(/hidden-command/g)?.length, 2);
  assert.doesNotMatch(all + (await run("group get web -o json")), /hidden-data/);
  const viewer = await logIn("vic", "--role viewer --project default");
  for (const command of ["get web", "list --all-projects", "history web"])
    assert.doesNotMatch(await viewer.run(`group ${command} -o json`), /hidden/);
});
