/**
 * One run of the mix `edits`: a user edits a Compose file again and again, and applies it. Some versions crash, and some
 * applies are undone. After each of those, the user applies the repaired file or the earlier one.
 *
 * The user gives no consent at first, and then what the refusal asks for.
 */
import assert from "node:assert/strict";
import { hash } from "node:crypto";
import { messageOf } from "#base/errors.ts";
import type { ConsentFields } from "#control/apply/consent.ts";
import { ApplyState } from "#gen/api/blixard/v1/apply_pb.ts";
import { createSeededRandom, type SeededRandom } from "#test/support/seeded-random.ts";
import type { RunResult } from "../simulate.ts";
import type { SimulatedCluster } from "../world/cluster.ts";
import { type ComposeFile, toYaml } from "./compose-file.ts";
import { type Accepted, createDataModel } from "./data-model.ts";
import { createSmallCluster, type Outcome, startDriver } from "./driver.ts";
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
  const failure = await cluster.scheduler.run(editAndApply(cluster, createSeededRandom(seed), tell)).then(
    () => undefined,
    (error: unknown) => ({ message: messageOf(error), history: story }),
  );
  const digest = hash("sha256", story.join()).slice(0, 16);
  return { seed, mix: "edits", digest, failure, simulatedMs: cluster.scheduler.nowMs, succeeded: [] };
}

async function editAndApply(
  cluster: SimulatedCluster,
  random: SeededRandom,
  tell: (line: string) => void,
): Promise<void> {
  const isOnWayBack = (): boolean =>
    cluster
      .view()
      .applies.values()
      .some(({ value }) => value.apply.state === ApplyState.GOING_BACK);
  const model = createDataModel(() => cluster.view(), isOnWayBack);
  const driver = await startDriver(cluster, model.onBoot);
  const editor = createEditor(random);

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

  async function apply(file: ComposeFile, mayAsk: boolean): Promise<Outcome> {
    tell(toYaml(file));
    const deleted = model.volumeNames().filter(() => random.chance(0.2));
    const outcome = await insist((consent) => driver.apply(file, consent), deleted, mayAsk);
    assert.notEqual(outcome.result, "refused", "the apply is refused with the consent that it has asked for");
    if (file.services.some(({ fault }) => fault !== undefined)) return outcome;
    assert.match(outcome.result, /^(?:succeeded|unchanged)$/, "a good file fails");
    model.checkFile(file, driver.guests(), outcome.text);
    return outcome;
  }

  let file = editor.firstFile();
  await apply(file, false);
  for (let count = 0; count < EDITS; count++) {
    const edit = editor.edit(file);
    const fate = random.pick(["stays", "stays", "stays", "crashes", "is undone"] as const);
    tell(`--- ${edit.name}, which ${fate}`);
    const { result } = await apply(fate === "crashes" ? editor.withFault(edit.file) : edit.file, !edit.keepsData);
    if (fate === "is undone" && result === "succeeded") await insist(driver.undo, [], !edit.keepsData);
    file = fate === "stays" || random.chance(0.5) ? edit.file : file;
    if (fate !== "stays") await apply(file, !edit.keepsData);
  }
}
