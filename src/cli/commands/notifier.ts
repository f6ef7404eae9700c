/** `blixard notifier create` and `test`. The other commands of notifiers follow from their kind. */
import { NotifierService, TestNotifierResponseSchema } from "#gen/api/blixard/v1/notifier_pb.ts";
import { notifierKind } from "#kinds/declared/notifier.ts";
import { formatOf, SIGNING_KEY } from "#model/notifier.ts";
import { withCommandsIn } from "#model/project.ts";
import { defineCommand } from "../command.ts";
import { nodeOptions } from "../node-options.ts";
import { nameArgument, objectCommands } from "./object-commands.ts";

const KEY_BYTES = 32;

export const notifierCreate = objectCommands.create(notifierKind, undefined, {
  argument: "url",
  complete(spec, io) {
    // The format of an address in a secret is known only to the server.
    const isWebhook = formatOf(spec) === "webhook" && (spec.format !== "" || URL.canParse(spec.url));
    if (!isWebhook || spec.signingKey !== "") return spec;
    const key = Buffer.from(io.randomHex(KEY_BYTES), "hex").toString("base64");
    return { ...spec, signingKey: `${SIGNING_KEY.prefix}${key}` };
  },
  notes({ metadata: { name, project }, spec, assigned }, typed, { signingKey }) {
    const isNarrow = !spec.cluster && assigned?.format !== "ping";
    return [
      ...(signingKey === typed.signingKey
        ? []
        : [`Give the receiver this signing key. It is not shown again: ${signingKey}`]),
      ...(isNarrow
        ? [
            `It reports only project ${project}. With --cluster, it would also report every lost node, and a lost quorum.`,
          ]
        : []),
      withCommandsIn(project, `Try it with \`blixard notifier test ${name}\`.`),
    ];
  },
});

export const notifierTest = defineCommand({
  summary: "Sends a test message, and shows whether the receiver accepts it.",
  arguments: { name: nameArgument(notifierKind) },
  options: nodeOptions,
  examples: { "Try a new notifier": "blixard notifier test ops" },
  async run({ node, printer }, { name }) {
    const response = await node.client(NotifierService).testNotifier({ name });
    await printer.outcome(
      TestNotifierResponseSchema,
      response,
      `the receiver has accepted a test from ${response.nodeId}`,
    );
  },
});
