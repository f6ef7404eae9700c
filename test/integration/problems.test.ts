/** `blixard problems` and silences, as people with different roles use them. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Finding } from "#control/problems/finding.ts";
import { projectIdOf } from "#control/problems/list-problems.ts";
import { toProblem } from "#control/problems/to-problem.ts";
import { type Problem, ProblemService } from "#gen/api/blixard/v1/problem_pb.ts";
import { leadershipKey, problemKey } from "#store/kv/keys.ts";
import { leaseHolderCodec, problemCodec } from "#store/records/codecs.ts";
import { CONTROL_ROLE } from "#store/writes/leadership.ts";
import { putRecord } from "#store/writes/transaction-parts.ts";
import { startProjects } from "#test/support/project-scene.ts";

/** The cluster has lost n2, and with it the VM of the project shop. The project blog has a problem of its own. */
async function startScene(context: TestContext) {
  const scene = await startProjects(context);
  const { api, owner } = scene;
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project}`);
  const leader = putRecord(leadershipKey(CONTROL_ROLE), leaseHolderCodec, { nodeId: "n1", instanceId: "1" });
  await api.store.transact({ compare: [], success: [leader] });

  async function add(project: string, kind: string, name: string, cause?: Problem): Promise<Problem> {
    const texts = { title: `${name} is down`, reason: "it is silent", advice: "Run `blixard vm list`.", path: "/" };
    const finding: Finding = {
      kind: "down",
      project,
      subject: { kind, name },
      severity: "failure",
      graceMs: 0,
      sinceMs: 1,
      ...texts,
    };
    const projectId = projectIdOf(api.cache.snapshot(), project) ?? "";
    const problem = { ...toProblem(finding), projectId, causedBy: cause?.id ?? "" };
    const success = [putRecord(problemKey(`${problem.id}-1`), problemCodec, problem)];
    await api.cache.waitForRevision((await api.store.transact({ compare: [], success })).revision);
    return problem;
  }

  const ofCluster = await add("", "node", "n2");
  const ofShop = await add("shop", "node", "n2", ofCluster);
  await add("shop", "vm", "cart", ofShop);
  return { ...scene, ofCluster, ofShop, ofBlog: await add("blog", "vm", "posts") };
}

const idsOf = ({ problems }: { readonly problems: readonly Problem[] }): string[] =>
  problems.map(({ id }) => id).toSorted();

test("each person gets the first cause that they may see, in pages", async (context) => {
  const { logIn, ofCluster, ofShop, ofBlog } = await startScene(context);
  const all = (await logIn("vera", "--role viewer")).client(ProblemService);
  const first = await all.listProblems({ allProjects: true, pageSize: 1 });
  const second = await all.listProblems({ allProjects: true, pageToken: first.nextPageToken });
  assert.deepEqual([...idsOf(first), ...idsOf(second)].toSorted(), [ofCluster.id, ofBlog.id].toSorted());
  assert.equal(
    idsOf(await all.listProblems({ allProjects: true, id: ofCluster.id, withConsequences: true })).length,
    3,
  );
  assert.equal(idsOf(await all.listProblems({ project: "shop", subject: "vm/cart" })).length, 1);

  const own = (await logIn("sam", "--role viewer --project shop")).client(ProblemService);
  assert.deepEqual(idsOf(await own.listProblems({ allProjects: true })), [ofShop.id]);
  for (const { id } of [ofCluster, ofBlog])
    assert.deepEqual(idsOf(await own.listProblems({ allProjects: true, id })), []);
});

test("an operator silences only their own problems, and then the command succeeds", async (context) => {
  const { logIn, owner, ofCluster, ofShop, ofBlog } = await startScene(context);
  const sam = await logIn("sam", "--role operator --project shop");
  const vera = await logIn("vera", "--role viewer");
  const silence = (target: string): string => `silence ${target} --for 1h --reason known`;
  await sam.fail("problems");
  for (const target of [ofCluster.id, ofBlog.id, "node/n2", "project/blog", "vm/typo"])
    assert.match(await sam.fail(silence(target)), /there is no problem or subject/);
  for (const { id } of [ofCluster, ofShop]) assert.match(await vera.fail(silence(id)), /user vera may not/);
  assert.match(await sam.fail(`silence ${ofShop.id} --for 1h`), /needs an end and a reason/);
  assert.match(await sam.fail(`silence ${ofShop.id} --for 91d --reason known`), /Use 1s to 90d/);

  await sam.run(silence(ofShop.id));
  const output = await sam.run("problems");
  assert.match(output, /^SILENCED {2}n2 is down \(project shop\)\n {2}Since .*\n {2}Why +It is silent\.\n/);
  assert.match(output, /To do +Run `blixard --project shop vm list`\.\n {2}Silent +until .*, by user sam: known\n/);
  assert.match(output, /\n1 problem, 1 silenced\.\n$/);
  await owner.fail("problems");
  assert.match(await owner.run("problems --silences"), new RegExp(`${ofShop.id} +shop .* user sam +known`));
  await sam.run(`unsilence ${ofShop.id}`);
  await sam.fail("problems");
  assert.equal(await owner.run("problems --project default"), "No problems.\n");
});
