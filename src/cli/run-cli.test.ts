import assert from "node:assert/strict";
import { fstatSync } from "node:fs";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import { ErrorDetailSchema } from "#gen/api/blixard/v1/common_pb.ts";
import { ListVmsResponseSchema, VmState } from "#gen/api/blixard/v1/vm_pb.ts";
import { FakeCliIo } from "#test/support/fake-cli-io.ts";
import { FakeNode } from "#test/support/fake-node.ts";
import { writeDataTime } from "#wire/data-time.ts";
import { allCommands, nouns, verbsAfter } from "./all-commands.ts";
import { runCli } from "./run-cli.ts";

test("a mistyped word causes a suggestion and exit code 2, and starts nothing", async () => {
  const cases = [
    [["vn", "list"], /there is no command "vn".*next: Did you mean `blixard vm`\?/s],
    [["vm", "lst"], /there is no command "vm lst".*Did you mean `blixard vm list`\?/s],
    [["explain", "db"], /Did you mean `blixard explain vm NAME`\?/],
    [["node", "rum", "--config", "x"], /Did you mean `blixard node run`\?/],
    [["vm", "list", "--ouput", "json"], /unknown option '--ouput'.*Did you mean --output\?/s],
    [["completion", "bahs"], /"bahs" is not one of bash, zsh, fish.*Did you mean bash\?/s],
    [["vm", "get", "a", "b"], /too many arguments\. Expected 1 argument but got 2: a, b \(USAGE\)/],
    [
      ["vm", "create", "a", "b"],
      /"b" is one word too many \(USAGE\)\n {2}next: Use an option, such as --image, or write a command after `--`\./,
    ],
    [["secret", "create", "db", "hush"], /^(?!.*hush).*Give the value on standard input/s],
    [["logs", "web", "--since", "1m", "--until", "5m"], /--until is before --since/],
    [["logs", "group/web", "--run", "1"], /only a job has runs/],
    [["__proto__"], /there is no command/],
    [["vm", "constructor"], /there is no command/],
  ] as const;
  for (const [argv, expected] of cases) {
    const io = new FakeCliIo();
    assert.equal(await runCli(argv, io), 2, argv.join(" "));
    assert.match(io.errors, expected);
    assert.equal(io.output, "");
  }
});

test("words of similar tools lead to the equivalent command", async () => {
  const cases = {
    start: "vm start",
    "group logs": "logs group/NAME",
    ps: "vm list",
    import: "image import",
    drain: "node drain",
    images: "image",
    "vm rm": "vm delete",
    "vm ls": "vm list",
    "vm show": "vm get",
    "image pull": "image import",
    "node ls": "node list",
    "cluster info": "cluster status",
  };
  for (const [words, meant] of Object.entries(cases)) {
    const io = new FakeCliIo();
    assert.equal(await runCli([...words.split(" "), "web"], io), 2, words);
    assert.match(io.errors, new RegExp(`next: Did you mean \`blixard ${meant}\`\\?`), words);
  }
});

test("every command has a help page with examples, and every example parses", async () => {
  const commands = Object.entries(allCommands);
  for (const [name, load] of commands) {
    const words = name.split(" ");
    const io = new FakeCliIo();
    assert.equal(await runCli([...words, "--help"], io), 0);
    assert.match(io.output, new RegExp(`^Usage: blixard ${words.join(" ")}`));
    assert.match(io.output, /\nExamples:\n {2}# /, words.join(" "));
    const examples = Object.values((await load()).examples);
    assert.ok(examples.length > 0);
    assert.ok(
      examples.some((command) => command.includes(`blixard ${words.join(" ")}`)),
      words.join(" "),
    );
  }
});

test("help is available for everything, for a noun and for a verb, in the usual ways", async () => {
  for (const argv of [[], ["--help"], ["-h"], ["help"], ["help", "vm"], ["vm", "--help"], ["help", "vm", "create"]]) {
    const io = new FakeCliIo();
    assert.equal(await runCli(argv, io), 0, argv.join(" "));
    assert.match(io.output, /^Usage: blixard/);
  }
  assert.equal(await runCli(["vm"], new FakeCliIo()), 2);
});

test("the help of a noun lists all its verbs", async () => {
  for (const noun of Object.keys(nouns)) {
    const io = new FakeCliIo();
    assert.equal(await runCli([noun, "--help"], io), 0, noun);
    for (const verb of verbsAfter([noun])) assert.match(io.output, new RegExp(`^  ${verb} `, "m"), `${noun} ${verb}`);
  }
});

test("commands with two words have a help page of their own", async () => {
  for (const [words, exitCode] of [
    [["vm", "snapshot", "--help"], 0],
    [["help", "vm", "snapshot"], 0],
    [["vm", "snapshot"], 2],
  ] as const) {
    const io = new FakeCliIo();
    assert.equal(await runCli(words, io), exitCode);
    assert.match(io.output, /^Usage: blixard vm snapshot/);
    assert.deepEqual(io.output.match(/^ {2}[a-z]+ /gm), ["  create ", "  list ", "  restore ", "  delete "]);
  }
});

test("`help` before any part of a command shows the command's help, and never runs it", async () => {
  for (const [argv, usage] of [
    [["help", "vm", "snapshot", "create"], "blixard vm snapshot create"],
    [["vm", "help", "create"], "blixard vm create"],
    [["vm", "help", "delete", "web", "--", "db"], "blixard vm delete"],
    [["vm", "help", "help"], "blixard vm"],
  ] as const) {
    const io = new FakeCliIo();
    assert.equal(await runCli(argv, io), 0, io.errors);
    assert.ok(io.output.startsWith(`Usage: ${usage} `), io.output);
  }
});

test("help fits the terminal", async () => {
  const io = new FakeCliIo({ columns: 100 });
  await runCli(["vm", "create", "--help"], io);
  const options = io.output.slice(0, io.output.indexOf("Examples:")).split("\n");
  for (const line of options) assert.ok(line.length <= 100, line);
});

test("--version prints the version", async () => {
  for (const word of ["--version", "version"]) {
    const io = new FakeCliIo();
    assert.equal(await runCli([word], io), 0);
    assert.match(io.output, /^blixard \d+\.\d+\.\d+\n$/);
  }
});

test("the exit code shows who has to fix the error", async () => {
  const failWith = (code: Code, detail: { code: string; fault: string }): Promise<FakeNode> =>
    FakeNode.start({
      vms: {
        listVms: () => {
          throw new ConnectError("no", code, undefined, [{ desc: ErrorDetailSchema, value: detail }]);
        },
      },
    });
  const cases = [
    [Code.NotFound, { code: "VM_NOT_FOUND", fault: "user" }, 1],
    [Code.Internal, { code: "INTERNAL", fault: "system" }, 3],
    [Code.Unavailable, { code: "STORE_UNAVAILABLE", fault: "system" }, 3],
    [Code.FailedPrecondition, { code: "A_CODE_OF_A_NEWER_NODE", fault: "user" }, 1],
    [Code.Internal, { code: "A_CODE_OF_A_NEWER_NODE", fault: "system" }, 3],
  ] as const;
  for (const [code, detail, expected] of cases) {
    await using node = await failWith(code, detail);
    const io = new FakeCliIo({ environment: node.environment });
    assert.equal(await runCli(["vm", "list"], io), expected, detail.code);
    assert.match(io.errors, new RegExp(`\\(${detail.code}\\)`));
  }
});

test("an error shows its code, every cause once and a hint; with -o json as one JSON object", async () => {
  const value = {
    code: "VM_NOT_FOUND",
    fault: "user",
    hint: "List them.",
    causes: ["the record is gone", "it was deleted"],
    field: "vm",
  };
  await using node = await FakeNode.start({
    vms: {
      getVm: () => {
        throw new ConnectError("there is no VM web", Code.NotFound, undefined, [{ desc: ErrorDetailSchema, value }]);
      },
    },
  });
  const people = new FakeCliIo({ environment: node.environment });
  assert.equal(await runCli(["vm", "get", "web"], people), 1);
  assert.equal(
    people.errors,
    "error: there is no VM web (VM_NOT_FOUND)\n  caused by: the record is gone\n  caused by: it was deleted\n  next: List them.\n",
  );
  for (const flag of [["-o", "json"], ["-ojson"], ["--output=json"]]) {
    const programs = new FakeCliIo({ environment: node.environment });
    assert.equal(await runCli(["vm", "get", "web", ...flag], programs), 1);
    assert.deepEqual(JSON.parse(programs.errors), {
      error: {
        code: "VM_NOT_FOUND",
        message: "there is no VM web",
        causes: ["the record is gone", "it was deleted"],
        hint: "List them.",
        field: "vm",
        fault: "user",
        exitCode: 1,
      },
    });
  }
  const usage = new FakeCliIo();
  assert.equal(await runCli(["vm", "lst", "-o", "json"], usage), 2);
  assert.equal(JSON.parse(usage.errors).error.code, "USAGE");
});

test("output of a node cannot control the terminal", async () => {
  await using node = await FakeNode.start({
    vms: {
      listVms: () =>
        create(ListVmsResponseSchema, {
          vms: [{ name: "a\u001B[2Jb\nc", status: { state: VmState.FAILED, message: "\u001B]0;title\u0007x\u202E" } }],
        }),
      getVm: () => {
        throw new ConnectError("bad \u001B[31m\u009B news", Code.Internal);
      },
    },
  });
  const io = new FakeCliIo({ environment: { ...node.environment, NO_COLOR: "1" }, terminal: true, columns: 200 });
  assert.equal(await runCli(["vm", "list"], io), 0);
  assert.equal(await runCli(["vm", "get", "x"], io), 3);
  assert.doesNotMatch(io.output + io.errors, /[\u0000-\u0009\u000B-\u001F\u007F-\u009F\u202E]/);
  assert.match(io.output, /a \[2Jb c/);
});

test("an unreachable node is named, with a hint and exit code 3", async () => {
  const nowhere = new FakeCliIo({
    environment: { BLIXARD_NODE__RUN_DIR: "/nonexistent", BLIXARD_DATA_DIR: "/nonexistent/data" },
  });
  assert.equal(await runCli(["vm", "list"], nowhere), 3);
  assert.match(
    nowhere.errors,
    /no node is running with the data directory \/nonexistent\/data \(NODE_UNREACHABLE\).*next: Start one with/s,
  );
  const gone = new FakeCliIo();
  assert.equal(await runCli(["vm", "list", "--endpoint", "unix:/nonexistent/api.sock"], gone), 3);
  assert.match(gone.errors, /the node does not answer \(NODE_UNREACHABLE\)/);
  const wrong = new FakeCliIo();
  assert.equal(await runCli(["vm", "list", "--endpoint", "ftp://x"], wrong), 2);
});

test("programs find the error on the last line, also if the node has no quorum", async () => {
  const oldData = (header: Headers): void => writeDataTime(header, Date.now() - 60_000);
  await using node = await FakeNode.start({
    images: {
      listImages: (_request, { responseHeader }) => {
        oldData(responseHeader);
        return { images: [{ name: "demo" }] };
      },
    },
    vms: {
      createVm: () => {
        throw new ConnectError("no quorum", Code.Unavailable);
      },
    },
    telemetry: {
      recordSpans: (_request, { responseHeader }) => {
        oldData(responseHeader);
        return {};
      },
    },
  });
  for (const argv of [
    ["vm", "create", "web", "--image", "demo", "-o", "json"],
    ["vm", "start", "web", "-o", "json"],
  ]) {
    const io = new FakeCliIo({ environment: node.environment });
    assert.notEqual(await runCli(argv, io), 0);
    assert.ok(JSON.parse(io.errors.trimEnd().split("\n").at(-1) ?? "").error.message, io.errors);
  }
});

test("without a node, the deletion of a backup fails before it asks for a confirmation", async () => {
  const io = new FakeCliIo();
  assert.equal(await runCli(["backup", "delete", "one", "--data-dir", "/nonexistent"], io), 3);
  assert.doesNotMatch(io.errors, /will be deleted/);
});

test("options for the node may precede the command", async () => {
  await using node = await FakeNode.start({ vms: { listVms: () => ({}) } });
  for (const argv of [
    ["--endpoint", `unix:${node.socketPath}`, "vm", "list"],
    [`--endpoint=unix:${node.socketPath}`, "-o", "json", "vm", "list"],
    ["-ojson", "vm", "list", "--endpoint", `unix://${node.socketPath}`],
  ]) {
    assert.equal(await runCli(argv, new FakeCliIo()), 0, argv.join(" "));
  }
});

test("Ctrl-C during a call ends with 130 and prints nothing", async () => {
  await using node = await FakeNode.start({
    vms: {
      async *watchVms(_request, { signal }) {
        yield { event: { case: "synced", value: {} } };
        await new Promise((resolve) => signal.addEventListener("abort", resolve, { once: true }));
      },
    },
  });
  const io: FakeCliIo = new FakeCliIo({ environment: node.environment, onOutput: () => io.interrupt() });
  assert.equal(await runCli(["vm", "watch"], io), 130);
  assert.equal(io.errors, "");
});

test("colours are only used on a terminal without NO_COLOR", async () => {
  await using node = await FakeNode.start({
    vms: {
      listVms: () => create(ListVmsResponseSchema, { vms: [{ name: "web", status: { state: VmState.RUNNING } }] }),
    },
  });
  const outputs = await Promise.all(
    [
      { terminal: true },
      { terminal: false },
      { terminal: true, environment: { NO_COLOR: "1" } },
      { terminal: true, environment: { TERM: "dumb" } },
    ].map(async (options) => {
      const io = new FakeCliIo({ ...options, environment: { ...node.environment, ...options.environment } });
      await runCli(["vm", "list"], io);
      return io.output.includes("\u001B[");
    }),
  );
  assert.deepEqual(outputs, [true, false, false, false]);
});

test("if a service fails, `journalctl -p err` shows why", async () => {
  const { dev, ino } = fstatSync(process.stderr.fd);
  const failWith = async (journal: string): Promise<string> => {
    const io = new FakeCliIo({ environment: { JOURNAL_STREAM: journal } });
    await runCli(["node", "run", "--config", "/nonexistent/blixard.toml"], io);
    return io.errors;
  };
  assert.match(await failWith(`${dev}:${ino}`), /^<3>error: .*\n(?:<3>.*\n)+$/);
  assert.match(await failWith("1:2"), /^error: /, "its errors go elsewhere");
});
