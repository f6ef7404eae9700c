import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { ProblemSchema, ProblemSeverity } from "#gen/api/blixard/v1/problem_pb.ts";
import { type Notice, NoticeSchema } from "#gen/store/blixard/store/v1/notifier_pb.ts";
import { hasRoom, inOrderOfUrgency } from "./shares.ts";

/** @param text `PROJECT/ID failure`, `PROJECT/ID warning` or `PROJECT/ID ended` */
function noticeOf(text: string): Notice {
  const [id = "", state] = text.split(" ");
  const severity = state === "warning" ? ProblemSeverity.WARNING : ProblemSeverity.FAILURE;
  const problem = { id, project: id.split("/")[0] ?? "", severity, ...(state === "ended" && { endTime: {} }) };
  return create(NoticeSchema, { id: text, problem });
}

const inOrder = (...texts: readonly string[]) => inOrderOfUrgency(texts.map(noticeOf)).map(({ id }) => id);

test("the cluster's failures are sent first, then the failures of the projects in turn, and ends last", () => {
  assert.deepEqual(
    inOrder("a/0 ended", "a/1 warning", "a/2 failure", "a/3 failure", "b/1 failure", "/clock warning", "/n2 failure"),
    ["/n2 failure", "a/2 failure", "b/1 failure", "a/3 failure", "a/1 warning", "/clock warning", "a/0 ended"],
  );
});

test("the notices of one problem keep their order", () => {
  const story = ["a/1 ended", "a/1 warning", "a/1 failure"];
  assert.deepEqual(inOrder("a/2 warning", ...story), [...story, "a/2 warning"]);
});

test("the reserves of any number of projects are bounded, and leave room for the cluster", () => {
  const limit = 20;
  const notices: Notice[] = [];
  const fits = (text: string): boolean => hasRoom(notices, limit, noticeOf(text).problem ?? create(ProblemSchema));
  for (const state of ["warning", "failure"]) {
    assert.ok(fits(`new/1 ${state}`));
    for (let index = 0; index < 10 * limit; index++)
      if (fits(`p${index}/1 ${state}`)) notices.push(noticeOf(`p${index}/1 ${state}`));
  }
  assert.deepEqual([notices.length, fits("new/1 failure"), fits("/n2 failure")], [1.5 * limit, false, true]);
});
