// `npm run package`: builds the Debian package, and prints its path.
//
//   npm run package                      blixard_VERSION-1_amd64.deb in the checkout
//   npm run package -- --out=DIRECTORY

import { join } from "node:path";
import { parseArgs } from "node:util";
import { buildPackage } from "./package/build-package.ts";

const { values } = parseArgs({ options: { out: { type: "string", default: join(import.meta.dirname, "..") } } });
console.log(await buildPackage({ outDir: values.out }));
