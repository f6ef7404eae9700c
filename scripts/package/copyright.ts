/** Renders the licences of Blixard and of everything that a package contains. */
import type { Part } from "./parts.ts";

const APACHE = "The Apache License, Version 2.0, is in /usr/share/common-licenses/Apache-2.0.";
/** Debian refers to common licences instead of repeating them. Some copies lack the last line. */
const APACHE_TEXT =
  /Apache License\s+Version 2\.0, January 2004.*?warranty\s+or\s+additional\s+liability\.(\s+END OF TERMS AND CONDITIONS)?/gs;

const INTRODUCTION = `Blixard
Copyright the Blixard authors. Licensed under the Apache License, Version 2.0.
${APACHE}

The package also contains the following software of others. The demo image has
programs under the GPL and the LGPL. They are taken from packages of the
distribution that built it, and their code is unchanged. Each entry names the
exact source packages. To get one, run "apt-get source NAME=VERSION" there;
https://snapshot.debian.org keeps all versions of Debian's packages.
`;

/** The copyright file of the Debian package. */
export function renderCopyright(parts: readonly Part[]): string {
  const shortened = parts.map((part) => ({ ...part, licenceText: part.licenceText.replaceAll(APACHE_TEXT, APACHE) }));
  return `${INTRODUCTION}\n${renderLicences(shortened)}`;
}

export function renderLicences(parts: readonly Part[]): string {
  const rule = "=".repeat(79);
  return parts
    .map((part) => `${rule}\n${titleOf(part)}\n${rule}\n${part.licenceText.trim()}\n`)
    .join("\n")
    .replaceAll("\r", "");
}

function titleOf({ name, version, licence, sourcePackages }: Part): string {
  const title = `${name} ${version}: ${licence}`;
  return sourcePackages === undefined ? title : `${title}\nIn the demo image. Source: ${sourcePackages.join(" ")}`;
}
