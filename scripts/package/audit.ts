/** Asks the npm registry for known vulnerabilities of all locked packages, and compares them with our explanations. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { z } from "zod";
import { tryCommand } from "../setup/run-command.mjs";
import { repositoryDir } from "../test/repository.ts";

/** For the URL of each advisory, it says why Blixard is not affected. */
const EXPLANATIONS_FILE = ".ci/explained-advisories.json";

const explanationsSchema = z.record(z.url(), z.string().min(1));
const advisorySchema = z.object({ name: z.string(), title: z.string(), severity: z.string(), url: z.string() });
/** A name in `via` is another package of the report, which has the advisory. */
const reportSchema = z.object({
  vulnerabilities: z.record(z.string(), z.object({ via: z.array(z.union([z.string(), advisorySchema])) })),
});

/** @throws if there is no answer, if an advisory has no explanation, or if an explanation is no longer needed */
export async function auditPackages(): Promise<void> {
  const explained = explanationsSchema.parse(JSON.parse(readFileSync(join(repositoryDir, EXPLANATIONS_FILE), "utf8")));
  const advisories = await listAdvisories();
  const problems = [
    ...advisories
      .filter(({ url }) => !(url in explained))
      .map(({ name, title, severity, url }) => `${name}: ${title} (${severity}): ${url}`),
    ...Object.keys(explained)
      .filter((url) => advisories.every((advisory) => advisory.url !== url))
      .map((url) => `${url} no longer applies, so remove its explanation`),
  ];
  if (problems.length === 0) return;
  const advice = `Update each package, or say in ${EXPLANATIONS_FILE} why Blixard is not affected.`;
  throw new Error(["`npm audit` is neither clean nor explained.", ...problems, advice].join("\n"));
}

async function listAdvisories(): Promise<z.infer<typeof advisorySchema>[]> {
  // The bundles contain development dependencies too. Offline, npm would report a clean result without asking.
  const options = ["--json", "--include=dev", "--include=optional", "--no-offline"];
  const { stdout, stderr } = await tryCommand(["npm", "audit", ...options], { cwd: repositoryDir });
  const report = reportSchema.safeParse(stdout.startsWith("{") ? JSON.parse(stdout) : undefined);
  if (!report.success) {
    const advice = "Use a registry that answers audits. To build without that proof, add --without-audit.";
    throw new Error(`\`npm audit\` has failed.\n${stderr}${advice}`);
  }
  return Object.values(report.data.vulnerabilities).flatMap(({ via }) => via.filter((by) => typeof by !== "string"));
}
