import assert from "node:assert/strict";
import { test } from "node:test";
import { type ImageConfig, imageConfigOf } from "#model/image/image-config.ts";
import { formatProgramScript, parseProgramScript } from "./program-script.ts";

function read(script: string): ImageConfig | undefined {
  const config = parseProgramScript(script);
  return config && imageConfigOf(config);
}

const SCRIPT_OF_0_2_0 = String.raw`user=web:5 stop_signal=3
make_folders() { chroot "${"$"}{root:-/container}" /run/blixard/busybox mkdir -p /srv /data '/it'\''s'; }
enter_image() { enter_container /srv 'A=it'\''s' B= "$@"; }
image_program() { [ $# -gt 0 ] || set -- serve 'all files'; enter /run.sh "$@"; }
with_volumes() { "$@" /data '/it'\''s'; }
with_health_check() { "$@" 3 /bin/sh -c 'a || b'; }
`;

test("the script of 0.2.0 gives the image's configuration, which gives the same script", () => {
  const config = read(SCRIPT_OF_0_2_0);
  assert.deepEqual(config, {
    user: "web:5",
    stopSignal: 3,
    workingDirectory: "/srv",
    volumes: ["/data", "/it's"],
    environment: ["A=it's", "B="],
    entrypoint: ["/run.sh"],
    command: ["serve", "all files"],
    exposedPorts: [],
    healthCheck: {
      command: ["/bin/sh", "-c", "a || b"],
      ...{ timeoutMs: 3_000, intervalMs: 30_000, startPeriodMs: 0, startIntervalMs: 5_000, retries: 3 },
    },
  });
  assert.equal(formatProgramScript(config), SCRIPT_OF_0_2_0);
});

test("the script of 0.1.0 names the image's volumes only among its folders", () => {
  const script = `user=0 stop_signal=15
make_folders() { chroot /container /run/blixard/busybox mkdir -p / data/ /var/db; }
enter_image() { enter_container / "$@"; }
image_program() { [ $# -gt 0 ] || set -- /app; enter  "$@"; }
`;
  const config = { Cmd: ["/app"], Volumes: { "/data": {}, "/var/db": {} } };
  assert.deepEqual(read(script), imageConfigOf({ config }));
});

test("words that look like the script's own text stay words", () => {
  const odd = ["", "; }\n", '"$@"', "'", "\\", "$(reboot)", "a stop_signal=9\nb", "; enter x", "grüß"];
  for (const config of [{}, { Env: odd, Entrypoint: odd, Cmd: odd, User: "a stop_signal=9" }, { Entrypoint: odd }]) {
    assert.deepEqual(read(formatProgramScript(imageConfigOf({ config }))), imageConfigOf({ config }));
  }
});

test("a script that no release has written is not read", () => {
  for (const script of ["", `${SCRIPT_OF_0_2_0}reboot\n`, SCRIPT_OF_0_2_0.replace("B=", "B=$(reboot)")]) {
    assert.equal(read(script), undefined);
  }
});
