/** The newest Collector accepts every shipped configuration, and older ones do after the command in the documents. */
import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { globSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { describe, it } from "node:test";
import { type BackendName, backendPath } from "#test/stack/support/backends.ts";

const folder = join(import.meta.dirname, "../../deploy/otel-collector");
const files = globSync(join(folder, "*.yaml"))
  .filter((file) => basename(file) !== "builder.yaml")
  .toSorted();

/** Variables that an operator sets. Values of digits need quotes, as otlp.yaml says. */
const environment: Readonly<Record<string, string>> = {
  AWS_REGION: "eu-central-1",
  DD_API_KEY: "0123456789abcdef0123456789abcdef",
  DD_SITE: "datadoghq.eu",
  GRAFANA_CLOUD_BASIC_AUTH: "MTIzNDU2OnRva2Vu",
  GRAFANA_CLOUD_OTLP_ENDPOINT: "https://otlp-gateway-prod-us-central-0.grafana.net/otlp",
  OTLP_API_KEY: "3f9c01e7",
  OTLP_ENDPOINT: "collector.example:4317",
  OTLP_TENANT: '"42"',
};

/** Only one Collector has Datadog's components. Otherwise it has the same components as the others. */
const collectors: readonly { readonly name: BackendName; readonly hasDatadog: boolean }[] = [
  { name: "collector-oldest", hasDatadog: false },
  { name: "collector", hasDatadog: false },
  { name: "collector-datadog", hasDatadog: true },
];

function configFor(collector: BackendName, file: string): string {
  if (collector === "collector") return `yaml:${readFileSync(file, "utf8")}`;
  const guide = readFileSync(join(folder, "../../docs/how-to/integrations.md"), "utf8");
  const [forOlder, forOldest] = Array.from(guide.matchAll(/^sed '(.*)'/gm), ([, each]) => each);
  assert.ok(forOlder && forOldest, "the guide has two commands for older Collectors");
  const script = collector === "collector-oldest" ? `${forOlder}; ${forOldest}` : forOlder;
  return `yaml:${execFileSync("sed", [script, file], { encoding: "utf8" })}`;
}

describe("the Collector's configurations", () => {
  for (const { name, hasDatadog } of collectors) {
    for (const file of files.filter((path) => hasDatadog || basename(path) !== "datadog.yaml")) {
      it(`${basename(file)} loads on ${name}`, async () => {
        assert.equal(await validate(backendPath(name), configFor(name, file), environment), "");
      });
    }

    it(`with a mistake does not load on ${name}`, async () => {
      const mistaken = configFor(name, join(folder, "otlp.yaml")).replace("limit_mib", "limit_gib");
      assert.match(await validate(backendPath(name), mistaken, environment), /invalid keys: limit_gib/);
    });
  }

  it("list all required variables in their first lines", () => {
    for (const file of files) {
      const text = readFileSync(file, "utf8");
      const head = /^(?:#.*\n)*/.exec(text)?.[0] ?? "";
      const needed = new Set([...text.matchAll(/\$\{env:(\w+)\}/g)].map(([, variable = ""]) => variable));
      assert.deepEqual(
        [...needed].filter((variable) => !head.includes(`${variable}=`)),
        [],
        basename(file),
      );
    }
  });
});

/** Error message. Empty if the configuration is valid. */
function validate(collector: string, config: string, env: Readonly<Record<string, string>>): Promise<string> {
  return new Promise((resolve) => {
    execFile(collector, ["validate", "--config", config], { env, timeout: 120_000 }, (error, stdout, stderr) => {
      resolve(error === null ? "" : `${error.message}\n${stdout}${stderr}`);
    });
  });
}
