// The web console in a real browser, with a node that has no quorum or does not answer.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { create, type Message } from "@bufbuild/protobuf";
import type { Browser, Page } from "playwright-core";
import { readPages } from "#cli/console/read-pages.ts";
import { GetClusterStatusResponseSchema } from "#gen/api/blixard/v1/cluster_pb.ts";
import { ListNodesResponseSchema } from "#gen/api/blixard/v1/node_pb.ts";
import { WatchVmsResponseSchema } from "#gen/api/blixard/v1/vm_pb.ts";
import { BlixardError } from "#base/errors.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { runningVm } from "#test/support/fake-vm.ts";
import { startConsoleServer } from "#web/server/console-server.ts";
import { writeDataTime } from "#wire/data-time.ts";
import { launchBrowser, openProfile } from "./browser.ts";

const HOUR_MS = 3_600_000;
const answers: Readonly<Record<string, Message>> = {
  ListNodes: create(ListNodesResponseSchema),
  GetClusterStatus: create(GetClusterStatusResponseSchema, { name: "test", leaderNodeId: "node-1" }),
};

const resources = new AsyncDisposableStack();
let browser: Browser;
before(async () => {
  browser = await launchBrowser();
  resources.defer(() => browser.close());
});
after(() => resources.disposeAsync());

/** @param answer returns the time of the data, or throws */
async function openConsole(answer: () => number | undefined): Promise<Page> {
  const server = await startConsoleServer({
    port: 0,
    files: await readPages(),
    sources: new FakeCliIo(),
    onSession: () => undefined,
    node: {
      unary: async ({ name }, _request, { onHeader }) => {
        const header = new Headers();
        writeDataTime(header, answer());
        onHeader(header);
        return answers[name] ?? assert.fail(name);
      },
      stream: async function* (_method, _request, signal) {
        yield create(WatchVmsResponseSchema, { event: { case: "changed", value: runningVm } });
        yield create(WatchVmsResponseSchema, { event: { case: "synced", value: {} } });
        await new Promise((ended) => signal.addEventListener("abort", ended, { once: true }));
      },
    },
  });
  resources.use(server);
  const page = await (await openProfile(browser)).newPage();
  await page.goto(server.link);
  return page;
}

test("every page says that its data is old", async () => {
  const page = await openConsole(() => Date.now() - 2 * HOUR_MS);
  const notice = page.getByRole("alert").getByText("Its data is from 2 h ago, and changes fail.");
  await notice.waitFor();
  await page.getByRole("link", { name: "VMs", exact: true }).click();
  await page.getByRole("link", { name: "web" }).waitFor();
  await notice.waitFor();
});

test("nobody reads that all is well when the node does not answer any more", async () => {
  let isUp = true;
  const page = await openConsole(() => {
    if (isUp) return undefined;
    throw new BlixardError("NODE_UNREACHABLE", "the node does not answer");
  });
  const fine = page.getByText("No problems.");
  await fine.waitFor();
  isUp = false;
  await page.getByRole("alert").getByText("the node does not answer").waitFor();
  assert.equal(await fine.count(), 0);
});
