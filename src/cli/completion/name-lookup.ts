/** Gets names for completion from the selected node. Empty if it does not respond quickly. */
import { ImageService } from "#gen/api/blixard/v1/image_pb.ts";
import { NodeService } from "#gen/api/blixard/v1/node_pb.ts";
import { TemplateService } from "#gen/api/blixard/v1/template_pb.ts";
import { VmService } from "#gen/api/blixard/v1/vm_pb.ts";
import { findNode } from "../client/find-node.ts";
import { NodeConnection } from "../client/node-connection.ts";
import type { CompletionKind } from "../command.ts";
import type { CliIo } from "../io.ts";
import { CommandTrace } from "../trace/command-trace.ts";
import { LOCAL_CONTEXT, openContextFiles } from "../client/contexts.ts";
import { kindNamed } from "#kinds/all-kinds.ts";
import { callsOf } from "#kinds/object-calls.ts";
import { logSourceKinds } from "#model/log/log-query.ts";

export type NameKind = Exclude<CompletionKind, "file" | "directory">;
export type NameLookup = (kind: NameKind, words: readonly string[]) => Promise<readonly string[]>;

const TIMEOUT_MS = 1_000;

export function createNameLookup(io: CliIo): NameLookup {
  return async (kind, words) => {
    if (kind === "context") return listContexts(io);
    const target = {
      endpoint: valueOf(words, "--endpoint"),
      dataDir: valueOf(words, "--data-dir"),
      tokenFile: valueOf(words, "--token-file"),
      context: valueOf(words, "--context"),
      project: valueOf(words, "--project"),
    };
    const trace = new CommandTrace("completion", io, false);
    const interrupted = (): AbortSignal => AbortSignal.timeout(TIMEOUT_MS);
    await using node = new NodeConnection({ find: () => findNode(target, io), trace, interrupted });
    return await listNames(node, kind).catch(() => []);
  };
}

async function listContexts(io: CliIo): Promise<readonly string[]> {
  const contexts = await openContextFiles(io.environment)
    .list()
    .catch(() => []);
  return [LOCAL_CONTEXT, ...contexts.map(({ name }) => name)];
}

async function listNames(node: NodeConnection, kind: Exclude<NameKind, "context">): Promise<readonly string[]> {
  if (typeof kind === "object") {
    const declared = kindNamed(kind.kind);
    const page = declared && (await callsOf(declared, node.client(declared.service)).list({}, {}));
    return page?.items.map(({ metadata }) => metadata.name) ?? [];
  }
  switch (kind) {
    case "vm":
      return (await node.client(VmService).listVms({})).vms.map(({ name }) => name);
    case "logs": {
      const lists = logSourceKinds.map((each) => listNames(node, each === "vm" ? each : { kind: each }));
      return [...new Set((await Promise.all(lists)).flat())];
    }
    case "image":
      return (await node.client(ImageService).listImages({})).images.map(({ name }) => name);
    case "template":
      return (await node.client(TemplateService).listTemplates({})).templates.map(({ name }) => name);
    case "node":
      return (await node.client(NodeService).listNodes({})).nodes.map(({ id }) => id);
  }
}

function valueOf(words: readonly string[], option: string): string | undefined {
  const index = words.findLastIndex((word) => word === option || word.startsWith(`${option}=`));
  const word = words[index];
  if (word === undefined) return undefined;
  return word === option ? words[index + 1] : word.slice(option.length + 1);
}
