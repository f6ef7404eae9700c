import assert from "node:assert/strict";
import { test } from "node:test";
import { buildSpan } from "#test/support/spans.ts";
import { spanToMessage } from "#wire/span-message.ts";
import { CLIENT_SERVICE_NAME } from "#model/telemetry/recorded-span.ts";
import { visibleSpans } from "./visible-spans.ts";

const eve = { kind: "user", name: "eve", role: undefined, projects: new Map([["shop", "viewer"]] as const) } as const;
const inProject = (name: string) => ({ "blixard.project.name": name });

/** Each is named like its ID. Those of the CLI begin with "cli". */
function shownOf(...spans: readonly (readonly [id: string, parent: string, attributes?: Record<string, string>])[]) {
  const messages = spans.map(([spanId, parentSpanId, attributes = {}]) => {
    const resource = { attributes: { "service.name": spanId.startsWith("cli") ? CLIENT_SERVICE_NAME : "blixard" } };
    return spanToMessage(buildSpan({ spanId, parentSpanId, attributes, resource }), false);
  });
  return visibleSpans(messages, eve, (vmId) => ({ web: "shop", db: "blog" })[vmId]).map(({ spanId }) => spanId);
}

test("a user sees the whole trace of a command in the own project", () => {
  const shown = shownOf(["cli", ""], ["cli-call", "cli"], ["call", "cli-call", inProject("shop")], ["etcd", "call"]);
  assert.deepEqual(shown, ["cli", "cli-call", "call", "etcd"]);
});

test("of a drain, a user sees only the moves of the own VMs", () => {
  const shown = shownOf(
    ["cli", ""],
    ["drain", "cli"],
    ["move-web", "drain", { "blixard.vm.id": "web" }],
    ["send-web", "move-web"],
    ["move-db", "drain", { "blixard.vm.id": "db" }],
    ["send-db", "move-db"],
  );
  assert.deepEqual(shown, ["move-web", "send-web"]);
});

test("a user who joins the trace of another project sees only the own part, whatever the own spans claim", () => {
  const shown = shownOf(
    ["cli-other", "cli-own"],
    ["other", "cli-other", inProject("blog")],
    ["cluster", "cli-own"],
    ["cli-own", "cli-own", inProject("shop")],
    ["own", "cli-other", inProject("shop")],
  );
  assert.deepEqual(shown, ["own"]);
});
