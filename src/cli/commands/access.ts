/** `blixard access` and `blixard cluster token`: who may use the cluster. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import {
  AccessService,
  type CreateTokenResponse,
  CreateTokenResponseSchema,
  type CreateUserResponse,
  CreateUserResponseSchema,
  ListTokensResponseSchema,
  ListUsersResponseSchema,
  RevokeTokenResponseSchema,
  RevokeUserResponseSchema,
  type Token,
  type User,
} from "#gen/api/blixard/v1/access_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import { tokenRoles } from "#model/access/access.ts";
import { allRights, describeGrants, userRoles } from "#model/access/principal.ts";
import { ageText, remainingText } from "#view/time.ts";
import { grantsFromMessage, tokenRoleCodec } from "#wire/enum-codec.ts";
import { anyText, choiceOption, defineCommand, flag, option, repeated, textOption } from "../command.ts";
import { changeOptions, nodeOptions } from "../node-options.ts";
import type { Printer } from "../output/printer.ts";
import { usageError } from "../usage-error.ts";
import { durationMs } from "../values.ts";

const lifetimeOption = option("DURATION", "Time until the token expires, from 1m to 30d (default: 1h).", (text) =>
  durationFromMs(durationMs(text)),
);

/** They replace the usual --project, and neither the context nor the environment gives them a default. */
const scopeOptions = {
  project: repeated("NAME", "Give the role only in this project (default: in the whole cluster).", anyText, {
    complete: { kind: "project" },
  }),
  allow: repeated("RIGHT", `Give one of these rights: ${allRights.join(", ")}.`, anyText, { values: allRights }),
};

export const accessCreate = defineCommand({
  summary: "Adds a user, or changes a user's role.",
  description:
    "Prints a token for `blixard login`, or a credential for a pipeline. If the user exists already, the command changes their role at once, and the token is for one more device. With --project, the user keeps the roles in other projects, and loses that in the whole cluster. The rights are always those of --allow.",
  arguments: { name: { description: "Name of the user." } },
  options: {
    role: choiceOption(
      userRoles,
      "Role of the user. A viewer can see VMs, images, nodes, logs and traces; an operator can also run VMs; an admin can also change the cluster.",
    ),
    credential: flag("Print a credential for BLIXARD_CREDENTIAL, which many runners can use at once without a login."),
    lifetime: {
      ...lifetimeOption,
      description: `${lifetimeOption.description} A credential can have more, and by default lasts for years.`,
    },
    ...changeOptions,
    ...scopeOptions,
  },
  examples: {
    "Let Ada manage the cluster": "blixard access create ada --role admin",
    "Limit Bob to looking": "blixard access create bob --role viewer",
    "Let Eve run the VMs of one project, and publish their ports":
      "blixard access create eve --role operator --project shop --allow host-ports",
    "Let a pipeline deploy one project": "blixard access create shop-ci --role operator --project shop --credential",
  },
  run: async ({ node, printer, io }, { name }, options) => {
    const { role, project: projects, allow: rights, lifetime, operationId = "" } = options;
    if (role === undefined) return usageError("--role is missing", `Use one of ${userRoles.join(", ")}.`);
    const user = { name, role: tokenRoleCodec.toWire(role), projects, rights, operationId };
    const { response, expireTime } = options.credential
      ? await (await import("../client/create-credential.ts")).createCredential(node, user, lifetime)
      : { response: await node.client(AccessService).createUser({ ...user, tokenLifetime: lifetime }) };
    await printer.message(CreateUserResponseSchema, response, () => [response.secret]);
    await (expireTime ? explainCredential(response, expireTime, printer) : explainToken(response, printer, io.now()));
    if (response.wasLastAdmin) await printer.warn(lastAdminWarning(name));
  },
});

export const accessList = defineCommand({
  summary: "Lists users.",
  options: nodeOptions,
  examples: { "See who may use the cluster": "blixard access list" },
  readOnly: true,
  run: async ({ node, io, printer }) => {
    const response = await node.client(AccessService).listUsers({});
    await printer.list(ListUsersResponseSchema, response, {
      rows: response.users,
      columns: [
        { title: "NAME", value: (user) => user.name },
        { title: "ROLE", value: (user) => rolesText(user) },
        { title: "DEVICES", align: "right", value: (user) => String(user.deviceCount) },
        { title: "EXPIRES IN", align: "right", value: (user) => remainingText(user.expireTime, io.now()) },
        { title: "AGE", align: "right", value: (user) => ageText(user.createTime, io.now()) },
      ],
      whenEmpty: "There are no users. `blixard access create NAME --role ROLE` adds one.",
    });
  },
});

export const accessRevoke = defineCommand({
  summary: "Revokes a user's access.",
  description: "The cluster refuses all certificates of the user from the next call on. Their VMs keep running.",
  arguments: { name: { description: "Name of the user; `blixard access list` shows it." } },
  options: {
    ...changeOptions,
    project: repeated("NAME", "Remove only the role in this project (default: remove the user).", anyText, {
      complete: { kind: "project" },
    }),
  },
  examples: { "Lock out a lost laptop": "blixard access revoke ada-laptop" },
  run: async ({ node, printer }, { name }, { project, operationId = "" }) => {
    const response = await node.client(AccessService).revokeUser({ name, projects: project, operationId });
    const scope = project.length === 0 ? "" : ` to ${project.join(", ")}`;
    await printer.outcome(RevokeUserResponseSchema, response, `access of ${name}${scope} is revoked`);
    if (response.wasLastAdmin) await printer.warn(lastAdminWarning(name));
  },
});

export const clusterTokenCreate = defineCommand({
  summary: "Creates a token for a new user or node.",
  description:
    "The token works once. It admits a machine, or with the role of a user a person, but never both. Anybody who has it can use it: protect it like a password.",
  options: {
    role: choiceOption(tokenRoles, "Admit a person with this role instead of a machine (default: node)."),
    neverServer: flag("Never make the machine a server, so that it never gets the cluster's state and keys."),
    name: textOption(
      "NAME",
      "Name of the node, or of the existing user, that the token is for (default: any new name).",
    ),
    lifetime: lifetimeOption,
    ...changeOptions,
    ...scopeOptions,
  },
  examples: {
    "Invite a machine": "blixard cluster token create",
    "Invite a machine that only runs VMs": "blixard cluster token create --never-server",
    "Invite a user who may not change anything": "blixard cluster token create --role viewer",
    "Invite a user to one project": "blixard cluster token create --role operator --project shop",
  },
  run: async ({ node, printer, io }, _arguments, options) => {
    const { role = "node", neverServer, name = "", lifetime, operationId = "" } = options;
    const { project: projects, allow: rights } = options;
    const request = { role: tokenRoleCodec.toWire(role), neverServer, name, projects, rights, operationId, lifetime };
    const response = await node.client(AccessService).createToken(request);
    await printer.message(CreateTokenResponseSchema, response, () => [response.secret]);
    await explainToken(response, printer, io.now());
  },
});

export const clusterTokenList = defineCommand({
  summary: "Lists tokens that have not expired.",
  description: "The list has no secrets, because the cluster does not store them.",
  options: nodeOptions,
  examples: { "See which tokens can still be used": "blixard cluster token list" },
  readOnly: true,
  run: async ({ node, io, printer }) => {
    const response = await node.client(AccessService).listTokens({});
    await printer.list(ListTokensResponseSchema, response, {
      rows: response.tokens,
      columns: [
        { title: "ID", value: (token) => token.tokenId },
        { title: "ROLE", value: tokenRolesText },
        { title: "FOR", value: (token) => token.name },
        { title: "AGE", align: "right", value: (token) => ageText(token.createTime, io.now()) },
        {
          title: "EXPIRES IN",
          align: "right",
          value: (token) => remainingText(token.expireTime, io.now(), token.createTime),
        },
        { title: "USED BY", value: (token) => token.usedBy },
      ],
      whenEmpty: "There are no tokens. `blixard cluster token create` creates one.",
    });
  },
});

export const clusterTokenRevoke = defineCommand({
  summary: "Revokes a token.",
  description:
    "The token can no longer be used. Users who logged in with it keep their access; `blixard access revoke` ends it.",
  arguments: { tokenId: { description: "ID of the token; `blixard cluster token list` shows it." } },
  options: changeOptions,
  examples: { "Revoke a token": "blixard cluster token revoke 3f9a01c2d4e5" },
  run: async ({ node, printer }, { tokenId }, { operationId = "" }) => {
    const response = await node.client(AccessService).revokeToken({ tokenId, operationId });
    await printer.outcome(RevokeTokenResponseSchema, response, `token ${tokenId} is revoked`);
  },
});

/** `admin`, or `operator in shop, viewer in blog; rights: host-ports`. */
export function rolesText(user: Pick<User, "role" | "projects" | "rights">): string {
  const rights = user.rights.length === 0 ? "" : `; rights: ${user.rights.join(", ")}`;
  return `${describeGrants(grantsFromMessage(user))}${rights}`;
}

function tokenRolesText({ role, projects, rights, neverServer }: Token): string {
  if (role === CallerRole.NODE) return `node${neverServer ? ", never a server" : ""}`;
  const roles = Object.fromEntries(projects.map((project) => [project, role]));
  return rolesText({ role: projects.length === 0 ? role : CallerRole.UNSPECIFIED, projects: roles, rights });
}

type CreatedToken = Pick<CreateTokenResponse, "token" | "secret">;

/** Writes to stderr, so that stdout contains only the token. */
async function explainToken({ token, secret }: CreatedToken, printer: Printer, nowMs: number): Promise<void> {
  if (printer.format !== "table") return;
  const role = token === undefined ? "" : tokenRolesText(token);
  const lifetime = remainingText(token?.expireTime, nowMs);
  const join = "blixard node run --join TOKEN (with the package: stop the node, blixard node join TOKEN, start it)";
  const isForNode = token?.role === CallerRole.NODE;
  await printer.note(
    `This token admits one ${isForNode ? "machine" : "person"}, and expires in ${lifetime}. Role: ${role}.`,
    `Use it on the other machine: ${isForNode ? join : "blixard login TOKEN"}`,
  );
  if (isForNode) await printer.note("To invite a person instead: blixard access create NAME --role ROLE");
  await warnOfLoopback(secret, printer);
}

async function explainCredential({ user, secret }: CreateUserResponse, expireTime: Date, printer: Printer) {
  if (printer.format !== "table" || user === undefined) return;
  const day = expireTime.toISOString().slice(0, "YYYY-MM-DD".length);
  await printer.note(
    `This credential acts as user ${user.name} (${rolesText(user)}), and expires on ${day}. It is not shown again.`,
    `Store it as the secret variable BLIXARD_CREDENTIAL of your pipeline. To end it: blixard access revoke ${user.name}`,
  );
  await warnOfLoopback(secret, printer);
}

async function warnOfLoopback(secret: string, printer: Printer): Promise<void> {
  const [, ...addresses] = secret.split("@");
  if (!addresses.every((address) => /^(127\.|localhost:|\[::1\])/.test(address))) return;
  await printer.note(
    "This node can only be reached from its own machine: set [node] bind to an address that others can reach.",
  );
}

/** The last admin may be removed, because commands on a server's own machine need no user. */
function lastAdminWarning(name: string): string {
  const advice = `To get one back, run this on a server: \`blixard access create ${name} --role admin\`.`;
  return `${name} was the only admin, so no user can manage the cluster now. ${advice}`;
}
