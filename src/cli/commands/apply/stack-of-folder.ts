/** Finds the stack that a command without a file means. */
import { hostname } from "node:os";
import { dirname, resolve } from "node:path";
import { ApplyService } from "#gen/api/blixard/v1/apply_pb.ts";
import { forOlderPeers } from "#model/cluster/rolling-upgrade.ts";
import { fromRpcError } from "#wire/rpc-error.ts";
import { findComposeFiles } from "../../compose/find-files.ts";
import type { CommandContext } from "../../context.ts";

/**
 * Returns the stack of the working directory, and its project if the files name one. The stack is empty if the folder has
 * none, or several.
 * @param project that of `--project`
 */
export async function findStackOfFolder(
  context: CommandContext,
  project: string | undefined,
): Promise<{ readonly stack: string; readonly project?: string }> {
  const { stacks } = await context.node
    .client(ApplyService)
    .listStacks({ withoutStatus: true })
    .catch((error: unknown) => {
      if (fromRpcError(error).fault === "user") return { stacks: forOlderPeers("stacks", []) };
      throw error;
    });
  const folder = resolve(".");
  const [toml, second] = stacks.filter(
    ({ isCompose, origins }) =>
      !isCompose &&
      origins.some(({ host, path }) => host === hostname() && (path === folder || dirname(path) === folder)),
  );
  const files = findComposeFiles({ file: [], envFile: [] }, context.io.environment);
  if (files.file.length === 0) return { stack: second === undefined ? (toml?.id ?? "") : "" };
  const { findStackOfFiles } = await import("../../compose/find-stack.ts");
  const found = await findStackOfFiles(context, { ...files, profile: [], envFile: [], project });
  if (toml === undefined) return { stack: found.stack?.id ?? found.name, project: found.project };
  return { stack: second === undefined && found.stack === undefined ? toml.id : "" };
}
