/** Applies files in a scene, as `blixard apply --prune --restart` does. */
import assert from "node:assert/strict";
import {
  type Apply,
  type ApplyHeader,
  type ApplyPlan,
  ApplyService,
  type PlannedChange,
} from "#gen/api/blixard/v1/apply_pb.ts";
import { parseFile } from "#cli/file/read-file.ts";
import type { Environment } from "#config/paths.ts";
import { hasEnded } from "#kinds/apply-state.ts";
import { applyStateName } from "#view/apply-texts.ts";
import type { Credentials } from "../world/api-listener.ts";
import type { Scene } from "./scene.ts";

type Flags = Partial<Omit<ApplyHeader, "$typeName">>;

export function table(kind: string, name: string, values: Readonly<Record<string, unknown>> = {}): string {
  const given = Object.entries({ name, ...(["vm", "group", "job"].includes(kind) && { image: "small" }), ...values });
  return `[[${kind}]]\n${given.map(([key, value]) => (value === undefined ? "" : `${key} = ${JSON.stringify(value)}\n`)).join("")}`;
}

export function subjectsOf(changes: ApplyPlan["changes"]): string[] {
  return changes.map(({ action, kind, name }) => `${action} ${kind} ${name}`);
}

export function messagesOf(text: string, flags: Flags = {}, variables: Environment = {}) {
  const { tables, problems } = parseFile("shop.toml", text, variables);
  assert.deepEqual(problems, []);
  const accepted = { prune: true, restart: true, deleteDisks: true, swapVolumes: true };
  const header = { name: "shop.toml", set: "shop", ...accepted, ...flags };
  const items = tables.map(({ declaration }) => declaration);
  return [
    { message: { case: "header", value: header } },
    { message: { case: "declarations", value: { items } } },
  ] as const;
}

export function filesIn(scene: Scene, credentials?: Credentials, variables: Environment = {}) {
  const applies = scene.client(ApplyService, credentials);

  async function call(
    method: "diff" | "apply",
    text: string,
    flags: Flags = {},
    signal?: AbortSignal,
  ): Promise<ApplyPlan> {
    const { plan } = await applies[method](
      ReadableStream.from(messagesOf(text, flags, variables)),
      signal && { signal },
    );
    return plan ?? assert.fail("there is a plan");
  }

  /** Resolves with undefined if there is nothing to do. */
  async function begin(text: string, flags: Flags = {}): Promise<Apply | undefined> {
    const { plan, apply } = await applies.apply(ReadableStream.from(messagesOf(text, flags, variables)));
    assert.deepEqual(
      plan?.problems.map(({ message }) => message),
      [],
    );
    return apply;
  }

  /** Resolves when it has ended, with its changes in their order. */
  async function ended(begun: Apply | undefined) {
    const { id } = begun ?? assert.fail("an apply was stored");
    const read = () => scene.cluster.view().applies.get(id)?.value.apply;
    await scene
      .until(`the end of apply ${id}`, () => hasEnded(read() ?? begun ?? assert.fail()), { limitMs: 1_200_000 })
      .catch(() => assert.fail(read()?.progress));
    const changes: PlannedChange[] = [];
    for (;;) {
      const { apply = assert.fail(), changes: more } = await applies.getApply({ id, knownChanges: changes.length });
      changes.push(...more);
      if (changes.length < apply.changeCount || !hasEnded(apply)) continue;
      return { ...apply, result: applyStateName(apply), why: apply.failure?.message ?? "", done: subjectsOf(changes) };
    }
  }

  /** It must succeed. Resolves with the changes in their order, without the restarts. */
  async function apply(text: string, flags: Flags = {}): Promise<readonly string[]> {
    const begun = await begin(text, flags);
    if (begun === undefined) return [];
    const { result, why, done } = await ended(begun);
    assert.equal(result, "succeeded", why);
    return done.filter((subject) => !subject.startsWith("restart "));
  }

  return { applies, call, begin, ended, apply };
}
