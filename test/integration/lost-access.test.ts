/** A call that began before its caller lost a role gets no more than a call that begins afterwards. */
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import type { DescMethod } from "@bufbuild/protobuf";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { ProjectService } from "#gen/api/blixard/v1/project_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { type Person, startProjects } from "#test/support/project-scene.ts";
import { fromRpcError } from "#wire/rpc-error.ts";

/** Sends the headers of a call. The returned function sends the rest, and resolves with "ok" or the code of the error. */
async function holdCall(person: Person, method: DescMethod, ...first: readonly object[]) {
  const requests = new PassThrough({ objectMode: true });
  for (const message of first) requests.write(message);
  const streaming = method as DescMethod & { readonly methodKind: "bidi_streaming" };
  const outcome = person
    .transport()
    .stream(streaming, undefined, 0, {}, requests)
    .then(({ message }) => Array.fromAsync(message))
    .then(
      () => "ok",
      (error: unknown) => fromRpcError(error).code,
    );
  // It uses the same connection, so the server has the headers afterwards.
  await person.client(ProjectService).listProjects({});
  return (last?: object): Promise<string> => {
    requests.end(last);
    return outcome;
  };
}

test("an admin who holds a request back cannot send it after a revocation, or with a lower role", async (context) => {
  const { owner, logIn } = await startProjects(context);
  for (const [change, code] of [
    ["access revoke ada", "CERTIFICATE_INVALID"],
    ["access create ada --role viewer", "PERMISSION_DENIED"],
  ] as const) {
    const finish = await holdCall(await logIn("ada", "--role admin"), AccessService.method.createUser);
    await owner.run(change);
    assert.equal(await finish({ name: "eve", role: CallerRole.ADMIN }), code);
  }
  assert.doesNotMatch(await owner.run("access list"), /eve/);
});

test("a stolen laptop cannot renew its certificate for the user that has replaced its own", async (context) => {
  const { owner, logIn } = await startProjects(context);
  const stolen = await logIn("ada", "--role operator");
  const finish = await holdCall(stolen, AccessService.method.renewLogin);
  await owner.run("access revoke ada");
  await owner.run("access create ada --role operator");
  assert.equal(await finish({}), "CERTIFICATE_INVALID");
  assert.match(await stolen.fail("vm list"), /was revoked/);
});

test("a console that was opened in advance does not reach a project that its user has left since", async (context) => {
  const { owner, logIn, addImage } = await startProjects(context);
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project}`);
  await addImage("shop", "app");
  await owner.run("vm create db --image app --project shop");
  const ada = await logIn("ada", "--role operator --project shop --project blog");
  const finish = await holdCall(ada, VmService.method.attachVmConsole);
  await owner.run("access revoke ada --project shop");
  assert.equal(await finish({ project: "shop", message: { case: "vm", value: "db" } }), "OBJECT_NOT_FOUND");
});

test("an apply ends when its user loses a role or a right, and goes on when the user gets one", async (context) => {
  const { owner, logIn } = await startProjects(context);
  for (const project of ["shop", "blog"]) await owner.run(`project create ${project}`);
  const both = "--role operator --project shop --project blog";
  const header = { project: "shop", message: { case: "header", value: { name: "shop" } } };
  for (const [index, [before, after, isRefused]] of (
    [
      ["--role admin", "--role operator", true],
      [both, "--role viewer --project shop", true],
      [`${both} --allow host-ports`, both, true],
      [both, "--role admin", false],
    ] as const
  ).entries()) {
    const finish = await holdCall(await logIn(`ada-${index}`, before), ApplyService.method.apply, header);
    await owner.run(`access create ada-${index} ${after}`);
    assert.equal((await finish()) === "PERMISSION_DENIED", isRefused, `${before}, then ${after}`);
  }
});
