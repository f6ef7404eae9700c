// The expected values are those that `docker-compose config` prints.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ComposeScene, convertProject, problemsOfProject } from "#test/support/compose-project.ts";

const web = (...lines: readonly string[]): string =>
  `services:\n  web:\n${["image: app", ...lines].map((line) => `    ${line}\n`).join("")}`;
const sentToWeb = (text: string, scene?: ComposeScene) => convertProject(text, scene).sent("group", "shop-web");

test("a scalar without quotes reaches the program as it does in Compose", () => {
  const { environment } = sentToWeb(
    web(
      "environment: { A: 1.10, B: 0755, C: no, D: True, E: 22:22, F: 1_000, G: 100000000.0, H: 089, I: '1.10', J: 2020-01-01, K: }",
    ),
  );
  assert.deepEqual(environment, [
    ...["A=1.1", "B=493", "C=no", "D=true", "E=22:22", "F=1000", "G=1e+08", "H=89", "I=1.10"],
    "J=2020-01-01 00:00:00 +0000 UTC",
  ]);
});

test("a command is split as in Compose, which ends it at an operator of the shell", () => {
  const commandOf = (line: string) => sentToWeb(web(`command: ${JSON.stringify(line)}`))["command"];
  assert.deepEqual(commandOf(String.raw`a "b \"c\"" 'd\e' f\ g "" $$(h i) #j`), [
    "a",
    'b "c"',
    "d\\e",
    "f g",
    "",
    "$(h i)",
    "#j",
  ]);
  assert.deepEqual(commandOf("a x2 2>&1 b"), ["a", "x2"]);
  assert.match(convertProject(web("command: a && b")).notes, /^compose.yaml:4:5: services.web.command: .* ends before/);
  assert.match(problemsOfProject(web(`command: a "b`)).join(), /compose.yaml:4:5: .*open quote/);
  assert.deepEqual(sentToWeb(web("entrypoint: []", "command: [a]"))["entrypoint"], [""]);
});

test("the shell overrides .env, and every form of interpolation works", () => {
  const text = web(
    "environment:",
    ...[
      "A=$ONE ${TWO}",
      "B=${NONE:-${ONE}} ${EMPTY-x} ${EMPTY:-y}",
      "C=${ONE:+z}$$ONE",
      "TWO",
      "NONE",
      "D=${COMPOSE_PROJECT_NAME}",
    ].map((item) => `  - ${item}`),
  );
  const scene = { files: { ".env": "ONE=1\nTWO=old\nEMPTY=\n" }, environment: { TWO: "2" } };
  assert.deepEqual(sentToWeb(text, scene)["environment"], ["A=1 2", "B=1  y", "C=z$ONE", "TWO=2", "D=shop"]);
  assert.match(
    problemsOfProject(web("user: ${WHO:?name a user}")).join(),
    /:4:5: services.web.user: .*WHO.*name a user/,
  );
  assert.match(convertProject(web("user: ${WHO}")).notes, /the variable WHO is not set/);
});

test("a file gives the same result with CRLF, a byte order mark and trailing spaces", () => {
  const text = web("env_file: web.env", "command: >", "  serve", "  --port ${PORT}", "ports:", '  - "${PORT}:80"');
  const read = (save: (clean: string) => string) => {
    const files = { ".env": save("PORT=8080\n"), "web.env": save("A='1 2'\nB=3\n") };
    const project = convertProject(save(text), { files });
    return [project.toml, project.sent("group", "shop-web")];
  };
  assert.deepEqual(
    read((clean) => `\uFEFF${clean.replaceAll("\n", " \r\n")}`),
    read((clean) => clean),
  );
});

test("a later file replaces commands, merges variables and mounts, adds ports, and can reset a key", () => {
  const base = web(
    ...["command: a b", "environment: [A=1, B=2]", "ports: ['80:80']", "tmpfs: /one", "user: old"],
    ...["volumes: [/var/run/docker.sock:/socket]", "sysctls: { net.core.somaxconn: 1 }"],
  );
  const override = web(
    ...["command: [c]", "environment: { B: 3 }", "ports: ['80:80', '81:81']", "tmpfs: [/two]", "user: !reset null"],
    ...["volumes: [{ type: tmpfs, target: /socket }]", "sysctls: !override [vm.swappiness=1]"],
  );
  const project = convertProject(base, { overrides: [override] });
  const { command, environment, tmpfs, user, sysctls } = project.table("group", "shop-web");
  assert.deepEqual([command, environment, user], [["c"], { A: "1", B: "3" }, undefined]);
  assert.deepEqual([tmpfs, sysctls], [["/one", "/two", "/socket"], ["vm.swappiness=1"]]);
  assert.deepEqual(project.table("service", "shop-web-ports")["publish"], ["0.0.0.0:80", "0.0.0.0:81"]);
});

test("anchors, extends and include bring their values, with the paths and variables of their own folders", () => {
  const text = `x-common: &common { environment: { A: 1 }, user: common }
include: [parts/cache.yaml]
services:
  web:
    <<: *common
    user: own
    extends: { file: base/base.yaml, service: app }`;
  const files = {
    "base/base.yaml":
      "services: { root: { image: app, env_file: app.env }, app: { extends: root, environment: [B=2] } }",
    "base/app.env": "C=3",
    "parts/cache.yaml":
      "services: { cache: { image: redis, command: 'serve ${SIZE}', volumes: [./cache.conf:/cache.conf:ro] } }",
    "parts/cache.conf": "",
    "parts/.env": "SIZE=5",
  };
  const project = convertProject(text, { files });
  const { environment, user } = project.sent("group", "shop-web");
  assert.deepEqual([environment, user], [["B=2", "A=1", "C=3"], "own"]);
  assert.deepEqual(project.sent("group", "shop-cache")["command"], ["serve", "5"]);
  assert.deepEqual(project.table("group", "shop-cache")["files"], ["./parts/cache.conf:/cache.conf:ro"]);
});

test("circles of extends, include and depends_on are refused", () => {
  assert.match(
    problemsOfProject("services: { a: { extends: b }, b: { extends: a } }").join(),
    /extend each other in a circle/,
  );
  assert.match(problemsOfProject("include: [compose.yaml]").join(), /include each other in a circle/);
  assert.match(problemsOfProject(web("depends_on: [web]")).join(), /wait for each other in a circle/);
});

test("only the services of the chosen profiles count, also for refusals", () => {
  const text = `${web()}  debug: { image: app, profiles: [debug] }\n  agent: { image: app, profiles: [host], network_mode: host }`;
  const namesOf = (scene: ComposeScene) =>
    convertProject(text, scene)
      .all("group")
      .map(({ name }) => name);
  assert.deepEqual(namesOf({}), ["shop-web"]);
  assert.deepEqual(namesOf({ profiles: ["debug"] }), ["shop-web", "shop-debug"]);
  assert.deepEqual(namesOf({ files: { ".env": "COMPOSE_PROFILES=debug" } }), ["shop-web", "shop-debug"]);
  assert.match(problemsOfProject(text, { profiles: ["*"] }).join(), /network of the host/);
});

test("one run reports every problem with its line, also those that only the TOML shows", () => {
  const problems = problemsOfProject(
    web(
      ...[
        "enviroment: {}",
        "devices: [/dev/dri]",
        "network_mode: host",
        "volumes:",
        "  - /var/run/docker.sock:/var/run/docker.sock",
      ],
      ...["  - data:/data", "mem_limit: much", "x-blixard: { vcpu: 2 }", "x-blixrad: {}", "x-other: {}"],
    ),
  );
  const expected = [
    /^compose.yaml:4:5: services.web.enviroment: .*Did you mean "environment"\?/,
    /^compose.yaml:5:5: services.web.devices: .*no devices of the host. Remove it/,
    /^compose.yaml:6:5: services.web.network_mode: .*publish the program's ports/,
    /^compose.yaml:8:9: services.web.volumes: Docker's socket/,
    /^compose.yaml:9:9: services.web.volumes: there is no volume "data"/,
    /^compose.yaml:10:5: services.web.mem_limit: expected a size/,
    /^compose.yaml:11:18: services.web.x-blixard.vcpu: .*did you mean "vcpus"/,
    /^compose.yaml:12:5: services.web.x-blixrad: .*Did you mean "x-blixard"\?/,
  ];
  assert.equal(problems.length, expected.length, problems.join("\n"));
  for (const [index, pattern] of expected.entries()) assert.match(problems[index] ?? "", pattern);
});

test("a project whose name has only other scripts is refused", () => {
  assert.match(problemsOfProject(`name: 商店\n${web()}`).join(), /no Latin letter and no digit/);
});

test("an ignored key has one note for all its places, and none if it is turned off", () => {
  const { notes } = convertProject(
    `${web("tty: true", "privileged: false", "devices: []")}  other: { image: app, tty: true }`,
  );
  assert.match(notes, /^compose.yaml:4:5: services.web.tty and 1 more place: it is ignored. [^\n]*$/);
});

test("deep nesting and aliases that multiply are refused", () => {
  const levels = Array.from({ length: 9 }, (_, level) => `x-${level + 1}: &a${level + 1} [${`*a${level},`.repeat(9)}]`);
  assert.match(
    problemsOfProject([`x-0: &a0 ${"x".repeat(4000)}`, ...levels].join("\n")).join(),
    /^[^,]*characters, aliases resolved$/,
  );
  assert.match(problemsOfProject(`x-a: ${"[".repeat(40)}${"]".repeat(40)}`).join(), /nested deeper than 32 levels$/);
});
