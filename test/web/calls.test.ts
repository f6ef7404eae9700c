// Finding out why a page was slow, in a real browser, with a node whose answers are known.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import type { Browser } from "playwright-core";
import type { ListCallsRequest } from "#gen/api/blixard/v1/call_pb.ts";
import type { ReadLogsRequest } from "#gen/api/blixard/v1/log_pb.ts";
import { type SearchTracesRequest, TraceOrder } from "#gen/api/blixard/v1/telemetry_pb.ts";
import { waitFor } from "#test/support/wait-for.ts";
import { timestampMs } from "#view/time.ts";
import { launchBrowser } from "./browser.ts";
import { CALL_TRACE_ID, callTrace, ListCalls, SLOW_MINUTE_MS, STATEMENT } from "./call-script.ts";
import { openScriptedConsole } from "./scripted-console.ts";
import { shopScript } from "./shop-script.ts";

const ZONE = "Asia/Kolkata";
const clockOf = (timeMs: number): string => new Date(timeMs).toLocaleTimeString("en-GB", { timeZone: ZONE });

let browser: Browser;
before(async () => void (browser = await launchBrowser()));
after(() => browser.close());

async function openShop() {
  const asked = { traces: [] as SearchTracesRequest[], logs: [] as ReadLogsRequest[], calls: [] as ListCallsRequest[] };
  const console = await openScriptedConsole(browser, {
    ...shopScript,
    ListCalls: (request: ListCallsRequest) => (asked.calls.push(request), ListCalls(request)),
    SearchTraces(request: SearchTracesRequest) {
      asked.traces.push(request);
      const { startTimeUnixNano, endTimeUnixNano } = callTrace.spans[0] ?? {};
      return { traces: [{ traceId: CALL_TRACE_ID, name: "GET /customers/7", startTimeUnixNano, endTimeUnixNano }] };
    },
    ReadLogs(request: ReadLogsRequest) {
      if (request.filter?.since === undefined) return {};
      asked.logs.push(request);
      return {
        entries: [{ time: timestampFromMs(SLOW_MINUTE_MS + 8000), origin: "output", text: `line of ${request.name}` }],
      };
    },
  });
  const session = await console.page.context().newCDPSession(console.page);
  await session.send("Emulation.setTimezoneOverride", { timezoneId: ZONE });
  return Object.assign(console, { asked });
}

test("three clicks lead from a chart to the requests of a minute, to a lock, and to the logs, in the viewer's zone", async () => {
  await using console = await openShop();
  const { page, asked } = console;
  await console.open("/stacks/set%20shop");
  const plot = page.getByRole("slider", { name: "Duration of requests over time" }).locator(".u-over");
  await plot.scrollIntoViewIfNeeded();
  const { width = 0 } = (await plot.boundingBox()) ?? {};
  await plot.click({ position: { x: (width * 40) / 59, y: 20 } });

  const request = page.getByRole("link", { name: "GET /customers/7" });
  await request.waitFor();
  const { startTime, endTime, order } = asked.traces.at(-1) ?? {};
  const minute = [SLOW_MINUTE_MS, SLOW_MINUTE_MS + 60_000];
  assert.deepEqual([timestampMs(startTime), timestampMs(endTime), order], [...minute, TraceOrder.SLOWEST]);
  assert.match(await page.getByLabel(/^From/).inputValue(), new RegExp(`T${clockOf(SLOW_MINUTE_MS).slice(0, 5)}`));
  await request.click();

  await page.getByText("waited for a lock, held by worker: LOCK TABLE `customers`").waitFor();
  assert.deepEqual(
    (await page.locator(".waterfall .name").allInnerTexts()).map((text) => text.replaceAll(/\s+/g, " ")),
    ["GET /customers/7", "web GET /customers/7", "cache GET", `? db ${STATEMENT}`, "meanwhile db COMMIT"],
  );
  await page.getByText(`${clockOf(SLOW_MINUTE_MS + 7000)} (UTC+05:30)`).waitFor();
  await page.getByRole("link", { name: "Show the logs of that time" }).click();

  await page.getByText("line of group/shop-worker").waitFor();
  assert.match(await page.getByRole("log").innerText(), new RegExp(clockOf(SLOW_MINUTE_MS + 8000)));
  assert.deepEqual(
    asked.logs
      .toSorted((one, other) => (one.name < other.name ? -1 : 1))
      .map(({ name, filter }) => [name, timestampMs(filter?.since), timestampMs(filter?.until)]),
    ["group/shop-worker", "vm/shop-cache", "vm/shop-db", "vm/web-1"].map((name) => [
      name,
      SLOW_MINUTE_MS + 2000,
      SLOW_MINUTE_MS + 17_000,
    ]),
  );
  assert.deepEqual(console.errors, []);
});

test("the map leads to a service, whose versions can be compared, and a statement to its traces", async () => {
  await using console = await openShop();
  const { page, asked } = console;
  await console.open("/calls");
  await page.getByText("TLS hides the calls from web to api.payments.example").waitFor();
  await page.getByRole("group", { name: "Map of the calls" }).getByRole("link", { name: /^web/ }).click();
  await page.getByLabel("Comparison").selectOption("Compare with the version before");
  await page.getByRole("row", { name: STATEMENT }).getByText("3 → 40").waitFor();
  assert.partialDeepStrictEqual(asked.calls.at(-1), {
    name: "stack/shop/web",
    period: { version: 8 },
    baseline: { version: 7 },
  });

  await page.getByRole("link", { name: STATEMENT }).click();
  await page.getByText(`db.query.text=${STATEMENT}`).waitFor();
  await page.getByLabel("Search traces").fill("order.id=A-4711");
  const { attributes, text } = await waitFor("the search", () =>
    asked.traces.find((each) => "order.id" in each.attributes),
  );
  assert.deepEqual(
    [attributes, text],
    [{ "blixard.group.name": "shop-web", "db.query.text": STATEMENT, "order.id": "A-4711" }, ""],
  );
});

test("the logs of a VM can be opened at a time that is typed in the viewer's zone", async () => {
  await using console = await openShop();
  const { page, asked } = console;
  await console.open("/vms/db/logs");
  await page.getByLabel("Time of lines").selectOption("From … to …");
  await page.getByLabel(/^From/).fill("2026-03-04T10:05");
  await page.getByLabel(/^to/).fill("2026-03-04T10:06:30");
  const endMs = Date.parse("2026-03-04T10:06:30+05:30");
  const request = await waitFor("the request", () =>
    asked.logs.find(({ filter }) => timestampMs(filter?.until) === endMs),
  );
  assert.equal(timestampMs(request.filter?.since), endMs - 90_000);
});
