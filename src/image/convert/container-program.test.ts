import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { planProgram } from "./container-program.ts";

test("the program of a container image gets its volumes and its stop signal", () => {
  const app = { Cmd: ["/app"], WorkingDir: "/srv" };
  const program = planProgram({ config: { ...app, StopSignal: "SIGQUIT", Volumes: { "/it's": {}, "/data": {} } } });
  assert.match(program, /stop_signal=3$/m);
  assert.match(program, / mkdir -p \/srv \/data '\/it'\\''s'; \}$/m);
  for (const [signal, expected] of [
    [undefined, "15"],
    ["int", "2"],
    ["RTMAX-1", "63"],
    ["9", "9"],
    ["SIGRTMIN+3", "37"],
  ]) {
    assert.match(planProgram({ config: { ...app, StopSignal: signal } }), new RegExp(`stop_signal=${expected}$`, "m"));
  }
  for (const StopSignal of ["$(reboot)", "SIGFOO", "0", "65"]) {
    assert.throws(() => planProgram({ config: { ...app, StopSignal } }), /unknown stop signal/);
  }
  const whole = { Entrypoint: ["/run.sh"], Cmd: ["serve", "all files"], Env: ["A=it's"], WorkingDir: "/srv" };
  const lines = planProgram({ config: whole }).split("\n");
  assert.equal(lines[2], String.raw`enter_image() { enter_container /srv 'A=it'\''s' "$@"; }`);
  assert.equal(lines[3], `image_program() { [ $# -gt 0 ] || set -- serve 'all files'; enter /run.sh "$@"; }`);
});

test('an image with `ENTRYPOINT [""]` runs its command, as in Docker', () => {
  const config = { Entrypoint: [""] };
  assert.match(planProgram({ config: { ...config, Cmd: ["serve"] } }), /set -- serve; enter +"\$@"/);
});

test("an image without a program runs the command of its VM, or says that it needs one", () => {
  for (const config of [{}, { Entrypoint: [""] }]) {
    const script = `${planProgram({ config })} enter() { "$@"; }; image_program "$@"`;
    const run = (...command: string[]) => spawnSync("sh", ["-c", script, "sh", ...command], { encoding: "utf8" });
    assert.partialDeepStrictEqual(run("echo", "served"), { status: 0, stdout: "served\n" });
    assert.partialDeepStrictEqual(run(), {
      status: 125,
      stdout: "The image has no ENTRYPOINT or CMD. Give the VM a command.\n",
    });
  }
});

test("an image that names no user, or only a group, runs as root", () => {
  for (const [User, expected] of [
    [undefined, "0"],
    ["", "0"],
    [":5", "0:5"],
    ["web:5", "web:5"],
  ]) {
    assert.match(planProgram({ config: { Cmd: ["/app"], User } }), new RegExp(`^user=${expected} `));
  }
});
