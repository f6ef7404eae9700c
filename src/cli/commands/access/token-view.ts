/** Shared by the commands about tokens and users. */
import { durationFromMs } from "@bufbuild/protobuf/wkt";
import type { Token, User } from "#gen/api/blixard/v1/access_pb.ts";
import { CallerRole } from "#gen/api/blixard/v1/method_rules_pb.ts";
import type { TokenRole } from "#model/access/access.ts";
import { allRights, describeGrants } from "#model/access/principal.ts";
import { grantsFromMessage, tokenRoleCodec } from "#wire/enum-codec.ts";
import { anyText, option, repeated } from "../../command.ts";
import type { CliIo } from "../../io.ts";
import { printable } from "../../output/text.ts";
import { remainingText } from "#view/time.ts";
import { durationMs } from "../../values.ts";

export const lifetimeOption = option(
  "DURATION",
  "Time until the token expires, from 1m to 30d (default: 1h).",
  (text) => durationFromMs(durationMs(text)),
);

/** They replace the usual --project, and neither the context nor the environment gives them a default. */
export const scopeOptions = {
  project: repeated("NAME", "Give the role only in this project (default: in the whole cluster).", anyText, {
    complete: { kind: "project" },
  }),
  allow: repeated("RIGHT", `Give one of these rights: ${allRights.join(", ")}.`, anyText, { values: allRights }),
};

/** `admin`, or `operator in shop, viewer in blog; rights: host-ports`. */
export function rolesText(user: Pick<User, "role" | "projects" | "rights">): string {
  const rights = user.rights.length === 0 ? "" : `; rights: ${user.rights.join(", ")}`;
  return `${describeGrants(grantsFromMessage(user))}${rights}`;
}

export function tokenRolesText({ role, projects, rights, neverServer }: Token): string {
  if (role === CallerRole.NODE) return `node${neverServer ? ", never a server" : ""}`;
  const roles = Object.fromEntries(projects.map((project) => [project, role]));
  return rolesText({ role: projects.length === 0 ? role : CallerRole.UNSPECIFIED, projects: roles, rights });
}

export function roleToWire(role: TokenRole): CallerRole {
  return tokenRoleCodec.toWire(role);
}

/** Writes to stderr, so that stdout contains only the token. */
export async function explainToken(
  { token, secret }: { readonly token?: Token | undefined; readonly secret: string },
  io: CliIo,
): Promise<void> {
  const role = token === undefined ? "" : tokenRolesText(token);
  const lifetime = remainingText(token?.expireTime, io.now());
  const join = "blixard node run --join TOKEN (with the package: stop the node, blixard node join TOKEN, start it)";
  const isForNode = token?.role === CallerRole.NODE;
  const lines = [
    `This token admits one ${isForNode ? "machine" : "person"}, and expires in ${lifetime}. Role: ${role}.`,
    `Use it on the other machine: ${isForNode ? join : "blixard login TOKEN"}`,
    ...(isForNode ? ["To invite a person instead: blixard access create NAME --role ROLE"] : []),
    ...(isOwnAddress(secret.slice(secret.lastIndexOf("@") + 1))
      ? ["This node can only be reached from its own machine: set [node] bind to an address that others can reach."]
      : []),
  ];
  await io.stderr.write(`${lines.map(printable).join("\n")}\n`);
}

/** The last admin may be removed, because commands on a server's own machine need no user. */
export function lastAdminWarning(name: string): string {
  const advice = `To get one back, run this on a server: \`blixard access create ${name} --role admin\`.`;
  return `${name} was the only admin, so no user can manage the cluster now. ${advice}`;
}

function isOwnAddress(address: string): boolean {
  return /^(127\.|localhost:|\[::1\])/.test(address);
}
