/**
 * One run of the mix `edits`: a user edits a Compose file again and again, and applies it. Some versions crash, and some
 * applies are undone. After each of those, the user applies the repaired file or the earlier one.
 *
 * The user gives no consent at first, and then what the refusal asks for. In the end, a new cluster gets the last file.
 */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { messageOf } from "#base/errors.ts";
import type { ConsentFields } from "#control/apply/consent.ts";
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { createSeededRandom } from "#test/support/seeded-random.ts";
import type { RunResult } from "../simulate.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import { type ClusterState, readState } from "./cluster-state.ts";
import { type ComposeFile, definitionOf, sourcesOf } from "./compose-file.ts";
import { type Accepted, createDataModel } from "./data-model.ts";
import { createSmallCluster, type Outcome, startDriver } from "./driver.ts";
import { checkAgainstNew, createHistoryModel, fileForNewCluster } from "./history-model.ts";
import { createEditor } from "./random-edits.ts";

const EDITS = 3;

/** Only one run can be in progress in a process. @param onLine gets the whole history */
export async function runEdits(seed: number, onLine?: (line: string) => void): Promise<RunResult> {
  const cluster = await createSmallCluster(seed);
  const story: string[] = [];
  function tell(line: string): void {
    story.push(line);
    onLine?.(line);
  }
  async function run(): Promise<void> {
    const { file, state } = await cluster.scheduler.run(editAndApply(cluster, seed, tell));
    const other = await createSmallCluster(seed);
    checkAgainstNew(file, state, await other.scheduler.run(applyOnce(other, fileForNewCluster(file, state))));
  }
  const failure = await run().then(
    () => undefined,
    (error: unknown) => ({ message: messageOf(error), history: story }),
  );
  const digest = hash("sha256", story.join()).slice(0, 16);
  return { seed, mix: "edits", digest, failure, simulatedMs: cluster.scheduler.nowMs, succeeded: [] };
}

async function applyOnce(cluster: SimulatedCluster, file: ComposeFile): Promise<ClusterState> {
  const driver = await startDriver(cluster, () => undefined);
  const { result, text } = await driver.apply(sourcesOf(file), { prune: false });
  assert.equal(result, "succeeded", `the last file fails on a new cluster: ${text}`);
  return readState(cluster, driver);
}

async function editAndApply(
  cluster: SimulatedCluster,
  seed: number,
  tell: (line: string) => void,
): Promise<{ readonly file: ComposeFile; readonly state: ClusterState }> {
  const isOnWayBack = (): boolean =>
    cluster
      .view()
      .applies.values()
      .some(({ value }) => value.apply.state === ApplyState.GOING_BACK);
  const model = createDataModel(() => cluster.view(), isOnWayBack);
  const history = createHistoryModel(() => cluster.view());
  const driver = await startDriver(cluster, (guest, programs) => {
    model.onStart(guest);
    history.onStart(guest, programs);
  });
  // The options depend on the cluster's answers. With shared numbers, a change of the product would give a seed other edits.
  const [ofStory, random] = [createSeededRandom(seed), createSeededRandom(~seed)];
  const editor = createEditor(ofStory);

  async function attempt(
    send: (consent: Partial<ConsentFields>) => Promise<Outcome>,
    accepted: Accepted,
  ): Promise<Outcome> {
    const { left, deleted } = accepted;
    const outcome = await send({
      deleteData: [...deleted],
      ...(left === true ? { swapVolumes: true } : { leaveData: [...left] }),
    });
    tell(
      `with ${JSON.stringify(accepted)}: ${outcome.result} at ${Math.round(cluster.scheduler.nowMs / 1000)} s\n${outcome.text}`,
    );
    model.checkStep(accepted, outcome, driver.guests());
    return outcome;
  }

  async function insist(
    send: Parameters<typeof attempt>[0],
    deleted: readonly string[],
    mayAsk: boolean,
  ): Promise<Outcome> {
    const first = await attempt(send, { left: [], deleted });
    const named = Array.from(first.text.matchAll(/--leave-data ([\w-]+)/g), ([, name = ""]) => name);
    if (first.result !== "refused" || named.length === 0) return first;
    assert.ok(mayAsk, "a harmless edit needs consent");
    return attempt(send, { left: random.chance(0.3) ? true : named, deleted });
  }

  /** The cluster may have services with these names. */
  let names = new Set<string>();

  /** @param mayKeepOrphans services that have left the file may stay */
  async function apply(file: ComposeFile, mayAsk: boolean, mayKeepOrphans = false): Promise<Outcome> {
    const sources = sourcesOf(file);
    const own = new Set(file.services.map(({ name }) => name));
    const hasOrphans = !names.isSubsetOf(own);
    const deleted = model.volumeNames().filter(() => random.chance(0.2));
    const send = (prune: boolean): Promise<Outcome> => {
      tell(`profiles: ${sources.profiles.join()}; prune: ${prune}\n${sources.files[0].text}`);
      return insist((consent) => driver.apply(sources, { ...consent, prune }), deleted, mayAsk);
    };
    history.beforeApply(driver.guests());
    let prune = (hasOrphans && !mayKeepOrphans) || random.chance(0.3);
    let outcome = await send(prune);
    // An orphan may have a volume or a port that another service needs.
    if (outcome.result === "refused" && hasOrphans && !prune && outcome.text.includes("--prune"))
      outcome = await send((prune = true));
    assert.notEqual(outcome.result, "refused", "the apply is refused with the consent that it has asked for");
    names = names.union(own);
    const applied = file.services.filter(({ profile }) => profile !== "omitted");
    if (file.services.some(({ fault }) => fault !== undefined)) return outcome;
    assert.match(outcome.result, /^(?:succeeded|unchanged)$/, "a good file fails");
    const running = applied.filter((service) => definitionOf(service, file).activity === "runs");
    model.checkFile({ services: running }, driver.guests(), outcome.text);
    await history.checkApply(file, { hasPruned: prune, declared: outcome.declared ?? [] }, driver);
    return outcome;
  }

  let file = editor.firstFile();
  await apply(file, false);
  for (let count = 1; count <= EDITS; count++) {
    const edit = editor.edit(file);
    const fate = ofStory.pick(["stays", "stays", "stays", "crashes", "is undone"] as const);
    // The model of data could not tell an orphan from its renamed successor, or from a service that is added later.
    const mayKeepOrphans = count === EDITS && !edit.name.startsWith("rename");
    tell(`--- ${edit.name}, which ${fate}`);
    const tried = fate === "crashes" ? editor.withFault(edit.file) : edit.file;
    const { result } = await apply(tried, !edit.keepsData, mayKeepOrphans);
    if (fate === "is undone" && result === "succeeded") await insist(driver.undo, [], !edit.keepsData);
    if (fate !== "stays") history.forgetFile();
    file = fate === "stays" || ofStory.chance(0.5) ? edit.file : file;
    if (fate !== "stays") await apply(file, !edit.keepsData, mayKeepOrphans);
    if (!mayKeepOrphans) names = new Set(file.services.map(({ name }) => name));
  }
  return { file, state: await readState(cluster, driver) };
}
