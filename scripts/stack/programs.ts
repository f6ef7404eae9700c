/**
 * Third-party programs for the tests of `deploy/`. Each has an exact version and is built from its Go module.
 * `build-plan.ts` derives the commands from this table. If a recipe changes, the program is built again.
 */

export const PROGRAM_NAMES = [
  "collector",
  "collector-oldest",
  "collector-datadog",
  "jaeger",
  "prometheus",
  "promtool",
  "victorialogs",
] as const;

export type ProgramName = (typeof PROGRAM_NAMES)[number];

export interface Program {
  readonly name: ProgramName;
  /** Without a leading v. */
  readonly version: string;
  /** Name of the executable. */
  readonly executable: string;
  readonly recipe: CollectorRecipe | ModuleRecipe;
}

/** Built with the Collector's builder of the same version, from `deploy/otel-collector/builder.yaml`. */
export interface CollectorRecipe {
  readonly kind: "collector";
  /** Components in addition to those in the manifest: Go modules by section. */
  readonly additions: Readonly<Record<string, readonly string[]>>;
  /** Go modules of the manifest that are left out. */
  readonly omissions?: readonly string[];
  readonly tags?: readonly string[];
}

/**
 * Built in a copy of its module, because Go ignores `replace` directives of dependencies, and these projects need them.
 */
export interface ModuleRecipe {
  readonly kind: "module";
  readonly module: string;
  readonly moduleVersion: string;
  /** Main package, relative to the module. */
  readonly package: string;
  readonly tags?: readonly string[];
}

/**
 * Leaves out discovery through the APIs of clouds, which is most of the code. Discovery by file and HTTP stays. Older
 * Collectors ignore it.
 */
const WITHOUT_CLOUDS = ["remove_all_sd"];

const contrib = "github.com/open-telemetry/opentelemetry-collector-contrib";

export const PROGRAMS: Readonly<Record<ProgramName, Program>> = {
  /** The newest version for which all modules exist that we use. */
  collector: {
    name: "collector",
    version: "0.159.0",
    executable: "otelcol-blixard",
    recipe: { kind: "collector", additions: {}, tags: WITHOUT_CLOUDS },
  },
  "collector-oldest": {
    name: "collector-oldest",
    version: "0.100.0",
    executable: "otelcol-blixard",
    // The stock image of this version lacks it too.
    recipe: { kind: "collector", additions: {}, omissions: [`${contrib}/processor/deltatocumulativeprocessor`] },
  },
  /** The newest version with Datadog's exporter and connector, which make up most of its size. */
  "collector-datadog": {
    name: "collector-datadog",
    version: "0.139.0",
    executable: "otelcol-blixard",
    recipe: {
      kind: "collector",
      tags: WITHOUT_CLOUDS,
      additions: {
        exporters: [`${contrib}/exporter/datadogexporter`],
        connectors: [`${contrib}/connector/datadogconnector`],
      },
    },
  },
  jaeger: {
    name: "jaeger",
    version: "1.76.0",
    executable: "jaeger",
    recipe: {
      kind: "module",
      module: "github.com/jaegertracing/jaeger",
      moduleVersion: "v1.76.0",
      package: "./cmd/jaeger",
    },
  },
  prometheus: {
    name: "prometheus",
    version: "3.16.0",
    executable: "prometheus",
    recipe: {
      kind: "module",
      module: "github.com/prometheus/prometheus",
      moduleVersion: "v0.316.0",
      package: "./cmd/prometheus",
      tags: WITHOUT_CLOUDS,
    },
  },
  /** Tests the shipped rules with the current version of Prometheus. */
  promtool: {
    name: "promtool",
    version: "3.16.0",
    executable: "promtool",
    recipe: {
      kind: "module",
      module: "github.com/prometheus/prometheus",
      moduleVersion: "v0.316.0",
      package: "./cmd/promtool",
      tags: WITHOUT_CLOUDS,
    },
  },
  victorialogs: {
    name: "victorialogs",
    version: "1.52.2",
    executable: "victoria-logs",
    recipe: {
      kind: "module",
      module: "github.com/VictoriaMetrics/VictoriaLogs",
      moduleVersion: "v1.52.2",
      package: "./app/victoria-logs",
    },
  },
};
