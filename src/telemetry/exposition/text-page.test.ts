import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { exemplarOf, familyOf, histogramOf, numberOf } from "#test/support/page-families.ts";
import { readPage } from "#test/support/openmetrics-validator.ts";
import type { MetricFamily } from "../metrics/snapshot.ts";
import type { PageOptions } from "./page-family.ts";
import { renderPage } from "./page.ts";

type TextFormat = "openmetrics" | "prometheus_text";

/** The page without target_info; checked by the strict reader. */
function linesOf(
  families: readonly MetricFamily[],
  format: TextFormat = "openmetrics",
  options: Partial<PageOptions> = {},
): string[] {
  const page = Buffer.concat([...renderPage(families, { resource: {}, ...options, format })]).toString();
  readPage(page, format);
  return page.split("\n").filter((line) => line !== "" && line !== "# EOF" && !/target_*(info)?\b/.test(line));
}

function samplesOf(...page: Parameters<typeof linesOf>): string[] {
  return linesOf(...page).filter((line) => !line.startsWith("#"));
}

const IDS = 'trace_id="0af7651916cd43dd8448eb211c80319c",span_id="b7ad6b7169203331"';

describe("exemplars", () => {
  const counter = familyOf({ name: "calls", instrument: "counter" }, [numberOf(3, [["a", "x"]], exemplarOf(1))]);
  const histogram = familyOf({ name: "latency", instrument: "histogram", unit: "s" }, [
    histogramOf([0.1, 1], [1, 2, 1], { sum: 4, exemplars: [undefined, exemplarOf(0.5), exemplarOf(2)] }),
  ]);

  test("are on a counter's total and on the buckets that contain their values", () => {
    assert.deepEqual(linesOf([counter, histogram]), [
      "# TYPE calls counter",
      "# UNIT calls ",
      "# HELP calls What it says.",
      `calls_total{a="x"} 3 # {${IDS}} 1 1700000000.5`,
      "# TYPE latency_seconds histogram",
      "# UNIT latency_seconds seconds",
      "# HELP latency_seconds What it says.",
      'latency_seconds_bucket{le="0.1"} 1',
      `latency_seconds_bucket{le="1.0"} 3 # {${IDS}} 0.5 1700000000.5`,
      `latency_seconds_bucket{le="+Inf"} 4 # {${IDS}} 2 1700000000.5`,
      "latency_seconds_sum 4",
      "latency_seconds_count 4",
    ]);
  });

  test("are omitted from Prometheus text, which does not support them", () => {
    assert.ok(!linesOf([counter, histogram], "prometheus_text").join("\n").includes(" # "));
  });

  test("are omitted if they are outside their bucket", () => {
    const wrong = familyOf({ name: "latency", instrument: "histogram" }, [
      histogramOf([1], [1, 1], { sum: 2, exemplars: [exemplarOf(5), exemplarOf(1)] }),
    ]);
    assert.ok(!linesOf([wrong]).join("\n").includes(" # "));
  });

  test("without a span have no labels", () => {
    const bare = { ...exemplarOf(1), traceId: "", spanId: "" };
    assert.equal(
      linesOf([familyOf({ name: "calls", instrument: "counter" }, [numberOf(3, [], bare)])]).at(-1),
      "calls_total 3 # {} 1 1700000000.5",
    );
  });
});

describe("info metrics and state sets", () => {
  const info = familyOf({ name: "node.build", instrument: "info" }, [numberOf(1, [["service.version", "1.2"]])]);
  const states = familyOf({ name: "node.state", instrument: "stateset" }, [
    numberOf(1, [
      ["peer", "a"],
      ["node.state", "up"],
    ]),
    numberOf(0, [
      ["peer", "b"],
      ["node.state", "up"],
    ]),
    numberOf(0, [
      ["peer", "a"],
      ["node.state", "down"],
    ]),
    numberOf(1, [
      ["peer", "b"],
      ["node.state", "down"],
    ]),
  ]);

  test("have their own types in OpenMetrics, with the states of one object together", () => {
    assert.deepEqual(linesOf([info, states]), [
      "# TYPE node_build info",
      "# UNIT node_build ",
      "# HELP node_build What it says.",
      'node_build_info{service_version="1.2"} 1',
      "# TYPE node_state stateset",
      "# UNIT node_state ",
      "# HELP node_state What it says.",
      'node_state{peer="a",node_state="up"} 1',
      'node_state{peer="a",node_state="down"} 0',
      'node_state{peer="b",node_state="up"} 0',
      'node_state{peer="b",node_state="down"} 1',
    ]);
  });

  test("are gauges in Prometheus text", () => {
    const lines = linesOf([info, states], "prometheus_text");
    assert.ok(lines.includes("# TYPE node_build_info gauge"));
    assert.ok(lines.includes("# TYPE node_state gauge"));
  });
});

test("a metric without a unit has an empty UNIT line, because Prometheus would use the unit of another metric", () => {
  const families = [
    familyOf({ name: "latency", instrument: "gauge", unit: "s" }, [numberOf(1)]),
    familyOf({ name: "queue", instrument: "gauge", unit: "{item}" }, [numberOf(1)]),
    familyOf({ name: "node.build", instrument: "info" }, [numberOf(1)]),
  ];
  const page = Buffer.concat([...renderPage(families, { resource: {}, format: "openmetrics" })]).toString();
  assert.deepEqual(page.match(/^# UNIT .*$/gm), [
    "# UNIT latency_seconds seconds",
    "# UNIT queue ",
    "# UNIT node_build ",
    "# UNIT target ",
  ]);
});

test("a negative sum is omitted from OpenMetrics, which does not allow it", () => {
  const family = familyOf({ name: "a", instrument: "histogram" }, [histogramOf([1], [1, 0], { sum: -1 })]);
  assert.deepEqual(samplesOf([family]), ['a_bucket{le="1.0"} 1', 'a_bucket{le="+Inf"} 1']);
  assert.ok(linesOf([family], "prometheus_text").includes("a_sum -1"));
});

test("a metric without a description has no HELP", () => {
  const family = familyOf({ name: "a", instrument: "gauge", brief: "" }, [numberOf(1)]);
  assert.deepEqual(linesOf([family]), ["# TYPE a gauge", "# UNIT a ", "a 1"]);
});

test("`dots` doubles underscores in names, including suffixes that belong to the name", () => {
  const families = [
    familyOf({ name: "a.calls", instrument: "counter" }, [numberOf(1, [["x.y", "1"]])]),
    familyOf({ name: "a.build", instrument: "info" }, [numberOf(1)]),
    familyOf({ name: "a.time", instrument: "histogram", unit: "s" }, [histogramOf([1], [1, 0])]),
  ];
  const lines = linesOf(families, "openmetrics", { escaping: "dots" });
  for (const line of ['a__calls__total{x__y="1"} 1', "a__build__info 1", "a__time__seconds_count 1"]) {
    assert.ok(lines.includes(line), `${line} in ${lines.join("\n")}`);
  }
  // The text kept for the next page is the plain one's.
  assert.ok(linesOf(families).includes('a_calls_total{x_y="1"} 1'));
});
