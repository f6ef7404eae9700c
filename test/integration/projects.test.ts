/** Projects as their users meet them: names, roles, rights, shared images and quotas. */
import assert from "node:assert/strict";
import { describe, test, type TestContext } from "node:test";
import { TelemetryService } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { placementKey } from "#store/kv/keys.ts";
import { placementCodec } from "#store/records/codecs.ts";
import { createStatusRepository } from "#store/repositories/status-repository.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { assignVm } from "#test/support/assign-vm.ts";
import { aPlacement } from "#test/support/placement-fixtures.ts";
import { type ProjectScene, startProjects } from "#test/support/project-scene.ts";
import { aDiskFile, anImage, aRegistration, aReportOrder, aSpec, aStatus } from "#test/support/store-fixtures.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

const OTHER_DIGEST = `sha256:${"12".repeat(32)}`;

/** Each project has an image `demo`. That of the shop has other content. */
async function startShop(context: TestContext, quotas = ""): Promise<ProjectScene> {
  const scene = await startProjects(context);
  await scene.owner.run(`project create shop ${quotas}`.trim());
  await scene.owner.run("project create blog");
  for (const project of ["default", "blog"]) await scene.addImage(project, "demo");
  await scene.addImage("shop", "demo", { digest: OTHER_DIGEST });
  return scene;
}

function intentOf({ api }: ProjectScene, project: string, name: string) {
  return api.cache.snapshot().findVm(name, project)?.intent ?? assert.fail(`there is no VM ${name} in ${project}`);
}

describe("names", () => {
  test("are unique within a project, and each VM gets the image of its own", async (context) => {
    const scene = await startShop(context);
    const { owner } = scene;
    await owner.run("vm create web --image demo --operation-id same");
    await owner.run("vm create web --image demo --operation-id same --project shop");
    assert.match(
      await owner.fail("vm create web --image demo --project shop"),
      /already exists in project shop[^]*`blixard --project shop vm get web`/,
    );
    assert.deepEqual(
      ["default", "shop"].map((project) => intentOf(scene, project, "web").imageDigest),
      [anImage().digest, OTHER_DIGEST],
    );

    await owner.run(`vm stop ${intentOf(scene, "shop", "web").id}`);
    assert.deepEqual(
      ["default", "shop"].map((project) => intentOf(scene, project, "web").desiredState),
      ["running", "stopped"],
    );
    assert.match(await owner.run("vm list --all-projects"), /^PROJECT +NAME.*\ndefault +web.*\nshop +web.*\n$/);
    await owner.run("image delete demo --project blog");
    assert.match(await owner.run("image list -A"), /^PROJECT.*\ndefault +demo.*\nshop +demo.*\n$/);
    assert.match(await owner.fail("vm list --project shpo"), /there is no project shpo/);
    assert.match(await owner.fail("project delete shop"), /project shop still has .*image demo/);
    await owner.run("project delete blog");
  });

  test("a list of all projects has each VM once, whatever the size of its pages", async (context) => {
    const scene = await startShop(context);
    await scene.owner.run("project create shop-2");
    await scene.owner.run("image share demo");
    const expected = ["blog", "shop", "shop-2"].flatMap((project) => [`${project}/a`, `${project}/z`]);
    for (const each of ["default/a", ...expected])
      await scene.owner.run(`vm create --image demo --project ${each.replace("/", " ")}`);
    const vms = (await scene.logIn("eve", "--role viewer --project blog --project shop --project shop-2")).client(
      VmService,
    );
    const listed: string[] = [];
    for (let pageToken = "", isFirst = true; isFirst || pageToken !== ""; isFirst = false) {
      const page = await vms.listVms({ allProjects: true, pageSize: 1, pageToken });
      listed.push(...page.vms.map(({ project, name }) => `${project}/${name}`));
      pageToken = page.nextPageToken;
    }
    assert.deepEqual(listed, expected);
  });

  test("one person never meets the word", async (context) => {
    const { owner, addImage } = await startProjects(context);
    await addImage("default", "demo");
    const commands = [
      "vm create web --image demo",
      "vm list",
      "vm get web",
      "explain vm web",
      "image list",
      "context list",
      "template list",
      "network list",
      "trash list",
      "vm update web --label a=b",
      "export",
    ];
    for (const command of commands) assert.doesNotMatch(await owner.run(command), /project/i, command);
    for (const command of ["vm get db", "vm create web --image demo", "image delete demo"]) {
      assert.doesNotMatch(await owner.fail(command), /project/i, command);
    }
  });

  test("an option overrides the variable, which overrides the project that the context remembers", async (context) => {
    const scene = await startShop(context);
    for (const project of ["shop", "blog"])
      await scene.owner.run(`vm create ${project}-vm --image demo --project ${project}`);
    const eve = await scene.logIn("eve", "--role viewer --project shop");
    assert.equal(await eve.run("vm list -q"), "shop-vm\n", "her only project needs no name");
    await scene.owner.run("access create eve --role operator --project blog");
    assert.match(await eve.fail("vm list"), /you have several projects: blog, shop/);
    await eve.run("context use --project blog");
    assert.match(await eve.run("context list"), /^\* test +test +eve +blog /m);
    assert.equal(await eve.run("vm list -q"), "blog-vm\n");
    assert.equal(await eve.run("vm list -q", { BLIXARD_PROJECT: "shop" }), "shop-vm\n");
    assert.equal(await eve.run("--project blog vm list -q", { BLIXARD_PROJECT: "shop" }), "blog-vm\n");
  });
});

describe("roles", () => {
  test("a token gives its role in its project only", async (context) => {
    const scene = await startShop(context);
    const eve = await scene.logIn("first", "--role viewer");
    const token = await scene.owner.run("cluster token create --role operator --project shop", {
      BLIXARD_PROJECT: "blog",
    });
    assert.match(await scene.owner.run("cluster token list"), /operator in shop/);
    assert.match(await eve.run(`login ${token.trim()}`), /\(operator in shop\)/);
    await eve.run("vm create web --image demo");
    assert.equal(await eve.run("project list -q"), "shop\n");
    assert.match(await eve.fail("vm list --project default"), /there is no project default/);
    assert.match(await eve.fail("project update shop --max-vms 99"), /PERMISSION_DENIED/);
    assert.match(await scene.owner.fail("cluster token create --role operator --project shpo"), /no project shpo/);
    assert.match(await scene.owner.fail("cluster token create --project shop"), /need the role of a user/);
  });

  test("the role in the VM's project applies, also if a request names the VM by its ID", async (context) => {
    const scene = await startShop(context);
    await scene.owner.run("vm create web --image demo --project shop");
    const eve = await scene.logIn("eve", "--role operator --project blog");
    await scene.owner.run("access create eve --role viewer --project shop");
    const { id } = intentOf(scene, "shop", "web");
    await eve.run(`vm get ${id} --project blog`);
    assert.match(await eve.fail(`vm stop ${id} --project blog`), /may not make this call in project shop/);
    const isDenial = ({ attributes }: { attributes: Readonly<Record<string, unknown>> }) =>
      attributes["blixard.audit.outcome"] === "denied" && attributes["blixard.project.name"] === "shop";
    await waitFor("the audit log to have it", () => scene.api.telemetry.logs.some(isDenial));
  });

  test("a watch shows no change of another project, and ends when its role is revoked", async (context) => {
    const scene = await startShop(context);
    const eve = await scene.logIn("eve", "--role viewer --project shop --project blog");
    const watches = [{ project: "shop" }, { allProjects: true }].map((request) =>
      eve.client(VmService).watchVms(request, { timeoutMs: 0 })[Symbol.asyncIterator](),
    );
    for (const watch of watches) assert.equal((await watch.next()).value.event.case, "synced");
    await scene.owner.run("vm create hidden --image demo");
    await scene.owner.run("vm create web --image demo --project shop");
    for (const watch of watches) assert.equal((await watch.next()).value.event.value.name, "web");
    await scene.owner.run("access revoke eve --project shop");
    for (const watch of watches) await assert.rejects(watch.next(), /no project shop|roles have changed/);
    assert.match(await scene.owner.run("access list"), /^eve +viewer in blog /m);
  });

  test("a new project does not get the users of a deleted one with its name", async (context) => {
    const scene = await startProjects(context);
    await scene.owner.run("project create shop");
    await scene.owner.run("access create eve --role viewer --project shop");
    assert.match(await scene.owner.fail("project delete shop"), /still has .*user eve/);
    await scene.owner.run("access revoke eve");
    const token = /^(\w+) +viewer in shop/m.exec(await scene.owner.run("cluster token list"))?.[1];
    assert.match(await scene.owner.fail("project delete shop"), new RegExp(`still has token ${token}`));
    await scene.owner.run(`cluster token revoke ${token}`);
    await scene.owner.run("project delete shop");
  });

  test("an orphan of an unknown project is only shown to users of the whole cluster", async (context) => {
    const scene = await startShop(context);
    const vmId = "6f9619ff-8b86-4d01-b42d-00cf4fc964ff";
    const statuses = createStatusRepository(scene.api.store);
    const report = async (orphan: NonNullable<ReturnType<typeof aStatus>["orphan"]>) =>
      scene.api.cache.waitForRevision((await statuses.report(aStatus({ vmId, orphan }), aReportOrder())) ?? 0n);
    await report({ description: undefined, diskBytes: 1 });
    const eve = await scene.logIn("eve", "--role operator --project default");
    assert.match(await eve.fail(`trash purge ${vmId} --yes`), /the trash has no item/);
    assert.match(await scene.owner.run("trash list"), new RegExp(vmId));

    // Another project has an image with its digest.
    await report({
      description: { project: "shop", vmName: "db", spec: aSpec(), imageDigest: anImage().digest },
      diskBytes: 1,
    });
    assert.match(await scene.owner.fail("trash restore --all-orphans"), /IMAGE_NOT_FOUND/);
    await scene.owner.run("image share demo");
    await scene.owner.run("trash restore --all-orphans");
    assert.equal(intentOf(scene, "shop", "db").isImageShared, true);
  });

  test("a user manages the trace rules of the own project", async (context) => {
    const scene = await startShop(context);
    await scene.owner.run("vm create web --image demo --project shop");
    const telemetry = (await scene.logIn("eve", "--role operator --project shop")).client(TelemetryService);
    const { rule } = await telemetry.createTraceRule({ vm: "web", duration: { seconds: 60n } });
    assert.deepEqual((await telemetry.listTraceRules({})).rules, [rule]);
    await telemetry.deleteTraceRule({ ruleId: rule?.ruleId ?? "" });
  });
});

describe("rights", () => {
  test("ports and bridges of hosts need a right, but a VM keeps what an admin has given it", async (context) => {
    const scene = await startShop(context);
    const eve = await scene.logIn("eve", "--role admin --project shop");
    assert.match(await eve.fail("vm create web --image demo --publish 0:80"), /needs the right host-ports/);
    assert.match(await eve.fail("vm create web --image demo --network bridge=br0"), /needs the right host-bridges/);
    await scene.owner.run("vm create web --image demo --publish 8080:80 --project shop");
    await eve.run("vm update web --vcpus 2");
    assert.match(await eve.fail("vm update web --publish 8081:81"), /needs the right host-ports/);
    await scene.owner.run("access create eve --role operator --project shop --allow host-ports");
    await eve.run("vm update web --publish 8081:81");
    assert.match(await eve.fail("vm create db --image demo --network bridge=br0"), /needs the right host-bridges/);
  });

  test("node commands need a right, which shows no VM of another project", async (context) => {
    const scene = await startShop(context);
    const { api, owner } = scene;
    await api.nodes.register({ registration: aRegistration(), instanceId: "first", leaseTtlMs: 60_000 });
    for (const [project, name] of [
      ["shop", "web"],
      ["blog", "hidden"],
    ] as const) {
      await owner.run(`vm create ${name} --image demo --project ${project} --on-node-loss hold`);
      const { id: vmId } = intentOf(scene, project, name);
      await api.store.transact({
        compare: [],
        success: [putRecord(placementKey(vmId), placementCodec, aPlacement({ vmId }))],
      });
      await assignVm(api.store, vmId);
      await createStatusRepository(api.store).report(aStatus({ vmId }), aReportOrder());
    }
    const eve = await scene.logIn("eve", "--role operator --project shop");
    assert.match(await eve.fail("node cordon node-1"), /or with the right nodes/);
    await owner.run("access create eve --role operator --project shop --allow nodes");
    await eve.client(NodeService).drainNode({ node: "node-1" });
    const admin = await scene.logIn("ada", "--role viewer");
    const [shown, whole] = await Promise.all(
      [eve, admin].map((user) => user.client(NodeService).getDrain({ node: "node-1" })),
    );
    assert.deepEqual([shown?.vms.map(({ name }) => name), shown?.switchOff?.safe], [["web"], false]);
    assert.match(JSON.stringify(whole?.switchOff), /hidden/);
    assert.doesNotMatch(JSON.stringify(shown?.switchOff), /hidden/);
  });
});

describe("a shared image", () => {
  test("serves every project, counts for none, and stays while a VM uses it", async (context) => {
    const scene = await startProjects(context);
    const { owner } = scene;
    await owner.run("project create shop --max-disk 0");
    await scene.addImage("default", "demo");
    const eve = await scene.logIn("eve", "--role admin --project shop");
    assert.match(await eve.run("image list"), /There are no images/);
    await owner.run("image share demo");
    await owner.run("image delete demo");
    await owner.run("vm create hidden --image demo");
    await eve.run("vm create web --image demo");
    assert.match(await eve.run("image list"), /^demo .* yes +web +\w+\n$/m);
    assert.match(await eve.fail("image delete demo"), /is shared with all projects/);
    assert.match(await eve.fail("image unshare demo"), /PERMISSION_DENIED/);
    assert.match(await owner.fail("image unshare demo"), /is used by VM (hidden, VM shop\/web|shop\/web, VM hidden)/);
  });

  test("stays the image of its VMs when their project gets one with the same name", async (context) => {
    const scene = await startProjects(context);
    await scene.owner.run("project create shop");
    await scene.addImage("default", "demo");
    await scene.owner.run("image share demo");
    await scene.owner.run("vm create old --image demo --project shop");
    await scene.addImage("shop", "demo", { digest: OTHER_DIGEST });
    await scene.owner.run("vm create new --image demo --project shop");
    await scene.owner.run("vm update old --image demo --vcpus 2 --project shop");
    assert.deepEqual(
      ["old", "new"].map((name) => intentOf(scene, "shop", name).imageDigest),
      [anImage().digest, OTHER_DIGEST],
    );
  });
});

describe("quotas", () => {
  test("a refusal says who holds what, and the project shows its usage", async (context) => {
    const { owner } = await startShop(context, "--max-vms 3 --max-memory 2GiB");
    await owner.run("vm create db --image demo --memory 1GiB --project shop");
    await owner.run("vm create web --image demo --memory 512MiB --stopped --project shop");
    const refusal = await owner.fail("vm create cache --image demo --memory 1GiB --project shop");
    assert.match(
      refusal,
      /VM cache exceeds the quota of project shop for memory: it needs 1 GiB more, and the project may have 2 GiB, of which it uses 1.5 GiB: VM db \(1 GiB\), VM web \(512 MiB\)/,
    );
    assert.match(refusal, /blixard project update shop --max-memory/);
    assert.match(await owner.run("project list"), /^shop +2 of 3 +2 +1.5 GiB of 2 GiB /m);
    assert.match(await owner.run("project get shop"), /^Memory:? +1.5 GiB of 2 GiB$/m);
  });

  test("growth counts, and a project above a lowered quota can still shrink", async (context) => {
    const scene = await startShop(context, "--max-vcpus 4 --max-disk 2GiB");
    const { owner } = scene;
    await owner.run("vm create db --image demo --vcpus 3 --disk name=data,size=1GiB --project shop");
    assert.match(await owner.fail("vm update db --vcpus 5 --project shop"), /for vCPUs: it needs 2 more/);
    assert.match(await owner.fail("vm update db --disk name=data,size=3GiB --project shop"), /for disk space/);
    const large = { files: [aDiskFile({ sizeBytes: 1024 ** 3 })] };
    await assert.rejects(
      scene.addImage("shop", "large", large),
      /image large exceeds the quota .*VM db \(1 GiB\), image demo/,
    );
    await owner.run("project update shop --max-vcpus 1");
    await owner.run("vm update db --vcpus 2 --project shop");
    await owner.run("vm stop db --project shop");
    await owner.run("vm start db --project shop");
  });

  test("a repeated request gets its first answer, although it has filled the quota", async (context) => {
    const { owner } = await startShop(context, "--max-vms 1");
    for (const _ of [1, 2]) await owner.run("vm create web --image demo --operation-id once --project shop");
  });

  test("parallel creates through two servers fill a quota exactly, and fail for no other reason", async (context) => {
    const first = await startShop(context, "--max-vms 100");
    const second = await startProjects(context, { store: first.api.store });
    const people = [await first.logIn("ada", "--role operator"), await second.logIn("eve", "--role operator")];
    await second.api.cache.waitForRevision(first.api.cache.snapshot().revision);
    // Each server gets a request with a name that the other one also gets.
    const creates = people.flatMap((person, server) =>
      Array.from({ length: 60 }, (_, index) =>
        person.client(VmService).createVm({
          project: "shop",
          name: index === 9 ? "twice" : `vm-${server}-${index}`,
          spec: { image: "demo" },
        }),
      ),
    );
    const refusals = (await Promise.allSettled(creates)).flatMap((each) =>
      each.status === "rejected" ? fromRpcError(each.reason) : [],
    );
    assert.ifError(refusals.find(({ code }) => code !== "QUOTA_EXCEEDED" && code !== "VM_NAME_TAKEN"));
    assert.equal(creates.length - refusals.length, 100);
  });
});
