/** `blixard login` */
import { hostname, userInfo } from "node:os";
import { formatSocketAddress } from "#base/url-parts.ts";
import { AccessService } from "#gen/api/blixard/v1/access_pb.ts";
import { unlessThrown } from "#base/errors.ts";
import { requestCertificate } from "#trust/certificate-renewer.ts";
import { parseInvitation } from "#trust/invitation.ts";
import { recogniseCluster } from "#trust/recognise-cluster.ts";
import { checkContextName, chooseContextName, toPlainName } from "../client/context-name.ts";
import { describeTarget, openContextFiles, parseContextName } from "../client/contexts.ts";
import { NodeConnection } from "../client/node-connection.ts";
import { readInvitation } from "../client/read-invitation.ts";
import { defineCommand, option } from "../command.ts";
import { printable } from "../output/text.ts";
import { rolesText } from "./access.ts";

export const login = defineCommand({
  summary: "Logs in to a cluster with a token.",
  description:
    "Exchanges a token for a personal certificate, and makes the cluster the current context. The private key never leaves this machine.",
  arguments: {
    token: {
      description:
        "Token in the form TOKEN@HOST:PORT; `blixard access create` prints it. `@FILE` reads it from a file.",
    },
  },
  options: {
    context: option("NAME", "Name of the new context (default: the cluster's name).", parseContextName),
  },
  examples: {
    "Log in to a cluster": "blixard login TOKEN@10.0.0.1:7001",
    "Log in and name the context `staging`": "blixard login TOKEN@10.0.0.1:7001 --context staging",
  },
  run: async ({ io, printer, trace, signal }, { token: argument }, { context: wantedName }) => {
    const invitation = parseInvitation(await readInvitation(argument, io.workingDirectory));
    const { text: token, address } = invitation;
    const server = formatSocketAddress(address);
    const cluster = await recogniseCluster(invitation);
    const files = openContextFiles(io.environment);
    const contexts = await files.list();
    // The token can be used once, so everything that could prevent the login must be noticed before.
    await files.checkSpace();
    if (wantedName !== undefined) checkContextName(wantedName, cluster.clusterId, contexts);
    const target = { kind: "cluster", servers: [server], ...cluster, trust: cluster } as const;
    await using connection = new NodeConnection({ find: async () => target, trace, interrupted: () => signal });
    const entered = await requestCertificate(async (certificateRequest) => {
      const request = { token, certificateRequest, proposedName: proposeName() };
      const { certificate, authorities, ...others } = await connection.client(AccessService).login(request);
      return { certificatePem: certificate, authoritiesPem: authorities, ...others };
    });
    const { clusterId, clusterName, user, servers } = entered;
    const name = wantedName ?? chooseContextName(clusterName, clusterId, contexts);
    const userName = user?.name ?? "";
    const context = { name, clusterId, clusterName, userName, servers: [...new Set([server, ...servers])] };
    await files.write(context, entered);
    // An earlier login may have had other projects.
    await files.useProject(name, undefined);
    await files.use(name);
    await printer.lines([
      printable(
        `logged in to cluster ${clusterName} as ${userName} (${user === undefined ? "" : rolesText(user)}), context ${name}`,
      ),
      describeTarget(name, io.environment),
    ]);
  },
});

/** User and host, so that a lost laptop can be revoked by name without affecting others. */
function proposeName(): string {
  // The UID may have no entry in passwd.
  const user = unlessThrown(() => userInfo().username) ?? "user";
  return toPlainName(`${user}-${hostname().split(".", 1)[0]}`).replace(/[._-]+$/, "") || "user";
}
