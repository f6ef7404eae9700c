/** Checks deploy/prometheus with Prometheus's own tools, and against the registry, the runbooks and the CLI. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { parse, stringify } from "yaml";
import { allCommands } from "#cli/all-commands.ts";
import { parseCommandLine } from "#cli/parse-command-line.ts";
import { parseSnippets } from "#test/docs/markdown.ts";
import { checkPromql } from "#test/support/promql.ts";
import { createCatalogue, gaugeWith } from "#test/support/promql-catalogue.ts";
import { readRunbooks } from "#test/support/runbooks.ts";
import { readRegistry } from "../../scripts/generate/registry.ts";
import { findCacheDir } from "../../scripts/setup/cache-dir.mjs";
import { findCommand } from "#cli/command-table.ts";

const repositoryDir = join(import.meta.dirname, "../..");
const prometheusDir = join(repositoryDir, "deploy/prometheus");

interface Rule {
  readonly record?: string;
  readonly alert?: string;
  readonly expr: string;
  readonly for?: string;
  readonly labels?: Readonly<Record<string, string>>;
  readonly annotations?: Readonly<Record<string, string>>;
}

interface RuleFile {
  readonly groups: readonly { readonly name: string; readonly rules: readonly Rule[] }[];
}

interface TestFile {
  readonly rule_files: readonly string[];
  readonly tests: readonly {
    readonly name: string;
    readonly input_series: readonly { readonly series: string }[];
    readonly promql_expr_test?: readonly { readonly expr: string; readonly exp_samples: readonly unknown[] }[];
    readonly alert_rule_test?: readonly { readonly alertname: string }[];
  }[];
}

/** Keeps every value as text, because for Prometheus `0x20` is a series of zeros. */
const asText = { schema: "failsafe" } as const;

async function readYamlFiles<T>(folder: string): Promise<readonly (readonly [name: string, content: T])[]> {
  const names = (await readdir(join(prometheusDir, folder))).toSorted();
  return Promise.all(
    names.map(
      async (name) => [name, parse(await readFile(join(prometheusDir, folder, name), "utf8"), asText) as T] as const,
    ),
  );
}

const ruleFiles = await readYamlFiles<RuleFile>("rules");
const testFiles = await readYamlFiles<TestFile>("tests");
const rules = ruleFiles.flatMap(([, { groups }]) => groups.flatMap((group) => group.rules));
const alerts = rules.flatMap((rule) => (rule.alert === undefined ? [] : [{ ...rule, alert: rule.alert }]));
const alertNames = [...new Set(alerts.map(({ alert }) => alert))];
const registered = createCatalogue(await readRegistry(join(repositoryDir, "telemetry/registry")));

function promtool(...args: readonly string[]): void {
  const tool = join(findCacheDir(process.env), "root/usr/bin/promtool");
  // Its garbage collector would take a third of the time.
  const env = { ...process.env, GOGC: "400", GOMAXPROCS: "1" };
  const { status, error, stdout, stderr } = spawnSync(tool, args, { encoding: "utf8", cwd: prometheusDir, env });
  assert.equal(status, 0, `promtool ${args.join(" ")}: ${error?.message ?? ""}${stdout}${stderr}`);
}

/**
 * Writes one test with only the rules that it names and those that they use. Promtool evaluates every rule at each step
 * of each test, which takes ten times as long for all of them.
 */
async function writeAlone(folder: string, file: TestFile, one: TestFile["tests"][number]): Promise<string> {
  let needed: readonly Rule[] = [];
  for (let count = -1; count < needed.length;) {
    count = needed.length;
    const text = JSON.stringify([one, needed]);
    needed = rules.filter(({ alert, record }) => new RegExp(`\\b${alert ?? record}\\b`).test(text));
  }
  const included = ruleFiles.filter(([name]) => file.rule_files.includes(`../rules/${name}`));
  const number = file.tests.indexOf(one);
  const written = included.map(async ([name, { groups }]) => {
    const path = join(folder, `${number}-${name}`);
    const reduced = groups.map((group) => ({ ...group, rules: group.rules.filter((rule) => needed.includes(rule)) }));
    await writeFile(path, stringify({ groups: reduced }, asText));
    return path;
  });
  const path = join(folder, `${number}.yaml`);
  await writeFile(path, stringify({ ...file, rule_files: await Promise.all(written), tests: [one] }, asText));
  return path;
}

describe("the configuration", () => {
  let scratchDir: string;
  before(async () => {
    scratchDir = await mkdtemp(join(tmpdir(), "blixard-prometheus-"));
    await cp(prometheusDir, scratchDir, { recursive: true });
  });
  after(() => rm(scratchDir, { recursive: true, force: true }));

  test("is accepted by promtool, with its rules", () => promtool("check", "config", "prometheus.yml"));

  test("scrapes nodes in one way, and contains the others as comments", async () => {
    const text = await readFile(join(prometheusDir, "prometheus.yml"), "utf8");
    const { scrape_configs: jobs } = parse(text) as { scrape_configs: readonly Record<string, unknown>[] };
    assert.deepEqual(
      jobs.map((job) => Object.keys(job)),
      [["job_name", "http_sd_configs"]],
    );
    // Without `# `, commented YAML is valid YAML, and prose is not.
    const active = text.replaceAll(/^( *)# (?= *(?:- )?(?:[a-z_]+:(?: |$)|targets:))/gm, "$1");
    const everything = parse(active) as { alerting: unknown; scrape_configs: readonly Record<string, unknown>[] };
    assert.ok(everything.alerting !== undefined);
    assert.deepEqual(
      everything.scrape_configs.map((job) => Object.keys(job)),
      [
        ["job_name", "http_sd_configs", "file_sd_configs", "static_configs", "basic_auth", "tls_config"],
        ["job_name", "honor_labels", "static_configs"],
      ],
    );
    for (const file of ["password", "ca.pem"]) await writeFile(join(scratchDir, file), "x");
    const local = active.replaceAll(/\/etc\/prometheus\/blixard-/g, `${scratchDir}/`);
    await writeFile(join(scratchDir, "everything.yml"), local);
    promtool("check", "config", "--syntax-only", join(scratchDir, "everything.yml"));
  });
});

describe("the rules", () => {
  test("are accepted by promtool, without duplicates", () => {
    promtool("check", "rules", ...ruleFiles.map(([name]) => `rules/${name}`));
  });

  // `test/stack/` does this with Prometheus 3, whose ranges are shorter by a millisecond.
  for (const [name, file] of testFiles) {
    test(`pass tests/${name}`, async () => {
      const folder = await mkdtemp(join(tmpdir(), "blixard-rules-"));
      try {
        promtool("test", "rules", ...(await Promise.all(file.tests.map((one) => writeAlone(folder, file, one)))));
      } finally {
        await rm(folder, { recursive: true });
      }
    });
  }

  const catalogue = withRecorded();

  test("use only metrics, labels and values that exist", () => {
    const problems = rules.flatMap(({ record, alert, expr }) =>
      checkPromql(expr, catalogue).problems.map((problem) => `${record ?? alert}: ${problem}`),
    );
    assert.deepEqual(problems, []);
  });

  test("are tested with possible series", () => {
    const problems = testFiles.flatMap(([file, { tests }]) =>
      tests.flatMap(({ name, input_series: series }) =>
        series.flatMap((one) => {
          const known = checkPromql(`count(${one.series})`, registered);
          return known.problems.map((problem) => `${file}, ${name}: ${problem}`);
        }),
      ),
    );
    assert.deepEqual(problems, []);
  });

  // A test that expects no result would pass with any misspelt name.
  test("are tested by queries for alerts, metrics and labels that exist", () => {
    const valuesOf = { alertname: alertNames, alertstate: ["pending", "firing"], severity: ["critical", "warning"] };
    const ofAlerts = catalogue.with("ALERTS", {
      kind: "gauge",
      labels: new Map(Object.entries(valuesOf).map(([label, values]) => [label, { required: true, values }])),
    });
    const problems = testFiles.flatMap(([file, { tests }]) =>
      tests.flatMap(({ name, promql_expr_test: queries = [], alert_rule_test: named = [] }) =>
        [...queries.map(({ expr }) => expr), ...named.map(({ alertname }) => `ALERTS{alertname="${alertname}"}`)]
          .flatMap((query) => checkPromql(query, ofAlerts).problems)
          .map((problem) => `${file}, ${name}: ${problem}`),
      ),
    );
    assert.deepEqual(problems, []);
  });

  test("use only labels of their own series in their texts", () => {
    const problems = alerts.flatMap(({ alert, expr, labels = {}, annotations = {} }) => {
      const has = checkPromql(expr, catalogue).labels.union(new Set(Object.keys(labels)));
      const named = Object.values(annotations).flatMap((text) => [...text.matchAll(/\$labels\.(\w+)/g)]);
      return named.flatMap(([, label = ""]) => (has.has(label) ? [] : [`${alert}: ${label}`]));
    });
    assert.deepEqual(problems, []);
  });

  test("query only recorded metrics in their texts", () => {
    const asked = alerts.flatMap(({ annotations = {} }) =>
      Object.values(annotations).flatMap((text) => [...text.matchAll(/printf "([\w:]+)\{([^}]*)\}"/g)]),
    );
    assert.ok(asked.length > 0);
    for (const [, metric = "", matchers = ""] of asked) {
      assert.deepEqual(checkPromql(`${metric}{${matchers.replaceAll("%q", '""')}}`, catalogue).problems, []);
    }
  });
});

/** Metrics of the registry and of all recording rules. */
function withRecorded(): typeof registered {
  let catalogue = registered;
  let open = rules.filter(({ record }) => record !== undefined);
  while (open.length > 0) {
    const later = open.filter((rule) => {
      const { problems, labels } = checkPromql(
        rule.expr,
        catalogue.with(rule.record ?? "", gaugeWith(["job", "instance"])),
      );
      if (problems.length > 0) return true;
      const before = catalogue.families.get(rule.record ?? "")?.labels.keys() ?? [];
      catalogue = catalogue.with(
        rule.record ?? "",
        gaugeWith(new Set([...before, ...labels, ...Object.keys(rule.labels ?? {})])),
      );
      return false;
    });
    if (later.length === open.length) return catalogue; // their problems are told by the test
    open = later;
  }
  return catalogue;
}

describe("every alert", () => {
  for (const name of alertNames) {
    const entries = alerts.filter(({ alert }) => alert === name);

    test(`${name} has a severity, a summary and a first command`, () => {
      for (const { labels = {}, annotations = {} } of entries) {
        assert.match(labels["severity"] ?? "", /^(?:critical|warning|info)$/);
        assert.deepEqual(Object.keys(annotations), ["summary", "description", "run", "runbook_url"]);
        assert.match(annotations["summary"] ?? "", /\$labels\./, "whom it is about");
        const runbook = readRunbooks().find(({ alert }) => alert === name);
        assert.equal(annotations["runbook_url"], `{{ $externalLabels.runbook_base }}${runbook?.url}`);
      }
    });

    test(`${name} has tests: it fires, does not fire just below its limit, and resolves`, () => {
      const cases = testFiles.flatMap(([, { tests }]) =>
        tests.map(({ promql_expr_test: checks = [] }) =>
          checks
            .filter(({ expr }) => expr === `ALERTS{alertname="${name}",alertstate="firing"}`)
            .map(({ exp_samples: samples }) => samples.length > 0),
        ),
      );
      const shapes = cases
        .filter((checks) => checks.length > 0)
        .map((checks) => checks.map((fires) => (fires ? "!" : ".")).join(""));
      assert.ok(
        shapes.some((shape) => /^\.+!+\.+$/.test(shape)),
        `quiet, firing and quiet again: ${shapes.join(" ")}`,
      );
      assert.ok(
        shapes.some((shape) => /^\.+$/.test(shape)),
        `a near miss: ${shapes.join(" ")}`,
      );
    });
  }
});

describe("the runbooks", () => {
  const runbooks = readRunbooks();

  test("exist for every alert, and for nothing else", () => {
    assert.deepEqual(runbooks.map(({ alert }) => alert).toSorted(), alertNames.toSorted());
  });

  for (const { alert: name, text } of runbooks) {
    test(`that of ${name} has a meaning, commands and a fix, and uses only commands and metrics that exist`, async () => {
      assert.match(text, /^[^`\n].*\n```sh\n[^]*```\n.*\w/);
      const snippets = parseSnippets(text);
      for (const { info } of snippets) assert.match(info, /^(?:sh|promql|toml)$/);
      const shell = snippets.filter(({ info }) => info === "sh").map((snippet) => snippet.text);
      const first = (alerts.find(({ alert }) => alert === name)?.annotations?.["run"] ?? "")
        .replaceAll(/\{\{ if .*? end \}\}/g, "")
        .replaceAll("{{ $labels.blixard_backup_target }}", "TARGET")
        .replaceAll("{{ $labels.blixard_certificate_name }}", "NAME")
        .replaceAll(/\{\{ \$labels\.blixard_(\w+)_name \}\}/g, (_, kind: string) => kind.toUpperCase());
      assert.ok(
        shell.some((part) => part.includes(first)),
        `what the alert says to run: ${first}`,
      );
      for (const part of shell) {
        const parsed = spawnSync("bash", ["-n"], { input: part, encoding: "utf8" });
        assert.equal(parsed.status, 0, parsed.stderr);
      }
      const inline = [...text.matchAll(/`(blixard [^`\n]+)`/g)].map(([, command = ""]) => command);
      for (const line of [...shell.join("").split("\n"), ...inline]) await checkCommands(line);

      const catalogue = withRecorded();
      for (const { text: query } of snippets.filter(({ info }) => info === "promql")) {
        assert.deepEqual(checkPromql(query, catalogue).problems, []);
      }
      for (const [, metric = ""] of text.matchAll(/`(blixard_\w+)`/g)) {
        assert.ok(registered.families.has(metric) || registered.histograms.has(metric), metric);
      }
    });
  }
});

/** Parses every `blixard …` in a line with the real CLI's parser. */
async function checkCommands(line: string): Promise<void> {
  for (const [, command = ""] of line.matchAll(/(?:^|[|;(]|&& |sudo )\s*blixard ([^|;&)#]+)/g)) {
    const found = await findCommand(allCommands, command.trim().split(/\s+/));
    assert.ok(found !== undefined, `blixard ${command}`);
    const words = found.rest.map((word) => word.replaceAll(/["']/g, ""));
    parseCommandLine(found.name, found.command, words, 100);
  }
}

test("each service level has a fast and a slow alert", () => {
  const burning = Map.groupBy(
    alerts.filter(({ alert }) => alert.endsWith("BudgetBurning")),
    ({ alert }) => alert,
  );
  assert.equal(burning.size, 3);
  for (const entries of burning.values()) {
    assert.deepEqual(
      entries.map(({ labels }) => labels?.["severity"]),
      ["critical", "warning"],
    );
  }
});
