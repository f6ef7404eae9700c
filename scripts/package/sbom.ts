/**
 * Renders the list of the software in a package, in the format CycloneDX 1.6. The list has neither a time nor a serial
 * number, so that each build has the same bytes.
 */
import type { Part } from "./parts.ts";

/** Each package contains its list under this name. */
export const SBOM_FILE = "sbom.cdx.json";

interface Subject {
  readonly type: "application" | "library";
  readonly name: string;
  readonly version: string;
}

export function renderSbom(subject: Subject, parts: readonly Part[]): string {
  const sbom = {
    bomFormat: "CycloneDX",
    specVersion: "1.6",
    version: 1,
    metadata: { component: { ...subject, "bom-ref": subject.name, licenses: [{ expression: "Apache-2.0" }] } },
    components: parts.map(toComponent),
    dependencies: [{ ref: subject.name, dependsOn: parts.map(({ purl }) => purl) }],
  };
  return `${JSON.stringify(sbom, undefined, 2)}\n`;
}

function toComponent({ name, version, purl, licence, sourcePackages, libraries }: Part) {
  return {
    type: "library",
    "bom-ref": purl,
    name,
    version,
    purl,
    licenses: [{ expression: licence }],
    properties: sourcePackages?.map((value) => ({ name: "blixard:source-package", value })),
    components: libraries && Object.entries(libraries).map(toLibrary),
  };
}

function toLibrary([name, version]: readonly [string, string]) {
  return { type: "library", name, version };
}
