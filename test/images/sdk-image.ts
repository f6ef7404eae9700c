/**
 * A container image with a program for each SDK of OpenTelemetry. The SDKs are not pinned: they are the newest ones at
 * the time of the build. It is kept in the cache, and needs pip, npm and Go.
 */
import { createHash } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { findTool } from "#process/find-tool.ts";
import { buildInCache } from "#test/support/debian-tree.ts";
import { imageTools } from "#test/support/image-files.ts";

const BUILD = String.raw`
umoci=$1 node=$2 programs=$3
mmdebstrap --quiet --variant=extract --include=python3,coreutils,dash,libstdc++6,libatomic1 bookworm root
rm -rf root/usr/share/doc root/usr/share/locale root/usr/share/man root/usr/share/perl root/usr/lib/*/perl
echo 'root:x:0:0::/:/bin/sh' >root/etc/passwd
mkdir -p root/app go
cp "$programs/shop.py" "$node" root/app
cp "$programs/shop-node" root/app/shop.cjs
python3 -m pip install --quiet --target root/app --python-version 3.11 --only-binary :all: --no-compile \
	opentelemetry-sdk opentelemetry-exporter-otlp-proto-grpc
# Without KVM, compiling them in the guest would take a minute.
chroot root /usr/bin/python3 -m compileall -q -x /app/node_modules /app /usr/lib/python3.11
# npm chooses versions for the Node.js that runs it, so that must be the one of the image.
PATH=$(dirname "$node"):$PATH npm install --silent --ignore-scripts --prefix root/app @opentelemetry/api @opentelemetry/sdk-node
find root/app/node_modules \( -name '*.map' -o -name '*.ts' \) -type f -delete
cp "$programs/shop.go" go
(cd go && go mod init shop && go mod tidy && CGO_ENABLED=0 go build) >&2
mv go/shop root/app
$umoci init --layout layout
$umoci new --image layout:sdks
$umoci insert --image layout:sdks root /
$umoci config --image layout:sdks --config.env PATH=/app:/usr/bin:/bin --config.workingdir /app
{
	grep 'otel/sdk ' go/go.mod
	ls -d root/app/opentelemetry_sdk-*
	grep -m 1 '"version"' root/app/node_modules/@opentelemetry/sdk-node/package.json
} >versions
rm -rf root go
`;

/** Resolves with the source for `image import`, and the versions of the SDKs. */
export async function buildSdkImage(): Promise<{ readonly source: string; readonly versions: string }> {
  const programs = join(import.meta.dirname, "sdk-programs");
  const content = createHash("sha256");
  for (const name of readdirSync(programs)) content.update(readFileSync(join(programs, name)));
  const args = [findTool("umoci", imageTools.tools), process.execPath, programs, content.digest("hex")];
  const folder = await buildInCache("sdks", BUILD, args);
  return { source: `oci:${join(folder, "layout")}:sdks`, versions: readFileSync(join(folder, "versions"), "utf8") };
}
